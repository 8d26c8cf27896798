# The manual as a site. `make site` builds it, and fails at a broken link.
site_name: bank-cluster
site_dir: dist/site
strict: true
hooks: [docs/mkdocs_hooks.py] # With it, paths begin at the top of the repository.
theme:
  name: material
  font: false # The site loads nothing from other hosts.
  icon:
    logo: material/bank
  features: [content.code.copy, navigation.footer, navigation.sections, search.highlight, toc.follow]
  palette:
    - { media: "(prefers-color-scheme: light)", scheme: default }
    - { media: "(prefers-color-scheme: dark)", scheme: slate }
extra_css: [docs/site.css]
markdown_extensions:
  - sane_lists
  - pymdownx.highlight
  - pymdownx.superfences
  - toc: { permalink: true }
plugins:
  - search:
      separator: '[\s\-,:!=\[\]()"/.]+' # With the dot, `get_balance` finds `bank.get_balance`.
validation:
  absolute_links: warn
  anchors: warn
  omitted_files: warn
  unrecognized_links: warn
not_in_nav: |
  /clients/
  /deploy/
  /tests/
nav:
  - Home: README.md
  - Contents: docs/index.md
  - Use:
      - Tutorial: docs/tutorial.md
      - Python guide: docs/guide/python.md
      - Recipes: docs/recipes/payments.md
      - Issue cards: docs/recipes/cards.md
      - Embedded: docs/guide/embedded.md
      - Test your code: docs/guide/testing.md
      - A marketplace: examples/marketplace/README.md
      - Usage credits: examples/credits/README.md
      - Transactions: docs/guide/transactions.md
      - Holds: docs/guide/holds.md
      - Spending: docs/guide/spending.md
      - Show payments: docs/guide/history.md
      - Watch changes: docs/guide/watch.md
      - Model your money: docs/finance/books.md
      - Batches: docs/finance/batch.md
      - Bulk loads: docs/recipes/bulk-loads.md
      - Move an existing ledger: docs/recipes/migrate.md
      - Answer a customer: docs/finance/support.md
      - Statements and reports: docs/finance/reports.md
      - Parquet: docs/finance/parquet.md
      - Reconcile: docs/finance/reconcile.md
      - Seals: docs/finance/audit.md
      - The web server: docs/guide/http.md
      - The console: docs/finance/console.md
      - gRPC: docs/guide/grpc.md
      - Several clusters: docs/recipes/several-clusters.md
  - Operate:
      - Going to production: docs/operate/production.md
      - Deploy: docs/operate/deploy.md
      - Security: docs/operate/security.md
      - Monitor: docs/operate/monitor.md
      - Membership: docs/operate/nodes.md
      - Upgrade: docs/operate/upgrade.md
      - Troubleshooting: docs/operate/troubleshooting.md
      - Undo a bad job: docs/finance/undo.md
      - Backup and recovery: docs/operate/backup.md
      - The bucket of a backup: docs/operate/bucket.md
      - Lost disks: docs/operate/lost-disks.md
  - Reference:
      - Guarantees: docs/reference/guarantees.md
      - Python API: docs/reference/python-api.md
      - bankctl: docs/reference/bankctl.md
      - bankd: docs/reference/bankd.md
      - Configuration: docs/reference/configuration.md
      - Protocol: docs/internals/protocol.md
      - Glossary: docs/concepts.md
      - Performance: docs/reference/performance.md
      - Changes: CHANGELOG.md
  - Internals:
      - Architecture: docs/internals/architecture.md
      - Storage: docs/internals/storage.md
      - Gossip: docs/internals/gossip.md
  - Develop:
      - Contributing: CONTRIBUTING.md
      - Report a vulnerability: SECURITY.md
      - Development: docs/internals/development.md
      - Testing: docs/internals/testing.md
      - Benchmarks: bench/README.md

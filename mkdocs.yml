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
      - Python guide: docs/python.md
      - Recipes: docs/recipes.md
      - Issue cards: docs/cards.md
      - Embedded: docs/embedded.md
      - Test your code: docs/test-your-code.md
      - A marketplace: examples/marketplace/README.md
      - Usage credits: examples/credits/README.md
      - Transactions: docs/transactions.md
      - Holds: docs/holds.md
      - Spending: docs/spending.md
      - Show payments: docs/payments.md
      - Watch changes: docs/watch.md
      - Model your money: docs/books.md
      - Batches: docs/batch.md
      - Bulk loads: docs/bulk-loads.md
      - Move an existing ledger: docs/move-in.md
      - Answer a customer: docs/support.md
      - Statements and reports: docs/reports.md
      - Parquet: docs/parquet.md
      - Reconcile: docs/reconcile.md
      - Seals: docs/seals.md
      - The web server: docs/web.md
      - The console: docs/console.md
      - gRPC: docs/grpc.md
      - Several clusters: docs/several-clusters.md
  - Operate:
      - Going to production: docs/production.md
      - Deploy: docs/deploy.md
      - Security: docs/security.md
      - Monitor: docs/monitor.md
      - Membership: docs/membership.md
      - Upgrade: docs/upgrade.md
      - Troubleshooting: docs/troubleshooting.md
      - Undo a bad job: docs/undo.md
      - Backup and recovery: docs/backup-and-recovery.md
      - The bucket of a backup: docs/bucket.md
      - Lost disks: docs/lost-disks.md
  - Reference:
      - Guarantees: docs/guarantees.md
      - Python API: docs/python-api.md
      - bankctl: docs/bankctl.md
      - bankd: docs/bankd.md
      - Configuration: docs/configuration.md
      - Protocol: docs/protocol.md
      - Glossary: docs/glossary.md
      - Performance: docs/performance.md
      - Changes: CHANGELOG.md
  - Internals:
      - Architecture: docs/architecture.md
      - Storage: docs/storage.md
      - Gossip: docs/gossip.md
  - Develop:
      - Contributing: CONTRIBUTING.md
      - Report a vulnerability: SECURITY.md
      - Development: docs/development.md
      - Testing: docs/testing.md
      - Benchmarks: bench/README.md

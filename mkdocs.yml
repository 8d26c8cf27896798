# The manual as a site. `make site` builds it, and fails at a broken link.
site_name: bank-cluster
site_dir: dist/site
strict: true
hooks: [docs/mkdocs_hooks.py] # With it, paths begin at the top of the repository.
theme:
  name: material
  font: false # The site loads nothing from other hosts.
  logo: bankd/web/console/static/logo.svg
  favicon: bankd/web/console/static/logo.svg
  features: [content.code.copy, navigation.footer, navigation.sections, search.highlight, toc.follow]
  palette:
    - media: "(prefers-color-scheme)" # Without this entry and the toggles, the theme ignores the reader's scheme.
      toggle: { icon: material/brightness-auto, name: Switch to light colours }
    - media: "(prefers-color-scheme: light)"
      scheme: default
      toggle: { icon: material/brightness-7, name: Switch to dark colours }
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      toggle: { icon: material/brightness-4, name: Follow the system's colours }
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
  - Start:
      - Tutorial: docs/tutorial.md
      - Concepts: docs/concepts.md
  - Guide:
      - Python: docs/guide/python.md
      - An embedded bank: docs/guide/embedded.md
      - Transactions: docs/guide/transactions.md
      - Holds: docs/guide/holds.md
      - Spending: docs/guide/spending.md
      - Credit that ends soon: docs/guide/expiry.md
      - History and payments: docs/guide/history.md
      - Your own database: docs/guide/database.md
      - Test your code: docs/guide/testing.md
      - HTTP API: docs/guide/http.md
      - Webhooks: docs/guide/webhooks.md
      - gRPC: docs/guide/grpc.md
  - Recipes:
      - Payments: docs/recipes/payments.md
      - Issue cards: docs/recipes/cards.md
      - Meter an API: docs/recipes/metering.md
      - Loan: docs/recipes/loan.md
      - Migrate a ledger: docs/recipes/migrate.md
      - Move SQL tables: examples/move_in/README.md
      - Several clusters: docs/recipes/several-clusters.md
      - A marketplace: examples/marketplace/README.md
      - Usage credits: examples/credits/README.md
      - Trades: examples/trades/README.md
  - Finance:
      - Answer a customer: docs/finance/support.md
      - Undo a bad job: docs/finance/undo.md
      - Payments from a file: docs/finance/batch.md
      - Model your money: docs/finance/books.md
      - Statements and reports: docs/finance/reports.md
      - Reconcile: docs/finance/reconcile.md
      - Audit the history: docs/finance/audit.md
  - Operate:
      - Going to production: docs/operate/production.md
      - Deploy: docs/operate/deploy.md
      - Operate on Kubernetes: deploy/kubernetes/README.md
      - Zones and regions: docs/operate/zones.md
      - Security: docs/operate/security.md
      - Monitor: docs/operate/monitor.md
      - Nodes: docs/operate/nodes.md
      - Upgrade: docs/operate/upgrade.md
      - Back up: docs/operate/backup.md
      - Restore: docs/operate/restore.md
      - Restore with an outbox: docs/operate/outbox.md
      - Copies and split brain: docs/operate/copies.md
      - Lost disks: docs/operate/lost-disks.md
      - Troubleshooting: docs/operate/troubleshooting.md
  - Reference:
      - Guarantees: docs/reference/guarantees.md
      - Known limits: docs/reference/known-limits.md
      - Rules: docs/reference/rules.md
      - Limits: docs/reference/limits.md
      - Refunds: docs/reference/refunds.md
      - Searches: docs/reference/searches.md
      - The outbox: docs/reference/outbox.md
      - Backups: docs/reference/backups.md
      - Compatibility: docs/reference/compatibility.md
      - Supported versions: docs/reference/supported-versions.md
      - Python calls: docs/reference/python-api.md
      - Python results: docs/reference/python-results.md
      - Python errors: docs/reference/python-errors.md
      - Other Python modules: docs/reference/python-modules.md
      - bankctl: docs/reference/bankctl.md
      - bankd: docs/reference/bankd.md
      - Configuration: docs/reference/configuration.md
      - Readiness and log events: docs/reference/monitoring.md
      - Payment files: docs/reference/payment-files.md
      - Books and reconciliation: docs/reference/books.md
      - File formats: docs/reference/formats.md
      - Performance: docs/reference/performance.md
      - Changelog: CHANGELOG.md
      - Upgrade notes: UPGRADING.md
  - Internals:
      - Architecture: docs/internals/architecture.md
      - Storage: docs/internals/storage.md
      - The continuous backup: docs/internals/backup.md
      - Gossip: docs/internals/gossip.md
      - Protocol: docs/internals/protocol.md
      - Development: docs/internals/development.md
      - Testing: docs/internals/testing.md
      - Benchmarks: bench/README.md
      - Contributing: CONTRIBUTING.md
      - Report a vulnerability: SECURITY.md

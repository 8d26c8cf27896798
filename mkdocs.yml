# The manual as a site: pip install mkdocs; mkdocs build --strict
site_name: bank-cluster
site_dir: dist/site
hooks: [docs/mkdocs_hooks.py] # With it, paths begin at the top of the repository.
theme: readthedocs
markdown_extensions: [sane_lists]
validation:
  anchors: warn
  omitted_files: warn
not_in_nav: |
  /clients/
  /deploy/
  /tests/
nav:
  - Home: README.md
  - Contents: docs/index.md
  - Use:
      - Transactions: docs/transactions.md
      - Batches: docs/batch.md
      - History: docs/history.md
      - gRPC: docs/grpc.md
  - Operate:
      - Deploy: docs/deploy.md
      - Security: docs/security.md
      - Monitor: docs/monitor.md
      - Membership: docs/membership.md
      - Upgrade: docs/upgrade.md
      - Troubleshooting: docs/troubleshooting.md
      - Backup and recovery: docs/backup-and-recovery.md
  - Reference:
      - Guarantees: docs/guarantees.md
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
      - Development: docs/development.md
      - Testing: docs/testing.md
      - Benchmarks: bench/README.md

# For the nodes of deploy/compose.yaml. For others, write their addresses in `targets`.
global:
  evaluation_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: bank
    scrape_interval: 15s # the alerts need 30s or less
    scheme: https
    tls_config:
      ca_file: bank/certs/ca.pem
    authorization:
      credentials_file: bank/prometheus.token
    static_configs:
      - targets: ["n1:7402", "n2:7402", "n3:7402"]
      - targets: ["gateway:7402"]
  - {job_name: bank-backup, scrape_interval: 15s, static_configs: [{targets: ["backup:7403"]}]}

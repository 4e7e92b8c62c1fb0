# A scrape configuration for Prometheus; put the nodes' addresses in. With `status.user` in triad.json5, add basic_auth.
# With `status.tls`, add scheme and tls_config: see security.md in the manual.
global:
  scrape_interval: 5s
  evaluation_interval: 5s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: triad
    static_configs:
      - targets: ["10.0.0.11:8084", "10.0.0.12:8084", "10.0.0.13:8084"]

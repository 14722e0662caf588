# Prometheus configuration for one cluster. Fill in the nodes' addresses, and keep the job name: alerts.yml uses it.
# A directory from `swoosh init --for` has a finished one, with TLS, in generated/prometheus/.
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: swoosh
    static_configs:
      - targets: [node-1.example:8080, node-2.example:8080, node-3.example:8080]

# An example configuration. Validate it with `promtool check config platform/monitoring/prometheus.yaml`.
# Each node is a separate target. The rules and dashboards need the job `rucket` and both labels.

global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yaml]

scrape_configs:
  - job_name: rucket
    static_configs:
      - targets: ["10.0.0.1:9001"] # the [metrics] port, which defaults to the S3 port plus 1
        labels: {region: eu-central-1, node: node-1} # server.region and cluster.node_id
      - targets: ["10.0.0.2:9001"]
        labels: {region: eu-central-1, node: node-2}
      - targets: ["10.0.0.3:9001"]
        labels: {region: eu-central-1, node: node-3}
      - targets: ["10.1.0.1:9001"]
        labels: {region: us-east-1, node: us-1}

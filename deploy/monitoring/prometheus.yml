# Merge this into your Prometheus configuration. The rules need the two job names, and a `cluster`
# label that is the same on all nodes and runners of one cluster.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - rules/*.yml

scrape_configs:
  # Every node by its own address, never through a load balancer.
  - job_name: bessemer
    # With ops_tls = true:
    # scheme: https
    # tls_config: {ca_file: /etc/prometheus/bessemer-ca.pem}
    static_configs:
      - targets: [mq1.example.com:9080, mq2.example.com:9080, mq3.example.com:9080]
        labels: {cluster: production}

  # Dedicated runners that have ops_listen. Remove this job if there are none.
  - job_name: bessemer-runner
    static_configs:
      - targets: [runner1.example.com:9080]
        labels: {cluster: production}

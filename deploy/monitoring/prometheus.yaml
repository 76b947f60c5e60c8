# Scrapes a cluster of three and loads its alerts: prometheus --config.file=prometheus.yaml
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yaml

scrape_configs:
  # One job for each cluster, with a name that begins with "nsquorum": alerts and dashboard rely on both.
  - job_name: nsquorum
    static_configs:
      # Every node by itself, never a load balancer. Without a token, Prometheus must be in their --client-networks.
      - targets: [queue1.example:4151, queue2.example:4151, queue3.example:4151]
    # With --tls-required=true, scrape port 4152 and add:
    # scheme: https
    # tls_config: {ca_file: ca.pem, cert_file: client.pem, key_file: client.key}

  # Forwarding nodes share a job whose name begins with "nsquorum-forwarding". Only they know that a backlog is stuck.
  # They listen on 127.0.0.1: scrape each with an agent on its host, or give it an --http-address that Prometheus
  # reaches. Every client that reaches that address can publish with the node's token.
  # - job_name: nsquorum-forwarding
  #   static_configs:
  #     - targets: [shop1.example:4151, shop2.example:4151]
  # An agent must set `instance`. Otherwise all hosts share one, and a living host ends the page of a dead one:
  #     - targets: [127.0.0.1:4151]
  #       labels: {instance: shop1}

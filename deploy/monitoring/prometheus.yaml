# A Prometheus configuration for Quorate's daemons. Each target is the address in a daemon's setting "monitor" or
# its flag --monitor. Remove the jobs that you do not run.
global:
  scrape_interval: 15s
rule_files:
  - alerts.yaml
  - daemon-alerts.yaml
scrape_configs:
  - job_name: quorate-node
    static_configs: [{targets: ["127.0.0.1:8449"]}]
  - job_name: quorate-serve
    static_configs: [{targets: ["127.0.0.1:8459"]}]
  - job_name: quorate-gateway
    static_configs: [{targets: ["127.0.0.1:8469"]}]
  - job_name: quorate-slice-gate
    static_configs: [{targets: ["127.0.0.1:8479"]}]
  - job_name: quorate-slice-sync
    static_configs: [{targets: ["127.0.0.1:8489"]}]
  - job_name: quorate-audit
    static_configs: [{targets: ["127.0.0.1:8499"]}]

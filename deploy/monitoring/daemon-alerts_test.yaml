# Run with: promtool test rules daemon-alerts_test.yaml
rule_files: [daemon-alerts.yaml]
evaluation_interval: 5m
tests:
  - name: the trust policy
    interval: 5m
    input_series: # The test starts at time 0. 2592000 seconds are 30 days.
      - {series: 'quorate_trust_policy_expiry_timestamp_seconds{instance="well"}', values: '2678400x20'}
      - {series: 'quorate_trust_policy_expiry_timestamp_seconds{instance="renewed"}', values: '86400 31622400x19'}
      - {series: 'quorate_trust_policy_expiry_timestamp_seconds{instance="stuck"}', values: '2592000x20'}
    promql_expr_test:
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateTrustPolicyExpires",alertstate="firing"})', eval_time: 1h, exp_samples: [
          {labels: '{instance="stuck"}', value: 1}]}

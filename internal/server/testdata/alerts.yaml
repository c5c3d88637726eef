# What deploy/monitoring/alerts.yaml makes of some members' metrics, for "promtool test rules": the rules that are more than one comparison.
rule_files: [../../../deploy/monitoring/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: one member of four is away, then two; the first is no alarm about answers
    interval: 1m
    input_series:
      - {series: 'quorate_ok{channel="main"}', values: '1x20'}
      - {series: 'quorate_cosignature_age_seconds{channel="main",member="ca-a"}', values: '5x20'}
      - {series: 'quorate_cosignature_age_seconds{channel="main",member="ca-b"}', values: '5x20'}
      - {series: 'quorate_cosignature_age_seconds{channel="main",member="ca-c"}', values: '5x10 500x9'}
      - {series: 'quorate_cosignature_age_seconds{channel="main",member="ca-d"}', values: '500x20'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="QuorateMemberAway"})', eval_time: 5m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: 'count(ALERTS{alertname="QuorateAnswersGrowStale"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="QuorateAnswersGrowStale"})', eval_time: 15m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: 'count(ALERTS{alertname="QuorateSilent"})', eval_time: 15m, exp_samples: []}
  - name: a busy log, one that stands still with nothing to do, and one where transactions wait
    interval: 1m
    input_series:
      - {series: 'quorate_height{channel="busy"}', values: '1+9x10'}
      - {series: 'quorate_orderer_pool_bytes{channel="busy"}', values: '700x10'}
      - {series: 'quorate_height{channel="idle"}', values: '7x10'}
      - {series: 'quorate_orderer_pool_bytes{channel="idle"}', values: '0x10'}
      - {series: 'quorate_height{channel="stuck"}', values: '7x10'}
      - {series: 'quorate_orderer_pool_bytes{channel="stuck"}', values: '700x10'}
      - {series: 'quorate_orderer_view{channel="busy"}', values: '1+1x10'}
      - {series: 'quorate_orderer_view{channel="stuck"}', values: '1+11x10'}
      - {series: 'quorate_log_number{channel="busy"}', values: '0x10'}
      - {series: 'quorate_log_number{channel="stuck"}', values: '0x5 1x4'}
    promql_expr_test:
      - {expr: 'count by (alertname, channel) (ALERTS{alertname=~"QuorateNotOrdered|QuorateLeadersChange|QuorateLogChanged"})', eval_time: 8m, exp_samples: [
          {labels: '{alertname="QuorateNotOrdered",channel="stuck"}', value: 1}, {labels: '{alertname="QuorateLeadersChange",channel="stuck"}', value: 1},
          {labels: '{alertname="QuorateLogChanged",channel="stuck"}', value: 1}]}
      - {expr: 'count(ALERTS{alertname="QuorateSilent",alertstate="firing"})', eval_time: 8m, exp_samples: [{labels: '{}', value: 1}]}
  - name: what users get
    interval: 1m
    input_series:
      - {series: 'quorate_ocsp_answers_total{outcome="good",instance="well"}', values: '0+1000x20'}
      - {series: 'quorate_ocsp_answers_total{outcome="tryLater",instance="well"}', values: '0+50x20'}
      - {series: 'quorate_ocsp_answers_total{outcome="good",instance="ill"}', values: '0+1000x20'}
      - {series: 'quorate_ocsp_answers_total{outcome="tryLater",instance="ill"}', values: '0+100x20'}
      - {series: 'quorate_ocsp_answers_total{outcome="unauthorized",instance="ill"}', values: '0+100x20'}
      - {series: 'quorate_submissions_total{outcome="accepted",instance="well"}', values: '0+9x20'}
      - {series: 'quorate_submissions_total{outcome="busy",instance="well"}', values: '0+2x20'}
      - {series: 'quorate_submissions_total{outcome="accepted",instance="ill"}', values: '0+9x20'}
      - {series: 'quorate_submissions_total{outcome="late",instance="ill"}', values: '0+10x20'}
    promql_expr_test:
      - {expr: 'count by (alertname, instance) (ALERTS{alertname=~"QuorateOCSPFails|QuorateSubmissionsFail",alertstate="firing"})', eval_time: 15m, exp_samples: [
          {labels: '{alertname="QuorateOCSPFails",instance="ill"}', value: 1}, {labels: '{alertname="QuorateSubmissionsFail",instance="ill"}', value: 1}]}

# Prometheus alert rules for every daemon, including a node. Add this file to rule_files.
# Alerts that can wait for working hours have the label "severity: ticket". docs/guides/runbook.md explains each alert.
groups:
  - name: quorate-daemons
    rules:
      - alert: QuorateDown
        expr: up{job=~"quorate.*"} == 0
        for: 1m
        annotations:
          summary: The monitor of {{ $labels.job }} at {{ $labels.instance }} does not answer
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratedown
      - alert: QuorateNotReady
        expr: quorate_ready{check!~"database|service_key|contract_rights|issuance|contracts|root_crl|restore|round|decisions"} == 0
        for: 2m
        annotations:
          summary: "The check {{ $labels.check }} fails at {{ $labels.instance }}"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratenotready
      - alert: QuorateNotFollowing
        expr: quorate_log_following == 0 or time() - quorate_view_timestamp_seconds > 120
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} does not follow the log, so it misses revocations"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratenotfollowing
      - alert: QuorateLookupsRefused
        expr: rate(quorate_gateway_refused_total{reason=~"peer-lookup-.*"}[5m]) > 0
        for: 10m
        annotations:
          summary: "The light gateway {{ $labels.instance }} refuses new devices with {{ $labels.reason }}"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratelookupsrefused
      - alert: QuorateExpiresSoon
        expr: >-
          quorate_expiry_timestamp_seconds{renewal="manual",kind!~"tls_certificate|enrolment_credential"} - time() < 30 * 86400
          or quorate_expiry_timestamp_seconds{kind="enrolment_credential"} - time() < 7 * 86400
          or quorate_expiry_timestamp_seconds{kind="tls_certificate"} - time() < 14 * 86400
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "The {{ $labels.kind }} {{ $labels.name }} at {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quorateexpiressoon
      - alert: QuorateExpiryImminent
        expr: quorate_expiry_timestamp_seconds{renewal="manual",kind!~"registered_.*|enrolment_credential"} - time() < 3 * 86400
        for: 15m
        annotations:
          summary: "The {{ $labels.kind }} {{ $labels.name }} at {{ $labels.instance }} expires within three days or has expired"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quorateexpiryimminent
      - alert: QuorateRenewalFailed
        expr: >-
          quorate_expiry_timestamp_seconds{renewal="automatic",kind=~"trust_policy|number_statement"} - time() < 30 * 86400
          or quorate_expiry_timestamp_seconds{renewal="automatic",kind="app_proof"} - time() < 10 * 86400
          or quorate_expiry_timestamp_seconds{renewal="automatic",kind=~".*responder.*"} - time() < 2 * 86400
          or quorate_expiry_timestamp_seconds{renewal="automatic",kind!="foreign_crl"} - time() < 6 * 3600
          or quorate_expiry_timestamp_seconds{kind="foreign_crl"} - time() < 0
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "The {{ $labels.kind }} {{ $labels.name }} at {{ $labels.instance }} was not renewed, and expires in {{ $value | humanizeDuration }}"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoraterenewalfailed
      - alert: QuorateTaskFailing
        expr: quorate_task_failing == 1
        for: 30m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} cannot {{ $labels.task }}"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratetaskfailing
      - alert: QuorateQuotaNearLimit
        expr: quorate_quota_used_ratio > 0.8
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.name }} has used {{ $value | humanizePercentage }} of the quota {{ $labels.kind }}"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratequotanearlimit
      - alert: QuorateQuotaExhausted
        # A node reports other organisations' quotas as CHANNEL/ORGANISATION, also in the process of a service.
        expr: quorate_quota_used_ratio{kind!~"match_daily|leader_bytes",name!~".+/.+"} >= 1
        annotations:
          summary: "{{ $labels.instance }} has used up the quota {{ $labels.kind }}, so requests are refused"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratequotaexhausted
      - alert: QuorateDiskLow
        expr: quorate_disk_bytes{space="available"} / ignoring (space) quorate_disk_bytes{space="total"} < 0.15
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "Only {{ $value | humanizePercentage }} of the disk of {{ $labels.path }} at {{ $labels.instance }} is free"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratedisklow
      - alert: QuorateDiskFull
        expr: >-
          quorate_disk_bytes{space="available"} < 256 * 1024 * 1024
          or predict_linear(quorate_disk_bytes{space="available"}[1h], 4 * 3600) < 0
        for: 10m
        annotations:
          summary: "The disk of {{ $labels.path }} at {{ $labels.instance }} is nearly full, or will be within four hours"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratediskfull
      - alert: QuorateConnectionsExhausted
        expr: increase(quorate_http_limited_total{limit="connections"}[5m]) > 0
        annotations:
          summary: "{{ $labels.listener }} at {{ $labels.instance }} is full, and closes connections to admit new ones"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quorateconnectionsexhausted
      - alert: QuorateClientsLimited
        expr: rate(quorate_http_limited_total{limit!="connections"}[5m]) > 0
        for: 30m
        labels:
          severity: ticket
        annotations:
          summary: A client of {{ $labels.instance }} keeps reaching the limit {{ $labels.limit }}
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quorateclientslimited
  - name: quorate-service
    rules:
      - alert: QuorateDatabaseDown
        expr: quorate_ready{check="database"} == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} cannot reach its database"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratedatabasedown
      - alert: QuorateDatabaseRestored
        expr: quorate_service_database_restored == 1
        annotations:
          summary: "The database of {{ $labels.instance }} is older than its audit anchor, so the service refuses to serve"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratedatabaserestored
      - alert: QuorateDatabaseUnchecked
        expr: quorate_service_database_unchecked == 1
        for: 2m
        annotations:
          summary: "{{ $labels.instance }} refuses to serve until it has compared its database with the ledger"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratedatabaseunchecked
      - alert: QuorateAuditAnchorFails
        expr: quorate_service_audit_anchor_failing == 1
        for: 15m
        annotations:
          summary: "{{ $labels.instance }} cannot anchor its audit trail on the ledger"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quorateauditanchorfails
      - alert: QuorateVendorRevoked
        # The operator may decide to keep the devices, so the alert ends a day after their number last grew.
        expr: >-
          quorate_service_vendor_revoked_devices > min_over_time(quorate_service_vendor_revoked_devices[1d])
          or quorate_service_vendor_revoked_devices > 0 unless quorate_service_vendor_revoked_devices offset 1d
        annotations:
          summary: "{{ $labels.instance }} keeps {{ $value }} devices in service that their vendors have revoked or suspended"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratevendorrevoked
      - alert: QuorateBadAdminTokens
        expr: increase(quorate_service_admin_bad_tokens_total[15m]) > 10
        labels:
          severity: ticket
        annotations:
          summary: "The admin API of {{ $labels.instance }} keeps getting requests without a valid token"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratebadadmintokens
      - alert: QuorateServiceKeyUnusable
        expr: quorate_ready{check=~"service_key|contract_rights"} == 0
        for: 1m
        annotations:
          summary: "The service key of {{ $labels.instance }} is revoked, has ended or lacks a right or a role"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quorateservicekeyunusable
      - alert: QuorateCannotIssue
        expr: quorate_ready{check="issuance"} == 0
        for: 1m
        annotations:
          summary: "The ledger refuses new certificates of {{ $labels.instance }}; /readyz/issuance has the next step"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratecannotissue
      - alert: QuorateContractUnavailable
        expr: quorate_ready{check="contracts"} == 0
        for: 5m
        annotations:
          summary: "A contract that {{ $labels.instance }} calls is missing or paused; /readyz/contracts names it"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratecontractunavailable
      - alert: QuorateRootCRLUnusable
        expr: quorate_ready{check="root_crl"} == 0
        for: 5m
        annotations:
          summary: "The root's CRL at {{ $labels.instance }} is missing or has expired"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoraterootcrlunusable
      - alert: QuorateIssuanceFails
        expr: >-
          sum without (result) (rate(quorate_service_issue_duration_seconds_count{result=~"failed|unavailable"}[5m]))
          > 0.1 * sum without (result) (rate(quorate_service_issue_duration_seconds_count[5m]))
        for: 5m
        annotations:
          summary: "More than 10% of the requests for certificates fail at {{ $labels.instance }}"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quorateissuancefails
      - alert: QuorateIssuanceLimited
        expr: increase(quorate_service_issue_duration_seconds_count{result="limited"}[1h]) > 0
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} refuses certificates to a client that has reached a limit in ca.limits"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quorateissuancelimited
      - alert: QuorateCalloutFails
        expr: >-
          sum without (result) (rate(quorate_service_callouts_total{result="failed"}[15m]))
          > 0.25 * sum without (result) (rate(quorate_service_callouts_total[15m]))
        for: 10m
        annotations:
          summary: "More than 25% of the requests of {{ $labels.instance }} to {{ $labels.callout }}_url fail"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratecalloutfails
      - alert: QuorateWebhookBehind
        expr: quorate_service_webhook_oldest_seconds > 900 or increase(quorate_service_webhook_expired_total[15m]) > 0
        labels:
          severity: ticket
        annotations:
          summary: "Events of {{ $labels.instance }} in the lane {{ $labels.lane }} do not reach the webhook"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratewebhookbehind
  - name: quorate-station
    rules:
      - alert: QuorateStationBacklog
        expr: time() - (quorate_station_backlog_timestamp_seconds != 0) > 86400
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "A certificate at the station {{ $labels.instance }} has waited {{ $value | humanizeDuration }} for the ledger"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratestationbacklog
      - alert: QuorateStationRejects
        expr: quorate_station_certificates{state=~"refused|held|revoke"} > 0
        annotations:
          summary: "The station {{ $labels.instance }} has {{ $value }} certificates in the state {{ $labels.state }}"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratestationrejects
  - name: quorate-auditor
    rules:
      - alert: QuorateAuditAlarm
        expr: quorate_audit_open_alarms > 0
        for: 5m
        annotations:
          summary: "The auditor at {{ $labels.instance }} has {{ $value }} open alarms"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quorateauditalarm
      - alert: QuorateAuditorBehind
        expr: time() - quorate_audit_round_timestamp_seconds > 3600
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "The auditor at {{ $labels.instance }} has not finished a round for an hour"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quorateauditorbehind

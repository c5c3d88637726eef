# Tests for "promtool test rules". Each alert has a job of its own. It must fire for the instance "bad", once for each of
# its conditions, and not for the instance "good". The clock starts at 0, so a timestamp is also the time that is left.
rule_files: [../../../deploy/monitoring/alerts.yaml, ../../../deploy/monitoring/daemon-alerts.yaml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'quorate_ok{job="quorate-NotOK",instance="bad"}', values: '0x40'}
      - {series: 'quorate_ok{job="quorate-NotOK",instance="good"}', values: '1x40'}
      - {series: 'quorate_starting{job="quorate-Starting",instance="bad"}', values: '1x40'}
      - {series: 'quorate_starting{job="quorate-Starting",instance="good"}', values: '0x40'}
      - {series: 'quorate_diverged{job="quorate-Diverged",instance="bad"}', values: '1x40'}
      - {series: 'quorate_diverged{job="quorate-Diverged",instance="good"}', values: '0x40'}
      - {series: 'quorate_halted{job="quorate-Halted",instance="bad"}', values: '1x40'}
      - {series: 'quorate_halted{job="quorate-Halted",instance="good"}', values: '0x40'}
      - {series: 'quorate_replica_lag_seconds{job="quorate-ReplicaLags",instance="bad"}', values: '91x40'}
      - {series: 'quorate_replica_lag_seconds{job="quorate-ReplicaLags",instance="good"}', values: '35x40'}
      - {series: 'quorate_backup_timestamp_seconds{job="quorate-BackupOld",instance="bad"}', values: '-172800x40'}
      - {series: 'quorate_backup_timestamp_seconds{job="quorate-BackupOld",instance="good"}', values: '-90000x40'}
      - {series: 'quorate_post_quantum_lag_seconds{job="quorate-PostQuantumLags",instance="bad"}', values: '11x40'}
      - {series: 'quorate_post_quantum_lag_seconds{job="quorate-PostQuantumLags",instance="good"}', values: '0x40'}
      - {series: 'quorate_post_quantum_missing_members{job="quorate-PostQuantumMemberMissing",instance="bad"}', values: '1x40'}
      - {series: 'quorate_post_quantum_missing_members{job="quorate-PostQuantumMemberMissing",instance="good"}', values: '0x40'}
      - {series: 'quorate_post_quantum_unproved_changes{job="quorate-PostQuantumChangeUnproved",instance="bad"}', values: '1x40'}
      - {series: 'quorate_post_quantum_unproved_changes{job="quorate-PostQuantumChangeUnproved",instance="good"}', values: '0x40'}
      - {series: 'quorate_cosignature_age_seconds{job="quorate-MemberAway",instance="bad",member="ca-b"}', values: '121x40'}
      - {series: 'quorate_cosignature_age_seconds{job="quorate-MemberAway",instance="good",member="ca-b"}', values: '35x40'}
      - {series: 'quorate_cosignature_age_seconds{job="quorate-MemberAway",instance="good",member="ca-c"}', values: '121x40'}
      - {series: 'quorate_member_unreachable{job="quorate-MemberAway",instance="good",member="ca-c"}', values: '1x40'}
      - {series: 'quorate_member_unreachable{job="quorate-MemberUnreachable",instance="bad",member="ca-b"}', values: '1x40'}
      - {series: 'quorate_member_unreachable{job="quorate-MemberUnreachable",instance="good",member="ca-b"}', values: '_x39 1 1'}
      - {series: 'quorate_cosignature_age_seconds{job="quorate-AnswersGrowStale",instance="bad",member="ca-a"}', values: '5x40'}
      - {series: 'quorate_cosignature_age_seconds{job="quorate-AnswersGrowStale",instance="good",member="ca-a"}', values: '5x40'}
      - {series: 'quorate_cosignature_age_seconds{job="quorate-AnswersGrowStale",instance="bad",member="ca-b"}', values: '5x40'}
      - {series: 'quorate_cosignature_age_seconds{job="quorate-AnswersGrowStale",instance="good",member="ca-b"}', values: '5x40'}
      - {series: 'quorate_cosignature_age_seconds{job="quorate-AnswersGrowStale",instance="bad",member="ca-c"}', values: '500x40'}
      - {series: 'quorate_cosignature_age_seconds{job="quorate-AnswersGrowStale",instance="good",member="ca-c"}', values: '5x40'}
      - {series: 'quorate_cosignature_age_seconds{job="quorate-AnswersGrowStale",instance="bad",member="ca-d"}', values: '500x40'}
      - {series: 'quorate_cosignature_age_seconds{job="quorate-AnswersGrowStale",instance="good",member="ca-d"}', values: '500x40'}
      - {series: 'quorate_lag_blocks{job="quorate-NotFinal",instance="bad"}', values: '5x40'}
      - {series: 'quorate_lag_blocks{job="quorate-NotFinal",instance="good"}', values: '4x40'}
      - {series: 'quorate_orderer_view{job="quorate-LeadersChange",instance="bad"}', values: '1+11x40'}
      - {series: 'quorate_orderer_view{job="quorate-LeadersChange",instance="good"}', values: '1+1x40'}
      - {series: 'quorate_waiting_longest_seconds{job="quorate-TransactionsWait",instance="bad"}', values: '31x40'}
      - {series: 'quorate_waiting_longest_seconds{job="quorate-TransactionsWait",instance="good"}', values: '2x40'}
      - {series: 'quorate_ocsp_answers_total{job="quorate-OCSPFails",instance="bad",outcome="good"}', values: '0+1000x40'}
      - {series: 'quorate_ocsp_answers_total{job="quorate-OCSPFails",instance="good",outcome="good"}', values: '0+1000x40'}
      - {series: 'quorate_ocsp_answers_total{job="quorate-OCSPFails",instance="bad",outcome="tryLater"}', values: '0+100x40'}
      - {series: 'quorate_ocsp_answers_total{job="quorate-OCSPFails",instance="good",outcome="tryLater"}', values: '0+50x40'}
      - {series: 'quorate_ocsp_answers_total{job="quorate-OCSPFails",instance="bad",outcome="unauthorized"}', values: '0+100x40'}
      - {series: 'quorate_ocsp_answers_total{job="quorate-OCSPFails",instance="good",outcome="unauthorized"}', values: '0x40'}
      - {series: 'quorate_submissions_total{job="quorate-SubmissionsFail",instance="bad",outcome="accepted"}', values: '0+9x40'}
      - {series: 'quorate_submissions_total{job="quorate-SubmissionsFail",instance="good",outcome="accepted"}', values: '0+9x40'}
      - {series: 'quorate_submissions_total{job="quorate-SubmissionsFail",instance="bad",outcome="late"}', values: '0+10x40'}
      - {series: 'quorate_submissions_total{job="quorate-SubmissionsFail",instance="good",outcome="late"}', values: '0+2x40'}
      - {series: 'quorate_log_number{job="quorate-LogChanged",instance="bad"}', values: '0x35 1x4'}
      - {series: 'quorate_log_number{job="quorate-LogChanged",instance="good"}', values: '0 1x39'}
      - {series: 'quorate_log_sealed{job="quorate-LogSealed",instance="bad"}', values: '1x40'}
      - {series: 'quorate_log_sealed{job="quorate-LogSealed",instance="good"}', values: '0x40'}
      - {series: 'quorate_log_contested{job="quorate-LogContested",instance="bad"}', values: '1x40'}
      - {series: 'quorate_log_contested{job="quorate-LogContested",instance="good"}', values: '0x40'}
      - {series: 'quorate_log_wants{job="quorate-LogUnwanted",instance="bad"}', values: '1x40'}
      - {series: 'quorate_log_wants{job="quorate-LogUnwanted",instance="good"}', values: '0x40'}
      - {series: 'quorate_voted_blocks{job="quorate-VotesMissing",instance="bad"}', values: '5x40'}
      - {series: 'quorate_voted_blocks{job="quorate-VotesMissing",instance="good"}', values: '4x40'}
      - {series: 'quorate_dishonest_leaders{job="quorate-DishonestLeader",instance="bad"}', values: '1x40'}
      - {series: 'quorate_dishonest_leaders{job="quorate-DishonestLeader",instance="good"}', values: '0x40'}
      - {series: 'quorate_newer_build{job="quorate-NewerBuildProposed",instance="bad"}', values: '1x40'}
      - {series: 'quorate_newer_build{job="quorate-NewerBuildProposed",instance="good"}', values: '0x40'}
      - {series: 'quorate_newer_build{job="quorate-NewerBuildNeeded",instance="bad"}', values: '2x40'}
      - {series: 'quorate_newer_build{job="quorate-NewerBuildNeeded",instance="good"}', values: '1x40'}
      - {series: 'quorate_newest_protocol_version{job="quorate-BuildTooOld",instance="bad"}', values: '1x40'}
      - {series: 'quorate_newest_protocol_version{job="quorate-BuildTooOld",instance="good"}', values: '2x40'}
      - {series: 'quorate_protocol_version{job="quorate-BuildTooOld",instance="bad"}', values: '2x40'}
      - {series: 'quorate_protocol_version{job="quorate-BuildTooOld",instance="good"}', values: '2x40'}
      - {series: 'up{job="quorate-Down",instance="bad"}', values: '0x40'}
      - {series: 'up{job="quorate-Down",instance="good"}', values: '1x40'}
      - {series: 'quorate_ready{job="quorate-NotReady",instance="bad",check="view"}', values: '0x40'}
      - {series: 'quorate_ready{job="quorate-NotReady",instance="good",check="view"}', values: '1x40'}
      - {series: 'quorate_ready{job="quorate-NotReady",instance="bad",check="database"}', values: '1x40'}
      - {series: 'quorate_ready{job="quorate-NotReady",instance="good",check="database"}', values: '0x40'}
      - {series: 'quorate_gateway_refused_total{job="quorate-LookupsRefused",instance="bad",reason="peer-lookup-limit"}', values: '0+1x40'}
      - {series: 'quorate_gateway_refused_total{job="quorate-LookupsRefused",instance="good",reason="peer-lookup-limit"}', values: '7x40'}
      - {series: 'quorate_gateway_refused_total{job="quorate-LookupsRefused",instance="good",reason="peer-revoked"}', values: '0+1x40'}
      - {series: 'quorate_log_following{job="quorate-NotFollowing",instance="bad",channel="a"}', values: '0x40'}
      - {series: 'quorate_log_following{job="quorate-NotFollowing",instance="good",channel="a"}', values: '1x40'}
      - {series: 'quorate_view_timestamp_seconds{job="quorate-NotFollowing",instance="bad",channel="b"}', values: '0x40'}
      - {series: 'quorate_view_timestamp_seconds{job="quorate-NotFollowing",instance="good",channel="b"}', values: '0+60x40'}
      - {series: 'quorate_expiry_timestamp_seconds{job="quorate-ExpiresSoon",instance="bad",kind="issuing_ca",renewal="manual"}', values: '2505600x40'}
      - {series: 'quorate_expiry_timestamp_seconds{job="quorate-ExpiresSoon",instance="good",kind="issuing_ca",renewal="manual"}', values: '2678400x40'}
      - {series: 'quorate_expiry_timestamp_seconds{job="quorate-ExpiresSoon",instance="bad",kind="tls_certificate",renewal="manual"}', values: '1123200x40'}
      - {series: 'quorate_expiry_timestamp_seconds{job="quorate-ExpiresSoon",instance="good",kind="tls_certificate",renewal="manual"}', values: '2505600x40'}
      - {series: 'quorate_expiry_timestamp_seconds{job="quorate-ExpiryImminent",instance="bad",kind="service_key",renewal="manual"}', values: '172800x40'}
      - {series: 'quorate_expiry_timestamp_seconds{job="quorate-ExpiryImminent",instance="good",kind="service_key",renewal="manual"}', values: '345600x40'}
      - {series: 'quorate_expiry_timestamp_seconds{job="quorate-ExpiryImminent",instance="good",kind="registered_key",renewal="manual"}', values: '86400x40'}
      - {series: 'quorate_expiry_timestamp_seconds{job="quorate-RenewalFailed",instance="bad",kind="trust_policy",renewal="automatic"}', values: '2505600x40'}
      - {series: 'quorate_expiry_timestamp_seconds{job="quorate-RenewalFailed",instance="good",kind="trust_policy",renewal="automatic"}', values: '86400 31536000x39'}
      - {series: 'quorate_expiry_timestamp_seconds{job="quorate-RenewalFailed",instance="bad",kind="ocsp_responder",renewal="automatic"}', values: '86400x40'}
      - {series: 'quorate_expiry_timestamp_seconds{job="quorate-RenewalFailed",instance="good",kind="ocsp_responder",renewal="automatic"}', values: '259200x40'}
      - {series: 'quorate_expiry_timestamp_seconds{job="quorate-RenewalFailed",instance="bad",kind="token_keys",renewal="automatic"}', values: '18000x40'}
      - {series: 'quorate_expiry_timestamp_seconds{job="quorate-RenewalFailed",instance="good",kind="token_keys",renewal="automatic"}', values: '86400x40'}
      - {series: 'quorate_expiry_timestamp_seconds{job="quorate-RenewalFailed",instance="bad",kind="app_proof",renewal="automatic"}', values: '777600x40'}
      - {series: 'quorate_expiry_timestamp_seconds{job="quorate-RenewalFailed",instance="good",kind="app_proof",renewal="automatic"}', values: '1123200x40'}
      - {series: 'quorate_expiry_timestamp_seconds{job="quorate-RenewalFailed",instance="bad",kind="number_statement",renewal="automatic"}', values: '2505600x40'}
      - {series: 'quorate_expiry_timestamp_seconds{job="quorate-RenewalFailed",instance="good",kind="number_statement",renewal="automatic"}', values: '3888000x40'}
      - {series: 'quorate_expiry_timestamp_seconds{job="quorate-RenewalFailed",instance="bad",kind="foreign_crl",renewal="automatic"}', values: '60x40'}
      - {series: 'quorate_expiry_timestamp_seconds{job="quorate-RenewalFailed",instance="good",kind="foreign_crl",renewal="automatic"}', values: '7200x40'}
      - {series: 'quorate_task_failing{job="quorate-TaskFailing",instance="bad",task="publish the status list"}', values: '1x40'}
      - {series: 'quorate_task_failing{job="quorate-TaskFailing",instance="good",task="publish the status list"}', values: '0x20 1x19'}
      - {series: 'quorate_quota_used_ratio{job="quorate-QuotaNearLimit",instance="bad"}', values: '0.81x40'}
      - {series: 'quorate_quota_used_ratio{job="quorate-QuotaNearLimit",instance="good"}', values: '0.79x40'}
      - {series: 'quorate_quota_used_ratio{job="quorate-QuotaExhausted",instance="bad",kind="organisation_daily",name="corp"}', values: '1x40'}
      - {series: 'quorate_quota_used_ratio{job="quorate-QuotaExhausted",instance="good",kind="organisation_daily",name="main/corp"}', values: '1x40'}
      - {series: 'quorate_ok{job="quorate-QuotaExhausted",instance="bad"}', values: '1x40'}
      - {series: 'quorate_disk_bytes{job="quorate-DiskLow",instance="bad",space="available"}', values: '14000000000x40'}
      - {series: 'quorate_disk_bytes{job="quorate-DiskLow",instance="good",space="available"}', values: '16000000000x40'}
      - {series: 'quorate_disk_bytes{job="quorate-DiskLow",instance="bad",space="total"}', values: '100000000000x40'}
      - {series: 'quorate_disk_bytes{job="quorate-DiskLow",instance="good",space="total"}', values: '100000000000x40'}
      - {series: 'quorate_disk_bytes{job="quorate-DiskFull",instance="bad",space="available",path="/small"}', values: '100000000x40'}
      - {series: 'quorate_disk_bytes{job="quorate-DiskFull",instance="good",space="available",path="/small"}', values: '1000000000x40'}
      - {series: 'quorate_disk_bytes{job="quorate-DiskFull",instance="bad",space="available",path="/filling"}', values: '100000000000-1000000000x40'}
      - {series: 'quorate_disk_bytes{job="quorate-DiskFull",instance="good",space="available",path="/filling"}', values: '100000000000-1000000x40'}
      - {series: 'quorate_http_limited_total{job="quorate-ConnectionsExhausted",instance="bad",limit="connections"}', values: '0+1x40'}
      - {series: 'quorate_http_limited_total{job="quorate-ConnectionsExhausted",instance="good",limit="connections"}', values: '0+0x40'}
      - {series: 'quorate_http_limited_total{job="quorate-ClientsLimited",instance="bad",limit="client_rate"}', values: '0+1x40'}
      - {series: 'quorate_http_limited_total{job="quorate-ClientsLimited",instance="good",limit="client_rate"}', values: '0x30 1+1x9'}
      - {series: 'quorate_ready{job="quorate-DatabaseDown",instance="bad",check="database"}', values: '0x40'}
      - {series: 'quorate_ready{job="quorate-DatabaseDown",instance="good",check="database"}', values: '1x40'}
      - {series: 'quorate_service_database_restored{job="quorate-DatabaseRestored",instance="bad"}', values: '1x40'}
      - {series: 'quorate_service_database_restored{job="quorate-DatabaseRestored",instance="good"}', values: '0x40'}
      - {series: 'quorate_service_database_unchecked{job="quorate-DatabaseUnchecked",instance="bad"}', values: '1x40'}
      - {series: 'quorate_service_database_unchecked{job="quorate-DatabaseUnchecked",instance="good"}', values: '1 0x39'}
      - {series: 'quorate_service_vendor_revoked_devices{job="quorate-VendorRevoked",instance="bad"}', values: '0x20 3x19'}
      - {series: 'quorate_service_vendor_revoked_devices{job="quorate-VendorRevoked",instance="good"}', values: '3x20 0x19'}
      - {series: 'quorate_service_audit_anchor_failing{job="quorate-AuditAnchorFails",instance="bad"}', values: '1x40'}
      - {series: 'quorate_service_audit_anchor_failing{job="quorate-AuditAnchorFails",instance="good"}', values: '0x30 1x9'}
      - {series: 'quorate_service_admin_bad_tokens_total{job="quorate-BadAdminTokens",instance="bad"}', values: '0+1x40'}
      - {series: 'quorate_service_admin_bad_tokens_total{job="quorate-BadAdminTokens",instance="good"}', values: '0x35 3x4'}
      - {series: 'quorate_ready{job="quorate-CannotIssue",instance="bad",check="issuance"}', values: '0x40'}
      - {series: 'quorate_ready{job="quorate-CannotIssue",instance="good",check="issuance"}', values: '1x40'}
      - {series: 'quorate_ready{job="quorate-NotReady",instance="good",check="issuance"}', values: '0x40'}
      - {series: 'quorate_ready{job="quorate-ContractUnavailable",instance="bad",check="contracts"}', values: '0x40'}
      - {series: 'quorate_ready{job="quorate-ContractUnavailable",instance="good",check="contracts"}', values: '1x40'}
      - {series: 'quorate_ready{job="quorate-NotReady",instance="good",check="contracts"}', values: '0x40'}
      - {series: 'quorate_ready{job="quorate-RootCRLUnusable",instance="bad",check="root_crl"}', values: '0x40'}
      - {series: 'quorate_ready{job="quorate-RootCRLUnusable",instance="good",check="root_crl"}', values: '1x40'}
      - {series: 'quorate_ready{job="quorate-NotReady",instance="good",check="root_crl"}', values: '0x40'}
      - {series: 'quorate_ready{job="quorate-ServiceKeyUnusable",instance="bad",check="service_key"}', values: '0x40'}
      - {series: 'quorate_ready{job="quorate-ServiceKeyUnusable",instance="good",check="service_key"}', values: '1x40'}
      - {series: 'quorate_ready{job="quorate-ServiceKeyUnusable",instance="bad",check="contract_rights"}', values: '0x40'}
      - {series: 'quorate_ready{job="quorate-ServiceKeyUnusable",instance="good",check="contract_rights"}', values: '1x40'}
      - {series: 'quorate_service_issue_duration_seconds_count{job="quorate-IssuanceFails",instance="bad",result="issued"}', values: '0+80x40'}
      - {series: 'quorate_service_issue_duration_seconds_count{job="quorate-IssuanceFails",instance="good",result="issued"}', values: '0+80x40'}
      - {series: 'quorate_service_issue_duration_seconds_count{job="quorate-IssuanceFails",instance="bad",result="failed"}', values: '0+20x40'}
      - {series: 'quorate_service_issue_duration_seconds_count{job="quorate-IssuanceFails",instance="good",result="failed"}', values: '0+5x40'}
      - {series: 'quorate_service_issue_duration_seconds_count{job="quorate-IssuanceFails",instance="bad",result="refused"}', values: '0x40'}
      - {series: 'quorate_service_issue_duration_seconds_count{job="quorate-IssuanceFails",instance="good",result="refused"}', values: '0+50x40'}
      - {series: 'quorate_service_issue_duration_seconds_count{job="quorate-IssuanceLimited",instance="bad",result="limited"}', values: '0x10 1x30'}
      - {series: 'quorate_service_issue_duration_seconds_count{job="quorate-IssuanceLimited",instance="good",result="limited"}', values: '3x40'}
      - {series: 'quorate_service_callouts_total{job="quorate-CalloutFails",instance="bad",callout="sim",result="ok"}', values: '0+6x40'}
      - {series: 'quorate_service_callouts_total{job="quorate-CalloutFails",instance="bad",callout="sim",result="failed"}', values: '0+4x40'}
      - {series: 'quorate_service_callouts_total{job="quorate-CalloutFails",instance="good",callout="sim",result="ok"}', values: '0+9x40'}
      - {series: 'quorate_service_callouts_total{job="quorate-CalloutFails",instance="good",callout="sim",result="failed"}', values: '0+1x40'}
      - {series: 'quorate_service_webhook_oldest_seconds{job="quorate-WebhookBehind",instance="bad",lane="notices"}', values: '0+60x40'}
      - {series: 'quorate_service_webhook_oldest_seconds{job="quorate-WebhookBehind",instance="good",lane="notices"}', values: '30x40'}
      - {series: 'quorate_service_webhook_expired_total{job="quorate-WebhookBehind",instance="bad",lane="apps"}', values: '0+1x40'}
      - {series: 'quorate_service_webhook_expired_total{job="quorate-WebhookBehind",instance="good",lane="apps"}', values: '7x40'}
      - {series: 'quorate_audit_open_alarms{job="quorate-AuditAlarm",instance="bad"}', values: '1x40'}
      - {series: 'quorate_audit_open_alarms{job="quorate-AuditAlarm",instance="good"}', values: '0x40'}
      - {series: 'quorate_station_backlog_timestamp_seconds{job="quorate-StationBacklog",instance="bad"}', values: '-86400x40'}
      - {series: 'quorate_station_backlog_timestamp_seconds{job="quorate-StationBacklog",instance="good"}', values: '-3600x40'}
      - {series: 'quorate_station_certificates{job="quorate-StationRejects",instance="bad",state="revoke"}', values: '1x40'}
      - {series: 'quorate_station_certificates{job="quorate-StationRejects",instance="good",state="batched"}', values: '900x40'}
      - {series: 'quorate_audit_round_timestamp_seconds{job="quorate-AuditorBehind",instance="bad"}', values: '-3600x40'}
      - {series: 'quorate_audit_round_timestamp_seconds{job="quorate-AuditorBehind",instance="good"}', values: '0+60x40'}
    promql_expr_test:
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateNotOK",alertstate="firing",job="quorate-NotOK"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateStarting",alertstate="firing",job="quorate-Starting"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateDiverged",alertstate="firing",job="quorate-Diverged"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateHalted",alertstate="firing",job="quorate-Halted"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateMemberUnreachable",alertstate="firing",job="quorate-MemberUnreachable"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateMemberAway",alertstate="firing",job="quorate-MemberAway"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateAnswersGrowStale",alertstate="firing",job="quorate-AnswersGrowStale"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateReplicaLags",alertstate="firing",job="quorate-ReplicaLags"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateBackupOld",alertstate="firing",job="quorate-BackupOld"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuoratePostQuantumLags",alertstate="firing",job="quorate-PostQuantumLags"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuoratePostQuantumMemberMissing",alertstate="firing",job="quorate-PostQuantumMemberMissing"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuoratePostQuantumChangeUnproved",alertstate="firing",job="quorate-PostQuantumChangeUnproved"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateNotFinal",alertstate="firing",job="quorate-NotFinal"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateLeadersChange",alertstate="firing",job="quorate-LeadersChange"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateTransactionsWait",alertstate="firing",job="quorate-TransactionsWait"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateOCSPFails",alertstate="firing",job="quorate-OCSPFails"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateSubmissionsFail",alertstate="firing",job="quorate-SubmissionsFail"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateLogChanged",alertstate="firing",job="quorate-LogChanged"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateLogSealed",alertstate="firing",job="quorate-LogSealed"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateLogContested",alertstate="firing",job="quorate-LogContested"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateLogUnwanted",alertstate="firing",job="quorate-LogUnwanted"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateVotesMissing",alertstate="firing",job="quorate-VotesMissing"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateDishonestLeader",alertstate="firing",job="quorate-DishonestLeader"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateNewerBuildProposed",alertstate="firing",job="quorate-NewerBuildProposed"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateNewerBuildNeeded",alertstate="firing",job="quorate-NewerBuildNeeded"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateBuildTooOld",alertstate="firing",job="quorate-BuildTooOld"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateDown",alertstate="firing",job="quorate-Down"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateNotReady",alertstate="firing",job="quorate-NotReady"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateLookupsRefused",alertstate="firing",job="quorate-LookupsRefused"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateNotFollowing",alertstate="firing",job="quorate-NotFollowing"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 2}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateExpiresSoon",alertstate="firing",job="quorate-ExpiresSoon"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 2}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateExpiryImminent",alertstate="firing",job="quorate-ExpiryImminent"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateRenewalFailed",alertstate="firing",job="quorate-RenewalFailed"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 6}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateTaskFailing",alertstate="firing",job="quorate-TaskFailing"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateQuotaNearLimit",alertstate="firing",job="quorate-QuotaNearLimit"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateQuotaExhausted",alertstate="firing",job="quorate-QuotaExhausted"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateDiskLow",alertstate="firing",job="quorate-DiskLow"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateDiskFull",alertstate="firing",job="quorate-DiskFull"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 2}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateConnectionsExhausted",alertstate="firing",job="quorate-ConnectionsExhausted"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateClientsLimited",alertstate="firing",job="quorate-ClientsLimited"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateDatabaseDown",alertstate="firing",job="quorate-DatabaseDown"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateDatabaseRestored",alertstate="firing",job="quorate-DatabaseRestored"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateDatabaseUnchecked",alertstate="firing",job="quorate-DatabaseUnchecked"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateVendorRevoked",alertstate="firing",job="quorate-VendorRevoked"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateAuditAnchorFails",alertstate="firing",job="quorate-AuditAnchorFails"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateBadAdminTokens",alertstate="firing",job="quorate-BadAdminTokens"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateServiceKeyUnusable",alertstate="firing",job="quorate-ServiceKeyUnusable"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 2}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateCannotIssue",alertstate="firing",job="quorate-CannotIssue"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateContractUnavailable",alertstate="firing",job="quorate-ContractUnavailable"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateRootCRLUnusable",alertstate="firing",job="quorate-RootCRLUnusable"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateIssuanceFails",alertstate="firing",job="quorate-IssuanceFails"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateCalloutFails",alertstate="firing",job="quorate-CalloutFails"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateIssuanceLimited",alertstate="firing",job="quorate-IssuanceLimited"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateWebhookBehind",alertstate="firing",job="quorate-WebhookBehind"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 2}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateStationBacklog",alertstate="firing",job="quorate-StationBacklog"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateStationRejects",alertstate="firing",job="quorate-StationRejects"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateAuditAlarm",alertstate="firing",job="quorate-AuditAlarm"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count by (instance) (ALERTS{alertname="QuorateAuditorBehind",alertstate="firing",job="quorate-AuditorBehind"})',
          eval_time: 40m, exp_samples: [{labels: '{instance="bad"}', value: 1}]}
      - {expr: 'count(ALERTS{alertname="QuorateSilent",alertstate="firing"})', eval_time: 40m, exp_samples: []}
  - name: no node is scraped
    interval: 1m
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="QuorateSilent",alertstate="firing"})', eval_time: 2m, exp_samples: [{labels: '{}', value: 1}]}

# Prometheus alert rules for a member's node. Add this file and daemon-alerts.yaml to rule_files, and scrape each
# monitor at least once a minute.
# Alerts that can wait for working hours have the label "severity: ticket". docs/guides/runbook.md explains each alert.
groups:
  - name: quorate
    rules:
      - alert: QuorateSilent
        expr: absent(quorate_ok)
        for: 1m
        annotations:
          summary: No member serves /metrics
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratesilent
      - alert: QuorateNotOK
        expr: quorate_ok == 0
        for: 1m
        annotations:
          summary: The node is unhealthy on {{ $labels.channel }}
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratenotok
      - alert: QuorateStarting
        expr: quorate_starting == 1
        for: 1m
        annotations:
          summary: The node is not serving {{ $labels.channel }} yet
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratestarting
      - alert: QuorateDiverged
        expr: quorate_diverged == 1
        annotations:
          summary: This member's log of {{ $labels.channel }} differs from a signed checkpoint
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratediverged
      - alert: QuorateHalted
        expr: quorate_halted == 1
        annotations:
          summary: This node crashed twice in one block of {{ $labels.channel }} and does not execute it again
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratehalted
      - alert: QuorateMemberUnreachable
        expr: quorate_member_unreachable == 1
        for: 2m
        annotations:
          summary: This node cannot reach {{ $labels.member }} on {{ $labels.channel }}
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratememberunreachable
      - alert: QuorateMemberAway
        expr: (quorate_cosignature_age_seconds > 120 or quorate_cosignature_age_seconds < -10) unless quorate_member_unreachable
        annotations:
          summary: The newest cosignature of {{ $labels.member }} on {{ $labels.channel }} is {{ $value }} s old
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratememberaway
      - alert: QuorateAnswersGrowStale
        expr: count without (member) (quorate_cosignature_age_seconds > 450) >= count without (member) (quorate_cosignature_age_seconds) / 3
        annotations:
          summary: Too few members cosign {{ $labels.channel }}, so OCSP will soon answer tryLater
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quorateanswersgrowstale
      - alert: QuorateReplicaLags
        expr: quorate_replica_lag_seconds > 90
        for: 1m
        annotations:
          summary: This replica's newest checkpoint of {{ $labels.channel }} is {{ $value }} s old
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratereplicalags
      - alert: QuorateBackupOld
        expr: time() - quorate_backup_timestamp_seconds > 2 * 86400
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} has not been backed up in the last two days"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratebackupold
      - alert: QuoratePostQuantumLags
        expr: quorate_post_quantum_lag_seconds > 10
        for: 1m
        annotations:
          summary: No quorum has cosigned {{ $labels.channel }} with ML-DSA for {{ $value }} s
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratepostquantumlags
      - alert: QuoratePostQuantumMemberMissing
        expr: quorate_post_quantum_missing_members > 0
        for: 15m
        annotations:
          summary: "{{ $value }} members of {{ $labels.channel }} give no ML-DSA cosignature"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratepostquantummembermissing
      - alert: QuoratePostQuantumChangeUnproved
        expr: quorate_post_quantum_unproved_changes > 0
        for: 2m
        annotations:
          summary: Post-quantum trust policies cannot follow a change of the members of {{ $labels.channel }}
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratepostquantumchangeunproved
      - alert: QuorateNotFinal
        expr: quorate_lag_blocks > 4
        for: 1m
        annotations:
          summary: "{{ $value }} ordered blocks of {{ $labels.channel }} are not final here"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratenotfinal
      - alert: QuorateLeadersChange
        expr: quorate_orderer_view - quorate_orderer_view offset 1m > 10
        annotations:
          summary: The leader of {{ $labels.channel }} keeps changing
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quorateleaderschange
      - alert: QuorateTransactionsWait
        expr: quorate_waiting_longest_seconds > 30
        annotations:
          summary: An account on {{ $labels.channel }} has waited for {{ $value }} s without a final transaction
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratetransactionswait
      - alert: QuorateOCSPFails
        expr: >-
          sum without (outcome) (rate(quorate_ocsp_answers_total{outcome=~"tryLater|unauthorized|failed"}[5m]))
          > 0.1 * sum without (outcome) (rate(quorate_ocsp_answers_total[5m]))
        for: 5m
        annotations:
          summary: More than 10% of OCSP requests fail
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quorateocspfails
      - alert: QuorateSubmissionsFail
        expr: >-
          sum without (outcome) (rate(quorate_submissions_total{outcome=~"busy|late"}[5m]))
          > 0.5 * sum without (outcome) (rate(quorate_submissions_total[5m]))
        for: 5m
        annotations:
          summary: More than half of the submissions to {{ $labels.channel }} are busy or time out
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratesubmissionsfail
      - alert: QuorateLogChanged
        expr: changes(quorate_log_number[10m]) > 0
        annotations:
          summary: A log of {{ $labels.channel }} was sealed, and the next is open
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratelogchanged
      - alert: QuorateLogSealed
        expr: quorate_log_sealed == 1
        for: 1m
        annotations:
          summary: The log of {{ $labels.channel }} is sealed, and the next has not opened
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratelogsealed
      - alert: QuorateLogContested
        expr: quorate_log_contested == 1
        annotations:
          summary: A leader signed two blocks of {{ $labels.channel }} for one height
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratelogcontested
      - alert: QuorateLogUnwanted
        expr: quorate_log_wants > 0
        for: 1m
        annotations:
          summary: "{{ $value }} members want the log of {{ $labels.channel }} sealed"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratelogunwanted
      - alert: QuorateVotesMissing
        expr: quorate_voted_blocks > 4
        for: 1m
        annotations:
          summary: "{{ $value }} blocks of {{ $labels.channel }} have this member's vote and are not final"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratevotesmissing
      - alert: QuorateDishonestLeader
        expr: quorate_dishonest_leaders > 0
        annotations:
          summary: A member signed two conflicting blocks of {{ $labels.channel }}
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratedishonestleader
      - alert: QuorateNewerBuildProposed
        expr: quorate_newer_build == 1
        labels:
          severity: ticket
        annotations:
          summary: Members of {{ $labels.channel }} vote on a protocol version that this build does not know
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratenewerbuildproposed
      - alert: QuorateNewerBuildNeeded
        expr: quorate_newer_build >= 2
        annotations:
          summary: Members of {{ $labels.channel }} decided on a protocol version that this build does not know
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratenewerbuildneeded
      - alert: QuorateBuildTooOld
        expr: quorate_newest_protocol_version < quorate_protocol_version
        annotations:
          summary: "{{ $labels.channel }} uses a protocol version that this build does not know"
          runbook_url: https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#quoratebuildtooold

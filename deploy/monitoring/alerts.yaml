# Prometheus alert rules for a member's node. Add this file to rule_files, and scrape each monitor at least once a minute.
# Alerts that can wait for working hours have the label "severity: ticket".
# The descriptions refer to docs/guides/member/operations.md.
groups:
  - name: quorate
    rules:
      - alert: QuorateSilent
        expr: absent(quorate_ok)
        for: 1m
        annotations:
          summary: No member serves /metrics
          description: Check that the node is running, and read its log. If you scrape several members, also watch "up" for each.
      - alert: QuorateNotOK
        expr: quorate_ok == 0
        for: 1m
        annotations:
          summary: The node is unhealthy on {{ $labels.channel }}
          description: Read /readyz, and check the other alerts.
      - alert: QuorateStarting
        expr: quorate_starting == 1
        for: 1m
        annotations:
          summary: The node is not serving {{ $labels.channel }} yet
          description: Start the members that /readyz lists as unreached, or check the network.
      - alert: QuorateDiverged
        expr: quorate_diverged == 1
        annotations:
          summary: This member's log of {{ $labels.channel }} differs from a signed checkpoint
          description: Stop it and keep its data. Then follow "A member diverged" in operations.md.
      - alert: QuorateHalted
        expr: quorate_halted == 1
        annotations:
          summary: This node crashed twice in one block of {{ $labels.channel }} and does not execute it again
          description: /readyz and quorate_halted_transaction name the transaction. Follow "A block crashes the nodes" in operations.md.
      - alert: QuorateMemberAway
        expr: quorate_cosignature_age_seconds > 120 or quorate_cosignature_age_seconds < -10
        annotations:
          summary: The newest cosignature of {{ $labels.member }} on {{ $labels.channel }} is {{ $value }} s old
          description: Contact that member. Its node is down, partitioned or has a wrong clock, or a leader is withholding a revocation.
      - alert: QuorateAnswersGrowStale
        expr: count without (member) (quorate_cosignature_age_seconds > 450) >= count without (member) (quorate_cosignature_age_seconds) / 3
        annotations:
          summary: Too few members cosign {{ $labels.channel }}, so OCSP will soon answer tryLater
          description: Restart members until a quorum is online.
      - alert: QuorateNotFinal
        expr: quorate_lag_blocks > 4
        for: 1m
        annotations:
          summary: "{{ $value }} ordered blocks of {{ $labels.channel }} are not final here"
          description: Too few members are cosigning. Check the age of their cosignatures.
      - alert: QuorateNotOrdered
        expr: quorate_height == quorate_height offset 1m and quorate_orderer_pool_bytes > 0 and quorate_orderer_pool_bytes offset 1m > 0
        annotations:
          summary: Transactions on {{ $labels.channel }} are waiting for a block
          description: Read orderer.trouble in /readyz, and compare the leader that each member reports.
      - alert: QuorateLeadersChange
        expr: quorate_orderer_view - quorate_orderer_view offset 1m > 10
        annotations:
          summary: The leader of {{ $labels.channel }} keeps changing
          description: Check the network between the members, their clocks and the speed of their disks.
      - alert: QuoratePoolFull
        expr: quorate_orderer_pool_bytes > 48 * 1024 * 1024
        annotations:
          summary: The transaction pool of {{ $labels.channel }} is nearly full
          description: The load is too high, or there is no leader. The node will soon reject submissions as busy.
      - alert: QuorateRevocationWithheld
        expr: quorate_held_oldest_seconds > 30
        annotations:
          summary: A revocation on {{ $labels.channel }} has been pending for {{ $value }} s
          description: If other blocks are becoming final, a leader is withholding it. Contact the recent leaders.
      - alert: QuorateResponderCertificateEnds
        expr: quorate_responder_certificate_seconds < 172800
        labels:
          severity: ticket
        annotations:
          summary: The responder certificate of {{ $labels.ca }} expires in {{ $value | humanizeDuration }}
          description: Ask the CA's owner to run "quorate ca responders". After the expiry, OCSP answers unauthorized for that CA.
      - alert: QuorateOCSPFails
        expr: >-
          sum without (outcome) (rate(quorate_ocsp_answers_total{outcome=~"tryLater|unauthorized|failed"}[5m]))
          > 0.1 * sum without (outcome) (rate(quorate_ocsp_answers_total[5m]))
        for: 5m
        annotations:
          summary: More than 10% of OCSP requests fail
          description: Check which outcome of quorate_ocsp_answers_total is growing.
      - alert: QuorateSubmissionsFail
        expr: >-
          sum without (outcome) (rate(quorate_submissions_total{outcome=~"busy|late"}[5m]))
          > 0.5 * sum without (outcome) (rate(quorate_submissions_total[5m]))
        for: 5m
        annotations:
          summary: More than half of the submissions to {{ $labels.channel }} are busy or time out
          description: Check that blocks are becoming final, and look for an unusually busy client.
      - alert: QuorateLogChanged
        expr: changes(quorate_log_number[10m]) > 0
        annotations:
          summary: A log of {{ $labels.channel }} was sealed, and the next is open
          description: Find the cause. See "A log is sealed" in operations.md.
      - alert: QuorateLogSealed
        expr: quorate_log_sealed == 1
        for: 1m
        annotations:
          summary: The log of {{ $labels.channel }} is sealed, and the next has not opened
          description: Restart members until a quorum is online.
      - alert: QuorateLogContested
        expr: quorate_log_contested == 1
        annotations:
          summary: A leader signed two blocks of {{ $labels.channel }} for one height
          description: Follow "A log is sealed" in operations.md.
      - alert: QuorateLogUnwanted
        expr: quorate_log_wants > 0
        for: 1m
        annotations:
          summary: "{{ $value }} members want the log of {{ $labels.channel }} sealed"
          description: Contact the members that /readyz lists under recovery.wants. A quorum of such requests seals the log.
      - alert: QuorateVotesMissing
        expr: quorate_voted_blocks > 4
        for: 1m
        annotations:
          summary: "{{ $value }} blocks of {{ $labels.channel }} have this member's vote and are not final"
          description: Too few members are voting. Check the age of their cosignatures.
      - alert: QuorateDishonestLeader
        expr: quorate_dishonest_leaders > 0
        annotations:
          summary: A member signed two conflicting blocks of {{ $labels.channel }}
          description: The proof is in data/evidence. The members can vote to suspend or remove the signer.
      - alert: QuorateNewerBuildProposed
        expr: quorate_newer_build == 1
        labels:
          severity: ticket
        annotations:
          summary: Members of {{ $labels.channel }} vote on a protocol version that this build does not know
          description: Install a newer build. See "A newer protocol version" in operations.md.
      - alert: QuorateNewerBuildNeeded
        expr: quorate_newer_build >= 2
        annotations:
          summary: Members of {{ $labels.channel }} decided on a protocol version that this build does not know
          description: Install a newer build now. This member will stop when that version takes effect.
      - alert: QuorateBuildTooOld
        expr: quorate_newest_rules < quorate_rules
        annotations:
          summary: "{{ $labels.channel }} uses a protocol version that this build does not know"
          description: Install a newer build now.

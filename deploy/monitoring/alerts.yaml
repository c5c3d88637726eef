# The alarms of operations.md as rules for Prometheus: name this file in its rule_files, and scrape the member's /metrics once a minute or more often.
# What can wait for working hours has the label severity: ticket.
#
# These compare members, and belong where somebody scrapes all of them: quorate_final_height, quorate_orderer_leads.
groups:
  - name: quorate
    rules:
      - alert: QuorateSilent
        expr: absent(quorate_ok)
        for: 1m
        annotations:
          summary: No member answers at /metrics
          description: Look whether the node runs, and at the end of its log. Where several members are scraped, watch "up" of each.
      - alert: QuorateNotOK
        expr: quorate_ok == 0
        for: 1m
        annotations:
          summary: The node cannot do its work on {{ $labels.channel }}
          description: Read /healthz, and look which other alarms there are.
      - alert: QuorateStarting
        expr: quorate_starting == 1
        for: 1m
        annotations:
          summary: The node answers no users of {{ $labels.channel }} yet
          description: Start the members that /healthz has as unreached, or look at the way to them.
      - alert: QuorateDiverged
        expr: quorate_diverged == 1
        annotations:
          summary: This member computed another log of {{ $labels.channel }} than it or a quorum signed
          description: Stop it and keep its data. Then follow "A member diverged" in operations.md.
      - alert: QuorateMemberAway
        expr: quorate_cosignature_age_seconds > 120 or quorate_cosignature_age_seconds < -10
        annotations:
          summary: The newest cosignature of {{ $labels.member }} on {{ $labels.channel }} is {{ $value }} s old
          description: Ask whoever runs it. It is down, cut off, or has a wrong clock; or a revocation is withheld.
      - alert: QuorateAnswersGrowStale
        expr: count without (member) (quorate_cosignature_age_seconds > 450) >= count without (member) (quorate_cosignature_age_seconds) / 3
        annotations:
          summary: Too few members cosign {{ $labels.channel }}; OCSP answers tryLater soon
          description: Bring members back until a quorum runs.
      - alert: QuorateNotFinal
        expr: quorate_lag_blocks > 4
        for: 1m
        annotations:
          summary: "{{ $value }} ordered blocks of {{ $labels.channel }} are not final here"
          description: Too few members cosign. Look at the ages of their cosignatures.
      - alert: QuorateNotOrdered
        expr: quorate_height == quorate_height offset 1m and quorate_orderer_pool_bytes > 0 and quorate_orderer_pool_bytes offset 1m > 0
        annotations:
          summary: Transactions of {{ $labels.channel }} wait, and nobody orders them
          description: Read orderer.trouble in /healthz, and who leads at each member.
      - alert: QuorateLeadersChange
        expr: quorate_orderer_view - quorate_orderer_view offset 1m > 10
        annotations:
          summary: Leadership of {{ $labels.channel }} does not settle
          description: Look at the network between members, at clocks, and for a disk that is too slow.
      - alert: QuoratePoolFull
        expr: quorate_orderer_pool_bytes > 48 * 1024 * 1024
        annotations:
          summary: Submitters to {{ $labels.channel }} are told busy soon
          description: There is too much load, or nobody orders.
      - alert: QuorateRevocationWithheld
        expr: quorate_held_oldest_seconds > 30
        annotations:
          summary: A revocation on {{ $labels.channel }} has been undecided for {{ $value }} s
          description: If blocks become final all the same, a leader withholds it. Ask whoever runs the members that led.
      - alert: QuorateResponderCertificateEnds
        expr: quorate_responder_certificate_seconds < 172800
        labels:
          severity: ticket
        annotations:
          summary: The responder certificate of {{ $labels.ca }} ends in {{ $value | humanizeDuration }}
          description: Have "quorate ca responders" run again where that CA's key is. After the end, OCSP answers about its certificates are unauthorized.
      - alert: QuorateOCSPFails
        expr: >-
          sum without (outcome) (rate(quorate_ocsp_answers_total{outcome=~"tryLater|unauthorized|failed"}[5m]))
          > 0.1 * sum without (outcome) (rate(quorate_ocsp_answers_total[5m]))
        for: 5m
        annotations:
          summary: Over a tenth of all OCSP answers say nothing about a certificate
          description: Look which outcome of quorate_ocsp_answers_total grows. operations.md says what each means.
      - alert: QuorateSubmissionsFail
        expr: >-
          sum without (outcome) (rate(quorate_submissions_total{outcome=~"busy|late"}[5m]))
          > 0.5 * sum without (outcome) (rate(quorate_submissions_total[5m]))
        for: 5m
        annotations:
          summary: Over half of what is submitted to {{ $labels.channel }} is not taken, or not final in time
          description: Look whether blocks become final, and who sends so much.
      - alert: QuorateLogChanged
        expr: changes(quorate_log_number[10m]) > 0
        annotations:
          summary: A log of {{ $labels.channel }} was sealed, and the next is open
          description: Look who caused it, as "A log is sealed" in operations.md says.
      - alert: QuorateLogSealed
        expr: quorate_log_sealed == 1
        for: 1m
        annotations:
          summary: The log of {{ $labels.channel }} is sealed, and the next does not open
          description: Bring members back until a quorum is heard.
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
          description: Read in /healthz which (recovery.wants), and ask them why. A quorum of them seals it.
      - alert: QuorateVotesMissing
        expr: quorate_voted_blocks > 4
        for: 1m
        annotations:
          summary: "{{ $value }} blocks of {{ $labels.channel }} have this member's vote and are not final"
          description: Too few members vote. Look at the ages of their cosignatures.
      - alert: QuorateDishonestLeader
        expr: quorate_dishonest_leaders > 0
        annotations:
          summary: A member was proved to have signed two blocks of {{ $labels.channel }} for one place
          description: The proof is in data/evidence. The members decide what becomes of it.
      - alert: QuorateNewerBuildProposed
        expr: quorate_newer_build == 1
        labels:
          severity: ticket
        annotations:
          summary: Members of {{ $labels.channel }} vote on a protocol version that this build does not know
          description: Install the newer build, as "A newer protocol version" in operations.md says.
      - alert: QuorateNewerBuildNeeded
        expr: quorate_newer_build >= 2
        annotations:
          summary: Members of {{ $labels.channel }} decided on a protocol version that this build does not know
          description: Install the newer build now. Without it this member stops where that version begins.
      - alert: QuorateBuildTooOld
        expr: quorate_newest_rules < quorate_rules
        annotations:
          summary: "{{ $labels.channel }} is judged by rules that this build does not know"
          description: Install the newer build now.

# Prometheus alert rules for quorate serve, gateways, slice gates and scenario adapters. Add this file to rule_files.
groups:
  - name: quorate-daemons
    rules:
      - alert: QuorateTrustPolicyExpires
        expr: quorate_trust_policy_expiry_timestamp_seconds - time() < 30 * 86400
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: The trust policy of {{ $labels.instance }} expires within 30 days and is not being renewed
          description: The daemon's log has the cause. See "Automatic renewal" in docs/guides/member/members.md.
  # These alerts cover the service, the gateway and the slice gate, and the listeners of a node.
  - name: quorate-frame
    rules:
      - alert: QuorateDown
        expr: up{job=~"quorate.*"} == 0
        for: 1m
        annotations:
          summary: The monitor of {{ $labels.job }} at {{ $labels.instance }} does not answer
          description: Check that the daemon is running, and read its log.
      - alert: QuorateNotReady
        expr: quorate_ready == 0
        for: 2m
        annotations:
          summary: The check {{ $labels.check }} fails at {{ $labels.instance }}
          description: Read /readyz for the cause.
      - alert: QuorateNotFollowing
        expr: quorate_log_following == 0 or time() - quorate_view_timestamp_seconds > 120
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} does not follow the log, so it misses revocations"
          description: Its log has the cause. Check that it reaches the nodes of several members.
      - alert: QuorateConnectionsExhausted
        expr: increase(quorate_http_limited_total{limit="connections"}[5m]) > 0
        annotations:
          summary: "{{ $labels.listener }} at {{ $labels.instance }} refuses all new connections"
          description: Raise limits.connections, or block the attackers at a firewall.
      - alert: QuorateClientsLimited
        expr: rate(quorate_http_limited_total{limit!="connections"}[5m]) > 0
        for: 30m
        labels:
          severity: ticket
        annotations:
          summary: A client of {{ $labels.instance }} keeps reaching the limit {{ $labels.limit }}
          description: If the client is your proxy, add it to trusted_proxies. If it is a large NAT, add it to limits.exempt.
      - alert: QuorateTLSCertificateExpires
        expr: quorate_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels:
          severity: ticket
        annotations:
          summary: The TLS certificate of {{ $labels.instance }} expires within two weeks
          description: Replace the files that the setting tls names. The daemon needs no restart.

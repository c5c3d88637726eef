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

# Three of four members run the bad build. They make a revocation final that the rules refuse.
install_bad b c d
quorate cert revoke --node "${URL[b]}" --signer q/orgs/acme/line.key --reason superseded before/cert.pem
await says '"diverged":"[^"]*aquorumcosigned' health a
QUORATE_NODE=${URL[b]} refuses against-rules runbook a 'quorate audit follow'
QUORATE_NODE=${URL[b]} publish lost
rm -r q/members/ca-a/audit

# No plan keeps an entry that breaks the rules, and none drops a final entry unless the members leave its copies out.
crash a b c d
refuses 'stale-copy.*the rules refuse it' write_plan a b c d
for m in b c d; do runbook $m 'mv state/node/data'; done
RUNBOOK=$(sed 's/ --source ca-[bcd].log.zip//g' <<<"$RUNBOOK")
runbook a 'quorate node continue plan'
apply_plan

refuses unknown quorate cert status lost/cert.pem
recovered

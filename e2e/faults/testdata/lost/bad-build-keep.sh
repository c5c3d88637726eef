# Three of four members run the bad build, and the members keep its result. The fourth installs that build too.
install_bad b c d
quorate cert revoke --node "${URL[b]}" --signer q/orgs/acme/line.key --reason superseded stolen/cert.pem
await says '"diverged":"[^"]*aquorumcosigned' health a
QUORATE_NODE=${URL[b]} publish kept

crash a b c d
with_bad write_plan a b c d
with_bad apply_plan
publish after
for m in a b c d; do cosigns "$m"; done
refuses 'verdict: revoked' quorate cert status --node "${URL[a]}" stolen/cert.pem
says 'verdict: good' quorate cert status --node "${URL[a]}" kept/cert.pem

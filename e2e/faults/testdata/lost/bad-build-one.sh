# One of four members runs the bad build. It diverges, and the others go on.
install_bad d
quorate cert revoke --node "${URL[a]}" --signer q/orgs/acme/admin-1.key stolen/cert.pem
await says '"diverged":"[^"]*aquorumcosigned' health d
publish meanwhile

crash a b c d
write_plan a b c d
apply_plan
await refuses 'verdict: revoked' quorate cert status --node "${URL[d]}" stolen/cert.pem
says 'verdict: good' quorate cert status --node "${URL[d]}" meanwhile/cert.pem
recovered

# The members are split, and nobody notices for hours. They open one log after another, and none gets a final block.
IMPATIENT=1s install_bad c d
refuses 'Not revoked yet' quorate cert revoke --node "${URL[a]}" --signer q/orgs/acme/admin-1.key --wait 1s stolen/cert.pem

# The test waits for log 20, because a node normally follows at most 16 logs beyond that of its last final block.
await says '"recovery":\{"log":([2-9][0-9]|[0-9]{3})' health a

crash a b c d
write_plan a b c d
apply_plan
await refuses 'verdict: revoked' quorate cert status stolen/cert.pem
recovered

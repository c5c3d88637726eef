# Two of four members run the bad build, and a revocation halts the ledger.
install_bad c d
publish unaffected
await says '"ca-b":\{"name":"[^"-]*".*"ca-c":\{"name":"[^"]*-bad' health a
refuses 'Not revoked yet' quorate cert revoke --node "${URL[a]}" --signer q/orgs/acme/admin-1.key --wait 1s stolen/cert.pem
await says 'waitingforaquorumofcosignatures' health a
await grep -q EVIDENCE a.log

# Rolling back does not help, because ca-c and ca-d have signed the other result.
crash c d
start c d
for m in c d; do await says '"diverged":"re-executing' health $m; done
says '"ok":false' health a

crash a b c d
write_plan a b c d
send main.plan a c
refuses bad-copy with_bad runbook c 'quorate node continue check'
apply_plan

# The plan has kept the block that halted the ledger, so the revocation counts without being repeated.
await refuses 'verdict: revoked' quorate cert status stolen/cert.pem
says 'verdict: good' quorate cert status unaffected/cert.pem
recovered

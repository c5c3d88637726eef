# Two of four members lose their disks. All keys and two complete logs survive.
publish first
says 'exported channel main' quorate node continue export "$(config a)" stale.zip
[ "$(stat -c %a stale.zip)" = 600 ]
publish second
publish late
revoke first
await refuses 'verdict: revoked' quorate cert status --node "${URL[b]}" first/cert.pem
lose c d

# The survivors cannot make a revocation final, and the command says so.
revoke_late() { quorate cert revoke --node "${URL[a]}" --signer q/orgs/acme/admin-1.key "$@" late/cert.pem; }
refuses 'Not revoked yet' revoke_late --wait 1s

# The ordinary recovery of one member cannot succeed, and leaves a directory that the plan replaces.
quorate restore "$(config c)"
quorate restore "$(config d)"
crash b
start c d
for m in a c d; do await says 'quorate node continue plan' curl -s "${URL[$m]}/readyz"; done
start b
await says '"readable": true' curl -s "${URL[b]}/readyz"
for m in a b c d; do await says 'quorate node continue plan' curl -s "${URL[$m]}/readyz"; done
lose c d
quorate restore "$(config c)"
refuses 'stop this member.s node first' quorate node continue plan "$(config a)" "${QUORUM[@]}" main.plan

# A plan from a stale backup is refused by a member, or with a source, that knows more.
quorate node continue plan "$(config d)" --source stale.zip "${QUORUM[@]}" stale.plan
refuses stale-copy quorate node continue check "$(config d)" --source stale.zip --source "${URL[b]}" stale.plan
crash a b
refuses stale-copy quorate node continue check "$(config b)" stale.plan

for m in a b; do quorate node continue export "$(config $m)" $m.zip; done
SOURCES=(--source a.zip --source b.zip --source stale.zip)
refuses bad-approval quorate node continue plan "$(config a)" --member ca-a --member ca-b main.plan
quorate node continue plan "$(config a)" "${SOURCES[@]}" "${QUORUM[@]}" main.plan
says 'No source knows more' quorate node continue check "$(config c)" "${SOURCES[@]}" main.plan
approve main.plan a b
refuses '2 of 3 governance keys' quorate node continue execute "$(config c)" "${SOURCES[@]}" main.plan
says 'quorate node continue execute' approve main.plan c
for m in a b c d; do quorate node continue execute "$(config $m)" "${SOURCES[@]}" main.plan; done
start a b c d
ready a b c d

# The old trust policy verifies the old receipts and the new log.
publish third
await says 'cells.example/main/[456]' curl -sf "${URL[a]}/v1/main/checkpoint"
for device in first second third; do quorate cert verify --published-only --receipt $device/cert.pem.tlog-proof $device/cert.pem; done
says good quorate cert status second/cert.pem
refuses revoked quorate cert status first/cert.pem
revoke_late
await refuses 'verdict: revoked' quorate cert status late/cert.pem
clean

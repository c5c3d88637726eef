# One of three members loses its machine. The quorum is all three, so the ledger stops.
restore_c() {
	(cd q/members && eval "$(sed -n '/^### One of three/,/^### A backup/p' "$GUIDE" | grep '^quorate restore')")
}
publish first
quorate backup q/members/monday.zip "$(config c)"
publish second
revoke first
crash c
rm -r q/members/ca-c
await says 'quorate node continue plan' curl -s "${URL[a]}/readyz"
await refuses 'verdict: revoked' quorate cert status first/cert.pem

# A block is waiting for the lost member when it returns.
refuses 'Not revoked yet' quorate cert revoke --signer q/orgs/acme/admin-1.key --wait 2s second/cert.pem
says 'none is lost' restore_c
start c
ready a b c
publish third
for device in first second; do await refuses 'verdict: revoked' quorate cert status --node "${URL[c]}" $device/cert.pem; done

# If the recovery does not end, a plan loses nothing either.
crash a b c
rm -r q/members/ca-c
restore_c
for m in a b; do quorate node continue export "$(config $m)" $m.zip; done
quorate node continue plan "$(config a)" --source b.zip "${QUORUM[@]}" main.plan
approve main.plan a b c
for m in a b c; do quorate node continue execute "$(config $m)" --source a.zip --source b.zip main.plan; done
start a b c
ready a b c
publish fourth
says good quorate cert status third/cert.pem
clean

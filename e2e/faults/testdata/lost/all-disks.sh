# All four members lose their disks. Only an auditor's copy survives, and it lacks the newest entries.

# gateway NAME INDEX starts a gateway that listens on ADDRESS[INDEX].
gateway() {
	cat >"$1.json" <<END
{"nodes": ["${QUORATE_NODE//,/\", \"}"], "policy": "$QUORATE_POLICY", "state": "$1-state",
 "rules": [{"vendors": ["acme"]}], "forward_auth": {"format": "caddy", "listen": "${ADDRESS[$2]}"}}
END
	spawn "$1" quorate gateway --config "$1.json"
}
ask() { curl -si "http://${ADDRESS[$1]}" -H "X-Client-Certificate: $(openssl x509 -in "$2/cert.pem" -outform DER | openssl base64 -A)"; }
admits() { await says '^HTTP/1.1 200' ask "$@"; }

# service NAME INDEX creates and starts an operator's service whose HTTP listener becomes ADDRESS[INDEX + 1].
service() {
	local fingerprint=$(quorate gov member list | grep -oP 'fingerprint \K\w{64}')
	quorate key public q/orgs/op/admin-1.key >op.pub
	QUORATE_CONFIG=$PWD/own/config.json quorate join "$1" --org op --operator --admin op.pub --service-host 127.0.0.1 \
		--port "$SERVICE_PORT" --confirmed "ca-a=$fingerprint" --confirmed "ca-b=$fingerprint"
	quorate join "$1" --signer q/orgs/op/admin-1.key
	ADDRESS[$2 + 1]=127.0.0.1:$((SERVICE_PORT + 2))
	spawn "$1" quorate serve --config "$1/quorate.json"
	serves "$2"
}
serves() { await curl -sf "http://${ADDRESS[$1 + 1]}/readyz"; }

# enrol NAME gets an operator certificate for a new device from the service.
enrol() {
	publish "$1"
	quorate device transfer --to op --offer "$1/offer" --signer q/orgs/acme/admin-1.key "$1/cert.pem"
	quorate device accept --signer q/orgs/op/admin-1.key "$1/offer"
	openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$1/op.key"
	await openssl cmp -cmd ir -server "http://${ADDRESS[11]}/.well-known/cmp" -cert "$1/cert.pem" -key "$1/key.pem" -extracerts "$1/cert.pem" \
		-newkey "$1/op.key" -subject /CN=anything -trusted service/root.pem -certout "$1/op.pem"
	says good quorate cert status "$1/op.pem"
}

# lose_all plans and applies the recovery from the auditor's copy.
lose_all() {
	lose a b c d
	quorate node continue plan "$(config a)" --source copy "${QUORUM[@]}" main.plan
	approve main.plan a b c
	for m in a b c d; do quorate node continue execute "$(config $m)" --source copy main.plan; done
	start a b c d
	ready a b c d
}
audit() { await quorate audit follow --dir copy --once; }

FINGERPRINT=$(quorate policy show | sed -n 's/^fingerprint  //p')
quorate join replica --replica --node "$QUORATE_NODE" --confirmed "ca-a=$FINGERPRINT" --confirmed "ca-b=$FINGERPRINT"
sed -i "/\"monitor\"/d; s/\"listen\": \"[^\"]*/\"listen\": \"${ADDRESS[12]}/" replica/quorate.json
spawn replica quorate node --config replica/quorate.json
replicated() { await says 'verdict: good' quorate cert status --node "http://${ADDRESS[12]}" "$1/cert.pem"; }

gateway current 8
gateway ahead 9
service service 10
enrol kept
publish stolen
revoke stolen
admits 8 kept

# The auditor has everything, so the running programs continue without help.
kill -STOP "${PID[service]}" # It must not write to the log after the audit.
audit
lose_all
kill -CONT "${PID[service]}"
enrol next
admits 8 next
admits 9 next
replicated next
await says peer-revoked ask 8 stolen
quorate cert verify --published-only --receipt kept/cert.pem.tlog-proof kept/cert.pem
if grep 'until it is reset' ./*.log; then exit 1; fi

# The second time, one gateway and the service have read entries that the auditor lacks.
crash current
audit
enrol lost
admits 9 lost
replicated lost
openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out www.key
quorate authority credential add --service own/contexts/op/admin.json --allow www.op.example --json >credential.json
openssl cmp -cmd ir -server "http://${ADDRESS[11]}/.well-known/cmp" -ref "$(sed -n 's/.*"id": *"\([^"]*\)".*/\1/p' credential.json)" \
	-secret "pass:$(sed -n 's/.*"secret": *"\([^"]*\)".*/\1/p' credential.json)" -newkey www.key -subject /CN=www.op.example -certout www.pem
quorate authority certificate revoke --service own/contexts/op/admin.json "$(openssl x509 -in next/op.pem -noout -serial | cut -d= -f2)"
lose_all
gateway current 8
publish last
admits 8 last
refuses unknown quorate cert status lost/cert.pem
await grep -q 'older copy.*delete .*ahead-state/view' ahead.log
await grep -q 'older copy.*delete .*mirror' service.log
says '^HTTP/1.1 403' ask 9 last
await says 'older copy' curl -s "http://${ADDRESS[12]}/readyz"
crash replica
rm -r replica/state/node/data
spawn replica quorate node --config replica/quorate.json
replicated last

crash ahead service
rm -r ahead-state/view "$(sed -n 's/.*and delete \([^ ]*mirror\).*/\1/p' service.log | tail -n 1)"
gateway ahead 9
spawn service quorate serve --config service/quorate.json
admits 9 last
serves 10
enrol after

# The service repeats what the ledger lost, as far as the ledger still accepts it.
await says good quorate cert status www.pem
await refuses 'verdict: revoked' quorate cert status next/op.pem
refuses unknown quorate cert status lost/op.pem

audit
await quorate audit follow --dir new-copy --once
clean

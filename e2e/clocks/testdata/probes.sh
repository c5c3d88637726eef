# Each probe uses one protocol of this machine with a real client. A probe can be repeated, and most of them cause a new
# log entry, so that an answer from an old view cannot pass.

# Every daemon

ready() { command curl -sS --max-time 20 --fail-with-body http://$MONITOR/readyz | tr -d '\n'; }
complaints() { command curl -s --max-time 20 http://$MONITOR/readyz | jq -r '.. | strings'; }

# serves is like ready, but excuses a gateway that waits for the CA's owner to sign the root's CRL.
serves() {
	[ ! -e unaccepted ] || accept_restore
	ready || prints '"files":"a CRL of [^}]*Root CA[^}]* expired.*"policy":"ok","view":"ok"' ready
}

# has_the_time checks the test itself: the daemon must run by the machine's clock.
has_the_time() {
	local date difference
	date=$(curl -o /dev/null -w '%header{date}' http://$MONITOR/healthz)
	difference=$(($(date -d "${date:?}" +%s) - $(now)))
	[ ${difference#-} -lt 60 ]
}

# renewals checks that no task fails, and that whatever renews itself has a date that fits the clock. A trust policy lasts
# for a year from its last renewal. Nothing else may last for more than 40 days.
renewals() {
	curl -f http://$MONITOR/metrics | awk -v now=$(now) '
		/^quorate_task_failing/ && $NF != 0 { print; bad = 1 }
		/^quorate_expiry_timestamp_seconds.*automatic/ {
			days = ($NF - now) / 86400
			if (/trust_policy/ ? days < 360 || days > 368 : days < 0 || days > 40) {
				print $0 " is in " days " days"
				bad = 1
			}
		}
		END { exit bad }'
}

# Admins and vendors

context() { prints 'Verified as of' quorate gov member list && quorate org list; }

# publish DIRECTORY makes a device of this machine's organisation, and revoke DIRECTORY revokes it.
publish() {
	rm -rf $1
	quorate device new --org $ORG --serial ${ORG^^}-$SRANDOM --out $1
	quorate cert submit --signer org/offline/line.key --wait 10s $1/cert.pem
}
revoke() { quorate cert revoke $ADMIN --reason keyCompromise --wait 10s --yes $1/cert.pem; }

# follows GOOD REVOKED COMMAND... publishes a device and revokes it. The command must print each pattern in turn.
follows() {
	local vendor=founder
	[ ! -e org/offline/line.key ] || vendor=${PWD##*/}
	on $vendor publish $PWD/device
	within 10 prints "$1" "${@:3}"
	on $vendor revoke $PWD/device
	within 10 prints "$2" "${@:3}"
}

recall() { follows 'verdict: good' 'verdict: revoked' quorate cert status device/cert.pem; }
resolve() { quorate did resolve did:quorate:founder.example:org:founder; }
snapshot() { quorate cert snapshot fetch --out snapshot; }

# Nodes

# ocsp FLAG... prints a status only if the response and its signer's certificate are valid now. OpenSSL merely warns
# about the dates of a response.
ocsp() {
	openssl ocsp "$@" >ocsp.txt && ! grep -i 'times invalid' ocsp.txt && cat ocsp.txt
}
device_ocsp() {
	local signer=org/state/node/responder.pem
	ocsp -issuer device/cert.pem -cert device/cert.pem -VAfile $signer -url $NODE/ocsp >status.txt &&
		openssl verify -partial_chain -trusted $signer $signer && cat status.txt
}
node_ocsp() { follows 'cert.pem: good' 'cert.pem: revoked' device_ocsp; }
console() { curl -fL -o /dev/null $NODE/; }

relay() {
	on founder publish $PWD/device
	quorate channel import --main-node $NODES --signer service.key --wait 10s device/cert.pem
	on founder revoke $PWD/device
	within 30 prints "revoked +$ORG +$(sed -nE 's/^index ([0-9]+)$/\1/p' device/cert.pem.tlog-proof)" \
		quorate channel devices
}

# Services

admin_api() { quorate authority issuer list; }

# credential sets NAME, ID and SECRET for a new server.
credential() {
	NAME=host-$SRANDOM.$ORG.example
	quorate authority credential add --allow $NAME --json >credential.json
	read -r ID SECRET < <(jq -r '.id + " " + .secret' credential.json)
}
request() { openssl req -new $NEW_KEY -keyout key -subj /CN=$NAME -addext subjectAltName=DNS:$NAME "$@"; }
valid() { openssl verify -CAfile org/root.pem -untrusted org/state/chain.pem "$@"; }

acme() {
	credential
	rm -rf certbot
	# Python cannot sleep under libfaketime unless its monotonic clock is shifted too.
	REQUESTS_CA_BUNDLE=org/root.pem faketime -f "$(<"$QUORATE_CLOCK")" \
		certbot certonly --server $HTTPS/acme/directory -n --agree-tos \
		--eab-kid=$ID --eab-hmac-key=$SECRET --register-unsafely-without-email --standalone -d $NAME \
		--config-dir certbot --work-dir certbot --logs-dir certbot
	valid certbot/live/$NAME/cert.pem
}

# The service signs only the second response, because the first request has a shared secret.
cmp_ir() {
	credential
	request -out csr
	openssl cmp -cmd ir -server $HTTP/.well-known/cmp -ref $ID -secret pass:$SECRET -newkey key -subject /CN=$NAME \
		-certout cmp.pem
	openssl cmp -cmd cr -server $HTTP/.well-known/cmp -trusted org/root.pem -expect_sender "/CN=Quorate CMP RA" \
		-cert cmp.pem -key key -certout cmp.pem
	valid cmp.pem
}

est() {
	credential
	request -outform DER | base64 >csr
	curl --fail-with-body --cacert org/root.pem -u $ID:$SECRET -H 'Content-Type: application/pkcs10' \
		--data-binary @csr -o answer $HTTPS/.well-known/est/simpleenroll
	base64 -di answer | openssl pkcs7 -inform DER -print_certs -out est.pem
	valid est.pem
}

scep() {
	shifted pki --scepca --url $HTTP/scep --caout scep-ca.pem --raout ra.pem --outform pem --force
	valid ra.pem
	credential
	openssl genrsa -traditional -out rsa.key 2048
	shifted pki --scep --url $HTTP/scep --cacert-enc ra.pem --cacert-sig ra.pem --cacert scep-ca.pem \
		--cacert scep-ca-1.pem --in rsa.key --dn CN=$NAME --password $ID:$SECRET --outform pem >scep.pem
	valid scep.pem
}

# sign FILE has an admin issue a certificate, and withdraw FILE revokes it.
sign() {
	NAME=host-$SRANDOM.$ORG.example
	request -keyout $1.key -out $1.csr
	rm -f $1
	quorate authority certificate sign --out $1 $1.csr
}
withdraw() {
	quorate authority certificate revoke --reason superseded --yes $(openssl x509 -in $1 -noout -serial | cut -d= -f2)
}
service_ocsp() { ocsp -issuer org/state/chain.pem -cert $1 -CAfile org/root.pem -url $HTTP/ocsp -no_nonce; }

revocation() {
	sign server.pem
	within 10 prints 'server.pem: good' service_ocsp server.pem
	within 10 valid -crl_check -crl_download server.pem
	withdraw server.pem
	within 10 prints 'server.pem: revoked' service_ocsp server.pem
	within 10 prints 'certificate revoked' valid -crl_check -crl_download server.pem
}

root_crl() { valid -crl_check -crl_download org/state/chain.pem; }
imported() { prints 'imported.pem: good' service_ocsp users/imported.pem; }

# login plays the browser with curl, and the app with openid-client.
login() {
	local page code back
	rm -f cookies
	page=$(browse -L -w '%{url_effective}' "$(app)")
	browse -L -d method=phone -d consent=yes --data-urlencode phone=$(phone_range)000001 "${page%%\?*}/start"
	code=$(sed -nE 's/.*id="code">([0-9]+).*/\1/p' page.html)
	quorate phone approve --issuer $LOGIN --card users/card --code "$code" --yes
	back=${page%%\?*}
	while [[ $back = $LOGIN/* ]]; do
		back=$(browse -w '%{redirect_url}' "$back")
	done
	app "${back:?}"
}
browse() { curl -f --cacert org/root.pem -b cookies -c cookies -H 'Accept: text/html' -o page.html "$@"; }
app() { NODE_EXTRA_CA_CERTS=org/root.pem shifted node "$TESTDATA/app.mjs" $LOGIN "$@"; }

wallet() {
	rm -rf wallet
	quorate person credential issue $(phone_range)000001 --wallet wallet --count 1
	quorate app credential fetch --issuers issuers.json --operator $ORG --wait 10s
	quorate phone present --wallet wallet --audience door --claim age_over_18 \
		--nonce "$(quorate app credential challenge --nonces nonces)" >shown
	quorate app credential verify shown --issuers issuers.json --nonces nonces --audience door --require age_over_18=true
}

audit_trail() { quorate serve audit verify; }

matching() {
	local number=+86139$((10000000 + RANDOM))
	quorate person match add $number --reason fraud
	within 10 prints fraud on founder quorate person match query $number
}

# Daemons that follow the ledger

forward_auth() { follows '200 OK' peer-revoked ask_gateway; }
ask_gateway() { curl -i $NODE -H "Client-Cert: :$(grep -v CERTIFICATE device/cert.pem | tr -d '\n'):"; }

tls_proxy() {
	follows 'the backend' 'alert|reset|Empty reply' \
		curl --cacert tls.pem --cert device/cert.pem --key device/key.pem https://127.0.0.1:$((PORT + 1))
}

crl_file() {
	on founder sign $PWD/server.pem
	within 15 openssl verify -CAfile bundle.pem -CRLfile crls.pem -crl_check_all server.pem
	on founder withdraw $PWD/server.pem
	within 15 prints 'certificate revoked' openssl verify -CAfile bundle.pem -CRLfile crls.pem -crl_check server.pem
}

production() {
	local serial=VENDOR-$SRANDOM
	openssl req -new $NEW_KEY -keyout key -subj /serialNumber=$serial -out csr
	station certificates "$(jq -n --rawfile csr csr '{$csr}')" | tee /dev/stderr | jq -r .certificate >board.pem
	openssl verify -CAfile ca.pem board.pem
	within 15 prints '"receipt"' station certificates/show '{"serial": "'$serial'"}'
}
station() {
	curl --fail-with-body --cacert tls.pem -H "Authorization: Bearer $(<token)" -d "$2" https://127.0.0.1:$PORT/v1/$1
}

links() { prints active quorate slice list $TRUST --dir state; }
roaming() {
	prints 'the backend' curl --http2-prior-knowledge -H 'Host: sepp.5gc.mnc002.mcc001.3gppnetwork.org' \
		--json '{"sNssai": {"sst": 1, "sd": "000001"}}' $NODE/nsmf-pdusession/v1/pdu-sessions
}
slice_files() { openssl verify -partial_chain -CAfile partners/001-01.pem ../founder/sepp.pem; }

# audit_report waits until the auditor has validated a new entry, and has no open alarm.
audit_report() {
	local before
	before=$(jq .log.entries report.json)
	on founder publish $PWD/device
	within 15 prints '^\[true,\[\]\]' jq -c "[.log.entries > $before, .alarms // []]" report.json
}

radio() {
	follows '"responseCode":0' '"responseCode":[1-9]' \
		curl --cacert tls.pem --cert device/cert.pem --key device/key.pem https://127.0.0.1:$PORT/v1.2/registration \
		--json '{"registrationRequest": [{"userId": "founder", "fccId": "X", "cbsdSerialNumber": "1", "cbsdCategory": "A",
			"installationParam": {"latitude": 39, "longitude": -98, "indoorDeployment": true}}]}'
}

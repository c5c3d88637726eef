# The tests in uniting_test.go run this script in its own namespaces. beta is an operator and a vendor, and unites with
# the ledger of corp.
trap 'test $? = 0 || tail -n 15 *.log *.out' EXIT
ip link set lo up
corp() { QUORATE_CONFIG=$PWD/corp-home/config.json quorate "$@"; }
eventually() { for _ in $(seq 600); do "$@" && return; sleep 0.1; done; return 1; }
stop() { kill $daemon; wait $daemon; }

corp init corp --dns corp.example --host localhost --port 8450 >init.out
corp serve --config corp/quorate.json >corp.log 2>&1 &
eventually grep -q '^ready' corp.log
THERE="--node http://127.0.0.1:8450 --confirmed corp=$(corp gov member list | grep -oP 'fingerprint \K\w{64}')"
quorate init beta --dns beta.example --host localhost --vendor --operator --port 8440 >init.out
serve beta/quorate.json
ADMIN="--signer beta/offline/admin.key"

credential() {
	quorate authority credential add --allow $1.beta.example --json >credential.json
	ID=$(jq -r .id credential.json) SECRET=$(jq -r .secret credential.json)
}
export LEGO_CA_CERTIFICATES=beta/root.pem REQUESTS_CA_BUNDLE=beta/root.pem
ACME=https://localhost:8443/acme/directory
with_lego() { lego --server $ACME --accept-tos --email a@beta.example --http --domains lego.beta.example $EAB "$@"; }
with_certbot() { certbot --config-dir certbot --work-dir certbot --logs-dir certbot --non-interactive "$@"; }
with_cmp() { openssl cmp -server localhost:8442/.well-known/cmp -trusted beta/root.pem "$@"; }
new_key() { openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out $1.key; }
issue() {
	credential $1
	new_key $1
	with_cmp -cmd ir -ref $ID -secret pass:$SECRET -newkey $1.key -subject /CN=$1.beta.example -certout $1.pem
}
revoke() { quorate authority certificate revoke --yes --reason keyCompromise $(serial $1); }
serial() { openssl x509 -in $1 -noout -serial | cut -d= -f2; }
ocsp() {
	openssl ocsp -issuer beta/state/chain.pem -cert $1 -CAfile beta/root.pem -url http://localhost:8442/ocsp >ocsp.out &&
		grep "$1: $2" ocsp.out
}
listed() {
	curl -fsS $(openssl x509 -in $1 -noout -ext crlDistributionPoints | grep -o 'http.*') |
		openssl crl -inform DER -noout -text | grep $(serial $1)
}
verdict() { { "${@:3}" cert status $1 || true; } | grep "verdict: $2"; }

credential lego
EAB="--eab --kid=$ID --hmac=$SECRET"
with_lego run
credential certbot
with_certbot certonly --server $ACME --agree-tos --email a@beta.example --standalone -d certbot.beta.example \
	--eab-kid=$ID --eab-hmac-key=$SECRET
issue stolen
issue late
revoke stolen.pem
quorate batch new --org beta --range BETA-0001..BETA-$([ -n "${KILLS-}" ] && echo 3000 || echo 0010) \
	--dns-suffix units.beta.example --signer beta/offline/line.key --out lot.batch --key-archive keys.tar
quorate batch submit --signer beta/offline/line.key --receipts lot.receipts lot.batch
quorate batch receipt --receipts lot.receipts --out shipped BETA-000{1,2,3,4}
quorate cert revoke --reason keyCompromise $ADMIN shipped/BETA-0002.pem
quorate cert suspend $ADMIN shipped/BETA-0003.pem
tar -xf keys.tar BETA-0001
new_key device
with_cmp -cmd ir -cert BETA-0001/cert.pem -extracerts BETA-0001/cert.pem -key BETA-0001/key.pem -newkey device.key \
	-subject /CN=device -certout device.pem
cp beta/offline/line.key old-line.key
new_key own-ca
openssl req -x509 -key own-ca.key -subj '/CN=Own CA' -addext keyUsage=critical,keyCertSign,cRLSign -out own-ca.pem
quorate org ca register --key own-ca.key --namespace dns:beta.example $ADMIN own-ca.pem
quorate backup before.zip --config beta/quorate.json
# gateway NODE POLICY starts a gateway, and admits SERIAL STATUS checks its answer for a device.
gateway() {
	jq -n --arg node $1 --arg policy $2 '{nodes: [$node], policy: $policy, state: "gateway-state",
		rules: [{vendors: ["beta"]}], forward_auth: {listen: "127.0.0.1:8470", format: "rfc9440"}}' >gateway.json
	quorate gateway --config gateway.json >gateway.log 2>&1 &
	gateway=$!
}
admits() {
	curl -si http://127.0.0.1:8470 -H "Client-Cert: :$(openssl x509 -in shipped/$1.pem -outform DER | base64 -w0):" |
		grep "^HTTP/1.1 $2"
}
gateway http://127.0.0.1:8440 beta/state/policy
eventually admits BETA-0001 200
kill $gateway
wait $gateway

# A new folder would know none of the revocations, so join warns an organisation that it has a context for.
cp -a home home-again
QUORATE_CONFIG=$PWD/home-again/config.json quorate join again --org beta --vendor --namespace serial:AGAIN- $THERE 2>again.out
grep 'run quorate unite on its existing folder' again.out

# A refusal changes nothing, and so does an application that its owner gives up.
corp org update --add dns:units.beta.example --signer corp/offline/governance.key
fails 'namespace-overlap.*units.beta.example' quorate unite beta $THERE
corp org update --remove dns:units.beta.example --signer corp/offline/governance.key --yes
fails 'run: quorate unite beta' quorate join beta $THERE
test ! -e beta/uniting
quorate unite beta $THERE
rm -r beta/uniting
stop
quorate unite beta $THERE 2>&1 | grep 'This stays behind'
serve beta/quorate.json
corp gov propose --signer corp/offline/governance.key --yes beta/application
fails 'cannot-unite.*also has beta' corp unite corp --node http://127.0.0.1:8440 --confirmed beta=$(printf %064d 0)

# The old ledger goes on during the vote, so unite looks at it again.
quorate org update --add dns:more.example --signer beta/offline/governance.key
fails 'cannot-unite.*lacks the namespace more.example' quorate unite beta
quorate org update --remove dns:more.example --signer beta/offline/governance.key --yes
AT_CORP="--node http://127.0.0.1:8450 --policy corp/state/policy"
quorate key new early
quorate org key register $AT_CORP $ADMIN --yes early.key
fails 'cannot-unite.*already registered the key' quorate unite beta
quorate org key revoke $AT_CORP $ADMIN --yes early.pub
quorate unite beta | grep 'Stop the daemon'
stop
mkdir second # a further instance, which shares the database
cp -a beta/state second
fails 'cannot-unite.*Own CA.*must sign again' quorate unite beta --yes
UNITE="quorate unite beta --yes --signer own-ca.key"
python3 -c 'import fcntl, os, sys
fcntl.lockf(lock := open("beta/uniting/lock", "w"), fcntl.LOCK_EX)
sys.exit(os.system(sys.argv[1]) >> 8)' "$UNITE 2>&1 | grep 'another quorate unite'"
fails 'add --yes' ${UNITE/--yes/}

# A run that has failed leaves a folder that serves statuses, and keeps revocations.
mkdir -p beta/archive/member-sets
fails 'stopped in the stage copy' $UNITE
rmdir beta/archive/member-sets
serve beta/quorate.json
fails 'uniting' quorate cert revoke --node http://127.0.0.1:8440 --policy beta/state/policy $ADMIN shipped/BETA-0004.pem
fails 'uniting' quorate backup during.zip --config beta/quorate.json
quorate cert revoke --yes --scope key $ADMIN shipped/BETA-0004.pem
eventually listed stolen.pem
eventually ocsp late.pem good
stop

if [ -n "${KILLS-}" ]; then
	# After three seconds the steps grow. With equal steps, a machine of half the speed would need four times as long.
	for ((tenths = 2; tenths < 600; tenths += tenths < 30 ? 1 : tenths / 8)); do
		timeout -s KILL $((tenths / 10)).$((tenths % 10)) $UNITE && break
		test $? = 137
		for file in stolen.pem shipped/BETA-000{2,3,4}.pem; do fails '' corp cert status $file; done
	done
else
	$UNITE --node http://localhost:8450 | grep 'has united' # The owner can choose another node.
	grep localhost:8450 beta/quorate.json
fi
test ! -e beta/uniting -a -z "$(ls -A beta/state/node)"

# These steps follow the guide's table "What has changed".
rm -rf second/state/node second/state/renewed-policy*
cp beta/state/policy second/state
jq --arg file $PWD/beta/state/service.db '.database = $file' beta/quorate.json >second/quorate.json
serve second/quorate.json
eventually listed stolen.pem
issue second
verdict second.pem good corp
stop
serve beta/quorate.json
gateway http://127.0.0.1:8450 beta/state/policy
eventually admits BETA-0001 200
admits BETA-0002 403
kill $gateway
QUORATE_CONFIG=$PWD/replica-home/config.json quorate join replica --replica --port 8480 $THERE
jq '.node.listen = "127.0.0.1:8440"' replica/quorate.json >edited.json
mv edited.json replica/quorate.json
command quorate serve --config replica/quorate.json >replica.log 2>&1 &
replica=$!
device_ocsp() {
	openssl ocsp -issuer $1 -cert $1 -VAfile replica/state/node/responder.pem -url http://127.0.0.1:8440/ocsp | grep "$1: $2"
}
eventually device_ocsp shipped/BETA-0002.pem revoked
device_ocsp shipped/BETA-0001.pem good
kill $replica

verdict shipped/BETA-0001.pem good corp
verdict shipped/BETA-0002.pem revoked corp
verdict shipped/BETA-0003.pem suspended corp
verdict shipped/BETA-0004.pem revoked corp
verdict device.pem good quorate
eventually listed stolen.pem
eventually ocsp stolen.pem revoked
eventually ocsp late.pem good
revoke late.pem
eventually listed late.pem
fails 'this lot has come' quorate batch submit --signer old-line.key --receipts again.receipts lot.batch
quorate cert verify --published-only --policy beta/archive/policy shipped/BETA-0001.pem
quorate serve audit verify --archive beta/archive

with_lego renew --days 9999 --no-random-sleep
with_certbot renew --force-renewal --no-random-sleep-on-renew
new_key next
with_cmp -cmd kur -cert device.pem -key device.key -newkey next.key -certout next.pem
verdict next.pem good corp
quorate batch new --org beta --range BETA-9001..BETA-9002 --dns-suffix units.beta.example \
	--signer beta/offline/line.key --out lot-2.batch --key-archive keys-2.tar
quorate batch submit --signer beta/offline/line.key lot-2.batch
quorate batch revoke --yes $ADMIN lot.batch
eventually verdict next.pem revoked corp

quorate backup after.zip --config beta/quorate.json
stop
fails 'has united' quorate restore before.zip --config beta/quorate.json --signer beta/offline/governance.key --yes

# An organisation that has published still needs the ledger after its end.
echo '{"operations": [{"organisation-change": {"organisation": "beta", "state": "ended"}}]}' >end.json
corp gov propose --signer corp/offline/governance.key --yes end.json
fails 'also has beta, which would lose it' corp unite corp --node http://127.0.0.1:8440 --confirmed beta=$(printf %064d 0)

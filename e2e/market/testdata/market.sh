# Sets up a market with two providers, and runs the guide's blocks, which the test has saved as NAME.sh.
# The current directory is op-one's, and two/ is op-two's.
trap 'kill $(jobs -p); wait' EXIT

# await COMMAND repeats a command until it succeeds.
await() {
	for _ in $(seq 1200); do
		"$@" 2>/dev/null && return
		sleep 0.1
	done
	tail ./*.log two/*.log
	return 1
}
admins() { echo --signer "q/orgs/$1/admin-1.key" --signer "q/orgs/$1/admin-2.key"; }
appoint() { quorate contract appoint "$2" "$4" --role "$3" $(admins "$1"); }
call() { quorate contract call "${@:2}" --signer "q/orgs/$1/service.key"; }
key_id() { openssl pkey -pubin -in "$1" -outform der | openssl sha256 -r | cut -c1-64; }

quorate up --dir q --members 1 --listen "127.0.0.1:$PORT" --no-services >up.log 2>&1 &
await test -f q/env
. q/env
quorate-scenarios circulation contract >circulation.star
quorate contract deploy circulation.star issuer=regulator cap=1000 --signer q/orgs/ca-a/governance.key
for org in op-one op-two regulator; do
	quorate key public q/orgs/$org/service.key >$org.pub
	quorate org key update $org.pub --call circulation $(admins $org)
done
cp q/orgs/regulator/service.key regulator.key
appoint regulator circulation regulator regulator.pub
appoint regulator circulation issuer regulator.pub
appoint op-two circulation buyer op-two.pub
call regulator circulation grade id=open price=400 personal=false
call regulator circulation grade id=personal price=0 personal=true
call regulator circulation issue organisation=op-two amount=1000

for name in clerk inspector; do quorate key new $name; done
appoint op-two circulation querier clerk.pub
appoint regulator circulation querier inspector.pub

# provider ORG DIR SERIAL CONSENT starts an organisation's gateway, and has Alice give it a consent under a new
# pseudonym.
provider() {
	mkdir -p "$2/store"
	quorate device new --org acme-cells --serial "$3" --out "$3"
	quorate cert submit --signer q/orgs/acme-cells/line.key "$3/cert.pem"
	quorate device transfer --to "$1" --offer "$3.offer" $(admins acme-cells) "$3/cert.pem"
	quorate device accept --yes $(admins "$1") "$3.offer"
	quorate device activate $(admins "$1") --key "$3/key.pem" "$3/cert.pem"
	appoint "$1" circulation gateway "$3/cert.pem"
	appoint "$1" circulation administrator "$1.pub"
	cp "$3/key.pem" "$2/gateway.key"
	cp "q/orgs/$1/service.key" "$2/service.key"
	for name in alice consent; do quorate key new "$name-$1"; done
	appoint op-one circulation person "alice-$1.pub"
	appoint op-one consent person "consent-$1.pub"
	{
		echo subject,pseudonym,operator
		for key in "alice-$1" "consent-$1"; do echo "+8613800000001,$(key_id $key.pub),op-one"; done
	} >"$2/store/pseudonyms.csv"
	call "$1" consent grant id="$4" operator=op-one 'recipients=["op-two"]' scope=location purpose=credit \
		start=0 end=$(($(date +%s) + 86400)) --cosigner "consent-$1.key"
	quorate-scenarios circulation serve --owner "$1" --store "$2/store" --listen 127.0.0.1:0 \
		--signer "$2/service.key" --cosigner "$2/gateway.key" --tls-cert "$3/cert.pem" --tls-key "$2/gateway.key" \
		>"$2/serve.log" 2>&1 &
	await grep -q '^Listening' "$2/serve.log"
	kill -HUP $! # The adapter must survive that.
	await grep -q 'ignoring SIGHUP' "$2/serve.log"
}
AT_ONE=$(openssl rand -hex 16) AT_TWO=$(openssl rand -hex 16)
provider op-one . ACME-000001 "$AT_ONE"
provider op-two two ACME-000002 "$AT_TWO"
ONE=$(sed -n 's/^Listening on //p' serve.log) TWO=$(sed -n 's/^Listening on //p' two/serve.log)

printf 'phone,cell\n+8613800000001,4711\n+8613800000002,4712\n' >cells.csv
printf 'phone,city\n+8613800000001,Wuhan\n' >two/visits.csv
. ./publish-records.sh
(cd two && eval "$(sed s/cells/visits/g ../publish-records.sh)")
cp q/orgs/op-two/service.key op-two.key
. ./register.sh
call regulator circulation register_querier organisation=regulator --cosigner inspector.key
for name in query-consent query-inquiry query-own; do . ./$name.sh >$name.out; done
call op-one consent withdraw_grant id="$AT_ONE"
. ./query-consent.sh >withdrawn.out

. ./publish-marked.sh
call op-two circulation buy id=P1 dataset=haze
curl -fsSk --noproxy '*' --cert ACME-000002/cert.pem --key two/gateway.key -o copy.csv \
	"$ONE/datasets/haze?purpose=research&basis=purchase&reference=P1"
openssl sha256 -r copy.csv >copy.sha256
{ head -n 1 copy.csv; awk 'NR % 2 == 0' copy.csv | sort -r; } >leak.csv
. ./trace.sh >trace.out
eval "$(sed 's/ leak.csv//' trace.sh)" >arbiter.out
cp haze.csv leak.csv
. ./trace.sh >original.out

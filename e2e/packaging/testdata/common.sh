# Functions that the tests of the units and of the charts share. Each machine has a working directory in $MACHINES.
set -a

# eventually COMMAND... repeats a command until it succeeds, for at most three minutes.
eventually() {
	local deadline=$((SECONDS + 180))
	until "$@"; do [ $SECONDS -lt $deadline ] && sleep 0.5 || return; done
}

# fails COMMAND... succeeds if the command does not. Unlike "!", it stops a script.
fails() { ! "$@"; }

# add_switch gives this machine the address 10.1.0.1, on a network that add_machine connects others to.
add_switch() {
	ip link set lo up
	ip link add switch type bridge
	ip address add 10.1.0.1/24 dev switch
	ip link set switch address 02:00:00:00:00:01 up
}

# add_machine NAME N gives a machine a network namespace with the address 10.1.0.N. The others use this machine's.
add_machine() {
	ip netns add "$1"
	ip link add "link$2" master switch up type veth peer name eth0 netns "$1"
	nsenter --net="/run/netns/$1" sh -ec "ip link set lo up; ip link set eth0 up
		ip address add 10.1.0.$2/24 dev eth0; ip route add default via 10.1.0.1"
}

# name_host NAME ADDRESS makes a host name lead to an address, on all machines.
name_host() {
	local others
	others=$(grep -v " $1\$" /etc/hosts)
	printf '%s\n%s %s\n' "$others" "$2" "$1" >/etc/hosts
}

# enter MACHINE SCRIPT replaces the shell by one that runs a script on a machine.
enter() {
	local network=()
	[ ! -e "/run/netns/$1" ] || network=(nsenter --net="/run/netns/$1")
	mkdir -p "$MACHINES/$1"
	cd "$MACHINES/$1"
	export QUORATE_CONFIG=$PWD/contexts/config.json
	exec "${network[@]}" bash -euo pipefail -c "$2"
}

# on MACHINE SCRIPT runs a script on a machine, and keeps its output for the functions below.
on() { enter "$1" "$2" | tee -a "$MACHINES/printed"; }
printed_fingerprint() { sed -nE 's/^member set .* fingerprint (\w+).*/\1/p' "$MACHINES/printed" | tail -n 1; }
printed_keys() { sed -nE 's/^  [a-z-]+=(\w{64})$/\1/p' "$MACHINES/printed" | tail -n 1; }
printed_index() { sed -nE 's/^proposed[^0-9]+([0-9]+).*/\1/Ip' "$MACHINES/printed" | tail -n 1; }

# shows TEXT MACHINE SCRIPT succeeds if the script prints the text.
shows() { on "$2" "$3" | grep "$1"; }

# send FROM PATTERN TO DIRECTORY copies files between machines.
send() {
	mkdir -p "$MACHINES/$3/$4"
	cp -r "$MACHINES/$1"/$2 "$MACHINES/$3/$4"
}

# start MACHINE COMMAND runs a daemon by hand, and await MACHINE waits until it is ready.
start() {
	enter "$1" "exec $2" >"$MACHINES/$1.log" 2>&1 &
	echo $! >"$MACHINES/$1.pid"
}
await() { eventually grep -q '^ready ' "$MACHINES/$1.log"; }

# stop MACHINE stops that daemon, and waits until it has exited.
stop() {
	local pid
	pid=$(cat "$MACHINES/$1.pid")
	kill "$pid"
	eventually fails grep -qs '^State:.[^Z]' "/proc/$pid/status"
}

# add_members adds the four machines of the guide that founds a consortium.
add_members() {
	for member in ca-a:2 ca-b:3 ca-c:4 ca-d:5; do
		add_machine ${member%:*} ${member#*:}
		name_host ${member%:*}.example 10.1.0.${member#*:}
	done
}

# create_service FLAG... admits the operator op-one to that consortium. Its folder "svc" has a service, and no node.
create_service() {
	on op-one "quorate join svc --node http://ca-a.example:8440,http://ca-b.example:8440 --org op-one --operator \
		--profile server --namespace dns:op-one.example --service-host ca.op-one.example \
		--confirmed ca-b=$(printed_fingerprint) --confirmed ca-c=$(printed_fingerprint) ${*@Q}"
	send op-one svc/application ca-a .
	on ca-a 'quorate gov propose --signer ca/offline/governance.key --confirmed op-one=$(printed_keys) --approve application'
	on ca-b 'quorate gov approve --signer ca/offline/governance.key $(printed_index)'
	on ca-c 'quorate gov approve --signer ca/offline/governance.key $(printed_index)'
	eventually on op-one 'quorate join svc; jq -e ".organisation.id | length > 0" svc/quorate.json'
}

# move_database moves the database of that service to the PostgreSQL server in /run/postgresql.
move_database() {
	on op-one 'quorate serve move-database --config svc/quorate.json \
		--database "postgres://quorate@/postgres?host=/run/postgresql"'
}

# apply_as_partner creates the folder "partner", which applies to corp for membership. admit_partner is corp's vote.
apply_as_partner() {
	on corp 'quorate gov member list'
	on partner 'quorate join partner --yes --node http://ca.corp.example:8440 --confirmed corp=$(printed_fingerprint) \
		--org partner --host ledger.partner.example'
}
admit_partner() {
	send partner partner/application corp .
	on corp 'quorate gov propose --yes --signer corp/offline/governance.key \
		--confirmed partner=$(printed_keys) application'
}

# enrol URL ROOT NAME gets cert.pem by EST, with the credential in credential.json.
enrol() {
	openssl req -config /dev/null -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout key.pem \
		-subj "/CN=$3" -outform DER | base64 >request
	curl -sS --fail-with-body --cacert "$2" --user "$(jq -r '.id + ":" + .secret' credential.json)" \
		-H 'Content-Type: application/pkcs10' --data-binary @request "$1/.well-known/est/simpleenroll" |
		base64 -di | openssl pkcs7 -inform DER -print_certs -out cert.pem
}

# run_lego runs the line for lego that "quorate init" has printed, and copies the certificate to lego.pem.
run_lego() {
	eval "$(grep -m 1 LEGO_CA_CERTIFICATES "$MACHINES/printed")"
	cp .lego/certificates/www.corp.example.crt lego.pem
}

# named_urls CERTIFICATE LABEL prints the URLs of one kind that a certificate names.
named_urls() {
	openssl x509 -in "$1" -noout -ext authorityInfoAccess,crlDistributionPoints | sed -n "s/^ *$2URI://p"
}

# check_urls CERTIFICATE ROOT fetches every URL that a certificate and its chain name, and verifies the answers. It
# finds the chain by these URLs, as a relying party would.
check_urls() (
	set -ex
	work=$(mktemp -d) issuers=0 responders=0
	openssl x509 -in "$1" -out "$work/0.pem"
	until cmp -s "$work/$issuers.pem" <(openssl x509 -in "$2"); do
		subject=$work/$issuers.pem issuer=$work/$((++issuers)).pem
		for url in $(named_urls "$subject" 'CA Issuers - '); do
			curl -fsS "$url" | openssl x509 -inform DER -out "$issuer"
		done
		[ -e "$issuer" ] || openssl x509 -in "$2" -out "$issuer"
		for url in $(named_urls "$subject" ''); do
			curl -fsS "$url" | openssl crl -inform DER >>"$work/crls"
		done
		# A server's certificate names no responder, but the service that has its issuer answers for it.
		urls=$(named_urls "$subject" 'OCSP - ')
		[ -n "$urls" ] || [ $issuers != 1 ] || urls=$(named_urls "$subject" 'CA Issuers - ' | sed 's|/ca/.*|/ocsp|')
		for url in $urls; do
			openssl ocsp -issuer "$issuer" -cert "$subject" -CAfile "$2" -url "$url" | grep ': good$'
			responders=$((responders + 1))
		done
	done
	[ $issuers -ge 2 ]
	[ $responders -ge 1 ]
	openssl verify -crl_check_all -CAfile "$2" -CRLfile "$work/crls" -untrusted <(cat "$work"/*.pem) "$work/0.pem"
)

set +a

# Every kind of client is set up while corp, on the machine ca-a, is the only member, so each knows only corp's node.
# Three members join. The clients must keep working when corp is cut off, and when it is removed.
#
# This script runs on the switch, which sees the directories of all machines. clients_test.go sets ${enter[MACHINE]} to
# the words that run a command on a machine.
cd ..
root=$PWD
vendor=new-cells operator=op-one full=gateway light=instance-1 replica=instance-2 auditor=database
founder=http://ca-a.example:8440 network=10.77.0.0/24
declare -A pid runs
trap 'kill -KILL "${pid[@]}" || true' EXIT

# The following functions run on the machines.

eventually() { for _ in $(seq 240); do "$@" >tried 2>&1 && return; sleep 0.25; done; cat tried; return 1; }
says() { "${@:2}" >said 2>&1 || true; grep -Eq "$1" said || { tail -n 5 said; return 1; }; }
edit() { jq "$1" "$2" >edited; cat edited >"$2"; }
allow() { edit "$1.outbound = {allow: [\"$network\"]}" "$2"; }
ask_gateway() {
	curl -si http://127.0.0.1:8450 -H "Client-Cert: :$(openssl x509 -in $1 -outform DER | openssl base64 -A):"
}

# issue NAME gets NAME.pem from the machine's service, by CMP.
issue() {
	quorate authority credential add --allow $1 --json >credential.json &&
	openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out $1.key &&
	openssl cmp -cmd ir -server localhost:8442/.well-known/cmp -ref "$(jq -r .id credential.json)" \
		-secret "pass:$(jq -r .secret credential.json)" -newkey $1.key -subject /CN=$1 -certout $1.pem
}
ocsp() { openssl ocsp -issuer f/state/chain.pem -cert $1.pem -CAfile f/root.pem -url http://localhost:8442/ocsp; }

export -f eventually says edit allow ask_gateway issue ocsp
export network

# The following functions run on the switch.

# on MACHINE SCRIPT runs a script in a machine's directory, with that machine's own contexts.
on() {
	echo "$1: $2" >&2
	QUORATE_CONFIG=$root/$1/own/config.json ${enter[$1]} bash -euo pipefail -c "cd $root/$1; $2"
}

# start MACHINE COMMAND starts a machine's daemon. Without the command, it kills the daemon and starts it again.
start() {
	[ $# = 2 ] || { kill -KILL ${pid[$1]}; wait ${pid[$1]} || true; }
	runs[$1]=${2:-${runs[$1]}}
	QUORATE_CONFIG=$root/$1/own/config.json ${enter[$1]} setpriv --pdeathsig KILL env -C $root/$1 ${runs[$1]} \
		>$1.log 2>&1 &
	pid[$1]=$!
}
ready() { for machine; do eventually grep -q '^ready' $machine.log; done; }

# apply MACHINE FLAGS runs join at the founder's node, with the fingerprint that the present members confirm.
members=()
apply() {
	local fingerprint member confirmed=
	fingerprint=$(on ca-a 'quorate gov member list' | grep -oP '^member set .* fingerprint \K\w{64}')
	for member in corp "${members[@]}"; do confirmed+=" --confirmed $member=$fingerprint"; done
	on $1 "quorate join f --node $founder $confirmed $2" >/dev/null
}

# vote MACHINE COMMAND VOTER... makes a proposal, and lets the voters approve it.
vote() {
	on $1 "$2 --signer f/offline/governance.key --approve" | tee proposal
	for voter in "${@:3}"; do
		on $voter "eventually quorate gov approve --signer f/offline/governance.key --yes \
			$(grep -oP '^proposed\D+\K\d+' proposal)"
	done
}

# admit MACHINE FLAGS lets an organisation apply, and all members approve.
admit() {
	apply "$@"
	cp $1/f/application ca-a
	vote ca-a 'quorate gov propose --yes application' "${members[@]}"
}

# observe FILE ANSWER VERDICT waits until the gateways and the replica show a certificate's status.
observe() {
	for machine in $full $light; do on $machine "eventually says '$2' ask_gateway $1"; done
	on $replica "eventually says 'verdict: $3' quorate cert status --node http://127.0.0.1:8440 --policy policy $1"
}

# check_clients N lets the vendor publish and revoke device N, which the others must see. The operator must issue.
check_clients() {
	local allowed="export QUORATE_ALLOW_NETWORK=$network"
	on $vendor "$allowed; quorate device new --org acme --serial ACME-$1 --out $1
		quorate cert submit --signer f/offline/line.key $1/cert.pem
		eventually says ACME-$1 quorate device list"
	for machine in $full $light $replica; do cp $vendor/$1/cert.pem $machine/$1.pem; done
	observe $1.pem '^HTTP/1.1 200' good
	on $vendor "$allowed; quorate cert revoke --signer f/offline/admin.key $1/cert.pem"
	observe $1.pem peer-revoked revoked
	on $auditor "size=\$(curl -fsS http://ca-b.example:8440/v1/main/checkpoint | sed -n 2p)
		eventually jq -e \".log.entries >= \$size\" report.json"
	check_service $operator n$1.op-one.example
}
check_service() { on $1 "eventually issue $2; eventually says ': good' ocsp $2"; }

serve='quorate serve --config f/quorate.json'
on ca-a "quorate init f --dns corp.example --host ca-a.example >/dev/null
	edit '.node.listen = \":8440\"' f/quorate.json; allow '' f/quorate.json"
start ca-a "$serve"
ready ca-a

admit $vendor '--org acme --vendor --namespace serial:ACME- --namespace dns:acme.example'
on $vendor 'quorate org key register --org acme --signer f/offline/admin.key f/offline/line.key'
admit $operator '--org op-one --operator --namespace dns:op-one.example --service-host op-one.example'
on $operator "quorate join f --yes; allow '' f/quorate.json"
start $operator "$serve"
apply $replica --replica
on $replica 'allow .node.replica f/quorate.json'
start $replica "$serve"
for machine in $full $light $replica $auditor; do cp ca-a/f/state/policy $machine; done
for machine in $full $light; do
	jq -n "{nodes: [\"$founder\"], policy: \"policy\", state: \"state\", light: (\"$machine\" == \"$light\"),
		rules: [{vendors: [\"acme\"]}], forward_auth: {listen: \"127.0.0.1:8450\", format: \"rfc9440\"}}" >$machine/gateway.json
	on $machine "allow '' gateway.json"
	start $machine 'quorate gateway --config gateway.json'
done
start $auditor "env QUORATE_ALLOW_NETWORK=$network quorate audit follow --dir copy --policy policy --node $founder
	--interval 2s --report report.json"
ready $operator $replica $full $light

delay='--delay 0s'
for member in ca-b ca-c ca-d; do
	admit $member "--org $member --host $member.example $delay"
	start $member "$serve"
	ready $member
	members+=($member) delay=
	on ca-a "eventually says '^member set $((${#members[@]} + 1)) ' quorate gov member list"
done

# The vendor runs one command, and the daemons need nobody's help.
on $vendor 'quorate org list'
for machine in ca-a $operator $full $light $replica $auditor; do
	eventually grep -rq --include='*.nodes' http://ca-d.example:8440 $machine
done

# The founder's packets vanish. The vendor has not allowed the members' network yet.
ip link set ca-a nomaster
on $vendor "says 'add 10.77.0.[234]/32 to QUORATE_ALLOW_NETWORK' quorate org list"
check_clients 1
ip link set ca-a master switch

# The members remove the founder. Its own service goes on, and all clients still work after a restart.
vote ca-b 'quorate gov member remove corp' ca-c ca-d
eventually grep -q 'the node has stopped' ca-a.log
check_service ca-a n1.corp.example
for machine in ca-a $operator $full $light $replica $auditor; do start $machine; done
check_clients 2
check_service ca-a n2.corp.example

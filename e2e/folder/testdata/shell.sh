# Each script of the table starts with this file. The folder under test is org/corp. Its owner works in the directory
# above org. The folder host belongs to another organisation, whose ledger corp can join.
set -Eeuo pipefail
shopt -s inherit_errexit
umask 077

F=org/corp
CONFIG="--config $F/quorate.json"
ADMIN="--signer $F/offline/admin.key"
GOVERNANCE="--signer $F/offline/governance.key"
ROOT="--root $F/root.pem --root-key $F/offline/root.key"
HTTP=http://localhost:8442
HOST="--node http://127.0.0.1:8540"
[ ! -e host.fingerprint ] || HOST+=" --confirmed host=$(<host.fingerprint)"

# at_host ARGUMENT... runs a command of the other organisation.
at_host() { QUORATE_CONFIG=$PWD/host.config/config.json quorate "$@"; }

# fingerprint reads the list of members, and prints the fingerprint of their trust policy.
fingerprint() { grep -oE 'fingerprint [0-9a-f]{64}' | cut -d' ' -f2; }

# eventually COMMAND... repeats a command until it succeeds, for up to a minute.
eventually() {
	local end=$((SECONDS + 60))
	while [ $SECONDS -lt $end ]; do
		if "$@" >/dev/null 2>&1; then return; fi
		sleep 0.1
	done
	"$@"
}

# prints PATTERN COMMAND... succeeds if the command's output matches, whatever its exit code.
prints() {
	local output
	output=$("${@:2}" 2>&1) || true
	echo "${*:2} must print $1: $output"
	[[ $output =~ $1 ]]
}

# field NAME reads JSON, and prints the first string with that name.
field() {
	[[ $(cat) =~ \"$1\":\ *\"([^\"]*) ]]
	echo "${BASH_REMATCH[1]}"
}

# admit COMMAND has the host approve the application that "quorate COMMAND" has written.
admit() {
	local keys
	keys=$(quorate "$1" $F | grep -oE 'corp=[0-9a-f]{64}' | tail -n 1)
	at_host gov propose --yes --signer host/offline/governance.key --confirmed "$keys" $F/application
}

# publish N publishes the devices N1 and N2, and writes their certificates to shipped.
publish() {
	quorate batch new --org corp --range "CORP-${1}1..CORP-${1}2" --dns-suffix units.corp.example \
		--signer $F/offline/line.key --out "$1.batch" --key-archive "$1.tar"
	quorate batch submit --signer $F/offline/line.key --receipts "$1.receipts" "$1.batch"
	quorate batch receipt --receipts "$1.receipts" --out shipped "CORP-${1}1" "CORP-${1}2"
}

# issue NAME gets NAME.pem from the CA.
issue() {
	quorate authority credential add --allow "$1.corp.example" --json >credential
	openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$1.key"
	openssl cmp -cmd ir -server $HTTP/.well-known/cmp -total_timeout 60 -ref "$(field id <credential)" \
		-secret "pass:$(field secret <credential)" -newkey "$1.key" -subject "/CN=$1.corp.example" -certout "$1.pem"
}

# serve_once runs the daemon until it is ready. It gives up after five seconds with a full disk.
serve_once() {
	quorate serve $CONFIG >once.log 2>&1 &
	until grep -qs '^ready' once.log || ! kill -0 $!; do
		if [ $SECONDS -ge 5 ] && [ "$(stat -f -c %a $F/state)" -lt 1000 ]; then break; fi
		sleep 0.05
	done
	kill $! || true
	wait $! || true
	cat once.log
	grep -q '^ready' once.log
}

# lose DIRECTORY deletes all that a directory of the folder has, apart from mount points and links.
lose() {
	local path
	for path in "$1"/*; do
		case $path in
		*/lost+found | $F/offline) ;;
		$F/state | $F/state/node)
			lose "$path"
			rmdir "$path" 2>/dev/null || true
			;;
		*) rm -rf "$path" ;;
		esac
	done
}

# The functions below check a result.

# has_devices checks the statuses of the devices that the folder had before the command.
has_devices() {
	quorate cert status shipped/CORP-11.pem
	prints revoked quorate cert status shipped/CORP-12.pem
}

# has_certificates does the same for the CA's certificates, with OpenSSL as the reader.
has_certificates() {
	eventually prints 'good.pem: good.*stolen.pem: revoked' \
		openssl ocsp -CAfile $F/root.pem -issuer $F/state/chain.pem -cert good.pem -cert stolen.pem \
		-url $HTTP/ocsp
	eventually prints "$(openssl x509 -in stolen.pem -noout -serial | cut -d= -f2)" \
		openssl crl -in "$HTTP/crl/$(<issuer)/all.crl" -noout -text
}

# works checks that the organisation has lost nothing, that its CA issues, and that it can take a backup.
works() {
	has_devices
	has_certificates
	issue new
	quorate backup new.zip $CONFIG
}

# has_united checks what docs/guides/uniting.md says about every organisation's result.
has_united() {
	publish 2
	at_host cert status shipped/CORP-11.pem shipped/CORP-21.pem
	prints revoked at_host cert status shipped/CORP-12.pem
	quorate cert verify --published-only --policy $F/archive/policy --member-sets $F/archive/member-sets \
		shipped/CORP-11.pem
	ls $F/receipts/*
	quorate batch revoke $ADMIN --yes 1.batch
	prints revoked at_host cert status --policy $F/state/policy shipped/CORP-11.pem
}

# has_new_keys checks that the node has replaced each of the keys in old-keys.
has_new_keys() {
	local key
	for key in old-keys/*.key; do
		if cmp "$key" "$F/state/node/keys/${key##*/}"; then return 1; fi
	done
}

# Each script of the table starts with this file.
set -Eeuo pipefail
shopt -s inherit_errexit
trap '[ $BASH_SUBSHELL != 0 ] || echo "failed in ${FUNCNAME[*]-}, line $LINENO" >&2' ERR
umask 077
export SSL_CERT_FILE=$WORLD/roots.pem
. "$TESTDATA/machines.sh"
. "$TESTDATA/probes.sh"
. "$TESTDATA/ownca.sh"

# enter MACHINE moves this shell to a machine.
enter() {
	cd "$WORLD/$1"
	export HOME=$PWD QUORATE_CONFIG=$PWD/config/config.json QUORATE_ALLOW_NETWORK=127.0.0.0/8
	unset QUORATE_READER
	. ./env
	NODE=http://127.0.0.1:$PORT
	HTTP=http://localhost:$((PORT + 2))
	HTTPS=https://localhost:$((PORT + 3))
	LOGIN=https://localhost:$((PORT + 4))
	MONITOR=127.0.0.1:$((PORT + 9))
	NODES=
	[ ! -e ../nodes ] || NODES=$(<../nodes)
	TRUST="--node $NODES --policy policy"
}

# on MACHINE COMMAND... runs a command on another machine.
on() (
	enter "$1"
	"${@:2}"
)

# value NAME prints a variable.
value() { echo "${!1}"; }

# A faketime that was killed leaves files behind, which would fail a later one with the same process id.
faketime() (
	rm -f /dev/shm/{sem.faketime_sem,faketime_shm}_$BASHPID
	exec faketime "$@"
)

# The clients that are not written in Go get the machine's clock from libfaketime.
shifted() { faketime -m --exclude-monotonic -f "$(<"$QUORATE_CLOCK")" "$@"; }
openssl() { shifted openssl "$@"; }
curl() { shifted curl -sS --max-time 20 "$@"; }
now() { echo $((EPOCHSECONDS $(<"$QUORATE_CLOCK"))); }

# within SECONDS COMMAND... repeats a command until it succeeds. The shell ignores "set -e" in a condition, so a function
# that is passed here must join its steps with &&.
within() {
	local end=$((SECONDS + $1))
	while [ $SECONDS -lt $end ]; do
		if "${@:2}" >/dev/null 2>&1; then return; fi
		sleep 0.5
	done
	"${@:2}"
}

# prints PATTERN COMMAND... succeeds if the command's output matches, whatever its exit code.
prints() {
	local output
	output=$("${@:2}" 2>&1) || true
	echo "$output"
	[[ $output =~ $1 ]]
}

# edit FILE FILTER changes a JSON file.
edit() {
	jq "$2" "$1" >edited.json
	mv edited.json "$1"
}

NEW_KEY="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
ADMIN="--signer org/offline/admin.key"
GOVERNANCE="--signer org/offline/governance.key"
CONFIG="--config org/quorate.json"

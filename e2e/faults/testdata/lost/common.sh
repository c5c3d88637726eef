# This file starts each script in this directory. It bootstraps four members, and needs 16 free addresses in $ADDRESSES.
# $MEMBERS may leave the last one out.
set -Eeuo pipefail
: "${MEMBERS:=a b c d}"
read -ra ADDRESS <<<"$ADDRESSES"
declare -A PID URL=([a]=http://${ADDRESS[0]} [b]=http://${ADDRESS[1]} [c]=http://${ADDRESS[2]} [d]=http://${ADDRESS[3]})
trap 'echo "FAILED: $BASH_COMMAND"' ERR
trap 'status=$?; crash "${!PID[@]}"; [ $status = 0 ] || tail -n 15 ./*.log' EXIT

# spawn NAME COMMAND... runs a command in the background.
spawn() { "${@:2}" >>"$1.log" 2>&1 & PID[$1]=$!; }

# crash NAME... kills background commands.
crash() {
	for name; do
		kill -KILL "${PID[$name]}" || true
		wait "${PID[$name]}" 2>/dev/null || true
		unset "PID[$name]"
	done
}

# says PATTERN COMMAND... runs a command that must succeed, and whose output must match.
says() { "${@:2}" >out 2>&1 && grep -Eq -- "$1" out || { echo "${*:2}: want success and $1, got:"; cat out; return 1; }; }

# refuses PATTERN COMMAND... runs a command that must fail, and whose output must match.
refuses() { ! "${@:2}" >out 2>&1 && grep -Eq -- "$1" out || { echo "${*:2}: want failure and $1, got:"; cat out; return 1; }; }

# await COMMAND... repeats a command until it succeeds.
await() {
	local deadline=$((SECONDS + 120))
	until "$@" >awaited 2>&1; do
		[ $SECONDS -lt $deadline ] || { echo "timed out: $*"; cat awaited; return 1; }
		sleep 0.2
	done
}

config() { echo "--config=q/members/ca-$1/quorate.json"; }
start() { for m; do spawn "$m" quorate node "$(config "$m")"; done; }
ready() { for m; do await curl -sf "${URL[$m]}/readyz"; done; }
lose() { crash "$@"; for m; do rm -r "q/members/ca-$m/state/node/data"; done; }
approve() { for m in "${@:2}"; do quorate sign --offline --yes --signer "q/orgs/ca-$m/governance.key" "$1"; done; }
QUORUM=(--member ca-a --member ca-b --member ca-c)

# publish NAME publishes a new device in the directory NAME.
publish() {
	quorate device new --org acme --serial "ACME-$1" --out "$1"
	quorate cert submit --signer q/orgs/acme/line.key "$1/cert.pem"
}
revoke() { quorate cert revoke --signer q/orgs/acme/admin-1.key "$1/cert.pem"; }

# clean stops the nodes, and checks that their directories are intact and hold no evidence of misbehaviour.
clean() {
	crash $MEMBERS
	for m in $MEMBERS; do
		quorate node check "$(config $m)"
		[ -z "$(find "q/members/ca-$m/state/node/data" -path '*/evidence/*')" ]
	done
}

member() {
	echo "{\"name\": \"ca-$1\", \"legal_name\": \"$1\", \"roles\": [\"member\"], \"admins\": 1, \"admins_needed\": 1,
	       \"client_address\": \"${ADDRESS[$2]}\", \"peer_address\": \"${ADDRESS[$2 + 4]}\"}"
}
cat >genesis.json <<END
{"consortium": "cells.example", "channel": "main", "standard_contracts": true, "organisations": [
  $(member a 0), $(member b 1), $(member c 2), $([[ $MEMBERS != *d ]] || echo "$(member d 3),")
  {"name": "acme", "legal_name": "Acme", "roles": ["vendor"], "admins": 1, "admins_needed": 1, "profiles": ["small-cell"],
   "quota_day": 100, "quota_total": 100, "serial_prefixes": ["ACME-"], "dns_suffixes": ["acme.example"], "line_keys": 1},
  {"name": "op", "legal_name": "Op", "roles": ["operator"], "admins": 1, "admins_needed": 1, "profiles": ["server"],
   "quota_day": 100, "quota_total": 100, "dns_suffixes": ["op.example"]}]}
END
quorate up --create-only --dir q --genesis genesis.json
export QUORATE_POLICY=$PWD/q/policy QUORATE_NODE=${URL[a]},${URL[b]},${URL[c]},${URL[d]}
start $MEMBERS
ready $MEMBERS


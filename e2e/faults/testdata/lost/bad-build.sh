# This file starts each script about a bad build. $BAD_NODE is that build, and $RUNBOOK has the runbook's commands.

# runbook MEMBER PREFIX runs the runbook's command that begins with PREFIX, in a member's folder.
runbook() {
	local line
	line=$(grep -m1 -- "^$2" <<<"$RUNBOOK")
	(cd "q/members/ca-$1" && eval "$line")
}

# send FILE FROM TO... copies a file from one member's folder to those of others.
send() { for m in "${@:3}"; do [ "$m" = "$2" ] || cp "q/members/ca-$2/$1" "q/members/ca-$m/"; done; }

# install_bad MEMBER... upgrades one member at a time. Nothing shows yet that the build is bad.
install_bad() {
	for m; do
		crash "$m"
		spawn "$m" "$BAD_NODE" --config "q/members/ca-$m/quorate.json"
		ready "$m"
	done
}

# with_bad COMMAND... runs a command for which "quorate node" is the bad build.
with_bad() { PATH=$PWD/bad:$PATH "$@"; }
mkdir bad
cat >bad/quorate <<END
#!/bin/sh
[ "\$1" = node ] || exec "$(command -v quorate)" "\$@"
shift
exec "$BAD_NODE" "\$@"
END
chmod +x bad/quorate

health() { curl -s "${URL[$1]}/readyz" | tr -d ' \n'; }
cosigns() { await says "ca-$1" curl -sf "${URL[a]}/v1/main/checkpoint"; }

# write_plan MEMBER... exports the logs of these members, and lets ca-a write a plan from them.
write_plan() {
	for m; do
		RUNBOOK=${RUNBOOK//export --config quorate.json ca-a/export --config quorate.json ca-$m} runbook "$m" 'quorate node continue export'
		send "ca-$m.log.zip" "$m" a b c d
	done
	runbook a 'quorate node continue plan'
}

# apply_plan checks, signs and applies the plan, and starts all members with the good build.
apply_plan() {
	local holder=a
	for m in a b c; do
		send main.plan $holder "$m"
		runbook "$m" 'quorate node continue check'
		RUNBOOK=${RUNBOOK/quorate sign /quorate sign --yes } runbook "$m" 'quorate sign'
		holder=$m
	done
	send main.plan c a b d
	for m in a b c d; do runbook "$m" 'quorate node continue execute'; done
	start a b c d
	ready a b c d
}

# recovered checks that every member cosigns again, that the old policy verifies an old receipt, and that the whole log
# follows the rules. No member may count as dishonest, and every data directory must be intact.
recovered() {
	publish after
	for m in a b c d; do cosigns "$m"; done
	quorate cert verify --published-only --receipt before/cert.pem.tlog-proof before/cert.pem
	says 'verdict: good' quorate cert status before/cert.pem
	await runbook a 'quorate audit follow'
	[[ $(health a) != *'"dishonest":'* ]]
	crash a b c d
	for m in a b c d; do quorate node check "$(config $m)"; done
}

for m in a b c d; do ln -s "../../orgs/ca-$m" "q/members/ca-$m/offline"; done
publish before
publish stolen


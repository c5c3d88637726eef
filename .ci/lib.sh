# Shared by .ci/run and .ci/soak.

cd "$(dirname "$0")/.." || exit
export CI=true
export PATH=$PATH:/usr/local/bin:/usr/sbin

# The gate runs "go vet" once. "go test" would analyse every dependency again.
GOFLAGS="$(go env GOFLAGS) -vet=off"
export GOFLAGS

# duration formats a number of seconds.
duration() { printf '%dm%02ds' $(($1 / 60)) $(($1 % 60)); }

# step NAME COMMAND... runs a command, prints how long it took and returns its exit status.
# The command runs in a subshell that stops at the first error, so do not call step in a condition.
summary=""
step() {
	local name=$1 start=$SECONDS options=$- result=ok status line
	shift
	printf '\n=== %s\n' "$name"
	set +e
	(
		set -e
		"$@"
	)
	status=$?
	[[ $options != *e* ]] || set -e
	[ $status = 0 ] || result=FAILED
	printf -v line '%-6s %7s  %s' $result "$(duration $((SECONDS - start)))" "$name"
	echo "--- $line"
	summary+=$line$'\n'
	return $status
}

# skip NAME REASON records in the summary that a step did not run.
skip() { summary+=$(printf '%-14s  %s: %s' SKIPPED "$1" "$2")$'\n'; }

# summarise prints every step's result and the total time.
summarise() { printf '\n=== summary\n%stotal  %7s\n' "$summary" "$(duration $SECONDS)"; }

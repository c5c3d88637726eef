//go:build e2e

package scripts

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
)

// A growing ledger has the founder ca-a. Each organisation has its own network, and the folder "org".
type growing struct{ *walkThrough }

const (
	serveFolder    = "quorate serve --config org/quorate.json"
	withGovernance = " --signer org/offline/governance.key "
	rotateKeys     = "quorate gov member rotate --config org/quorate.json" + withGovernance
)

// joinCommand returns the command with which an organisation applies at a member's node.
func (g growing) joinCommand(name, at string, confirming ...string) string {
	fingerprint := g.find("ca-a", "quorate gov member list", `fingerprint (\w+)`)
	command := fmt.Sprintf("quorate join org --org %s --host %[1]s.example --node http://%s.example:8440", name, at)
	for _, member := range confirming {
		command += " --confirmed " + member + "=" + fingerprint
	}
	return command
}

// find runs a script once, whatever its exit code is, and returns the last group of a pattern in its output.
func (g growing) find(machine, script, pattern string) string {
	g.t.Helper()
	out, _ := g.shell(g.ctx, machine, script).CombinedOutput()
	m := regexp.MustCompile(pattern).FindStringSubmatch(string(out))
	if m == nil {
		g.t.Fatalf("%s: %s did not print %q:\n%s", machine, script, pattern, out)
	}
	return m[len(m)-1]
}

// propose has the founder propose and approve an application, and returns what the pattern finds in its output.
func (g growing) propose(name, pattern string) string {
	g.t.Helper()
	g.copy(filepath.Join(g.dir(name), "org/application"), g.dir("ca-a"))
	return g.find("ca-a", "quorate gov propose --yes --approve"+withGovernance+"application", pattern)
}

func (g growing) approve(index string, members ...string) {
	g.t.Helper()
	for _, member := range members {
		g.must(member, "quorate gov approve"+withGovernance+index)
	}
}

// restart kills a machine's daemon, and waits until the next one is ready.
func (g growing) restart(machine string) {
	g.kill(machine, serveFolder)()
	g.until(machine, "curl -fs -o /dev/null http://127.0.0.1:8449/readyz && echo yes", "yes")
}

// TestFourMembers grows a lone CA to four members with the default activation delay of 48 hours. The third and the
// fourth apply together. The founder rotates its keys while it is alone, and another member once there are four.
func TestFourMembers(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	const proposed = `(?m)^proposed\D+(\d+)`
	g := growing{onOwnHosts(t, "curl", "jq")}
	g.must("ca-a", "quorate init org --org ca-a --dns a.example --host ca-a.example")
	g.start("ca-a", serveFolder)
	g.await("ca-a", "ready ")
	g.rotateAlone()

	g.find("ca-b", g.joinCommand("ca-b", "ca-a", "ca-a"), `serves only its own machine`)
	g.must("ca-a", `jq '.node.listen = ":8440"' org/quorate.json >edited; cat edited >org/quorate.json`)
	g.restart("ca-a")
	g.must("ca-b", g.joinCommand("ca-b", "ca-a", "ca-a"))
	g.start("ca-b", serveFolder)
	g.propose("ca-b", `waits for 48h`)
	g.await("ca-b", "ready ")

	// The second member's node is open, so the others can apply there.
	g.must("ca-c", g.joinCommand("ca-c", "ca-b", "ca-a", "ca-b")+" --operator --namespace dns:c.example")
	keys := g.find("ca-d", g.joinCommand("ca-d", "ca-b", "ca-a", "ca-b"), `ca-d=\w{64}`)
	third, fourth := g.propose("ca-c", proposed), g.propose("ca-d", proposed)
	g.find("ca-c", "quorate join org", `waits for votes: it has 1 of 2 approvals, and none from ca-b`)
	g.approve(third, "ca-b")
	g.find("ca-b", "quorate gov approve"+withGovernance+fourth, `member-joining.*has approved ca-c`)
	g.propose("ca-d", `member-joining.*has approved ca-c`)
	g.find("ca-d", "quorate join org --yes", `one at a time, and proposal `+third+` has approved ca-c`)
	g.find("ca-c", "quorate join org", `(?s)as a candidate.*does not answer.*quorate serve`)

	g.must("ca-c", "ip route replace prohibit "+addressOf("ca-a"))
	g.start("ca-c", serveFolder)
	g.until("ca-c", "quorate join org", `Its node reports: .*admitted, but .*ca-a`)
	g.must("ca-c", "ip route del "+addressOf("ca-a"))
	g.until("ca-c", "quorate join org", `ca-c is a member`)
	g.await("ca-c", "ready ")

	g.until("ca-d", "quorate join org --yes", `(?s)there is a new one.*`+keys)
	g.start("ca-d", serveFolder)
	g.approve(g.propose("ca-d", proposed), "ca-b", "ca-c")
	g.until("ca-d", "quorate join org", `ca-d is a member`)
	g.await("ca-d", "ready ")

	// From now on an application waits.
	g.must("acme", strings.Replace(g.joinCommand("acme", "ca-d", "ca-a", "ca-b"),
		"--host acme.example", "--vendor --namespace serial:ACME-", 1))
	rejected := g.propose("acme", proposed)
	for _, member := range []string{"ca-b", "ca-c"} {
		g.must(member, "quorate gov reject"+withGovernance+rejected)
	}
	g.until("acme", "quorate join org", `Proposal `+rejected+` had it, and has ended: rejected`)
	g.approve(g.propose("acme", proposed), "ca-b", "ca-c")
	g.until("acme", "quorate join org", `with an activation delay until `)

	// Without ca-d, nothing becomes final unless the node of ca-b signs with its new keys.
	g.must("ca-b", rotateKeys) // A run that nobody approves does no harm.
	g.approve(g.find("ca-b", rotateKeys, proposed), "ca-a", "ca-c")
	g.kill("ca-d", serveFolder)
	g.causeBlock()
	g.until("ca-b", "ls -d org/state/node/keys/next-* | wc -l", `^1\n`)
	g.restart("ca-b")
	g.causeBlock()
}

// causeBlock makes the ledger commit a proposal.
func (g growing) causeBlock() {
	const names = `{"operations": [{"namespace": {"owner": "ca-a", "type": "dns", "value": "n'$RANDOM'.example"}}]}`
	g.until("ca-a", "echo '"+names+"' >names.json; quorate gov propose --delay 48h"+withGovernance+"names.json",
		`(?m)^(proposed|The change waits)`)
}

// rotateAlone rotates the keys of the founder twice, with a crash before and after its node has deleted the old ones.
func (g growing) rotateAlone() {
	const sums = "(cd org/state/node/keys; sha256sum *.key)"
	g.must("ca-a", sums+" >before; "+rotateKeys)
	g.restart("ca-a")
	g.find("ca-a", rotateKeys, `The change is in effect`)
	g.causeBlock()
	g.until("ca-a", "ls -d org/state/node/keys/next-*", `No such file`)
	g.find("ca-a", sums+" | grep -cvFf before", `^6\n`)
	g.restart("ca-a")
	g.find("ca-a", "quorate gov member list", `member set 3 `)
}

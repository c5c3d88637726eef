//go:build e2e

package scripts

import (
	"encoding/json"
	"net/http"
	"strings"
	"syscall"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/member"
)

// leads NAME [COMMAND...] makes a member the leader, by pausing every other leader until a new one is elected. It then
// runs the command, and repeats both steps until the command exits with code 0. On a busy machine the member can lose
// leadership before it has made a block.
func scriptLeads(ts *testscript.TestScript, neg bool, args []string) {
	r := background(ts)
	if neg || len(args) == 0 || r.members[args[0]] == nil {
		ts.Fatalf("usage: leads NAME [COMMAND...], for a running member")
	}
	end := time.Now().Add(3 * harness.Patience)
	for {
		leader := reportedLeader(ts, args[0])
		switch {
		case leader == args[0] && (len(args) == 1 || exitCode(ts, args[1:]) == 0):
			return
		case time.Now().After(end):
			ts.Fatalf("%q is the leader, and %s did not lead for long enough", leader, args[0])
		case leader != args[0] && r.members[leader] != nil:
			held := r.members[leader].Process
			ts.Check(held.Signal(syscall.SIGSTOP))
			for now := leader; (now == leader || now == "") &&
				time.Now().Before(end); now = reportedLeader(ts, args[0]) {
				time.Sleep(50 * time.Millisecond)
			}
			ts.Check(held.Signal(syscall.SIGCONT))
		default:
			time.Sleep(50 * time.Millisecond)
		}
	}
}

// reportedLeader returns the leader's name as a member reports it, or "" if the member knows no leader.
func reportedLeader(ts *testscript.TestScript, name string) string {
	url := strings.Fields(ts.ReadFile(name + ".out"))[1]
	resp, err := http.Get(url + member.HealthPrefix)
	ts.Check(err)
	defer resp.Body.Close()
	var h wire.Health
	ts.Check(json.NewDecoder(resp.Body).Decode(&h))
	return h.Orderer.Leader
}

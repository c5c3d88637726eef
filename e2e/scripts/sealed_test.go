package scripts

import (
	"encoding/json"
	"net/http"
	"strings"
	"syscall"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/server"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// leads NAME [COMMAND...] has a member lead: another that does is held still until a third one is elected, and goes on,
// until it is this one's turn. The command is run then, and again with what comes before until it exits 0: on a busy
// machine leadership may have moved on before the member had a block to make.
func scriptLeads(ts *testscript.TestScript, neg bool, args []string) {
	r := background(ts)
	if neg || len(args) == 0 || r.members[args[0]] == nil {
		ts.Fatalf("usage: leads NAME [COMMAND...], of a member that runs")
	}
	end := time.Now().Add(3 * harness.Patience)
	for {
		leader := leaderBy(ts, args[0])
		switch {
		case leader == args[0] && (len(args) == 1 || exitOf(ts, args[1:]) == 0):
			return
		case time.Now().After(end):
			ts.Fatalf("%q leads, not %s for long enough", leader, args[0])
		case leader != args[0] && r.members[leader] != nil:
			held := r.members[leader].Process
			ts.Check(held.Signal(syscall.SIGSTOP))
			for now := leader; (now == leader || now == "") && time.Now().Before(end); now = leaderBy(ts, args[0]) {
				time.Sleep(50 * time.Millisecond)
			}
			ts.Check(held.Signal(syscall.SIGCONT))
		default:
			time.Sleep(50 * time.Millisecond)
		}
	}
}

// leaderBy is who leads, as a member says; empty when it knows of nobody.
func leaderBy(ts *testscript.TestScript, member string) string {
	url := strings.Fields(ts.ReadFile(member + ".out"))[1]
	resp, err := http.Get(url + server.HealthPrefix)
	ts.Check(err)
	defer resp.Body.Close()
	var h wire.Health
	ts.Check(json.NewDecoder(resp.Body).Decode(&h))
	return h.Orderer.Leader
}

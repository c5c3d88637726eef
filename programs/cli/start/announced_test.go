package start_test

import (
	"strconv"
	"testing"

	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/installation"
)

// TestCommandsUseAnnouncedNodes applies at a node that then goes down. The applicant's commands must go on at the node
// that the member announces, but only with the user's permission.
func TestCommandsUseAnnouncedNodes(t *testing.T) {
	net := devnettest.Start(t, 1)
	l, first := soleLedgerOf(t, net), net.Announcer(t)
	t.Setenv("QUORATE_CONFIG", l.path("config/config.json"))
	port := testkit.Must(freeport.Range(installation.PortCount))
	l.run(cli.ExitYes, "Saved the context", "join", l.path("op"), "--node", first.URL, l.confirmed, "--org", "op",
		"--operator", "--namespace", "dns:op.example", "--service-host", "localhost", "--port", strconv.Itoa(port))
	l.run(cli.ExitYes, "", "gov", "propose", l.founder, "--yes", l.path("op/application"))
	l.run(cli.ExitNo, "may not use this member's node.*none of the nodes has halted", "gov", "refuse", l.founder)

	first.Close()
	l.run(cli.ExitNoNode, "QUORATE_ALLOW_NETWORK", "join", l.path("op"))
	t.Setenv("QUORATE_ALLOW_NETWORK", "127.0.0.1/32")
	l.run(cli.ExitYes, "Registered the issuing CA", "join", l.path("op"))
	l.run(cli.ExitYes, "warning.*ca-a", "policy", "responders", "--out", l.path("responders.pem"))
}

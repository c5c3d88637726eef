//go:build e2e && unix

package silence

import (
	"context"
	"errors"
	"net/url"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/installation"
)

// TestNodes is the row for the connections from a service to its node.
func TestNodes(t *testing.T) { row{start: startNodes, gate: []fault{refuses}}.run(t) }

func startNodes(t *testing.T) *cell {
	s := newService(t)
	toNode := s.behindHTTPS(t, testkit.Proxy(testkit.Must(url.Parse(s.Nodes[0]))))
	s.file.Ledger.Nodes = []string{"https://" + toNode.address}
	p := s.start(t)
	return &cell{
		daemon:    p,
		relays:    []*relay{toNode},
		work:      s.enrol,
		unrelated: s.serveCRL,
		reported:  p.probesName("no node answers", "/readyz/cmp", "/readyz/current_crl"),
	}
}

// TestOneProbePrefersCurrentCRLs cuts two instances off from the ledger in turn, and asks the Helm chart's probe. An
// instance with old CRLs must get no traffic while the other has current ones, and must get it otherwise.
func TestOneProbePrefersCurrentCRLs(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	s, _ := newServiceOnPostgreSQL(t)
	s.file.Components = nil // They would share a port.
	start := func() (*process, *relay) {
		dir := s.OpOne.Config.Dir + filepath.Base(t.TempDir()) // A sibling keeps the relative paths.
		testkit.Check(t, exec.Command("cp", "-a", s.OpOne.Config.Dir, dir).Run())
		toNode := newRelay(t, "tcp", testkit.Must(url.Parse(s.Nodes[0])).Host)
		s.file.Ledger.Nodes = []string{"http://" + toNode.address}
		s.file.Monitor = freeAddress()
		s.file.HTTP.Listen = freeAddress()
		s.file.HTTPS.Listen = freeAddress()
		s.file.Admin.Listen = freeAddress()
		path := filepath.Join(dir, installation.ConfigName)
		testkit.Check(t, s.file.Write(path))
		return startProcess(t, s.file.Monitor, exec.Command("quorate", "serve", "--config", path)), toNode
	}
	one, oneToNode := start()
	two, twoToNode := start()
	ready := func(p *process) func(context.Context) error {
		return func(ctx context.Context) error {
			_, err := getOK(ctx, "http://"+p.monitor+"/readyz/crl")
			return err
		}
	}
	both := func(ctx context.Context) error { return errors.Join(ready(one)(ctx), ready(two)(ctx)) }
	defers := func(p *process) func(context.Context) error {
		return (&cell{reported: p.probeNames("/readyz/crl", "another instance signs current CRLs")}).reports(true)
	}
	eventually(t, "both are ready", both)
	oneToNode.set(saysNothing)
	eventually(t, "the first defers to the second", defers(one))
	eventually(t, "the second is ready", ready(two))
	twoToNode.set(refuses)
	eventually(t, "both serve their old CRLs", both)
	oneToNode.set(healthy)
	eventually(t, "the second defers to the first", defers(two))
	one.kill()
	eventually(t, "the last instance is ready", ready(two))
}

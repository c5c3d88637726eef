//go:build e2e && unix

package silence

import (
	"net/url"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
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

package member

import (
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ledger/wire"
)

// TestCheckHasNodeSentence checks what the monitor of a service says about the node in its process.
func TestCheckHasNodeSentence(t *testing.T) {
	for want, report := range map[string]wire.Health{
		"no quorum":               {Error: "no quorum", Orderer: wire.OrdererStatus{Error: "no leader"}},
		"no leader":               {Orderer: wire.OrdererStatus{Error: "no leader"}},
		"the node is not healthy": {Diverged: "details"},
	} {
		s := newNodeStatus(MemberConfig{}, nil)
		s.progress.Store(&progress{node: struct{ Node }{}, serving: true})
		s.cached, s.cachedAt = report, time.Now().Add(time.Hour)
		if err := s.check(t.Context()); err == nil || err.Error() != want {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

package peer_test

import (
	"testing"

	"github.com/quorate-pki/quorate/ledger/peer"
)

// TestRaftOf checks that each log's orderer has its own protocol name, and that log 0 uses the plain one.
func TestRaftOf(t *testing.T) {
	seen := map[string]bool{peer.Exchange: true}
	for log := range uint64(20) {
		name := peer.RaftOf(log)
		if seen[name] || (name == peer.Raft) != (log == 0) || len(name) > 255 {
			t.Errorf("log %d: %q", log, name)
		}
		seen[name] = true
	}
}

package peer_test

import (
	"net"
	"testing"

	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/peer"
)

// TestMeet: a member to come is a stranger; met, it is spoken with on the exchange, and on nothing else, until it is
// met no more.
func TestMeet(t *testing.T) {
	c := ledgertest.Found(3, 4)
	s := sides(t, c, nil, "ca-a", "ca-d")
	a, d := s[0], s[1]
	if err := a.Follow(subset(c, c.Set.Channel, 3), nil); err != nil {
		t.Fatal(err)
	}
	at := map[string]map[*side]net.Listener{}
	for _, p := range []string{peer.Exchange, peer.Raft} {
		at[p] = map[*side]net.Listener{a: a.Streams(p), d: d.Streams(p)}
	}
	a.serve()
	d.serve()
	strangers := func(protocol, why string) {
		t.Helper()
		if _, err := a.Dial(within(t), protocol, "ca-d"); err == nil {
			t.Errorf("ca-a dials ca-d on %s", protocol)
		}
		if conn, err := d.Dial(within(t), protocol, "ca-a"); err == nil {
			ended(t, conn)
		}
		a.warned(t, why)
	}
	strangers(peer.Exchange, "does not belong to a member")
	a.AllowPending(c.Set)
	hello(t, a, d, peer.Exchange, at[peer.Exchange][d])
	hello(t, d, a, peer.Exchange, at[peer.Exchange][a])
	strangers(peer.Raft, "is not in the active member set")
	a.AllowPending(nil)
	strangers(peer.Exchange, "does not belong to a member")
}

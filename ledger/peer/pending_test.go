package peer_test

import (
	"net"
	"testing"

	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/peer"
)

// TestAllowPending checks that an incoming member can connect only while it is allowed, and only for the exchange.
func TestAllowPending(t *testing.T) {
	c := ledgertest.Bootstrap(3, 4)
	s := newMembers(t, c, nil, "ca-a", "ca-d")
	a, d := s[0], s[1]
	three := *c.Set
	three.Members = three.Members[:3]
	if err := a.Follow(&three, nil); err != nil {
		t.Fatal(err)
	}
	at := map[string]map[*testMember]net.Listener{}
	for _, p := range []string{peer.Exchange, peer.Raft} {
		at[p] = map[*testMember]net.Listener{a: a.Streams(p), d: d.Streams(p)}
	}
	a.serve()
	d.serve()
	strangers := func(protocol, why string) {
		t.Helper()
		if _, err := a.Dial(testContext(t), protocol, "ca-d"); err == nil {
			t.Errorf("ca-a could dial ca-d on %s", protocol)
		}
		if conn, err := d.Dial(testContext(t), protocol, "ca-a"); err == nil {
			awaitClosed(t, conn)
		}
		a.awaitWarning(t, why)
	}
	strangers(peer.Exchange, "does not belong to a member")
	a.AllowPending(c.Set)
	hello(t, a, d, peer.Exchange, at[peer.Exchange][d])
	hello(t, d, a, peer.Exchange, at[peer.Exchange][a])
	strangers(peer.Raft, "is not in the active member set")
	a.AllowPending(nil)
	strangers(peer.Exchange, "does not belong to a member")
}

// TestAllowCandidates checks that a candidate never gets Raft, and is dialled only while it is admitted.
func TestAllowCandidates(t *testing.T) {
	c := ledgertest.Bootstrap(3, 4)
	s := newMembers(t, c, nil, "ca-a", "ca-d")
	a, d := s[0], s[1]
	three := *c.Set
	three.Members = three.Members[:3]
	if err := a.Follow(&three, nil); err != nil {
		t.Fatal(err)
	}
	atA, atD := a.Streams(peer.Exchange), d.Streams(peer.Exchange)
	a.Streams(peer.Raft)
	d.Streams(peer.Raft)
	a.serve()
	d.serve()
	candidate := peer.Candidate{Name: "ca-d", Key: string(c.SPKI("ca-d/tls"))}
	a.AllowCandidates([]peer.Candidate{candidate})
	hello(t, d, a, peer.Exchange, atA)
	if _, err := a.Dial(testContext(t), peer.Exchange, "ca-d"); err == nil {
		t.Error("ca-a dials a candidate that is not admitted")
	}

	candidate.Admitted = true
	a.AllowCandidates([]peer.Candidate{candidate})
	hello(t, a, d, peer.Exchange, atD)
	if _, err := a.Dial(testContext(t), peer.Raft, "ca-d"); err == nil {
		t.Error("ca-a dials a candidate for Raft")
	}
	if conn, err := d.Dial(testContext(t), peer.Raft, "ca-a"); err == nil {
		awaitClosed(t, conn)
	}
	a.awaitWarning(t, "is not in the active member set")

	conn, err := d.Dial(testContext(t), peer.Exchange, "ca-a")
	if err == nil {
		_, err = atA.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	a.AllowCandidates(nil)
	awaitClosed(t, conn)
}

package peer_test

import (
	"errors"
	"io"
	"net/http"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/peer"
)

// TestRetiredKeyLosesConnections checks that existing connections with a replaced key are closed after a grace period,
// in both directions. Otherwise the thief of that key could go on answering in the member's name.
func TestRetiredKeyLosesConnections(t *testing.T) {
	for _, protocol := range []string{peer.Raft, peer.Exchange} {
		c := ledgertest.Bootstrap(11, 4)
		s := newMembers(t, c, nil, "ca-a", "ca-b")
		a, b := s[0], s[1]
		atA, atB := a.Streams(protocol), b.Streams(protocol)
		for _, x := range s {
			x.SetRetiredKeyGrace(time.Millisecond)
			x.serve()
		}
		_, accepted := hello(t, a, b, protocol, atB)
		dialled, _ := hello(t, b, a, protocol, atA)
		next := c.Set.Successor()
		next.Members[0].Keys[ledger.KeyTLS] = c.SPKI("ca-a/tls-2")
		if err := b.Follow(next, c.Set); err != nil {
			t.Fatal(err)
		}
		awaitClosedLocally(t, accepted)
		awaitClosedLocally(t, dialled)
	}
}

// TestRemovedMemberLosesConnections checks that a removed member's connections are closed after a grace period. Its
// exchange connections stay open for one more member set, because it may lack the last cosignatures.
func TestRemovedMemberLosesConnections(t *testing.T) {
	c := ledgertest.Bootstrap(11, 4)
	s := newMembers(t, c, nil, "ca-d", "ca-b")
	d, b := s[0], s[1]
	raft, exchange := b.Streams(peer.Raft), b.Streams(peer.Exchange)
	b.SetRetiredKeyGrace(time.Millisecond)
	b.serve()
	_, old := hello(t, d, b, peer.Raft, raft)
	_, asking := hello(t, d, b, peer.Exchange, exchange)
	next := c.Set.Successor()
	next.Members = next.Members[:3]
	if err := b.Follow(next, c.Set); err != nil {
		t.Fatal(err)
	}
	awaitClosedLocally(t, old)
	if err := asking.SetReadDeadline(time.Now()); err != nil {
		t.Fatal(err)
	}
	if _, err := asking.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the exchange connection of the previous set was closed: %v", err)
	}
	if err := asking.SetReadDeadline(time.Time{}); err != nil {
		t.Fatal(err)
	}
	if err := b.Follow(next.Successor(), next); err != nil {
		t.Fatal(err)
	}
	awaitClosedLocally(t, asking)
}

// TestRetiredKeyIsNoSignOfLife checks that a thief's requests cannot hide that a member's own requests do not arrive.
func TestRetiredKeyIsNoSignOfLife(t *testing.T) {
	c := ledgertest.Bootstrap(11, 4)
	s := newMembers(t, c, nil, "ca-a", "ca-b")
	thief, b := s[0], s[1]
	for _, x := range s {
		server, requests := x.ServeHTTP(http.NotFoundHandler()), x.Streams(peer.Exchange)
		go server.Serve(requests)
		x.SetSilentAfter(time.Hour)
		x.serve()
	}
	ask := func(from, to *testMember) {
		response := testkit.Must(from.Client().Get("http://" + to.name + "/"))
		testkit.Check(t, response.Body.Close())
	}
	ask(b, thief) // This stands for the member's answer.
	next := c.Set.Successor()
	next.Members[0].Keys[ledger.KeyTLS] = c.SPKI("ca-a/tls-2")
	testkit.Check(t, b.Follow(next, c.Set))
	b.AgeRequests(2 * time.Hour)
	ask(thief, b)
	if got := b.Reachability().Unreachable; !slices.Contains(got, "ca-a") {
		t.Errorf("only %v are unreachable, although ca-a has sent no request with its new key", got)
	}
}

// TestRetiredKeyTakesNoConnections checks that a member can connect while the thief of its previous key has as many
// connections open as a peer allows. A member that has missed the change still presents that key.
func TestRetiredKeyTakesNoConnections(t *testing.T) {
	c := ledgertest.Bootstrap(11, 4)
	s := newMembers(t, c, nil, "ca-a", "ca-b")
	thief, b := s[0], s[1]
	exchange := b.Streams(peer.Exchange)
	b.serve()
	next := c.Set.Successor()
	next.Members[0].Keys[ledger.KeyTLS] = c.SPKI("ca-a/tls-2")
	if err := b.Follow(next, c.Set); err != nil {
		t.Fatal(err)
	}
	for range 64 {
		hello(t, thief, b, peer.Exchange, exchange)
	}
	full := b.Open()
	go func() {
		for {
			accepted, err := exchange.Accept()
			if err != nil {
				return
			}
			_, _ = io.WriteString(accepted, "!") // The reader reports a failure.
		}
	}()

	for key, set := range map[string]*ledger.MemberSet{"ca-a/tls": c.Set, "ca-a/tls-2": next} {
		cfg := config(c, "ca-a", map[string]string{"ca-b": b.addr}, io.Discard)
		cfg.Members = set
		cfg.Key = c.Key(key)
		owner, err := peer.New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer owner.Close()
		dialled, err := owner.Dial(t.Context(), peer.Exchange, "ca-b")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := dialled.Read(make([]byte, 1)); err != nil {
			t.Errorf("ca-b has refused the key %s: %v", key, err)
		}
	}
	if got := b.Open(); got != full+1 {
		t.Errorf("ca-b has %d connections more, want one for the new key", got-full)
	}
}

// awaitClosedLocally waits until a connection is closed at this end.
func awaitClosedLocally(t *testing.T, c *peer.Conn) {
	t.Helper()
	if err := c.SetReadDeadline(time.Now().Add(20 * time.Second)); err != nil {
		return // it is already closed
	}
	if n, err := io.Copy(io.Discard, c); n > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the connection of %s with a retired key is still open: %d bytes, %v", c.Peer(), n, err)
	}
}

// TestUnauthenticatedClient checks that a member that knows only a peer's old key can still query that peer, and still
// proves its own key.
func TestUnauthenticatedClient(t *testing.T) {
	c := ledgertest.Bootstrap(12, 4)
	s := newMembers(t, c, nil, "ca-a", "ca-b")
	a, b := s[0], s[1]
	server := b.ServeHTTP(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, "to "+peer.Of(r.Context()))
	}))
	go func() { _ = server.Serve(b.Streams(peer.Exchange)) }()
	t.Cleanup(func() { _ = server.Close() })
	b.serve()
	other := c.Set.Successor()
	other.Members[1].Keys[ledger.KeyTLS] = c.SPKI("ca-b/tls-2")
	if err := a.Follow(other, nil); err != nil {
		t.Fatal(err)
	}
	if resp, err := a.Client().Get("http://ca-b/"); err == nil {
		_ = resp.Body.Close()
		t.Error("a different key was accepted for ca-b")
	}
	resp, err := a.UnauthenticatedClient().Get("http://ca-b/")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if got, err := io.ReadAll(resp.Body); err != nil || string(got) != "to ca-a" {
		t.Errorf("%q, %v", got, err)
	}
}

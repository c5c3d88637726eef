package peer_test

import (
	"errors"
	"io"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/peer"
)

// TestRetiredKeyLosesConnections checks that existing connections with a replaced or removed key are closed after a
// grace period. Exchange connections stay open for one more member set, as new ones would.
func TestRetiredKeyLosesConnections(t *testing.T) {
	c := ledgertest.Bootstrap(11, 4)
	s := newMembers(t, c, nil, "ca-a", "ca-b")
	a, b := s[0], s[1]
	raft, exchange, back := b.Streams(peer.Raft), b.Streams(peer.Exchange), a.Streams(peer.Raft)
	for _, x := range s {
		x.SetRetiredKeyGrace(time.Millisecond)
		x.serve()
	}
	_, old := hello(t, a, b, peer.Raft, raft)
	_, asking := hello(t, a, b, peer.Exchange, exchange)
	dialled, _ := hello(t, b, a, peer.Raft, back)
	next := c.Set.Successor()
	next.Members[0].Keys[ledger.KeyTLS] = c.SPKI("ca-a/tls-2")
	if err := b.Follow(next, c.Set); err != nil {
		t.Fatal(err)
	}
	awaitClosedLocally(t, old)
	awaitClosedLocally(t, dialled)
	if err := asking.SetReadDeadline(time.Now()); err != nil {
		t.Fatal(err)
	}
	if _, err := asking.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the exchange connection of the previous set was closed: %v", err)
	}
	if err := asking.SetReadDeadline(time.Time{}); err != nil {
		t.Fatal(err)
	}
	last := next.Successor()
	last.Members = last.Members[:3]
	if err := b.Follow(last, next); err != nil {
		t.Fatal(err)
	}
	awaitClosedLocally(t, asking)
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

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

// TestKeyGivenUp: who has a key that a member gave up, or that left with its member, goes on speaking as that member no
// longer than it takes the others to hear of the change, though its connections are from before. For one set more it is
// answered on Exchange, as it would be if it connected anew.
func TestKeyGivenUp(t *testing.T) {
	c := ledgertest.Found(11, 4)
	s := sides(t, c, nil, "ca-a", "ca-b")
	a, b := s[0], s[1]
	raft, exchange, back := b.Streams(peer.Raft), b.Streams(peer.Exchange), a.Streams(peer.Raft)
	for _, x := range s {
		x.SetParting(time.Millisecond)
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
	parted(t, old)
	parted(t, dialled)
	if err := asking.SetReadDeadline(time.Now()); err != nil {
		t.Fatal(err)
	}
	if _, err := asking.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("who has not heard of the change is cut off: %v", err)
	}
	if err := asking.SetReadDeadline(time.Time{}); err != nil {
		t.Fatal(err)
	}
	last := next.Successor()
	last.Members = last.Members[:3]
	if err := b.Follow(last, next); err != nil {
		t.Fatal(err)
	}
	parted(t, asking)
}

// parted waits until a connection is closed at this end.
func parted(t *testing.T, c *peer.Conn) {
	t.Helper()
	if err := c.SetReadDeadline(time.Now().Add(20 * time.Second)); err != nil {
		return // it is
	}
	if n, err := io.Copy(io.Discard, c); n > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("%s speaks on, by a key that is not its any more: %d bytes, %v", c.Peer(), n, err)
	}
}

// TestUnproved: who knows only a key that a member has given up still hears him, and proves his own key as ever.
func TestUnproved(t *testing.T) {
	c := ledgertest.Found(12, 4)
	s := sides(t, c, nil, "ca-a", "ca-b")
	a, b := s[0], s[1]
	server := b.ServeHTTP(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, "to "+peer.Of(r.Context())) }))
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
		t.Error("another key than ca-b's is taken for it")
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

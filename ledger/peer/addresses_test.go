package peer_test

import (
	"crypto"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/peer"
)

// A book is one member's network, with a clock that the test sets.
type book struct {
	*peer.Network
	t   *testing.T
	c   *ledgertest.Consortium
	now time.Time
}

func newBook(t *testing.T, c *ledgertest.Consortium, name string, addresses map[string]string, fixed ...string) *book {
	b := &book{t: t, c: c, now: ledgertest.Start}
	cfg := config(c, name, addresses, io.Discard)
	cfg.Channel, cfg.Fixed, cfg.Now = c.Channel, fixed, func() time.Time { return b.now }
	b.Network = testkit.Must(peer.New(cfg))
	t.Cleanup(func() { _ = b.Close() })
	return b
}

// announcement returns a list with one announcement. The key is named like "ca-b/tls", and the date is relative to
// ledgertest.Start.
func announcement(c *ledgertest.Consortium, key, address string, date time.Duration) []ledger.Announcement {
	member, _, _ := strings.Cut(key, "/")
	a := ledger.Announcement{Member: member, Address: address, Time: ledger.MillisOf(ledgertest.Start.Add(date))}
	signer := testkit.Must(ledger.NewSigner(c.Key(key), testkit.Must(ca.SPKI(c.Key(key).Public()))))
	if err := a.Sign(c.Channel, signer); err != nil {
		panic(err)
	}
	return []ledger.Announcement{a}
}

// expect checks the address that b keeps for a member.
func (b *book) expect(when, member, want string) {
	b.t.Helper()
	got := ""
	for _, a := range b.Announcements() {
		if a.Member == member {
			got = a.Address
		}
	}
	if got != want {
		b.t.Errorf("%s: %s has the address %q, want %q", when, member, got, want)
	}
}

func (b *book) announce() {
	b.t.Helper()
	if err := b.Announce(); err != nil {
		b.t.Fatal(err)
	}
}

func (b *book) follow(set, before *ledger.MemberSet) {
	b.t.Helper()
	if err := b.Follow(set, before); err != nil {
		b.t.Fatal(err)
	}
}

func nextSet(c *ledgertest.Consortium, edit func(*ledger.MemberSet)) *ledger.MemberSet {
	return testkit.Must(ledger.ParseMemberSet(c.After(c.Set, edit)))
}

// TestAnnounceURL checks that a member which restarts with another URL, or with none, replaces its announcement.
func TestAnnounceURL(t *testing.T) {
	c := ledgertest.Bootstrap(1, 4)
	var stored []ledger.Announcement
	other := newBook(t, c, "ca-b", nil)
	for _, url := range []string{"http://a:1", "https://a:1", ""} {
		cfg := config(c, "ca-a", map[string]string{"ca-a": "a:2"}, io.Discard)
		cfg.Channel, cfg.URL, cfg.Now = c.Channel, url, func() time.Time { return ledgertest.Start }
		n := testkit.Must(peer.New(cfg))
		n.Restore(stored)
		testkit.Check(t, n.Announce())
		stored = n.Announcements()
		testkit.Check(t, n.Close())
		if other.Learn(stored); other.Announcements()[0].URL != url {
			t.Errorf("another member has %+v, want the URL %q", other.Announcements(), url)
		}
	}
}

func TestLearn(t *testing.T) {
	c := ledgertest.Bootstrap(1, 4)
	otherChannel := *c
	otherChannel.Channel[0]++
	altered := announcement(c, "ca-b/tls", "new:1", 0)
	altered[0].Address = "other:1"
	forged := announcement(c, "ca-c/tls", "new:1", 0)
	forged[0].Member = "ca-b"
	for name, x := range map[string]struct {
		list []ledger.Announcement
		want string
	}{
		"newer":                    {announcement(c, "ca-b/tls", "new:1", 0), "new:1"},
		"a clock slightly ahead":   {announcement(c, "ca-b/tls", "new:1", time.Second), "new:1"},
		"replayed":                 {announcement(c, "ca-b/tls", "older:1", -2*time.Hour), "old:1"},
		"of the same date":         {announcement(c, "ca-b/tls", "new:1", -time.Hour), "old:1"},
		"in the future":            {announcement(c, "ca-b/tls", "new:1", time.Minute), "old:1"},
		"for another channel":      {announcement(&otherChannel, "ca-b/tls", "new:1", 0), "old:1"},
		"by a key of another kind": {announcement(c, "ca-b/block", "new:1", 0), "old:1"},
		"by another member":        {forged, "old:1"},
		"altered":                  {altered, "old:1"},
		"by a stranger":            {announcement(c, "ca-x/tls", "new:1", 0), "old:1"},
	} {
		a := newBook(t, c, "ca-a", nil)
		a.Learn(announcement(c, "ca-b/tls", "old:1", -time.Hour))
		a.Learn(x.list)
		a.expect(name, "ca-b", x.want)
		a.expect(name, "ca-x", "")
	}
}

// TestAnnouncementsFollowKeys checks that a retired key cannot move a member, whatever date it signs.
func TestAnnouncementsFollowKeys(t *testing.T) {
	c := ledgertest.Bootstrap(1, 4)
	rotated, newKey := nextSet(c, c.Rotates("ca-b", 2, ledger.KeyTLS)), ledgertest.KeyName("ca-b", ledger.KeyTLS, 2)
	a := newBook(t, c, "ca-a", nil)
	a.Learn(announcement(c, "ca-b/tls", "thief:1", 0))
	a.follow(rotated, c.Set)
	a.expect("until the new key announces", "ca-b", "thief:1")
	a.Learn(announcement(c, newKey, "owner:1", -time.Hour))
	a.Learn(announcement(c, "ca-b/tls", "thief:2", time.Second))
	a.expect("after the rotation", "ca-b", "owner:1")

	cfg := config(c, "ca-b", map[string]string{"ca-b": "owner:2"}, io.Discard)
	cfg.Channel, cfg.Now = c.Channel, func() time.Time { return a.now }
	cfg.More = func() []crypto.Signer { return []crypto.Signer{c.Key(newKey)} }
	b := &book{Network: testkit.Must(peer.New(cfg)), t: t}
	b.announce()
	b.follow(rotated, c.Set)
	b.announce()
	a.Learn(b.Announcements())
	a.expect("after the member has signed again", "ca-b", "owner:2")
}

// TestAnnouncementsFollowMembers checks that a pending member may announce, and that a removed one is forgotten.
func TestAnnouncementsFollowMembers(t *testing.T) {
	c := ledgertest.BootstrapGoverned(1, 4, 1)
	grown := nextSet(c, c.Joins("ca-e"))
	a, e := newBook(t, c, "ca-a", nil), newBook(t, c, "ca-e", map[string]string{"ca-e": "e:1"})
	e.announce()
	a.Learn(e.Announcements())
	a.expect("as a stranger", "ca-e", "")
	a.AllowPending(grown)
	a.Learn(e.Announcements())
	a.follow(grown, c.Set)
	a.AllowPending(nil)
	a.expect("as a member", "ca-e", "e:1")
	a.follow(c.Set, grown)
	a.Learn(e.Announcements())
	a.expect("after its removal", "ca-e", "")
}

// TestAnnounceAfterWrongClock checks that no date from a wrong clock pins a member to an address.
func TestAnnounceAfterWrongClock(t *testing.T) {
	c := ledgertest.Bootstrap(1, 4)
	a := newBook(t, c, "ca-a", nil)
	a.now = a.now.Add(time.Hour)
	old := announcement(c, "ca-b/tls", "old:1", time.Hour)
	a.Learn(old)
	a.now = ledgertest.Start

	b := newBook(t, c, "ca-b", map[string]string{"ca-b": "new:1"})
	b.Restore(old)
	b.announce()
	a.Learn(b.Announcements())
	a.expect("after both clocks are corrected", "ca-b", "new:1")

	a.now = a.now.Add(2 * time.Hour)
	b.now = a.now
	a.Learn(old)
	a.expect("when the old date has come, and is replayed", "ca-b", "old:1")
	b.Learn(a.Announcements())
	b.announce()
	a.Learn(b.Announcements())
	a.expect("after the next exchange", "ca-b", "new:1")

	before := b.Announcements()[0].Time
	b.now = b.now.Add(time.Hour)
	if b.announce(); b.Announcements()[0].Time != before {
		t.Error("the member signed again without a reason")
	}
}

func TestDialAnnounced(t *testing.T) {
	c := ledgertest.Bootstrap(1, 4)
	s := newMembers(t, c, nil, "ca-b", "ca-c")
	for _, x := range s {
		x.Streams(peer.Exchange)
		x.serve()
	}
	right, third := s[0].addr, s[1].addr
	const local, remote = "127.0.0.1:1", "192.0.2.1:1"
	for name, x := range map[string]struct {
		own, configured, announced string
		fixed                      []string
		wantErr                    string
	}{
		"only announced":           {own: local, announced: right},
		"an outdated guess":        {own: local, configured: third, announced: right},
		"an outdated announcement": {own: local, configured: right, announced: third},
		"fixed": {own: local, configured: third, announced: right, fixed: []string{"ca-b"},
			wantErr: "not that member's key"},
		"a third party":            {own: local, announced: third, wantErr: "not that member's key"},
		"loopback from afar":       {own: remote, announced: right, wantErr: "loopback"},
		"a name for loopback":      {own: remote, announced: "localhost:1", wantErr: "loopback"},
		"link-local":               {own: local, announced: "169.254.169.254:80", wantErr: "link-local"},
		"loopback that was chosen": {own: remote, configured: right, announced: right},
	} {
		addresses := map[string]string{"ca-a": x.own}
		if x.configured != "" {
			addresses["ca-b"] = x.configured
		}
		a := newBook(t, c, "ca-a", addresses, x.fixed...)
		a.Learn(announcement(c, "ca-b/tls", x.announced, 0))
		_, err := a.Dial(t.Context(), peer.Exchange, "ca-b")
		if (err == nil) != (x.wantErr == "") || err != nil && !strings.Contains(err.Error(), x.wantErr) {
			t.Errorf("%s: got %v, want %q", name, err, x.wantErr)
		}
	}
}

// TestMoveClosesConnections checks that nobody keeps waiting on a connection to an address that a member has left.
func TestMoveClosesConnections(t *testing.T) {
	c := ledgertest.Bootstrap(1, 4)
	b := newMembers(t, c, nil, "ca-b")[0]
	at := b.Streams(peer.Raft)
	b.serve()
	a := newBook(t, c, "ca-a", map[string]string{"ca-b": b.addr})
	dialled, _ := hello(t, &testMember{Network: a.Network}, b, peer.Raft, at)
	a.Learn(announcement(c, "ca-b/tls", b.addr, 0))
	if _, err := dialled.Write([]byte{1}); err != nil {
		t.Fatalf("after the same address was announced: %v", err)
	}
	a.Learn(announcement(c, "ca-b/tls", "new:1", time.Second))
	if _, err := dialled.Write([]byte{1}); err == nil {
		t.Error("the connection to the old address is open")
	}
}

// TestReachability checks that a member counts as reachable only while requests flow in both directions.
func TestReachability(t *testing.T) {
	s := newMembers(t, ledgertest.Bootstrap(17, 4), nil, "ca-a", "ca-b", "ca-c")
	for _, x := range s {
		server, requests := x.ServeHTTP(http.NotFoundHandler()), x.Streams(peer.Exchange)
		go server.Serve(requests)
		x.SetSilentAfter(time.Hour)
		x.serve()
	}
	a, b, c := s[0], s[1], s[2]
	ask := func(from, to *testMember) bool {
		resp, err := from.Client().Get("http://" + to.name + "/")
		return err == nil && resp.Body.Close() == nil
	}
	expect := func(x *testMember, mayFail int, want ...string) {
		t.Helper()
		if got := x.Reachability(); !slices.Equal(got.Unreachable, want) || got.MayFail != mayFail {
			t.Errorf("%s: got %+v, want %v and %d", x.name, got, want, mayFail)
		}
	}
	ask(a, b)
	expect(a, -1, "ca-c", "ca-d")
	expect(b, -2, "ca-a", "ca-c", "ca-d")
	a.AgeRequests(2 * time.Hour)
	ask(a, b)
	expect(a, -2, "ca-b", "ca-c", "ca-d")
	ask(b, a)
	ask(a, c)
	expect(a, 0, "ca-d")

	_ = c.Close()
	testkit.Eventually(t, "ca-c is unreachable", func() bool { return !ask(a, c) && a.Reachability().MayFail < 0 })
	expect(a, -1, "ca-c", "ca-d")
	a.SetSilentAfter(-1)
	expect(a, -2, "ca-b", "ca-c", "ca-d")
}

package trustpolicy_test

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// An announcedNode is a node that is in nobody's configuration.
type announcedNode struct {
	url        string
	requests   atomic.Int64
	authorised atomic.Bool // a request had a password or a token
	redirect   string      // if it is set, the node only redirects there
}

// newAnnouncedNode starts a node that shows the newest log.
func (w *world) newAnnouncedNode() *announcedNode {
	n := new(announcedNode)
	server := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if n.requests.Add(1); r.Header.Get("Authorization") != "" {
			n.authorised.Store(true)
		}
		if n.redirect != "" {
			http.Redirect(rw, r, n.redirect+r.URL.Path, http.StatusTemporaryRedirect)
			return
		}
		w.mu.Lock()
		log := w.newest
		w.mu.Unlock()
		api.New(api.Config{Channel: w.c.Set.Channel, Reader: log, Epochs: log, Peers: w.peers,
			Logger: slog.New(slog.DiscardHandler)}).ServeHTTP(rw, r)
	}))
	w.t.Cleanup(server.Close)
	n.url = server.URL
	return n
}

func (w *world) peers() wire.Peers {
	w.mu.Lock()
	defer w.mu.Unlock()
	return wire.Peers{Announcements: w.announced}
}

// announce makes all nodes report exactly these announcements.
func (w *world) announce(list ...wire.Announcement) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.announced = list
}

// signed returns an announcement of a URL with the present time. The key is named like "ca-b/tls".
func (w *world) signed(key, url string) wire.Announcement {
	member, _, _ := strings.Cut(key, "/")
	a := ledger.Announcement{Member: member, Address: "peer.example:1", URL: url, Time: ledger.MillisOf(w.clock.Now())}
	testkit.Check(w.t, a.Sign(w.c.Channel, w.c.Signer(key)))
	return wire.Announcement{Member: a.Member, Address: a.Address, URL: a.URL, Time: a.Time, Signature: a.Signature}
}

// learn runs a program once, and returns the keeper of its next run.
func (w *world) learn() *trustpolicy.Keeper {
	w.open().CheckNodes(w.t.Context())
	return w.open()
}

// saved returns the announced URLs that a new run uses while its configured nodes are down.
func (w *world) saved() []string {
	k := w.open()
	w.show(nil, nil)
	defer w.pass(0)
	k.Client().Nodes().Check(w.t.Context())
	return k.Client().Nodes().URLs()[len(w.cfg.Client.Nodes):]
}

// newLocalWorld returns a world whose client may connect to this machine, and waits for a slow node.
func newLocalWorld(t *testing.T) *world {
	w := newWorld(t)
	w.cfg.Outbound, w.cfg.Client.Patience = outbound.Loopback(), time.Minute
	return w
}

func TestAnnouncedNodeStandsIn(t *testing.T) {
	for name, fault := range map[string]func(*world, *trustpolicy.Keeper){
		"down": func(w *world, _ *trustpolicy.Keeper) { w.show(nil, nil) },
		"stale": func(w *world, k *trustpolicy.Keeper) {
			old := w.log.Fork()
			w.pass(2 * time.Minute)
			w.show(old, old)
			k.CheckNodes(t.Context())
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newLocalWorld(t)
			other := w.newAnnouncedNode()
			w.announce(w.signed("ca-b/tls", other.url))
			k := w.learn()
			if _, err := k.Client().Entry(t.Context(), 1000); err == nil || other.requests.Load() > 0 {
				t.Fatalf("got %v for a missing entry, after %d requests to the announced node", err,
					other.requests.Load())
			}

			fault(w, k)
			_, v, err := k.Client().Checkpoint(t.Context())
			if err != nil || int64(v.Time) != w.clock.Now().Unix() {
				t.Fatalf("got the checkpoint %+v, %v; want a fresh one", v, err)
			}
			if other.authorised.Load() {
				t.Error("the announced node received the password of a configured URL")
			}
			if got := k.StandIns(t.Context()); len(got) != 1 || got["ca-b"] == nil {
				t.Errorf("the stand-ins are %v", got)
			}
			for _, r := range testkit.Must(k.Reports(t.Context())) {
				if r.Configured == (r.URL == other.url) {
					t.Errorf("the report of %s has Configured %t", r.URL, r.Configured)
				}
			}

			w.pass(0)
			// A slow machine may miss the time limit of one check.
			for len(k.StandIns(t.Context())) > 0 {
			}
			before := other.requests.Load()
			if w.want(w.read(k.Client()), reason.Accepted); other.requests.Load() != before {
				t.Error("the client stays with the announced node after its own have returned")
			}
		})
	}
}

func TestAnnouncedAddressNeedsPermission(t *testing.T) {
	// The name is harmless in itself, so only a check at the time of the connection can refuse it.
	for _, host := range []string{"127.0.0.1", "localhost"} {
		w := newWorld(t)
		inside := w.newAnnouncedNode()
		w.announce(w.signed("ca-b/tls", strings.Replace(inside.url, "127.0.0.1", host, 1)))
		k := w.learn()
		w.show(nil, nil)
		err := w.read(k.Client())
		if err == nil || !strings.Contains(err.Error(), "502") || !strings.Contains(err.Error(), "outbound.allow") {
			t.Errorf("%s: got %v, want the configured node's failure and the setting to change", host, err)
		}
		err = trustpolicy.CheckLedger(t.Context(), k.Client(), w.clock.Now(), time.Minute)
		if err == nil || !strings.Contains(err.Error(), "address that is not allowed") {
			t.Errorf("%s: the readiness check reports %v", host, err)
		}
		_, _ = k.Client().Newest(t.Context())
		_, _ = k.Client().Snapshot(t.Context(), nil, nil)
		for _, one := range k.Client().Nodes().All() {
			_ = w.read(one)
			_, _ = outbound.Get(t.Context(), one.HTTP(), one.Nodes().URLs()[0], 1)
		}
		if n := inside.requests.Load(); n > 0 {
			t.Errorf("%s received %d requests", host, n)
		}

		// The user gives the permission only now, while the configured nodes are down.
		w.cfg.Outbound = outbound.Loopback()
		w.want(w.read(w.open().Client()), reason.Accepted)
	}
}

func TestAnnouncedNodeCannotRedirect(t *testing.T) {
	w := newLocalWorld(t)
	liar, inside := w.newAnnouncedNode(), w.newAnnouncedNode()
	liar.redirect = inside.url
	w.announce(w.signed("ca-b/tls", liar.url))
	k := w.learn()
	w.show(nil, nil)
	if err := w.read(k.Client()); err == nil || liar.requests.Load() == 0 || inside.requests.Load() > 0 {
		t.Errorf("got %v, after %d requests to the node and %d to its target", err, liar.requests.Load(),
			inside.requests.Load())
	}
}

func TestWhichAnnouncementsCount(t *testing.T) {
	const first, second = "https://first.example:1", "https://second.example:1"
	for name, c := range map[string]struct {
		report func(w *world, older wire.Announcement) wire.Announcement
		want   []string
	}{
		"a move":       {report: signedBy("ca-b/tls", second), want: []string{second}},
		"a withdrawal": {report: signedBy("ca-b/tls", ""), want: []string{}},
		"a second member, while the first is left out": {
			report: signedBy("ca-c/tls", second), want: []string{first, second}},
		"another member's URL":  {report: signedBy("ca-c/tls", first)},
		"a stranger":            {report: signedBy("ca-x/tls", second)},
		"a key of another kind": {report: signedBy("ca-b/block", second)},
		"a path":                {report: signedBy("ca-b/tls", second+"/admin?")},
		"a replay":              {report: func(_ *world, older wire.Announcement) wire.Announcement { return older }},
		"a changed URL": {report: func(w *world, _ wire.Announcement) wire.Announcement {
			a := w.signed("ca-b/tls", first)
			a.URL = second
			return a
		}},
		"in another member's name": {report: func(w *world, _ wire.Announcement) wire.Announcement {
			a := w.signed("ca-c/tls", second)
			a.Member = "ca-b"
			return a
		}},
		"a configured node": {report: func(w *world, _ wire.Announcement) wire.Announcement {
			return w.signed("ca-c/tls", strings.Replace(w.cfg.Client.Nodes[0], "admin:secret@", "", 1))
		}},
		"a removed member": {want: []string{}, report: func(w *world, _ wire.Announcement) wire.Announcement {
			w.changeMembers(ledgertest.Leaves("ca-b"))
			w.pass(time.Second)
			return w.signed("ca-b/tls", second)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			older := w.signed("ca-b/tls", "https://older.example:1")
			w.pass(time.Second)
			w.announce(w.signed("ca-b/tls", first))
			w.learn()
			w.pass(time.Second)
			w.announce(c.report(w, older))
			w.learn()
			if c.want == nil {
				c.want = []string{first}
			}
			if got := w.saved(); !slices.Equal(got, c.want) {
				t.Errorf("the client knows %q, want %q", got, c.want)
			}
		})
	}
}

func TestAddedNodes(t *testing.T) {
	w := newWorld(t)
	w.pass(time.Second)
	w.announce(w.signed("ca-b/tls", "https://b.example:1"))
	k := w.learn()
	w.show(nil, nil)
	k.AddNodes([]ledger.Announcement{
		{Member: "ca-b", Address: "peer.example:1", URL: "https://older.example:1", Time: 1},
		{Member: "former", Address: "peer.example:1", URL: "https://former.example:1", Time: 1},
	})
	k.Client().Nodes().Check(t.Context())
	got := k.Client().Nodes().URLs()[len(w.cfg.Client.Nodes):]
	if !slices.Equal(got, []string{"https://b.example:1", "https://former.example:1"}) {
		t.Errorf("the client uses %q", got)
	}
	w.pass(time.Hour)
	testkit.Check(t, k.Renew(t.Context()))
	if got := w.saved(); !slices.Equal(got, []string{"https://b.example:1"}) {
		t.Errorf("after a renewal, the client knows %q", got)
	}
}

func signedBy(key, url string) func(*world, wire.Announcement) wire.Announcement {
	return func(w *world, _ wire.Announcement) wire.Announcement { return w.signed(key, url) }
}

func TestReaderTakesOnlyHTTPS(t *testing.T) {
	w := newWorld(t)
	w.cfg.Client.Reader = w.c.Signer("reader")
	w.announce(w.signed("ca-b/tls", "http://b.example:1"), w.signed("ca-c/tls", "https://c.example:1"))
	w.learn()
	if got := w.saved(); !slices.Equal(got, []string{"https://c.example:1"}) {
		t.Errorf("a reader would send its token to %q", got)
	}
}

func TestDamagedAnnouncementsAreReplaced(t *testing.T) {
	w := newWorld(t)
	w.announce(w.signed("ca-b/tls", "https://b.example:1"))
	w.learn()
	testkit.Check(t, os.WriteFile(w.cfg.Copy+".nodes", []byte("damaged"), 0o600))
	if w.learn(); len(w.saved()) != 1 {
		t.Errorf("the client knows %q", w.saved())
	}
}

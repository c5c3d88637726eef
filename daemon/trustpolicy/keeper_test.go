package trustpolicy_test

import (
	"bytes"
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

const day = 24 * time.Hour

// world is a consortium of four with two nodes, a clock, and the files of one daemon.
type world struct {
	t      *testing.T
	c      *ledgertest.Consortium
	log    *ledgertest.Chronicle
	set    *ledger.MemberSet
	clock  ledgertest.Clock
	nonce  uint64
	cfg    trustpolicy.Config
	logged bytes.Buffer

	mu        sync.Mutex
	shows     [2]*ledgertest.Chronicle // by node; nil while the node is down
	newest    *ledgertest.Chronicle    // what an announced node shows
	announced []wire.Announcement
}

func newWorld(t *testing.T) *world { return worldOf(t, ledgertest.BootstrapGoverned(3, 4, 1)) }

func worldOf(t *testing.T, c *ledgertest.Consortium) *world {
	w := &world{t: t, c: c}
	w.log, w.set = ledgertest.NewChronicle(w.c), w.c.Set
	dir := t.TempDir()
	w.cfg = trustpolicy.Config{File: filepath.Join(dir, "policy"), Copy: filepath.Join(dir, "state", "policy"),
		Client: client.Config{Now: w.clock.Now}, Log: slog.New(slog.NewTextHandler(&w.logged, nil))}
	for i := range w.shows {
		node := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
			w.mu.Lock()
			log := w.shows[i]
			w.mu.Unlock()
			if log == nil {
				rw.WriteHeader(http.StatusBadGateway)
				return
			}
			api.New(api.Config{
				Channel: c.Set.Channel, Reader: log, Epochs: log, Peers: w.peers, Logger: slog.New(slog.DiscardHandler),
			}).ServeHTTP(rw, r)
		}))
		t.Cleanup(node.Close)
		w.cfg.Client.Nodes = append(w.cfg.Client.Nodes, strings.Replace(node.URL, "//", "//admin:secret@", 1))
	}
	w.install(w.issue())
	w.pass(0)
	return w
}

// issue returns the policy that a member would issue now.
func (w *world) issue() *tlog.Policy {
	return w.issueAt(w.clock.Now(), ledger.PolicyLifetime)
}

func (w *world) issueAt(issued time.Time, valid time.Duration) *tlog.Policy {
	p := w.set.PolicyUntil(0, 0)
	p.SetValidity(issued, valid)
	return p
}

func (w *world) install(p *tlog.Policy) {
	if err := os.WriteFile(w.cfg.File, p.Format(), 0o644); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) show(first, second *ledgertest.Chronicle) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.shows = [2]*ledgertest.Chronicle{first, second}
}

// pass advances the clock. Both nodes then show the log with fresh cosignatures of the named members, or of all.
func (w *world) pass(d time.Duration, members ...string) {
	w.clock.Advance(d)
	if len(members) == 0 {
		for _, m := range w.set.Members {
			members = append(members, m.Name)
		}
	}
	w.log.Cosign(w.clock.Now(), members...)
	w.show(w.log.Fork(), w.log.Fork())
	w.mu.Lock()
	defer w.mu.Unlock()
	w.newest = w.log.Fork()
}

func (w *world) block(txs ...[]byte) {
	w.t.Helper()
	for _, r := range w.log.Block(w.clock.Now(), state.Direct{}, txs...) {
		if r.Verdicts[0].Code != reason.Accepted {
			w.t.Fatalf("the ledger refused a transaction: %v", r.Verdicts[0].Code)
		}
	}
}

func (w *world) changeMembers(edit func(*ledger.MemberSet)) {
	document := w.c.After(w.set, edit)
	w.nonce += 2
	w.block(w.c.ChangeMembers(w.set, document, w.clock.Now(), w.nonce, w.log.State.Size())...)
	w.set = testkit.Must(ledger.ParseMemberSet(document))
	w.log.Elect(w.set)
}

func (w *world) open() *trustpolicy.Keeper {
	w.t.Helper()
	k, err := trustpolicy.Open(w.cfg)
	if err != nil {
		w.t.Fatal(err)
	}
	return k
}

func (w *world) renew(k *trustpolicy.Keeper) {
	w.t.Helper()
	if err := k.Renew(w.t.Context()); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) want(err error, code reason.Code) {
	w.t.Helper()
	if got, _ := reason.CodeOf(err); got != code || (err == nil) != (code == reason.Accepted) {
		w.t.Fatalf("got the error %v, want %s", err, code)
	}
}

func (w *world) read(c *client.Client) error {
	_, _, err := c.Checkpoint(w.t.Context())
	return err
}

func TestDay400(t *testing.T) {
	w := newWorld(t)
	configured := testkit.Must(os.ReadFile(w.cfg.File))
	k := w.open()
	follower, derived := testkit.Must(k.Client().Follow(t.Context(), 0, nil)), k.Client().Each()[0]
	for _, edit := range []func(*ledger.MemberSet){
		w.c.Joins("ca-e"), ledgertest.Leaves("ca-d"), w.c.Rotates("ca-b", 2, ledger.KeyCosigning), nil,
	} {
		if edit != nil {
			w.changeMembers(edit)
		}
		w.pass(100 * day)
		w.renew(k)
	}
	if _, err := follower.Next(t.Context(), 0); err != nil {
		t.Errorf("a follower from day 0: %v", err)
	}
	for _, c := range []*client.Client{k.Client(), derived, k.Client().Each()[1], w.open().Client()} {
		w.want(w.read(c), reason.Accepted)
	}
	kept := testkit.Must(input.ParsePolicyFile(w.cfg.Copy))
	if kept.Fingerprint() != w.set.Fingerprint() || kept.ExpiredAt(w.clock.Now().Add(365*day).Unix()) {
		t.Errorf("the copy is not the current policy:\n%s", kept.Format())
	}
	if !bytes.Equal(configured, testkit.Must(os.ReadFile(w.cfg.File))) {
		t.Error("the configured file was changed")
	}
	if path := testkit.Must(trustpolicy.InEffect(w.cfg.File, w.cfg.Copy, w.clock.Now())); path != w.cfg.Copy {
		t.Errorf("the policy in effect is %s", path)
	}
}

func TestNewLog(t *testing.T) {
	w := newWorld(t)
	k := w.open()
	w.log.Reopen(1)
	w.pass(time.Hour)
	w.renew(k)
	if kept := testkit.Must(input.ParsePolicyFile(w.cfg.Copy)); kept.Origin != w.set.Origin(1) {
		t.Errorf("the copy is for %s", kept.Origin)
	}
}

func TestOldViewExtendsNothing(t *testing.T) {
	w := newWorld(t)
	k, old := w.open(), w.log.Fork()
	expires := k.Policy().Expires

	// One member repeats an old checkpoint.
	w.clock.Advance(10 * day)
	w.want(k.Renew(t.Context()), reason.Stale)

	// The first members' keys sign the old view afresh at the first node, after the members have changed.
	w.changeMembers(w.c.Rotates("ca-b", 2, ledger.KeyCosigning))
	w.changeMembers(w.c.Rotates("ca-c", 2, ledger.KeyCosigning))
	w.pass(day)
	forge := func() { old.Cosign(w.clock.Now(), "ca-a", "ca-b", "ca-c", "ca-d") }
	forge()
	if k.Policy().Expires != expires {
		t.Error("an old checkpoint extended the policy")
	}
	w.show(old.Fork(), w.log.Fork())
	w.renew(k)
	if k.Policy().Fingerprint() != w.set.Fingerprint() {
		t.Fatalf("one node hid the change of members:\n%s", k.Policy().Format())
	}

	// Then they control every node, also after a restart.
	expires = k.Policy().Expires
	w.clock.Advance(10 * day)
	forge()
	w.show(old, old)
	for _, k := range []*trustpolicy.Keeper{k, w.open()} {
		if err := k.Renew(t.Context()); err == nil || k.Policy().Expires != expires || w.read(k.Client()) == nil {
			t.Errorf("former members are trusted; the renewal's error is %v", err)
		}
	}
}

// TestForkedMemberSets checks a client that has followed a change, but whose policy is not renewed yet.
func TestForkedMemberSets(t *testing.T) {
	w := newWorld(t)
	c, fork := w.open().Client(), w.log.Fork()
	w.changeMembers(ledgertest.Leaves("ca-d"))
	w.pass(0)
	w.want(c.Members().Follow(t.Context()), reason.Accepted)
	genuine := w.set.Fingerprint()

	w.log, w.set = fork, w.c.Set
	w.changeMembers(w.c.Rotates("ca-b", 2, ledger.KeyCosigning))
	w.changeMembers(w.c.Rotates("ca-c", 2, ledger.KeyCosigning))
	w.pass(0)
	if w.read(c) == nil || c.Trust().Policy().Fingerprint() != genuine {
		t.Error("the client followed a longer chain that bypasses the members that it knew")
	}
}

func TestWarnsAndExpires(t *testing.T) {
	w := newWorld(t)
	k, d := w.open(), testkit.Must(daemon.New(daemon.Settings{}, daemon.Options{}))
	t.Cleanup(func() { _ = d.Stop() })
	k.Monitor(d)
	ready := func() bool {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		return d.WaitReady(ctx) == nil
	}
	w.show(nil, nil)
	for _, step := range []struct {
		after time.Duration
		log   string
		ready bool
	}{
		{335 * day, "", true},
		{2 * day, "level=WARN msg=\"the trust policy expires soon", true},
		{time.Minute, "", true},
		{63 * day,
			client.RedactURL(w.cfg.Client.Nodes[1]) + " --channel main --confirmed MEMBER=FINGERPRINT " +
				"--confirmed MEMBER=FINGERPRINT --out " + w.cfg.File, false},
	} {
		w.logged.Reset()
		w.clock.Advance(step.after)
		err, logged := k.Renew(t.Context()), w.logged.String()
		if err == nil || !strings.Contains(logged, step.log) || step.log == "" && logged != "" ||
			strings.Contains(logged, "secret") || ready() != step.ready {
			t.Fatalf("after %v more: error %v, ready %t, log %q", step.after, err, ready(), logged)
		}
	}
	var exported float64
	for _, family := range testkit.Must(d.Metrics.Gather()) {
		if family.GetName() == "quorate_expiry_timestamp_seconds" {
			exported = family.Metric[0].Gauge.GetValue()
		}
	}
	if int64(exported) != k.Policy().Expires {
		t.Errorf("the metric is %v, want %d", exported, k.Policy().Expires)
	}

	// The nodes' return does not help, but a new file does, without a restart.
	w.pass(0)
	w.want(k.Renew(t.Context()), reason.PolicyExpired)
	w.want(w.read(w.open().Client()), reason.PolicyExpired)
	w.install(w.issue())
	w.renew(k)
	if err := w.read(k.Client()); err != nil || !ready() {
		t.Errorf("with a new file: error %v, ready %t", err, ready())
	}
}

func TestInstalledFile(t *testing.T) {
	other := ledgertest.Bootstrap(4, 4).Set // the same consortium, bootstrapped again
	for name, x := range map[string]struct {
		policy func(w *world) *tlog.Policy
		obeyed bool
	}{
		"an old policy": {func(w *world) *tlog.Policy {
			return w.c.Set.PolicyUntil(0, w.issue().Expires-86400)
		}, false},
		"an old policy that never expires": {func(w *world) *tlog.Policy { return w.c.Set.PolicyUntil(0, 0) }, false},
		"an old policy for a century": {func(w *world) *tlog.Policy {
			return w.c.Set.PolicyUntil(0, 1<<33)
		}, false},
		"an expired policy": {func(w *world) *tlog.Policy { return other.PolicyUntil(0, 1) }, false},
		"a later expiry": {func(w *world) *tlog.Policy {
			return w.issueAt(w.clock.Now(), 9000*day)
		}, true},
		"a new bootstrap": {func(w *world) *tlog.Policy {
			return other.PolicyUntil(0, w.issue().Expires)
		}, true},
		"later members, for a day": {func(w *world) *tlog.Policy {
			w.changeMembers(ledgertest.Leaves("ca-d"))
			return w.set.PolicyUntil(0, w.clock.Now().Add(day).Unix())
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			k := w.open()
			w.changeMembers(w.c.Joins("ca-e"))
			w.pass(10 * day)
			w.renew(k)
			w.show(nil, nil)
			w.clock.Advance(time.Hour)
			want, installed := k.Policy(), x.policy(w)
			if w.install(installed); x.obeyed {
				want = installed
			}
			restarted := w.open()
			_ = k.Renew(t.Context()) // It reports the nodes.
			want.Issued = 0          // The keeper checks that date itself.
			for _, k := range []*trustpolicy.Keeper{restarted, k, w.open()} {
				if got := k.Policy().Format(); !bytes.Equal(got, want.Format()) {
					t.Errorf("the policy in use is\n%s\nwant\n%s", got, want.Format())
				}
			}
		})
	}
}

// Package nodetest runs nodes for tests: one of a single member, or a cluster with real disks, raft and TLS whose
// faults can be chosen; and it has the one oracle that re-verifies from outside everything that a node ever said. Tests
// only.
package nodetest

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/peer"
)

// Cluster is a consortium whose nodes run in this process, with real disks, raft and TLS on the loopback interface.
// Every node is reached by the others through a relay of its own, which can cut the members' exchange and leave raft
// alone.
type Cluster struct {
	C         *ledgertest.Consortium
	Entries   uint64        // node.Config.Entries
	Heartbeat time.Duration // node.Config.Heartbeat; 200 ms, which a machine under load may miss
	Withheld  time.Duration // node.Config.Withheld
	// Configure changes a member's configuration before its node is opened. Optional.
	Configure func(name string, cfg *node.Config)
	t         testing.TB
	spare     []string
	dir       string
	begin     time.Time
	mu        sync.Mutex // of nodes: some ask one while another starts
	nodes     map[string]*node.Node
	relays    map[string]*Relay
	signed    map[string]*signings // by each member's key, over all its directories
	skew      map[string]*atomic.Int64
	dropping  atomic.Bool // see DropCosignatures
}

// NewCluster founds n members, and starts none.
func NewCluster(t testing.TB, seed uint64, n int) *Cluster {
	t.Helper()
	return newCluster(t, ledgertest.Found(seed, n), nil)
}

// NewGovernedCluster founds n members, and makes directories for them and for others that may
// join. Everybody has the keys of a second generation, too.
func NewGovernedCluster(t testing.TB, seed uint64, n int, spare ...string) *Cluster {
	t.Helper()
	return newCluster(t, ledgertest.FoundGoverned(seed, n, len(spare)), spare)
}

func newCluster(t testing.TB, founded *ledgertest.Consortium, spare []string) *Cluster {
	t.Helper()
	c := &Cluster{Heartbeat: 200 * time.Millisecond, C: founded, t: t, spare: spare, dir: t.TempDir(), begin: time.Now(), nodes: map[string]*node.Node{}, relays: map[string]*Relay{}, signed: map[string]*signings{},
		skew: map[string]*atomic.Int64{}}
	for _, name := range c.Names() {
		p, err := NewRelay()
		if err != nil {
			t.Fatal(err)
		}
		c.relays[name], c.signed[name], c.skew[name] = p, newSignings(t, c.C, name), new(atomic.Int64)
		if err := node.Init(c.config(name)); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() {
		for name := range c.nodes {
			c.Stop(name)
		}
		for _, p := range c.relays {
			p.Close()
		}
	})
	return c
}

// Names are the names of the founders, and of those who may join.
func (c *Cluster) Names() (out []string) {
	for _, m := range c.C.Set.Members {
		out = append(out, m.Name)
	}
	return append(out, c.spare...)
}

// Now is the cluster's clock: it begins at Start and runs as fast as the real one.
func (c *Cluster) Now() time.Time { return ledgertest.Start.Add(time.Since(c.begin)) }

// SetClock sets a member's clock ahead of the cluster's, or back.
func (c *Cluster) SetClock(name string, ahead time.Duration) { c.skew[name].Store(int64(ahead)) }

func (c *Cluster) clock(name string) func() time.Time {
	skew := c.skew[name]
	return func() time.Time { return c.Now().Add(time.Duration(skew.Load())) }
}

// Dir is a member's directory.
func (c *Cluster) Dir(name string) string { return filepath.Join(c.dir, name) }

func (c *Cluster) config(name string) node.Config {
	second := func(p uint64) ed25519.PrivateKey { return c.C.Key(ledgertest.KeyName(name, p, 2)) }
	log := slog.New(slog.NewTextHandler(testWriter{c.t, name}, &slog.HandlerOptions{Level: slog.LevelWarn}))
	return node.Config{FS: c.signed[name], Dir: c.Dir(name), Genesis: c.C.Genesis, Member: name, LogKey: c.C.Key(name + "/log"),
		CosigningKey: c.C.Key(name + "/cosigning"), BlockKey: c.C.Key(name + "/block"),
		More: []node.MemberKeys{{Log: second(ledger.KeyLog), Cosigning: second(ledger.KeyCosigning), Block: second(ledger.KeyBlock)}}, Now: c.clock(name), Log: log,
		Tick: 100 * time.Millisecond, Heartbeat: c.Heartbeat, Withheld: c.Withheld, Entries: c.Entries, Part: 3,
		WrapExchange: func(next http.RoundTripper) http.RoundTripper { return dropper{next, &c.dropping} }}
}

// testWriter sends a node's warnings to the test's log, while the test runs.
type testWriter struct {
	t    testing.TB
	name string
}

func (w testWriter) Write(b []byte) (int, error) {
	if os.Getenv("QUORATE_LOG") != "" {
		fmt.Fprintf(os.Stderr, "%s %s", w.name, b)
	}
	return len(b), nil
}

// Start starts members side by side and waits until each answers readers.
func (c *Cluster) Start(names ...string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 3*time.Minute)
	defer cancel()
	c.Begin(ctx, names...)
	for _, name := range names {
		if err := c.Node(name).Ready(ctx); err != nil {
			c.t.Fatalf("%s: %v", name, err)
		}
	}
}

// Begin starts members side by side. One that is to come answers readers once it is let in.
func (c *Cluster) Begin(ctx context.Context, names ...string) {
	c.t.Helper()
	opened, errs := make([]*node.Node, len(names)), make([]error, len(names))
	var wg sync.WaitGroup
	for i, name := range names {
		wg.Go(func() { opened[i], errs[i] = c.open(ctx, name) })
	}
	wg.Wait()
	for i, name := range names {
		if errs[i] == nil {
			c.runs(name, opened[i])
		}
	}
	if err := errors.Join(errs...); err != nil {
		c.t.Fatal(err)
	}
}

// Refused starts a member that must not start, and returns why it did not.
func (c *Cluster) Refused(ctx context.Context, name string) error {
	c.t.Helper()
	n, err := c.open(ctx, name)
	if err == nil {
		c.t.Errorf("%s started", name)
		return n.Close()
	}
	return err
}

func (c *Cluster) open(ctx context.Context, name string) (*node.Node, error) {
	cfg := c.config(name)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	c.relays[name].To(l.Addr().String())
	addresses := map[string]string{}
	for other, p := range c.relays {
		addresses[other] = p.Address()
	}
	cfg.Listen = l
	cfg.Network, err = peer.New(peer.Config{Members: c.C.Set, Self: name, Key: c.C.Key(name + "/tls"),
		More: []crypto.Signer{c.C.Key(ledgertest.KeyName(name, ledger.KeyTLS, 2))}, Addresses: addresses, Now: cfg.Now, Log: cfg.Log})
	if err != nil {
		return nil, err
	}
	if c.Configure != nil {
		c.Configure(name, &cfg)
	}
	return node.Open(ctx, cfg)
}

// Stop stops a member.
func (c *Cluster) Stop(name string) {
	c.t.Helper()
	n := c.Node(name)
	c.runs(name, nil)
	if err := n.Close(); err != nil {
		c.t.Errorf("stopping %s: %v", name, err)
	}
}

// Wipe removes the directory of a member that is stopped, and makes the empty one with which it rejoins.
func (c *Cluster) Wipe(name string) {
	c.t.Helper()
	if err := os.RemoveAll(c.Dir(name)); err != nil {
		c.t.Fatal(err)
	}
	cfg := c.config(name)
	cfg.Rejoin = true
	if err := node.Init(cfg); err != nil {
		c.t.Fatal(err)
	}
}

// Save copies a stopped member's directory aside; the result puts it back.
func (c *Cluster) Save(name string) (restore func()) {
	c.t.Helper()
	saved := filepath.Join(c.t.TempDir(), "saved")
	if err := os.CopyFS(saved, os.DirFS(c.Dir(name))); err != nil {
		c.t.Fatal(err)
	}
	return func() {
		c.t.Helper()
		if err := errors.Join(os.RemoveAll(c.Dir(name)), os.CopyFS(c.Dir(name), os.DirFS(saved))); err != nil {
			c.t.Fatal(err)
		}
	}
}

// Node is a member's node; nil while it is stopped.
func (c *Cluster) Node(name string) *node.Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[name]
}

// runs notes the node of a member, or that it has none.
func (c *Cluster) runs(name string, n *node.Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.nodes[name] = n; n == nil {
		delete(c.nodes, name)
	}
}

// Running are the members that run, in the set's order.
func (c *Cluster) Running() (out []string) {
	for _, name := range c.Names() {
		if c.Node(name) != nil {
			out = append(out, name)
		}
	}
	return out
}

// CutExchange cuts the members' exchange of cosignatures, raft apart, or restores it.
func (c *Cluster) CutExchange(cut bool) {
	for _, p := range c.relays {
		p.CutExchange(cut)
	}
}

// CutExchangeWith cuts the way of the others' exchange to one member, raft and its own way to them apart, or restores
// it.
func (c *Cluster) CutExchangeWith(name string, cut bool) { c.relays[name].CutExchange(cut) }

// Submit gives a transaction to a member, and again while it is busy, or holds it without a quorum.
func (c *Cluster) Submit(ctx context.Context, name string, raw []byte) (ledger.Result, error) {
	pause := time.NewTicker(20 * time.Millisecond)
	defer pause.Stop()
	for {
		res, err := c.Node(name).Submit(ctx, raw)
		if !errors.Is(err, ledger.ErrBusy) && !errors.Is(err, ledger.ErrHeld) {
			return res, err
		}
		select {
		case <-pause.C:
		case <-ctx.Done():
			return res, ctx.Err()
		}
	}
}

// Level waits until every running member has the largest height that any of them has final, and returns it.
func (c *Cluster) Level(ctx context.Context) uint64 {
	c.t.Helper()
	pause := time.NewTicker(10 * time.Millisecond)
	defer pause.Stop()
	for {
		low, high := ^uint64(0), uint64(0)
		for _, name := range c.Running() {
			h, err := c.Node(name).Head(ctx)
			if err != nil {
				c.t.Fatalf("%s: %v", name, err)
			}
			low, high = min(low, h.Height), max(high, h.Height)
		}
		if low == high {
			return high
		}
		select {
		case <-pause.C:
		case <-ctx.Done():
			c.t.Fatalf("the members do not come level: %d to %d", low, high)
		}
	}
}

// Check is the oracle on the whole cluster, which must be level: every member proves all that was acknowledged, and all
// hold the same records byte for byte. It stops every member, checks each directory, and leaves them stopped.
func (c *Cluster) Check(ctx context.Context, o *Oracle) {
	c.t.Helper()
	c.Level(ctx)
	for _, name := range c.Running() {
		if err := o.Check(ctx, c.Node(name)); err != nil {
			c.t.Errorf("%s: %v", name, err)
		}
	}
	c.sameRecords(ctx)
	for _, name := range c.Running() {
		c.Stop(name)
		findings, _, err := fsck.Check(fsck.Config{FS: vfs.Default, Dir: c.Dir(name), Member: name})
		if err != nil {
			c.t.Fatal(err)
		}
		if fsck.Differs(findings) {
			c.t.Errorf("%s: %v", name, findings)
		}
	}
}

// sameRecords demands that all running members hold the same records at one height. What they report by themselves may
// make the log go on meanwhile; then it looks again.
func (c *Cluster) sameRecords(ctx context.Context) {
	c.t.Helper()
	for {
		height := c.Level(ctx)
		all, same := map[string]map[string][]byte{}, true
		for _, name := range c.Running() {
			all[name] = c.records(ctx, name)
		}
		for _, name := range c.Running() {
			h, err := c.Node(name).Head(ctx)
			if err != nil {
				c.t.Fatal(err)
			}
			same = same && h.Height == height
		}
		if !same {
			continue
		}
		first := all[c.Running()[0]]
		for name, records := range all {
			for k, v := range records {
				if !bytes.Equal(first[k], v) {
					c.t.Errorf("%s: record %q differs", name, k)
				}
			}
			if len(records) != len(first) {
				c.t.Errorf("%s has %d records, another %d", name, len(records), len(first))
			}
		}
		return
	}
}

// records are all of a member's.
func (c *Cluster) records(ctx context.Context, name string) map[string][]byte {
	c.t.Helper()
	out := map[string][]byte{}
	for k := range 256 {
		kind := ledger.RecordKind(k)
		if !kind.Known() {
			continue
		}
		for r, err := range c.Node(name).Records(ctx, kind, nil, nil) {
			if err != nil {
				c.t.Fatal(err)
			}
			out[string(byte(kind))+string(r.Key)] = r.Value
		}
	}
	return out
}

// As is a client that speaks to the members in a stopped member's name and with its key.
func (c *Cluster) As(name string) *http.Client {
	c.t.Helper()
	addresses := map[string]string{}
	for other, p := range c.relays {
		addresses[other] = p.Address()
	}
	network, err := peer.New(peer.Config{Members: c.C.Set, Self: name, Key: c.C.Key(name + "/tls"), Addresses: addresses, Now: c.Now, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = network.Close() })
	return network.Client()
}

// Pose answers the other members in a stopped member's name and with its key, until the test ends.
func (c *Cluster) Pose(name string, h http.Handler) {
	c.t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		c.t.Fatal(err)
	}
	network, err := peer.New(peer.Config{Members: c.C.Set, Self: name, Key: c.C.Key(name + "/tls"), Now: c.Now, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		c.t.Fatal(err)
	}
	srv, requests := network.ServeHTTP(h), network.Streams(peer.Exchange)
	var wg sync.WaitGroup
	wg.Go(func() { _ = srv.Serve(requests) })
	wg.Go(func() { _ = network.Serve(l) })
	c.relays[name].To(l.Addr().String())
	c.t.Cleanup(func() {
		_ = srv.Close()
		_ = network.Close()
		wg.Wait()
	})
}

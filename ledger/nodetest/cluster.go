// Package nodetest runs nodes for tests, either alone or as a cluster with fault injection. Its Oracle independently
// verifies everything that a node has acknowledged.
package nodetest

import (
	"bytes"
	"context"
	"crypto"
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

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/peer"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/policies"
)

// Cluster is a consortium whose nodes run in this process, with real disks, Raft and TLS on the loopback interface.
// Each node is behind a Relay, which can block the exchange of cosignatures without affecting Raft.
type Cluster struct {
	C         *ledgertest.Consortium
	Entries   uint64        // node.Config.Entries
	Heartbeat time.Duration // node.Config.Heartbeat; default Stretch(200 ms), which a busy machine may miss
	Patience  time.Duration // node.Config.Patience
	// Configure changes a member's configuration before its node is opened. Optional.
	Configure func(name string, cfg *node.Config)
	// ConfigureNetwork does the same for its network, which otherwise has every member's address.
	ConfigureNetwork func(name string, cfg *peer.Config)
	t                testing.TB
	spare            []string
	dir              string
	begin            time.Time
	mu               sync.Mutex // guards nodes
	nodes            map[string]*node.Member
	relays           map[string]*Relay
	signed           map[string]*signings // what each member has signed, even before a wipe
	skew             map[string]*atomic.Int64
	dropping         atomic.Bool // see DropCosignatures
}

// Stretch returns d, or five times d under the race detector. Use it for a timer that a test sets far below a node's
// default.
//
// The race detector makes a TLS handshake many times slower. A member that gets no answer in time asks again on a new
// connection. With short timers those handshakes can use up a busy machine, so that no election ever finishes.
func Stretch(d time.Duration) time.Duration {
	if testtier.Race() {
		return 5 * d
	}
	return d
}

// NewCluster creates a cluster of n members. It does not start them.
func NewCluster(t testing.TB, seed uint64, n int) *Cluster {
	t.Helper()
	return newCluster(t, ledgertest.Bootstrap(seed, n), nil)
}

// NewGovernedCluster is like NewCluster, but also creates directories for spare organisations that can join later.
// Every node also has second-generation keys.
func NewGovernedCluster(t testing.TB, seed uint64, n int, spare ...string) *Cluster {
	t.Helper()
	return newCluster(t, ledgertest.BootstrapGoverned(seed, n, len(spare)), spare)
}

func newCluster(t testing.TB, genesis *ledgertest.Consortium, spare []string) *Cluster {
	t.Helper()
	c := &Cluster{
		Heartbeat: Stretch(200 * time.Millisecond),
		C:         genesis,
		t:         t,
		spare:     spare,
		dir:       t.TempDir(),
		begin:     time.Now(),
		nodes:     map[string]*node.Member{},
		relays:    map[string]*Relay{},
		signed:    map[string]*signings{},
		skew:      map[string]*atomic.Int64{},
	}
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

// Names returns the names of the genesis members and the spare organisations.
func (c *Cluster) Names() (out []string) {
	for _, m := range c.C.Set.Members {
		out = append(out, m.Name)
	}
	return append(out, c.spare...)
}

// Now returns the cluster's time, which begins at ledgertest.Start and advances in real time.
func (c *Cluster) Now() time.Time { return ledgertest.Start.Add(time.Since(c.begin)) }

// SetClock sets the offset of a member's clock from the cluster's. It may be negative.
func (c *Cluster) SetClock(name string, ahead time.Duration) { c.skew[name].Store(int64(ahead)) }

func (c *Cluster) clock(name string) func() time.Time {
	skew := c.skew[name]
	return func() time.Time { return c.Now().Add(time.Duration(skew.Load())) }
}

// Dir returns a member's data directory.
func (c *Cluster) Dir(name string) string { return filepath.Join(c.dir, name) }

func (c *Cluster) config(name string) node.Config {
	var second []crypto.Signer
	for _, purpose := range []uint64{ledger.KeyLog, ledger.KeyCosigning, ledger.KeyBlock} {
		second = append(second, c.C.Key(ledgertest.KeyName(name, purpose, 2)))
	}
	log := slog.New(slog.NewTextHandler(testWriter{c.t, name}, &slog.HandlerOptions{Level: slog.LevelWarn}))
	return node.Config{
		FS:           c.signed[name],
		Dir:          c.Dir(name),
		Engines:      policies.NewEngines(),
		Genesis:      c.C.Genesis,
		Member:       name,
		LogKey:       c.C.Key(name + "/log"),
		CosigningKey: c.C.Key(name + "/cosigning"),
		BlockKey:     c.C.Key(name + "/block"),
		MoreKeys:     func() []crypto.Signer { return second },
		Now:          c.clock(name),
		Log:          log,
		MLDSAKeys:    []crypto.Signer{c.C.MLDSAKey(name + "/mldsa"), c.C.MLDSAKey(name + "/mldsa-2")},
		Tick:         Stretch(100 * time.Millisecond),
		Heartbeat:    c.Heartbeat,
		Patience:     c.Patience,
		Entries:      c.Entries,
		Part:         3,
		WrapExchange: func(next http.RoundTripper) http.RoundTripper { return dropper{next, &c.dropping} },
	}
}

// testWriter writes a node's warnings to standard error if QUORATE_LOG is set.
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

// WithTimeout returns a context that ends after limit, or 15 seconds before the deadline of the test binary if that
// comes first. A wait that outlasted the binary would end in a panic, which reports no test as failed.
func WithTimeout(t testing.TB, limit time.Duration) (context.Context, context.CancelFunc) {
	// A benchmark has no deadline.
	if test, ok := t.(*testing.T); ok {
		if deadline, ok := test.Deadline(); ok {
			limit = min(limit, time.Until(deadline)-15*time.Second)
		}
	}
	return context.WithTimeout(t.Context(), limit)
}

// Start starts members concurrently, and waits until each is ready to serve reads.
func (c *Cluster) Start(names ...string) {
	c.t.Helper()
	ctx, cancel := WithTimeout(c.t, 3*time.Minute)
	defer cancel()
	c.Begin(ctx, names...)
	for _, name := range names {
		if err := c.Node(name).Ready(ctx); err != nil {
			c.t.Fatalf("%s: %v", name, err)
		}
	}
}

// Begin starts members concurrently, but does not wait until they are ready. A spare member becomes ready once it is
// admitted.
func (c *Cluster) Begin(ctx context.Context, names ...string) {
	c.t.Helper()
	opened, errs := make([]*node.Member, len(names)), make([]error, len(names))
	var wg sync.WaitGroup
	for i, name := range names {
		wg.Go(func() { opened[i], errs[i] = c.open(ctx, name) })
	}
	wg.Wait()
	for i, name := range names {
		if errs[i] == nil {
			c.setNode(name, opened[i])
		}
	}
	if err := errors.Join(errs...); err != nil {
		c.t.Fatal(err)
	}
}

// TryStart starts a member once, as a supervisor does, and returns the error if it does not start.
func (c *Cluster) TryStart(ctx context.Context, name string) error {
	n, err := c.open(ctx, name)
	if err == nil {
		c.setNode(name, n)
	}
	return err
}

// Refused starts a member that must fail to start, and returns the error.
func (c *Cluster) Refused(ctx context.Context, name string) error {
	c.t.Helper()
	n, err := c.open(ctx, name)
	if err == nil {
		c.t.Errorf("%s started", name)
		return n.Close()
	}
	return err
}

func (c *Cluster) open(ctx context.Context, name string) (*node.Member, error) {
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
	second := c.C.Key(ledgertest.KeyName(name, ledger.KeyTLS, 2))
	network := peer.Config{
		Members:   c.C.Set,
		Channel:   c.C.Channel,
		Self:      name,
		Key:       c.C.Key(name + "/tls"),
		More:      func() []crypto.Signer { return []crypto.Signer{second} },
		Next:      func() []crypto.Signer { return []crypto.Signer{second} },
		Addresses: addresses,
		Now:       cfg.Now,
		Log:       cfg.Log,
	}
	if c.ConfigureNetwork != nil {
		c.ConfigureNetwork(name, &network)
	}
	if cfg.Network, err = peer.New(network); err != nil {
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
	c.setNode(name, nil)
	if err := n.Close(); err != nil {
		c.t.Errorf("stopping %s: %v", name, err)
	}
}

// Wipe replaces a stopped member's directory with an empty one that is prepared for recovery.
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

// Move gives a stopped member a new peer address, and returns it. Nothing listens at the old one afterwards.
func (c *Cluster) Move(name string) string {
	c.t.Helper()
	relay, err := NewRelay()
	if err != nil {
		c.t.Fatal(err)
	}
	c.relays[name].Close()
	c.relays[name] = relay
	return relay.Address()
}

// Save backs up a stopped member's directory, and returns a function that restores it.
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

// Node returns a member's node, or nil if it is stopped.
func (c *Cluster) Node(name string) *node.Member {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[name]
}

// setNode records a member's running node. A nil node marks the member as stopped.
func (c *Cluster) setNode(name string, n *node.Member) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.nodes[name] = n; n == nil {
		delete(c.nodes, name)
	}
}

// Running returns the names of the running members, in the order of Names.
func (c *Cluster) Running() (out []string) {
	for _, name := range c.Names() {
		if c.Node(name) != nil {
			out = append(out, name)
		}
	}
	return out
}

// BlockExchange blocks or restores the exchange of cosignatures between all members. Raft is not affected.
func (c *Cluster) BlockExchange(cut bool) {
	for _, p := range c.relays {
		p.BlockExchange(cut)
	}
}

// BlockExchangeWith blocks or restores the exchange connections to one member. Raft and the member's outgoing
// connections are not affected.
func (c *Cluster) BlockExchangeWith(name string, cut bool) { c.relays[name].BlockExchange(cut) }

// BlockIncoming closes and blocks all connections to a member, or allows them again.
func (c *Cluster) BlockIncoming(name string, cut bool) { c.relays[name].BlockAll(cut) }

// Uplink returns a function that closes and blocks all connections from a member, or allows them again. It sets
// ConfigureNetwork, so it takes effect when the member next starts.
func (c *Cluster) Uplink(name string) (block func(cut bool)) {
	var links []*Relay
	var others []string
	addresses := map[string]string{name: c.relays[name].Address()}
	for other, target := range c.relays {
		if other == name {
			continue
		}
		link, err := NewRelay()
		if err != nil {
			c.t.Fatal(err)
		}
		c.t.Cleanup(link.Close)
		link.To(target.Address())
		links = append(links, link)
		others = append(others, other)
		addresses[other] = link.Address()
	}
	c.ConfigureNetwork = func(member string, cfg *peer.Config) {
		if member == name {
			cfg.Addresses = addresses
			cfg.Fixed = others // An announced address would bypass the links.
		}
	}
	return func(cut bool) {
		for _, link := range links {
			link.BlockAll(cut)
		}
	}
}

// Submit submits a transaction to a member. It retries while the member is busy.
func (c *Cluster) Submit(ctx context.Context, name string, raw []byte) (ledger.Result, error) {
	pause := time.NewTicker(20 * time.Millisecond)
	defer pause.Stop()
	for {
		n := c.Node(name)
		if n == nil { // A test that fails stops its members while its goroutines may still submit.
			return ledger.Result{}, fmt.Errorf("%s is stopped", name)
		}
		res, err := n.Submit(ctx, raw)
		if !errors.Is(err, ledger.ErrBusy) {
			return res, err
		}
		select {
		case <-pause.C:
		case <-ctx.Done():
			return res, ctx.Err()
		}
	}
}

// WaitForSameHeight waits until all running members have the same final height, and returns that height.
func (c *Cluster) WaitForSameHeight(ctx context.Context) uint64 {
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
			c.t.Fatalf("the members' final heights still range from %d to %d", low, high)
		}
	}
}

// Check verifies the whole cluster. Every member must pass the oracle's checks and have identical records. Check then
// stops every member and runs fsck on its directory.
func (c *Cluster) Check(ctx context.Context, o *Oracle) {
	c.t.Helper()
	c.WaitForSameHeight(ctx)
	for _, name := range c.Running() {
		if err := o.Check(ctx, c.Node(name)); err != nil {
			c.t.Errorf("%s: %v", name, err)
		}
	}
	c.sameRecords(ctx)
	for _, name := range c.Running() {
		c.Stop(name)
		findings, _, err := fsck.Check(fsck.Config{FS: vfs.Default, Dir: c.Dir(name), Engines: policies.NewEngines(),
			Member: name})
		if err != nil {
			c.t.Fatal(err)
		}
		if fsck.Differs(findings) {
			c.t.Errorf("%s: %v", name, findings)
		}
	}
}

// sameRecords checks that all running members have the same records at the same height. It retries if the log grows
// meanwhile.
func (c *Cluster) sameRecords(ctx context.Context) {
	c.t.Helper()
	for {
		height := c.WaitForSameHeight(ctx)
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

// records returns all records of a member.
func (c *Cluster) records(ctx context.Context, name string) map[string][]byte {
	c.t.Helper()
	out := map[string][]byte{}
	for k := range 256 {
		kind := record.Kind(k)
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

// As returns an HTTP client that authenticates to the other members as the given stopped member.
func (c *Cluster) As(name string) *http.Client {
	c.t.Helper()
	addresses := map[string]string{}
	for other, p := range c.relays {
		addresses[other] = p.Address()
	}
	network, err := peer.New(peer.Config{
		Members:   c.C.Set,
		Self:      name,
		Key:       c.C.Key(name + "/tls"),
		Addresses: addresses,
		Now:       c.Now,
		Log:       slog.New(slog.DiscardHandler),
	})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = network.Close() })
	return network.Client()
}

// Impersonate serves the other members' requests with h, in place of the given stopped member, until the test ends.
func (c *Cluster) Impersonate(name string, h http.Handler) {
	c.t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		c.t.Fatal(err)
	}
	network, err := peer.New(peer.Config{
		Members: c.C.Set,
		Self:    name,
		Key:     c.C.Key(name + "/tls"),
		Now:     c.Now,
		Log:     slog.New(slog.DiscardHandler),
	})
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

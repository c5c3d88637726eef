package order_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/order/ordertest"
)

const heartbeat = 100 * time.Millisecond

// poll waits until a condition is true.
func poll(ctx context.Context, condition func() bool) error {
	pause := time.NewTicker(5 * time.Millisecond)
	defer pause.Stop()
	for !condition() {
		select {
		case <-pause.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// TestRaftCloseEarly checks that Close stops an engine whose first redelivery is blocked. Several goroutines race to
// see the shutdown, so the test runs many rounds.
func TestRaftCloseEarly(t *testing.T) {
	testtier.Soak(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cons, dir := ledgertest.Bootstrap(5, 1), t.TempDir()
	app := ordertest.NewApp(cons)
	app.Lag = 3
	raw, id := ordertest.Tx(cons, 1)
	for round := range 20 {
		e := order.NewRaft(order.RaftConfig{
			Dir:       dir,
			Self:      "ca-a",
			Members:   []string{"ca-a"},
			Log:       slog.New(slog.DiscardHandler),
			Heartbeat: heartbeat,
		})
		begun := make(chan struct{})
		blocked := sync.OnceFunc(func() { close(begun) })
		if round > 0 {
			app = app.Clone()
			app.Before = func(ctx context.Context, call string) error {
				if call == "deliver" {
					blocked()
					<-ctx.Done()
				}
				return ctx.Err()
			}
		}
		var err error
		if round == 0 {
			err = errors.Join(e.Start(ctx, app), e.Submit(ctx, raw), app.Wait(ctx, ordertest.Seen(id)))
		} else {
			starting, giveUp := context.WithCancel(ctx)
			go func() { <-begun; giveUp() }()
			if err := e.Start(starting, app); !errors.Is(err, context.Canceled) {
				t.Errorf("Start returned %v before it had delivered the log", err)
			}
		}
		if err := errors.Join(err, e.Close(), app.Check()); err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
	}
}

// network connects engines with pipes. The accepting end of a pipe knows who dialled.
type network struct {
	mu    sync.Mutex
	ports map[string]*port
	apart map[[2]string]bool // the pairs of members that cannot connect

	silent string // a member that reads every message and never responds; set before any start
}

// noDeadlineConn is a connection that ignores deadlines.
type noDeadlineConn struct{ net.Conn }

func (noDeadlineConn) SetDeadline(time.Time) error { return nil }

var errGone = errors.New("the member is not running")

type conn struct {
	net.Conn
	peer string
}

func (c conn) Peer() string { return c.peer }

type port struct {
	conns chan net.Conn
	quit  chan struct{}
	once  sync.Once
}

func (p *port) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.quit:
		return nil, net.ErrClosed
	}
}

func (p *port) Close() error {
	p.once.Do(func() { close(p.quit) })
	return nil
}

func (p *port) Addr() net.Addr { return &net.UnixAddr{Name: "pipe"} }

func (n *network) listen(name string) net.Listener {
	n.mu.Lock()
	defer n.mu.Unlock()
	p := &port{conns: make(chan net.Conn), quit: make(chan struct{})}
	n.ports[name] = p
	return p
}

func (n *network) dial(ctx context.Context, from, to string) (net.Conn, error) {
	n.mu.Lock()
	there, apart := n.ports[to], n.apart[[2]string{from, to}]
	n.mu.Unlock()
	if apart {
		return nil, errors.New("cut")
	}
	if there == nil && to != n.silent {
		return nil, errGone
	}
	near, far := net.Pipe()
	if to == n.silent {
		go io.Copy(io.Discard, far)
		return noDeadlineConn{near}, nil
	}
	select {
	case there.conns <- conn{far, from}:
		return conn{near, to}, nil
	case <-there.quit:
	case <-ctx.Done():
	}
	return nil, errors.Join(errGone, near.Close(), far.Close())
}

// faultyApp is an App that can reject the blocks of one term, report that it is unfit to lead, or block in Validate.
type faultyApp struct {
	*ordertest.App
	refused atomic.Uint64
	unfit   atomic.Bool
	hangs   atomic.Bool   // Validate blocks until the engine closes
	ending  func()        // called before a blocked Validate returns; optional
	shown   atomic.Uint64 // the greatest height of a block that it has received
}

func (j *faultyApp) Fit(context.Context) error {
	if j.unfit.Load() {
		return errors.New("not fit")
	}
	return nil
}

func (j *faultyApp) Validate(ctx context.Context, view uint64, block []byte) error {
	if j.hangs.Load() {
		<-ctx.Done()
		if j.ending != nil {
			j.ending()
		}
	}
	if view == j.refused.Load() {
		return errors.New("refused")
	}
	if h, _, err := ledger.BlockHeader(block); err == nil {
		j.shown.Store(max(j.shown.Load(), h.Height)) // messages are validated one at a time
	}
	return j.App.Validate(ctx, view, block)
}

// raftCluster is a Raft cluster of three members.
type raftCluster struct {
	t             *testing.T
	ctx           context.Context
	net           *network
	names         []string
	dirs          map[string]string
	apps          map[string]*faultyApp
	mu            sync.Mutex // guards engines
	engines       map[string]*order.Raft
	entries       uint64
	nonce         uint64
	sealed        uint64                     // RaftConfig.Sealed for members that start
	requested     atomic.Bool                // RaftConfig.Requested
	heartbeat     time.Duration              // RaftConfig.Heartbeat for members that start
	blockTime     time.Duration              // how long a block may take before its transaction is sent again
	commitTimeout time.Duration              // the library's commit timeout; 0 selects the default
	sets          atomic.Pointer[[][]string] // the final member sets; nil means only the first
}

func newRaftCluster(t *testing.T, entries uint64) *raftCluster {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	c := &raftCluster{
		heartbeat: heartbeat, blockTime: heartbeat, t: t, ctx: ctx, net: &network{ports: map[string]*port{}},
		names: []string{"ca-a", "ca-b", "ca-c"}, entries: entries, dirs: map[string]string{},
		apps: map[string]*faultyApp{}, engines: map[string]*order.Raft{},
	}
	genesis := ledgertest.Bootstrap(5, 1)
	for _, n := range c.names {
		c.dirs[n] = t.TempDir()
		c.apps[n] = &faultyApp{App: ordertest.NewApp(genesis)}
	}
	t.Cleanup(func() {
		for _, n := range c.running() {
			c.stop(n)
		}
	})
	return c
}

func (c *raftCluster) engine(name string) *order.Raft {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.engines[name]
}

func (c *raftCluster) running() (out []string) {
	for _, n := range c.names {
		if c.engine(n) != nil {
			out = append(out, n)
		}
	}
	return out
}

func (c *raftCluster) start(names ...string) {
	c.t.Helper()
	for _, name := range names {
		cfg := order.RaftConfig{
			Dir:     c.dirs[name],
			Self:    name,
			Members: c.names,
			Listen:  c.net.listen(name),
			Rejoin:  "rejoin",
			Dial:    func(ctx context.Context, to string) (net.Conn, error) { return c.net.dial(ctx, name, to) },
			Forward: func(_ context.Context, to string, tx order.Item) error {
				if e := c.engine(to); e != nil {
					return e.Forwarded(tx)
				}
				return order.ErrBusy
			},
			Position: func(_ context.Context, of string, index uint64) (order.Position, error) {
				if e := c.engine(of); e != nil {
					return e.Position(index)
				}
				return order.Position{}, order.ErrNoPosition
			},
			Known:     c.known,
			Now:       func() ([]string, int) { sets := c.known(); return sets[len(sets)-1], 2 },
			Log:       slog.New(slog.DiscardHandler),
			Heartbeat: c.heartbeat,
			Stuck:     5 * c.blockTime,
			Snapshot:  c.entries,
			Sealed:    c.sealed,
			Requested: c.requested.Load,
		}
		order.SetCommitTimeout(&cfg, c.commitTimeout)
		e := order.NewRaft(cfg)
		c.mu.Lock()
		c.engines[name] = e
		c.mu.Unlock()
		if err := e.Start(c.ctx, c.apps[name]); err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *raftCluster) known() [][]string {
	if sets := c.sets.Load(); sets != nil {
		return *sets
	}
	return [][]string{c.names}
}

func (c *raftCluster) stop(name string) {
	c.t.Helper()
	e := c.engine(name)
	c.mu.Lock()
	delete(c.engines, name)
	c.mu.Unlock()
	if err := e.Close(); err != nil {
		c.t.Error(err)
	}
	if err := c.apps[name].Check(); err != nil {
		c.t.Errorf("%s: %v", name, err)
	}
	if n := c.apps[name].Running(); n != 0 {
		c.t.Errorf("%s: %d calls still run after Close", name, n)
	}
	c.apps[name] = &faultyApp{App: c.apps[name].Clone()}
}

// leader waits until the running members agree on a leader, and returns it.
func (c *raftCluster) leader() (name string) {
	c.t.Helper()
	err := poll(c.ctx, func() bool {
		var reported []string
		for _, n := range c.running() {
			reported = append(reported, c.engine(n).Status().Leader)
		}
		name = reported[0]
		return name != "" && c.engine(name) != nil && len(slices.Compact(reported)) == 1
	})
	if err != nil {
		c.t.Fatal("no leader")
	}
	return name
}

func (c *raftCluster) other(than ...string) string {
	for _, n := range c.running() {
		if !slices.Contains(than, n) {
			return n
		}
	}
	c.t.Fatal("no other member is running")
	return ""
}

// order submits a transaction at a member. It waits until the members in among, or else all running members, have
// received it.
func (c *raftCluster) order(at string, among ...string) {
	c.t.Helper()
	if len(among) == 0 {
		among = c.running()
	}
	c.nonce++
	raw, id := ordertest.Tx(c.apps[at].C, c.nonce)
	c.orderTx(raw, id, at, among)
}

// orderTx is like order, for a given transaction.
func (c *raftCluster) orderTx(raw order.Item, id ledger.Hash, at string, among []string) {
	c.t.Helper()
	seen := func() bool {
		for _, n := range among {
			ctx, cancel := context.WithTimeout(c.ctx, c.blockTime)
			err := c.apps[n].Wait(ctx, ordertest.Seen(id))
			cancel()
			if err != nil {
				return false
			}
		}
		return true
	}
	err := poll(c.ctx, func() bool {
		if err := c.engine(at).Submit(c.ctx, raw); err != nil && !errors.Is(err, order.ErrBusy) {
			c.t.Fatal(err)
		}
		return seen()
	})
	if err != nil {
		c.t.Fatalf("the transaction was not ordered: %v", err)
	}
}

// checkSameSequence checks that all apps have received the same blocks.
func (c *raftCluster) checkSameSequence() {
	c.t.Helper()
	all := map[uint64][]byte{}
	for _, n := range c.names {
		for h, b := range c.apps[n].Delivered() {
			if old, ok := all[h]; ok && !bytes.Equal(old, b) {
				c.t.Errorf("height %d has two blocks", h)
			}
			all[h] = b
		}
	}
}

// TestRaftThree checks that all members get the same sequence, whichever member leads or takes the transaction, and
// that a restarted member catches up.
func TestRaftThree(t *testing.T) {
	c := newRaftCluster(t, 0)
	c.start(c.names...)
	for _, n := range c.names {
		c.order(n)
	}
	for range 3 {
		gone := c.leader()
		c.stop(gone)
		if now := c.leader(); now == gone {
			t.Fatal("the stopped member still leads")
		}
		for _, n := range c.running() {
			c.order(n)
		}
		c.start(gone)
		c.order(gone)
	}
	c.checkSameSequence()
}

// TestRaftRejectedLeaderStepsDown checks that a leader steps down if the others reject its blocks, and that another
// leader orders its transactions.
func TestRaftRejectedLeaderStepsDown(t *testing.T) {
	c := newRaftCluster(t, 0)
	c.start(c.names...)
	c.order("ca-a")
	bad := c.leader()
	term := c.engine(bad).Status().View
	for _, n := range c.names {
		if n != bad {
			c.apps[n].refused.Store(term)
		}
	}
	c.order(c.other(bad))
	if c.engine(c.leader()).Status().View == term {
		t.Error("the term did not change")
	}
	for _, n := range c.names {
		for h, raw := range c.apps[n].Delivered() {
			if b, err := ledger.ParseBlock(raw); err != nil || h > 1 && b.Header.View == term {
				t.Errorf("%s: height %d was ordered in the rejected term (%v)", n, h, err)
			}
		}
	}
	c.checkSameSequence()
}

// TestRaftUnfit checks that the leadership moves to the only member that reports it is fit.
func TestRaftUnfit(t *testing.T) {
	testtier.Soak(t)
	c := newRaftCluster(t, 0)
	c.start(c.names...)
	for i := range 6 {
		fit := c.names[i%3]
		for _, n := range c.names {
			c.apps[n].unfit.Store(n != fit)
		}
		if err := poll(c.ctx, func() bool { return c.engine(fit).Status().Leader == fit }); err != nil {
			t.Fatalf("%s does not lead", fit)
		}
		c.order(c.other(fit))
	}
	c.checkSameSequence()
}

// hang blocks the leader in Validate, and waits until another member sees a new leader. The leader calls ending just
// before Validate returns.
func (c *raftCluster) hang(ending func()) (hanging, other string) {
	c.t.Helper()
	hanging = c.leader()
	c.order(hanging)
	app := c.apps[hanging]
	app.ending = ending
	app.hangs.Store(true)
	raw, _ := ordertest.Tx(app.C, 1000)
	if err := c.engine(hanging).Submit(c.ctx, raw); err != nil {
		c.t.Fatal(err)
	}
	other = c.other(hanging)
	soon, cancel := context.WithTimeout(c.ctx, 40*time.Second)
	defer cancel()
	err := poll(soon, func() bool { l := c.engine(other).Status().Leader; return l != "" && l != hanging })
	if err != nil {
		c.t.Fatal("the blocked member still leads")
	}
	return hanging, other
}

// TestRaftHangs checks that a leader that is blocked on a block is replaced, even if the others are slow to start an
// election, and can still be closed.
func TestRaftHangs(t *testing.T) {
	testtier.Soak(t)
	c := newRaftCluster(t, 0)
	c.start("ca-a") // it leads first, because the others have long timeouts
	c.heartbeat = 10 * heartbeat
	c.start("ca-b", "ca-c")
	hanging, other := c.hang(nil)
	c.stop(hanging)
	c.order(other)
	c.checkSameSequence()
}

// TestRaftRetiresDespiteSilentPeer checks that the engine of a sealed log stops although a peer never responds. The
// next log's engine waits for that.
func TestRaftRetiresDespiteSilentPeer(t *testing.T) {
	c := newRaftCluster(t, 0)
	c.net.silent = "ca-c"
	c.start("ca-a", "ca-b")
	c.order("ca-a")
	soon, cancel := context.WithTimeout(c.ctx, 30*time.Second)
	defer cancel()
	retired := make(chan error, 2)
	for _, name := range c.running() {
		go func() { retired <- c.engine(name).Retire() }()
	}
	for range 2 {
		select {
		case err := <-retired:
			if err != nil {
				t.Error(err)
			}
		case <-soon.Done():
			t.Fatal("an engine is waiting for the silent member")
		}
	}
}

// TestRaftCloseFailed checks that Close waits for the library's goroutines even after a failure, because they use the
// store.
func TestRaftCloseFailed(t *testing.T) {
	testtier.Soak(t)
	c := newRaftCluster(t, 0)
	entered, closed := make(chan struct{}), make(chan struct{})
	var once sync.Once
	c.start(c.names...)
	hanging, _ := c.hang(func() {
		once.Do(func() { close(entered) })
		select {
		case <-closed:
			t.Error("Close returned while the library was running")
		case <-time.After(2 * heartbeat):
		}
	})
	order.Fail(c.engine(hanging), errors.New("a broken disk"))
	c.stop(hanging)
	close(closed)
	<-entered
}

// TestRaftFetch checks that a member fetches final blocks from its peers if the Raft log no longer reaches back far
// enough.
func TestRaftFetch(t *testing.T) {
	c := newRaftCluster(t, 4)
	c.start(c.names...)
	c.order("ca-a")
	away := c.other(c.leader())
	c.stop(away)
	// Every possible leader must have compacted its log, because the member restarts without one.
	compacted := func(name string) bool {
		found, err := filepath.Glob(filepath.Join(c.dirs[name], "snapshots", "*-*-*", "state.bin"))
		return err == nil && slices.ContainsFunc(found, func(f string) bool {
			var term, index, at uint64
			_, err := fmt.Sscanf(filepath.Base(filepath.Dir(f)), "%d-%d-%d", &term, &index, &at)
			return err == nil && index >= 20
		})
	}
	for _, n := range c.running() {
		for !compacted(n) {
			c.order(c.other())
		}
	}
	c.apps[away].Peer = c.apps[c.other()].App
	if err := os.RemoveAll(filepath.Join(c.dirs[away], "raft.db")); err != nil {
		t.Fatal(err)
	}
	c.start(away)
	c.order(away)
	if c.apps[away].Fetched == 0 {
		t.Error("nothing was fetched")
	}
	c.checkSameSequence()
}

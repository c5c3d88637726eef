package node_test

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/order"
)

// isPending reports whether a certificate has a pending revocation at the node.
func isPending(t *testing.T, n *node.Member, index uint64) bool {
	t.Helper()
	_, pending, err := n.RevocationPending(t.Context(), index)
	if err != nil {
		t.Error(err)
	}
	return pending
}

// publishToRevoke publishes a certificate, and returns its log index and a transaction that revokes it.
func publishToRevoke(
	t *testing.T, n *node.Member, c *ledgertest.Consortium, clock *ledgertest.Clock,
) (index uint64, revocation []byte) {
	t.Helper()
	published, err := n.Submit(t.Context(), c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: 1},
		[][]byte{ledgertest.Publish(c.Device("ACME-1", "acme-cells.example", 0))}, "acme-cells/line"))
	if err != nil {
		t.Fatal(err)
	}
	index = published.Verdicts[0].LogIndex
	change := ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeCertificate, Target: ledger.Sum(c.SPKI("device/ACME-1")),
		LogIndex: &index, Reason: ledger.Superseded,
	}
	return index, c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: 2}, [][]byte{ledgertest.Change(change)},
		"acme-cells/admin-1", "acme-cells/admin-2")
}

// TestPendingRevocationSurvivesCrash simulates a crash at every file system operation while a revocation is accepted
// and finalised. Once a reader has seen it as pending, the restarted node must show it as final, or as pending since
// the same time.
func TestPendingRevocationSurvivesCrash(t *testing.T) {
	testtier.Slow(t)
	c := ledgertest.Bootstrap(15, 1)
	mem := vfs.NewCrashableMem()
	mustInit(t, c, mem)
	clock := &ledgertest.Clock{}
	hook := &ledgertest.HookFS{FS: mem}
	n, err := node.Open(t.Context(), nodetest.Config(c, hook, clock))
	if err != nil {
		t.Fatal(err)
	}
	index, revocation := publishToRevoke(t, n, c, clock)
	var crashes []crash
	rng := rand.New(rand.NewPCG(15, 0))
	hook.Watch(func(op ledgertest.Op) error {
		pending := isPending(t, n, index)
		for _, kept := range []int{0, 100} {
			crashes = append(crashes, crash{
				op:      op,
				pending: pending,
				fs:      mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: kept, RNG: rng}),
			})
		}
		return nil
	})
	if _, err = n.Submit(t.Context(), revocation); err != nil {
		t.Fatal(err)
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	wasPending := 0
	for _, x := range crashes {
		if x.pending {
			wasPending++
		}
		if err := x.verify(c, index); err != nil {
			t.Errorf("crash before step %d (%s %s), visible as pending: %v: %v",
				x.op.N, x.op.Kind, x.op.Path, x.pending, err)
		}
	}
	if left, err := mem.List("node/" + layout.Pending); err != nil || len(left) > 0 {
		t.Errorf("files remain after the revocation became final: %v, %v", left, err)
	}
	t.Logf("%d crashes, %d of them while the revocation was pending", len(crashes), wasPending)
	if wasPending == 0 {
		t.Error("the revocation was never visible as pending")
	}
}

// TestPendingRevocationOutlivesRequest cancels a submission just as the node accepts its revocation. The node must
// still store the revocation, and show it after a restart.
func TestPendingRevocationOutlivesRequest(t *testing.T) {
	c := ledgertest.Bootstrap(16, 1)
	mem := vfs.NewMem()
	mustInit(t, c, mem)
	clock, leader := &ledgertest.Clock{}, &withholdingLeader{dropped: make(chan struct{}, 1)}
	cfg := nodetest.Config(c, mem, clock)
	cfg.WithOrders(leader.orders)
	ctx, leave := context.WithCancel(t.Context())
	left := make(chan struct{})
	var armed atomic.Bool
	cfg.Now = func() time.Time {
		stack := make([]byte, 1<<12)
		if armed.Load() && bytes.Contains(stack[:runtime.Stack(stack, false)], []byte("(*intake).addRevocation.func")) {
			armed.Store(false)
			leave()
			select {
			case <-left:
			case <-time.After(100 * time.Millisecond): // Submit correctly waits for the write
			}
		}
		return clock.Now()
	}
	n, err := node.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	index, revocation := publishToRevoke(t, n, c, clock)
	leader.on.Store(true)
	armed.Store(true)
	_, err = n.Submit(ctx, revocation)
	close(left)
	if !errors.Is(err, context.Canceled) || armed.Load() {
		t.Fatalf("the cancelled submission returned %v; still armed: %v", err, armed.Load())
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	if n, err = node.Open(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	if !isPending(t, n, index) {
		t.Error("the revocation is not pending")
	}
}

// crash is the file system after a crash at one operation, and whether readers had seen the pending revocation.
type crash struct {
	op      ledgertest.Op
	pending bool
	fs      *vfs.MemFS
}

// verify checks that a visible revocation is still pending or is final, and that the directory passes fsck.
func (x crash) verify(c *ledgertest.Consortium, index uint64) error {
	if err := checkDirectory(x.fs); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	clock := &ledgertest.Clock{}
	clock.Advance(time.Minute)
	n, err := node.Open(ctx, nodetest.Config(c, x.fs, clock))
	if err != nil {
		return err
	}
	since, pending, _ := n.RevocationPending(ctx, index)
	st, err := n.Status(ctx, index)
	switch {
	case err != nil:
	case x.pending && !pending && st.Status != ledger.Revoked:
		err = errors.New("the certificate is valid again: the pending revocation was lost")
	case pending && !since.Before(ledgertest.Start.Add(time.Minute)):
		err = errors.New("the pending revocation has the time of the restart")
	}
	return errors.Join(err, n.Close())
}

// TestDamagedPendingRevocation checks that a damaged revocation file stops the node from starting, and that fsck names
// the file.
func TestDamagedPendingRevocation(t *testing.T) {
	c := ledgertest.Bootstrap(15, 1)
	mem := vfs.NewMem()
	mustInit(t, c, mem)
	index := uint64(3)
	raw := c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: 2}, [][]byte{
		ledgertest.Change(ledger.StatusChange{Action: ledger.Revoke, Scope: ledger.ScopeCertificate,
			Target: ledger.Sum(c.SPKI("device/ACME-1")), LogIndex: &index, Reason: ledger.Superseded}),
	}, "acme-cells/admin-1", "acme-cells/admin-2")
	tx, err := ledger.ParseSubmission(raw, ledger.ForLedger)
	if err != nil {
		t.Fatal(err)
	}
	sound := layout.PendingRevocation{
		Since:      ledger.MillisOf(ledgertest.Start),
		Tx:         raw,
		LogIndexes: layout.EncodeIndexes([]uint64{index}),
	}.Encode()
	name := "node/" + layout.PendingFile(tx.ID)
	if err := durablefs.MkdirAll(mem, "node", "node/"+layout.Pending); err != nil {
		t.Fatal(err)
	}
	open := func(data []byte) (pending bool, err error) {
		if err := durablefs.Replace(mem, name, data); err != nil {
			t.Fatal(err)
		}
		n, err := node.Open(t.Context(), nodetest.Config(c, mem, &ledgertest.Clock{}))
		if err != nil {
			return false, err
		}
		pending = isPending(t, n, index)
		return pending, n.Close()
	}
	for i := range sound {
		damaged := append([]byte{}, sound...)
		damaged[i] ^= 1
		if _, _, err := layout.ParsePendingRevocation(layout.PendingFile(tx.ID), damaged); err == nil {
			t.Fatalf("damage to byte %d is not detected", i)
		}
	}
	damaged := append([]byte{}, sound...)
	damaged[20] ^= 1
	if _, err := open(damaged); err == nil || !strings.Contains(err.Error(), layout.PendingFile(tx.ID)) {
		t.Errorf("opening with a damaged file: %v", err)
	}
	if err := checkDirectory(mem); err == nil || !strings.Contains(err.Error(), layout.PendingFile(tx.ID)) {
		t.Errorf("fsck: %v", err)
	}
	if pending, err := open(sound); !pending || err != nil {
		t.Errorf("pending: %v, %v", pending, err)
	}
	// Two days later, the transaction has expired.
	clock := &ledgertest.Clock{}
	clock.Advance(48 * time.Hour)
	n, err := node.Open(t.Context(), nodetest.Config(c, mem, clock))
	if err != nil {
		t.Fatal(err)
	}
	if isPending(t, n, index) {
		t.Error("an expired revocation is still pending")
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := mem.Stat(name); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the file of an expired revocation remains: %v", err)
	}
}

// TestAllPendingRevocationsAreReloaded checks that the node reloads every pending revocation, although it reads them in
// a different order than they arrived. Pairs of them cover the same certificates, so the capacity check would reject
// the last one.
func TestAllPendingRevocationsAreReloaded(t *testing.T) {
	c := ledgertest.Bootstrap(15, 1)
	mem := vfs.NewMem()
	mustInit(t, c, mem)
	if err := durablefs.MkdirAll(mem, "node", "node/"+layout.Pending); err != nil {
		t.Fatal(err)
	}
	files := map[string][]byte{} // transactions by file name
	for nonce := range uint64(8) {
		raw := c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: nonce}, [][]byte{
			ledgertest.Change(ledger.StatusChange{Action: ledger.Revoke, Scope: ledger.ScopeKey,
				Target: ledger.Hash{1}, Reason: ledger.Superseded}),
		}, "acme-cells/admin-1", "acme-cells/admin-2")
		tx, err := ledger.ParseSubmission(raw, ledger.ForLedger)
		if err != nil {
			t.Fatal(err)
		}
		files["node/"+layout.PendingFile(tx.ID)] = raw
	}
	for i, name := range slices.Sorted(maps.Keys(files)) {
		indexes := make([]uint64, layout.MaxPendingIndexes)
		for k := range indexes {
			indexes[k] = uint64(i%4*layout.MaxPendingIndexes + k)
		}
		err := durablefs.Replace(mem, name, layout.PendingRevocation{
			Since:      ledger.MillisOf(ledgertest.Start),
			Tx:         files[name],
			LogIndexes: layout.EncodeIndexes(indexes),
		}.Encode())
		if err != nil {
			t.Fatal(err)
		}
	}
	n, err := node.Open(t.Context(), nodetest.Config(c, mem, &ledgertest.Clock{}))
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	for _, index := range []uint64{0, 4*layout.MaxPendingIndexes - 1} {
		if !isPending(t, n, index) {
			t.Errorf("log index %d has no pending revocation", index)
		}
	}
}

// TestPendingRevocationWriteFails checks that a revocation is never visible if its write fails, and that the node
// reports the failure.
func TestPendingRevocationWriteFails(t *testing.T) {
	c := ledgertest.Bootstrap(15, 1)
	mem := vfs.NewMem()
	mustInit(t, c, mem)
	clock := &ledgertest.Clock{}
	var broken atomic.Bool
	var once sync.Once
	reached, failed := make(chan struct{}), make(chan struct{})
	hook := &ledgertest.HookFS{FS: mem, Before: func(op ledgertest.Op) error {
		if broken.Load() && strings.Contains(op.Path, layout.Pending+"/") {
			once.Do(func() { close(reached); <-failed })
			return errInjected
		}
		return nil
	}}
	n, err := node.Open(t.Context(), nodetest.Config(c, hook, clock))
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	index, revocation := publishToRevoke(t, n, c, clock)
	broken.Store(true)
	go n.Submit(t.Context(), revocation)
	<-reached // the file system is blocked, so nothing else is written either
	if isPending(t, n, index) {
		t.Error("the revocation is visible before it is durable")
	}
	close(failed)
	if err := n.Failure(t.Context()); !errors.Is(err, errInjected) {
		t.Errorf("got %v, want the injected fault", err)
	}
	if isPending(t, n, index) {
		t.Error("the revocation is visible although its write failed")
	}
}

// TestPendingRevocationByNonFinalKey checks that a revocation stays pending across a restart if its signer was
// registered in a block that is not yet final. The restarted node has only the final state, in which the key is
// unknown. It may learn of a leader before the orderer delivers that block again.
func TestPendingRevocationByNonFinalKey(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	c := &cluster{Cluster: nodetest.NewCluster(t, 16, 4), t: t, ctx: ctx}
	c.Withheld = time.Hour
	c.Start(c.Names()...)
	index := c.submitOne("ca-a", c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: 1},
		[][]byte{ledgertest.Publish(c.C.Device("OTHER-1", "other-cells.example", 0))}, "other-cells/line"))
	c.WaitForSameHeight(ctx)
	c.DropCosignatures(true) // blocks are ordered, and none becomes final
	rotation := c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: 2}, [][]byte{newAdmin(t, c.C)}, "other-cells/admin-1")
	change := ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeCertificate, Target: ledger.Sum(c.C.SPKI("device/OTHER-1")),
		LogIndex: &index, Reason: ledger.Superseded,
	}
	revocation := c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: 3}, [][]byte{ledgertest.Change(change)},
		"other-cells/admin-9")
	pause := time.NewTicker(50 * time.Millisecond)
	defer pause.Stop()
	leader := ""
	for pending := false; !pending; {
		for _, name := range c.Names() {
			if h, err := c.Node(name).Health(ctx); err == nil && h.Orderer.Leader == name {
				leader = name
			}
		}
		if n := c.Node(leader); n != nil {
			// the revocation is refused until the key is registered
			for _, raw := range [][]byte{rotation, revocation} {
				go func() { _, _ = n.Submit(ctx, raw) }()
			}
			pending = isPending(t, n, index)
		}
		select {
		case <-pause.C:
		case <-ctx.Done():
			t.Fatal("the revocation never became pending")
		}
	}
	c.Stop(leader)
	c.Configure = func(_ string, cfg *node.Config) {
		cfg.WithOrders(func(app order.App) order.App { return undelivered{app, ctx} })
	}
	if err := c.TryStart(ctx, leader); err != nil {
		t.Fatal(err)
	}
	for known := false; !known; <-pause.C {
		h, err := c.Node(leader).Health(ctx)
		if err != nil || ctx.Err() != nil {
			t.Fatalf("the member never learned of a leader: %v", err)
		}
		known = h.Orderer.Leader != ""
	}
	c.SetClock(leader, 3*time.Second) // The revocation is now due for another check.
	if err := c.Node(leader).RetryPending(ctx); err != nil {
		t.Fatal(err)
	}
	if !isPending(t, c.Node(leader), index) {
		t.Error("the revocation is no longer pending")
	}
}

// undelivered holds back every block from a node until the test ends.
type undelivered struct {
	order.App
	test context.Context
}

func (u undelivered) Deliver(ctx context.Context, o order.Ordered) (order.Members, error) {
	<-u.test.Done()
	return u.App.Deliver(ctx, o)
}

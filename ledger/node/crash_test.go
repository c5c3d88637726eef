package node_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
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
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/policies"
)

// workload returns a mixed sequence of submissions: single publications, a batch that completes an entry bundle,
// refused operations, a suspension, a resumption, a revocation and a replay.
func workload(c *ledgertest.Consortium) []nodetest.Submission {
	var out []nodetest.Submission
	nonce := uint64(0)
	add := func(ders [][]byte, bodies [][]byte, signers ...string) {
		nonce++
		out = append(out, nodetest.Submission{
			Raw:  c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: nonce}, bodies, signers...),
			DERs: ders,
		})
	}
	publish := func(from, to int) {
		var ders, bodies [][]byte
		for i := from; i < to; i++ {
			der := c.Device(fmt.Sprintf("ACME-%d", i), "acme-cells.example", 0)
			ders, bodies = append(ders, der), append(bodies, ledgertest.Publish(der))
		}
		add(ders, bodies, "acme-cells/line")
	}
	publish(0, 1)
	publish(1, 2)
	publish(2, 240) // completes the first bundle
	publish(240, 241)
	publish(0, 3) // already published
	index := firstIndex
	change := func(a ledger.Action, reason uint64, signers ...string) {
		add(nil, [][]byte{ledgertest.Change(ledger.StatusChange{Action: a, Scope: ledger.ScopeCertificate,
			Target: ledger.Sum(c.SPKI("device/ACME-0")), LogIndex: &index, Reason: reason})}, signers...)
	}
	change(ledger.Suspend, ledger.CertificateHold, "acme-cells/line")
	change(ledger.Resume, ledger.RemoveFromCRL, "acme-cells/admin-1", "acme-cells/admin-2")
	change(ledger.Revoke, ledger.KeyCompromise, "acme-cells/admin-1", "acme-cells/admin-3")
	change(ledger.Resume, ledger.RemoveFromCRL, "acme-cells/admin-1", "acme-cells/admin-3") // refused, but logged
	// a replay returns the earlier result
	out = append(out, out[0])
	publish(241, 244)
	return out
}

// firstIndex is the log index of the first certificate. It follows the genesis block (a transaction, 12 operations and
// an epoch entry) and its own transaction. TestWorkload checks the value.
var firstIndex = uint64(15)

func mustInit(t *testing.T, c *ledgertest.Consortium, fs vfs.FS) {
	t.Helper()
	if err := node.Init(nodetest.Config(c, fs, &ledgertest.Clock{})); err != nil {
		t.Fatal(err)
	}
}

// startSingle runs the only member of a consortium in memory until the test ends.
func startSingle(t *testing.T, c *ledgertest.Consortium) (*node.Member, *ledgertest.Clock) {
	t.Helper()
	fs, clock := vfs.NewMem(), &ledgertest.Clock{}
	mustInit(t, c, fs)
	n, err := node.Open(t.Context(), nodetest.Config(c, fs, clock))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return n, clock
}

func TestWorkload(t *testing.T) {
	c := ledgertest.Bootstrap(1, 1)
	fs := vfs.NewMem()
	mustInit(t, c, fs)
	clock := &ledgertest.Clock{}
	n, err := node.Open(t.Context(), nodetest.Config(c, fs, clock))
	if err != nil {
		t.Fatal(err)
	}
	o := &nodetest.Oracle{C: c}
	err = nodetest.Run(t.Context(), n, workload(c), func(a nodetest.Acked, h ledger.Head) {
		o.Acked = append(o.Acked, a)
		if err := o.See(h); err != nil {
			t.Error(err)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := o.Acked[0].Result.Verdicts[0].LogIndex; got != firstIndex {
		t.Fatalf("the first certificate has log index %d, want %d", got, firstIndex)
	}
	if err := o.Check(t.Context(), n); err != nil {
		t.Fatal(err)
	}
	s, err := n.Status(t.Context(), firstIndex)
	if err != nil || s.Status != ledger.Revoked {
		t.Fatalf("status %v, %v", s.Status, err)
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestCrashEverywhere simulates a crash at every file system operation of the workload. The unsynced data is either
// lost, kept or, for the node's own files, partly kept. Afterwards every acknowledged result must exist, every observed
// checkpoint must be a prefix of the log, and the node must accept new transactions.
func TestCrashEverywhere(t *testing.T) {
	testtier.Soak(t)
	every := ledgertest.Every(23)
	seed := ledgertest.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	c := ledgertest.Bootstrap(2, 1)
	mem := vfs.NewCrashableMem()
	mustInit(t, c, mem)
	var mu sync.Mutex // guards the oracle; acquired after the file system's lock
	o := &nodetest.Oracle{C: c}
	// The hook only copies the disk, and the copies are checked after the workload. A hook that checked them would hold
	// up each write for seconds on a busy machine. The leader would then give up term after term, and never finish.
	type crash struct {
		before ledgertest.Op
		kept   int // percent of the unsynced data
		disk   vfs.FS
		known  *nodetest.Oracle
	}
	var crashes []crash
	hook := &ledgertest.HookFS{FS: mem}
	hook.Before = func(op ledgertest.Op) error {
		// A sample always has the moments at which entries become durable, because nothing may refer to them earlier.
		if op.N%every != 0 && (op.Kind != "sync" || !strings.Contains(op.Path, "/log/")) {
			return nil
		}
		mu.Lock()
		known := o.Clone()
		mu.Unlock()
		ways := []int{0, 100, rng.IntN(100)}
		if strings.Contains(op.Path, "/index") {
			// Pebble 2.1.7 assumes that directory entries persist in order while it rotates its manifest. With a random
			// subset, the marker could survive without the manifest that it names.
			ways = ways[:2]
		}
		for _, kept := range ways {
			disk := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: kept, RNG: rng})
			crashes = append(crashes, crash{before: op, kept: kept, disk: disk, known: known})
		}
		return nil
	}
	n, err := node.Open(t.Context(), nodetest.Config(c, hook, &ledgertest.Clock{}))
	if err != nil {
		t.Fatal(err)
	}
	err = nodetest.Run(t.Context(), n, workload(c), func(a nodetest.Acked, h ledger.Head) {
		mu.Lock()
		defer mu.Unlock()
		o.Acked = append(o.Acked, a)
		if err := o.See(h); err != nil {
			t.Error(err)
		}
	})
	if err := errors.Join(err, n.Close()); err != nil {
		t.Fatal(err)
	}
	for _, crash := range crashes {
		op := crash.before
		if err := checkRecovery(c, crash.disk, crash.known, op.N); err != nil {
			t.Fatalf("crash before step %d (%s %s), %d%% of unsynced data kept: %v",
				op.N, op.Kind, op.Path, crash.kept, err)
		}
	}
	t.Logf("%d steps, %d crashes", hook.Steps(), len(crashes))
}

// checkRecovery opens a node after a crash, and checks it against the oracle and with fsck.
func checkRecovery(c *ledgertest.Consortium, fs vfs.FS, o *nodetest.Oracle, step int) error {
	// The directory must pass fsck even before the node repairs it.
	if err := checkDirectory(fs); err != nil {
		return fmt.Errorf("fsck after the crash: %w", err)
	}
	// The timeout matters only for a node that has lost a block it signed, and would wait forever.
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	clock := &ledgertest.Clock{}
	clock.Advance(time.Minute)
	n, err := node.Open(ctx, nodetest.Config(c, fs, clock))
	if err != nil {
		return fmt.Errorf("opening the node: %w", err)
	}
	err = o.Check(ctx, n)
	if err == nil {
		taken := false
		der := c.Device(fmt.Sprintf("ACME-9%d", step), "acme-cells.example", 0)
		raw := c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: 1 << 40}, [][]byte{ledgertest.Publish(der)},
			"acme-cells/line")
		err = nodetest.Run(ctx, n, []nodetest.Submission{{Raw: raw, DERs: [][]byte{der}}},
			func(a nodetest.Acked, h ledger.Head) {
				taken = true
				o := o.Clone()
				o.Acked = append(o.Acked, a)
				err = errors.Join(o.See(h), o.Check(ctx, n))
			})
		if err == nil && !taken {
			err = errors.New("the node accepts no new transaction")
		}
	}
	return errors.Join(err, n.Close(), checkDirectory(fs))
}

// checkDirectory runs fsck on the directory of a stopped node.
func checkDirectory(fs vfs.FS) error {
	findings, _, err := fsck.Check(fsck.Config{FS: fs, Dir: "node", Engines: policies.NewEngines(),
		Member: "ca-a"})
	for _, f := range findings {
		if !f.Note {
			err = errors.Join(err, errors.New(f.String()))
		}
	}
	return err
}

var errInjected = errors.New("injected fault")

// TestWriteFaults fails each write to the node's own files once, before or after it takes effect. The node must
// acknowledge nothing after the fault, and must have every acknowledged result after a restart.
func TestWriteFaults(t *testing.T) {
	testtier.Slow(t)
	steps := 400
	for _, persisted := range []bool{false, true} {
		stride := ledgertest.Every(17)
		for k := 1; k < steps; k += stride {
			if !faultAt(t, k, persisted) {
				t.Logf("persisted %v: %d steps", persisted, k)
				break
			}
		}
	}
}

// faultAt runs the workload with a fault at the k-th operation outside the index. It returns false if there are fewer
// operations.
func faultAt(t *testing.T, k int, persisted bool) bool {
	t.Helper()
	c := ledgertest.Bootstrap(3, 1)
	mem := vfs.NewMem()
	mustInit(t, c, mem)
	hook := &ledgertest.HookFS{FS: mem}
	count, hit := 0, false
	var opened atomic.Bool
	fault := func(op ledgertest.Op) error {
		// Pebble exits the process if a write fails, and so does Raft if it cannot store a new term.
		// TestCrashEverywhere covers those cases.
		if strings.Contains(op.Path, "/index") || strings.HasSuffix(op.Path, "raft.db") && !opened.Load() {
			return nil
		}
		if count++; count == k {
			hit = true
			return errInjected
		}
		return nil
	}
	if persisted {
		hook.After = fault
	} else {
		hook.Before = fault
	}
	o := &nodetest.Oracle{C: c}
	n, err := node.Open(t.Context(), nodetest.Config(c, hook, &ledgertest.Clock{}))
	if err == nil {
		opened.Store(true)
		_ = nodetest.Run(t.Context(), n, workload(c)[:4], func(a nodetest.Acked, h ledger.Head) {
			o.Acked = append(o.Acked, a)
			if err := o.See(h); err != nil {
				t.Error(err)
			}
		})
		_ = n.Close() // a failed node may return an error
	}
	if err := checkRecovery(c, mem, o, k); err != nil {
		t.Errorf("fault at step %d, persisted %v: %v", k, persisted, err)
	}
	return hit
}

// TestFailureReportsDiskError checks that Failure returns a disk error once it has occurred, and nil before.
func TestFailureReportsDiskError(t *testing.T) {
	c := ledgertest.Bootstrap(12, 1)
	mem := vfs.NewMem()
	mustInit(t, c, mem)
	var broken atomic.Bool
	hook := &ledgertest.HookFS{FS: mem, Before: func(op ledgertest.Op) error {
		if broken.Load() && strings.HasSuffix(op.Path, "signer") {
			return errInjected
		}
		return nil
	}}
	n, err := node.Open(t.Context(), nodetest.Config(c, hook, &ledgertest.Clock{}))
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	over, cancel := context.WithCancel(t.Context())
	cancel()
	if err := n.Failure(over); err != nil {
		t.Errorf("a healthy node reports a failure: %v", err)
	}
	broken.Store(true)
	if _, err := n.Submit(t.Context(), workload(c)[0].Raw); err == nil {
		t.Error("the node acknowledged a transaction without a cosignature")
	}
	if err := n.Failure(t.Context()); !errors.Is(err, errInjected) {
		t.Errorf("got %v, want the injected fault", err)
	}
}

// TestDiskHangs checks that a blocked write shows in the node's health, and that clients can still time out. The
// waiting submission is acknowledged when the write returns.
func TestDiskHangs(t *testing.T) {
	testtier.Soak(t)
	c := ledgertest.Bootstrap(12, 1)
	mem := vfs.NewMem()
	mustInit(t, c, mem)
	var hangs atomic.Bool
	reached, release := make(chan struct{}), make(chan struct{})
	hook := &ledgertest.HookFS{FS: mem, Before: func(op ledgertest.Op) error {
		if strings.HasSuffix(op.Path, "signer") && hangs.CompareAndSwap(true, false) {
			close(reached)
			<-release
		}
		return nil
	}}
	n, err := node.Open(t.Context(), nodetest.Config(c, hook, &ledgertest.Clock{}))
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	hangs.Store(true)
	reported := make(chan error, 1)
	go func() {
		_, err := n.Submit(t.Context(), workload(c)[0].Raw)
		reported <- err
	}()
	<-reached
	h, err := n.Health(t.Context())
	if err != nil || h.OK || !strings.Contains(h.Error, "has not responded") {
		t.Errorf("health: %+v, %v", h, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if _, err := n.Submit(ctx, workload(c)[1].Raw); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a submission with a deadline: %v", err)
	}
	close(release)
	if err := <-reported; err != nil {
		t.Errorf("the submission that waited: %v", err)
	}
	if h, err := n.Health(t.Context()); err != nil || !h.OK {
		t.Errorf("health afterwards: %+v, %v", h, err)
	}
}

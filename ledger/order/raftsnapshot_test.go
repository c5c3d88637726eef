package order_test

import (
	"context"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/order/ordertest"
)

// TestRaftSnapshotKeepsPendingBlocks checks that a snapshot contains the delivered blocks that are not final. After a
// restart, each member must redeliver them and build on them.
func TestRaftSnapshotKeepsPendingBlocks(t *testing.T) {
	c := newRaftCluster(t, 1<<20)
	for _, n := range c.names {
		c.apps[n].Lag = 3
	}
	c.start(c.names...)
	for range 5 {
		c.order("ca-a")
	}
	for _, n := range c.names {
		if err := order.Snapshot(c.engine(n)); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range c.names {
		c.stop(n)
	}
	c.start(c.names...)
	c.order("ca-b")
	for _, n := range c.names {
		if h := c.apps[n].Last().Height; h < 3 {
			t.Errorf("%s: height %d is final", n, h)
		}
	}
	c.checkSameSequence()
}

// TestRaftCompactsEntriesWithoutBlocks checks that the log is compacted even if its committed entries contain no block.
func TestRaftCompactsEntriesWithoutBlocks(t *testing.T) {
	c := newRaftCluster(t, 4)
	c.start("ca-a")
	as, header := c.impersonate("ca-b", "ca-a")
	last, term := uint64(1), uint64(1) // the initial configuration entry
	for _, kind := range []raft.Log{
		{Type: raft.LogNoop},
		{Type: raft.LogConfiguration, Data: c.initialConfiguration()},
	} {
		before := last
		for range 4 {
			a := raft.AppendEntriesRequest{
				RPCHeader: header, Term: 2, PrevLogEntry: last, PrevLogTerm: term, Entries: noops(last+1, 2, 8),
				LeaderCommitIndex: 1 << 40,
			}
			for _, e := range a.Entries {
				e.Type, e.Data = kind.Type, kind.Data
			}
			if err := as.AppendEntries("ca-a", "ca-a", &a, new(raft.AppendEntriesResponse)); err != nil {
				t.Fatal(err)
			}
			last, term = last+8, 2
		}
		soon, cancel := context.WithTimeout(c.ctx, 20*time.Second)
		compacted := func() bool {
			_ = order.Snapshot(c.engine("ca-a")) // this fails until an entry is applied
			first, err := order.FirstIndex(c.engine("ca-a"))
			return err == nil && first > before+8
		}
		if poll(soon, compacted) != nil {
			t.Errorf("entries of type %d are never compacted", kind.Type)
		}
		cancel()
	}
}

// TestRaftCompactsByBytes checks that a log of large entries keeps only the last two intervals between snapshots.
func TestRaftCompactsByBytes(t *testing.T) {
	testtier.Soak(t)
	c := newRaftCluster(t, 1<<20)
	// Large blocks are slow under the race detector. Each copy that is sent again would add bytes to the log.
	c.heartbeat = time.Second
	c.blockTime = 10 * time.Second
	c.start(c.names...)
	c.leader()
	bodies := slices.Repeat([][]byte{make([]byte, 8<<10)}, 56)
	var end []uint64 // for each interval, an index shortly after its end
	for size := 0; size < 9*order.SnapshotBytes/2; c.nonce++ {
		raw := c.apps["ca-a"].C.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: c.nonce}, bodies, "acme-cells/admin-1")
		c.orderTx(ordertest.Item(raw), testkit.Must(ledger.ParseSubmission(raw, ledger.ForLedger)).ID, "ca-a", c.names)
		if size += len(raw); size > len(end)*order.SnapshotBytes+5*order.SnapshotBytes/4 {
			end = append(end, order.Applied(c.engine("ca-a")))
		}
	}
	for _, name := range c.names {
		e := c.engine(name)
		var first uint64
		// The first snapshot that drops entries is the third, and the fourth drops the second interval.
		if err := poll(c.ctx, func() bool {
			first = testkit.Must(order.FirstIndex(e))
			return first > end[0]
		}); err != nil || first > end[1] {
			t.Errorf("the log of %s starts at %d, and the intervals end near %d: %v", name, first, end, err)
		}
	}
}

// TestRaftSnapshotsByBytes checks that a few large entries cause a snapshot, so that a restart need not read them.
func TestRaftSnapshotsByBytes(t *testing.T) {
	c := newRaftCluster(t, 1<<20)
	c.start(c.names...)
	taken := func() bool {
		names, _ := filepath.Glob(filepath.Join(c.dirs["ca-a"], "snapshots", "*", "meta.json"))
		return len(names) > 0
	}
	bodies := slices.Repeat([][]byte{make([]byte, 8<<10)}, 56)
	for size := 0; size < order.SnapshotBytes; c.nonce++ {
		if size < order.SnapshotBytes/2 && taken() {
			t.Fatalf("%d bytes have caused a snapshot", size)
		}
		raw := c.apps["ca-a"].C.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: c.nonce}, bodies, "acme-cells/admin-1")
		c.orderTx(ordertest.Item(raw), testkit.Must(ledger.ParseSubmission(raw, ledger.ForLedger)).ID, "ca-a", c.names)
		size += len(raw)
	}
	if err := poll(c.ctx, taken); err != nil {
		t.Fatalf("there is no snapshot: %v", err)
	}
}

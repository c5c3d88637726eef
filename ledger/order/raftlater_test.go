package order_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/order/ordertest"
)

// TestRaftKeepsForANewerBuild checks that an engine takes no snapshot after a block that its build cannot execute,
// because the snapshot would lack that block. A newer build must then deliver all later blocks from the engine's own
// log.
func TestRaftKeepsForANewerBuild(t *testing.T) {
	c := newRaftCluster(t, 1<<20) // only the test triggers snapshots
	const old = "ca-c"
	var later atomic.Bool
	c.apps[old].Before = func(_ context.Context, call string) error {
		if call == "deliver" && later.Load() {
			return order.ErrLater
		}
		return nil
	}
	c.apps[old].unfit.Store(true) // a node with an old build does not lead
	c.start(c.names...)
	c.order("ca-a")
	if err := poll(c.ctx, func() bool { return c.leader() != old }); err != nil {
		t.Fatal("the unfit member leads")
	}
	if err := order.Snapshot(c.engine(old)); err != nil {
		t.Fatal(err)
	}
	later.Store(true)
	var last uint64
	for range 6 {
		c.nonce++
		raw, id := ordertest.Tx(c.apps["ca-a"].C, c.nonce)
		err := poll(c.ctx, func() bool {
			err := c.engine("ca-a").Submit(c.ctx, raw)
			return !errors.Is(err, order.ErrBusy)
		})
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range []string{"ca-a", "ca-b"} {
			if err := c.apps[n].Wait(c.ctx, ordertest.Seen(id)); err != nil {
				t.Fatal(err)
			}
		}
		last++
	}
	// The blocks are committed, so the old member has them once it has applied the same index.
	err := poll(c.ctx, func() bool { return order.Applied(c.engine(old)) >= order.Applied(c.engine("ca-a")) })
	if err != nil {
		t.Fatal(err)
	}
	// the library does not wrap errors
	if err := order.Snapshot(c.engine(old)); err == nil || !strings.Contains(err.Error(), order.ErrLater.Error()) {
		t.Errorf("got %v, want ErrLater from the snapshot", err)
	}
	before := len(c.apps[old].Delivered())
	c.stop(old)
	c.start(old) // the newer build
	c.order("ca-a")
	if got := len(c.apps[old].Delivered()); uint64(got) < uint64(before)+last || c.apps[old].Fetched > 0 {
		t.Errorf("%d blocks delivered, %d before, %d fetches", got, before, c.apps[old].Fetched)
	}
	c.checkSameSequence()
}

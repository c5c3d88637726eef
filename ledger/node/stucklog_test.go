package node_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/order"
)

// idler is a leader that sends heartbeats but orders nothing while idle is set.
type idler struct {
	order.App
	idle *atomic.Bool
}

func (i idler) Assemble(
	ctx context.Context, prev order.Ref, view uint64, txs order.Source,
) ([]byte, order.Ref, error) {
	return i.App.Assemble(ctx, prev, view, func(check order.Check) ([]order.Item, error) {
		block, err := txs(check)
		if i.idle.Load() {
			return nil, err
		}
		return block, err
	})
}

// newIdleCluster returns a cluster of four, and for each member a flag that stops it from ordering in any log.
func newIdleCluster(t *testing.T, configure func(*node.Config)) (*byzantineCluster, map[string]*atomic.Bool) {
	idle := map[string]*atomic.Bool{}
	for _, name := range ledgertest.Bootstrap(11, 4).Set.Members {
		idle[name.Name] = new(atomic.Bool)
	}
	return newByzantineCluster(t, func(name string, cfg *node.Config) {
		cfg.WithOrders(func(app order.App) order.App { return idler{app, idle[name]} })
		configure(cfg)
	}), idle
}

// speedUpClocks runs all members' clocks at four times the normal speed until ctx ends. They never run faster, so that
// the times that peers have reported stay accurate enough.
func (c *cluster) speedUpClocks(ctx context.Context) {
	step := time.NewTicker(50 * time.Millisecond)
	defer step.Stop()
	for ahead := time.Duration(0); ; ahead += 150 * time.Millisecond {
		for _, name := range c.Names() {
			c.SetClock(name, ahead)
		}
		select {
		case <-step.C:
		case <-ctx.Done():
			return
		}
	}
}

// TestStalledLogIsSealed has the leader accept transactions but order none, and keeps the others from leading.
// After StuckAfter, they must open the next log and finalise the waiting transactions. An idle
// leader leaves no evidence, so no member is accused.
func TestStalledLogIsSealed(t *testing.T) {
	testtier.Soak(t)
	// The transactions are already old when the next log opens, so StuckAfter must allow for several elections and a
	// block on a busy machine.
	c, idle := newIdleCluster(t, func(cfg *node.Config) {
		cfg.StuckAfter, cfg.OpenAfter, cfg.Heartbeat = 10*time.Second, time.Minute, time.Second
	})
	for _, name := range c.Names() {
		c.publish(name, 2)
	}
	c.WaitForSameHeight(c.ctx)
	leader := c.pinLeader()
	receipts := c.receipts("ca-a")
	idle[leader].Store(true)
	type done struct {
		name string
		s    nodetest.Submission
		res  ledger.Result
		err  error
	}
	answers := make(chan done, 3)
	honest := c.except(leader)
	for _, name := range honest {
		s := c.tx(2)
		go func() {
			res, err := c.Submit(c.ctx, name, s.Raw)
			answers <- done{name, s, res, err}
		}()
	}
	// A transaction counts as waiting after 10 s. Together with StuckAfter, that is about 5 s of real time.
	soon, cancel := context.WithTimeout(c.ctx, 45*time.Second)
	defer cancel()
	fast, slow := context.WithCancel(soon)
	defer slow()
	go c.speedUpClocks(fast)
	c.awaitLogContext(soon, 1, honest...)
	slow()
	idle[leader].Store(false)
	for range honest {
		a := <-answers
		if a.err != nil {
			t.Fatalf("%s: %v", a.name, a.err)
		}
		c.recordAck(a.name, a.s, a.res)
	}
	c.awaitLog(1, leader)
	for _, name := range c.Names() {
		c.publish(name, 1)
		h, err := c.Node(name).Health(c.ctx)
		if err != nil || h.Diverged != "" || h.Recovery.Log != 1 || len(h.Recovery.Dishonest) > 0 {
			t.Errorf("%s: %+v, %v", name, h, err)
		}
	}
	for _, r := range receipts {
		if _, err := verifyReceipt(c.C.Set.Policy(0), r); err != nil {
			t.Errorf("a receipt of log 0: %v", err)
		}
	}
	c.checkNoEvidence()
	c.Check(c.ctx, c.oracle)
}

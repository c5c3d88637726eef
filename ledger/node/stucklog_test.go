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

// TestStalledLogIsSealed has every leader accept transactions but order none. After StuckAfter, the members must open
// another log, and finalise the waiting transactions. An idle leader leaves no evidence, so no member is accused.
//
// A busy machine can stall a log too, so the test expects no particular number of logs.
func TestStalledLogIsSealed(t *testing.T) {
	testtier.Soak(t)
	c, idle := newIdleCluster(t, func(cfg *node.Config) {
		cfg.StuckAfter, cfg.OpenAfter, cfg.Heartbeat = 20*time.Second, time.Minute, time.Second
		cfg.Tick, cfg.MLDSAKeys = time.Second, nil // A member that waits resends its cosignature at every tick.
	})
	c.publish("ca-a", 2)
	c.WaitForSameHeight(c.ctx)
	receipts, stalled := c.receipts("ca-a"), c.health("ca-a").Recovery.Log
	for _, flag := range idle {
		flag.Store(true)
	}
	type done struct {
		name string
		s    nodetest.Submission
		res  ledger.Result
		err  error
	}
	answers := make(chan done, 3)
	senders := c.Names()[:3]
	for _, name := range senders {
		s := c.tx(2)
		go func() {
			res, err := c.Submit(c.ctx, name, s.Raw)
			answers <- done{name, s, res, err}
		}()
	}
	c.awaitLog(stalled+1, c.Names()...)
	for _, flag := range idle {
		flag.Store(false)
	}
	for range senders {
		a := <-answers
		if a.err != nil {
			t.Fatalf("%s: %v", a.name, a.err)
		}
		c.recordAck(a.name, a.s, a.res)
	}
	for _, name := range c.Names() {
		c.publish(name, 1)
		h, err := c.Node(name).Health(c.ctx)
		if err != nil || h.Diverged != "" || len(h.Recovery.Dishonest) > 0 {
			t.Errorf("%s: %+v, %v", name, h, err)
		}
	}
	for _, r := range receipts {
		if _, err := verifyReceipt(c.C.Set.Policy(stalled), r); err != nil {
			t.Errorf("a receipt of the stalled log: %v", err)
		}
	}
	c.checkNoEvidence()
	c.Check(c.ctx, c.oracle)
}

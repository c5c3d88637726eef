package node_test

import (
	"context"
	"slices"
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

// idler is a member that may lead, heartbeats and all, and order nothing of what it takes.
type idler struct {
	order.App
	idle *atomic.Bool
}

func (i idler) Assemble(ctx context.Context, prev order.Ref, view uint64, txs [][]byte) ([]byte, order.Ref, error) {
	if i.idle.Load() {
		return nil, order.Ref{}, order.ErrNothing
	}
	return i.App.Assemble(ctx, prev, view, txs)
}

// newIdle is a cluster of four of whom any may be told to lead and order nothing, in every log, as long as it lives.
func newIdle(t *testing.T, configure func(*node.Config)) (*accountable, map[string]*atomic.Bool) {
	idle := map[string]*atomic.Bool{}
	for _, name := range ledgertest.Found(11, 4).Set.Members {
		idle[name.Name] = new(atomic.Bool)
	}
	return newEquivocal(t, func(name string, cfg *node.Config) {
		cfg.WithOrders(func(app order.App) order.App { return idler{app, idle[name]} })
		configure(cfg)
	}), idle
}

// hurry has everybody's clock run four times as fast until ctx ends, and no faster on a busy machine: what peers said
// of their clocks stays true enough.
func (c *cluster) hurry(ctx context.Context) {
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

// TestStandsStill: the leader keeps its leadership, takes transactions and orders none. After StuckAfter of that the
// others seal the log, the next one opens, under another leader, and what waited is final there. Nobody is accused:
// that nothing is ordered proves nothing.
func TestStandsStill(t *testing.T) {
	testtier.Soak(t)
	// Of the next log it is true as well that what waits there is old: StuckAfter is several elections' time, and all
	// that a busy machine needs for a block.
	c, idle := newIdle(t, func(cfg *node.Config) {
		cfg.StuckAfter, cfg.OpenAfter, cfg.Heartbeat = 10*time.Second, time.Minute, time.Second
	})
	for _, name := range c.Names() {
		c.publish(name, 2)
	}
	c.WaitForSameHeight(c.ctx)
	leader := c.reigns()
	receipts := c.receipts("ca-a")
	idle[leader].Store(true)
	type done struct {
		name string
		s    nodetest.Submission
		res  ledger.Result
		err  error
	}
	answers := make(chan done, 3)
	honest := c.but(leader)
	for _, name := range honest {
		s := c.tx(2)
		go func() {
			res, err := c.Submit(c.ctx, name, s.Raw)
			answers <- done{name, s, res, err}
		}()
	}
	// A transaction counts as waiting after 10 s. With StuckAfter that takes some five seconds of a hurried clock.
	soon, cancel := context.WithTimeout(c.ctx, 45*time.Second)
	defer cancel()
	hurried, slow := context.WithCancel(soon)
	defer slow()
	go c.hurry(hurried)
	c.inLogBy(soon, 1, honest...)
	slow()
	for range honest {
		a := <-answers
		if a.err != nil {
			t.Fatalf("%s: %v", a.name, a.err)
		}
		c.acknowledged(a.name, a.s, a.res)
	}
	c.inLog(1, leader)
	for _, name := range c.Names() {
		c.publish(name, 1)
		h, err := c.Node(name).Health(c.ctx)
		if err != nil || h.Diverged != "" || h.Recovery.Log != 1 || len(h.Recovery.Dishonest) > 0 {
			t.Errorf("%s: %+v, %v", name, h, err)
		}
	}
	// So many pass it over that the rest, itself included, elect nobody. Who saw nobody lead, neither when it wanted
	// the log sealed nor when that was over, passes over nobody.
	passed := 0
	for _, name := range honest {
		switch out := c.Node(name).Outgoing(); {
		case slices.Equal(out, []string{leader}):
			passed++
		case len(out) > 0:
			t.Errorf("%s passes over %v, not %s", name, out, leader)
		}
	}
	switch passed {
	case 0:
		t.Fatalf("nobody passes over %s", leader)
	case 1: // the machine was too busy for heartbeats: it may be elected again, and nothing more is promised
		return
	}
	// Who leads now may stop; the one that orders nothing is not elected.
	c.Node(c.leader()).HandOver()
	for _, name := range honest {
		c.publish(name, 1)
	}
	if now := c.leader(); now == leader {
		t.Errorf("%s leads again", now)
	}
	for _, r := range receipts {
		if _, err := verifyReceipt(c.C.Set.Policy(0), r); err != nil {
			t.Errorf("a receipt of log 0: %v", err)
		}
	}
	c.nobodyAccused()
	c.Check(c.ctx, c.oracle)
}

package node_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
)

// TestClockSetBack sets the clock back by 50 minutes between two starts. The node must keep serving its log, and
// submissions must wait until the clock has caught up.
func TestClockSetBack(t *testing.T) {
	c := ledgertest.Bootstrap(4, 1)
	fs := vfs.NewMem()
	mustInit(t, c, fs)
	ahead := &ledgertest.Clock{}
	ahead.Advance(50 * time.Minute) // the workload's transactions expire after an hour
	n, err := node.Open(t.Context(), nodetest.Config(c, fs, ahead))
	if err != nil {
		t.Fatal(err)
	}
	work := workload(c)
	first, err := n.Submit(t.Context(), work[0].Raw)
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	clock := &ledgertest.Clock{}
	cfg := nodetest.Config(c, fs, clock)
	cfg.Tick = time.Millisecond
	if n, err = node.Open(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	if got, err := n.Result(t.Context(), first.ID); err != nil || got.LogIndex != first.LogIndex {
		t.Fatalf("%+v, %v", got, err)
	}
	h, err := n.Health(t.Context())
	if err != nil || h.OK || h.Error == "" {
		t.Fatalf("the node is healthy with a clock 50 minutes behind: %+v, %v", h, err)
	}
	if err := n.Propose(t.Context(), work[1].Raw); !errors.Is(err, node.ErrNotNow) {
		t.Fatalf("proposing with a slow clock: %v", err)
	}
	short, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { _, err := n.Submit(short, work[1].Raw); done <- err }()
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Fatalf("submitting with a slow clock: %v", err)
	}
	clock.Advance(50 * time.Minute)
	if err := n.Propose(t.Context(), work[1].Raw); err != nil {
		t.Fatalf("proposing with a clock that has caught up: %v", err)
	}
	if _, err := n.Submit(t.Context(), work[1].Raw); err != nil {
		t.Fatal(err)
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestRestartBeforeFirstSignature checks that a genesis member can restart if it has stored final blocks but, because
// of a slow clock, has never signed.
func TestRestartBeforeFirstSignature(t *testing.T) {
	t.Parallel()
	c := &cluster{Cluster: nodetest.NewCluster(t, 31, 4), t: t, ctx: testContext(t)}
	c.oracle = &nodetest.Oracle{C: c.C}
	c.SetClock("ca-d", -time.Minute)
	c.Start(c.Names()...)
	c.Stop("ca-d")
	c.SetClock("ca-d", 0)
	c.Start("ca-d")
	c.publish("ca-d", 1)
}

// TestBusyNodeStillTicks checks that a node under constant load still handles ticks, and can be closed.
func TestBusyNodeStillTicks(t *testing.T) {
	c := ledgertest.Bootstrap(4, 1)
	fs := vfs.NewMem()
	mustInit(t, c, fs)
	cfg := nodetest.Config(c, fs, &ledgertest.Clock{})
	cfg.Tick = time.Millisecond
	n, err := node.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var asking sync.WaitGroup
	for range 32 {
		asking.Go(func() {
			for n.Occupy(ctx) == nil {
			}
		})
	}
	for i := range 100 {
		select {
		case <-n.Ticked():
		case <-ctx.Done():
			t.Fatalf("the node handled only %d ticks in a minute", i)
		}
	}
	if err := n.Close(); err != nil {
		t.Error(err)
	}
	asking.Wait()
}

package node_test

import (
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/nodetest"
)

// TestRejoinedVotes: a member that was wiped and is back is as good as any other: with it and without another one,
// blocks are voted for.
func TestRejoinedVotes(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	c := newAccountable(t, 41)
	c.publish("ca-a", 2)
	c.Stop("ca-d")
	c.Wipe("ca-d")
	c.Start("ca-d")
	c.publish("ca-b", 1)
	c.WaitForSameHeight(c.ctx)
	c.well("ca-d") // it has the orderer's log back too
	c.Stop("ca-a")
	c.publish("ca-d", 1)
	c.publish("ca-b", 1)
}

// TestRejoinedIsNeeded: the same where no block is final without it. It was stopped while blocks were ordered that
// lacked its vote alone.
func TestRejoinedIsNeeded(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	c := &cluster{Cluster: nodetest.NewGovernedCluster(t, 42, 3), t: t, ctx: patience(t)}
	c.oracle = &nodetest.Oracle{C: c.C}
	c.Start(c.Names()...)
	c.publish("ca-a", 2)
	c.Stop("ca-c")
	waits := make(chan error)
	tx := c.tx(1).Raw
	go func() {
		_, err := c.Submit(c.ctx, "ca-a", tx)
		waits <- err
	}()
	c.Wipe("ca-c")
	c.Start("ca-c")
	if err := <-waits; err != nil {
		t.Fatal(err)
	}
	c.publish("ca-c", 1)
	c.publish("ca-b", 1)
}

package node_test

import (
	"sync/atomic"
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/order"
)

// TestMemberStartsInEmptyLog checks that a member can start while the newest log has no block yet. The member was down
// when the others opened that log, so no entry contains the opening. It must learn the opening from its peers, and is
// then needed for a quorum.
func TestMemberStartsInEmptyLog(t *testing.T) {
	testtier.Soak(t)
	var still atomic.Bool // while set, no block is proposed in any log after the first
	engines := map[string]*atomic.Int64{"ca-a": {}, "ca-b": {}, "ca-c": {}, "ca-d": {}}
	c := newByzantineCluster(t, func(name string, cfg *node.Config) {
		cfg.WithOrders(func(app order.App) order.App {
			if engines[name].Add(1) == 1 {
				return app
			}
			return idler{app, &still}
		})
	})
	still.Store(true)
	c.publish("ca-a", 2)
	c.WaitForSameHeight(c.ctx)
	leader := c.pinLeader()
	honest := c.except(leader)
	away := honest[2]
	c.Stop(away)
	c.publish(honest[0], 1)
	c.liars[leader].lie(honest[1])
	s := c.tx(1)
	done := make(chan error, 1)
	go func() {
		_, err := c.Submit(c.ctx, honest[0], s.Raw)
		done <- err
	}()
	c.awaitLog(1, c.except(away)...)
	c.BlockExchangeWith(away, true) // Otherwise a peer might send the opening before the member needs it.
	c.Start(away)
	c.BlockExchangeWith(away, false)
	still.Store(false)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	c.awaitLog(1, away)
	c.Stop(leader)
	c.publish(away, 1)
	c.Start(leader)
	c.Check(c.ctx, c.oracle)
}

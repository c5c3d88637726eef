package node_test

import (
	"sync/atomic"
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/order"
)

// TestStartsBetweenTwoLogs: a member is away when the others seal the log and open the next, in which there is no block
// yet. What it catches up with is cosigned in that log, and how it opened no leaf tells. It starts, is told, and is
// needed for the next quorum.
func TestStartsBetweenTwoLogs(t *testing.T) {
	testtier.Soak(t)
	var still atomic.Bool // nobody makes a block in any log but the first
	engines := map[string]*atomic.Int64{"ca-a": {}, "ca-b": {}, "ca-c": {}, "ca-d": {}}
	c := newEquivocal(t, func(name string, cfg *node.Config) {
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
	leader := c.reigns()
	honest := c.but(leader)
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
	c.inLog(1, c.but(away)...)
	c.Start(away)
	still.Store(false)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	c.inLog(1, away)
	c.Stop(leader)
	c.publish(away, 1)
	c.Start(leader)
	c.Check(c.ctx, c.oracle)
}

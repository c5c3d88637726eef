package node_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
)

// TestMemberCatchesUpWithoutOrderer partitions one member from the other orderers, as a dishonest leader could. The
// member must notice that it lags, and fetch the final blocks from its peers.
func TestMemberCatchesUpWithoutOrderer(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	ctx := testContext(t)
	c := &cluster{Cluster: nodetest.NewCluster(t, 21, 4), t: t, ctx: ctx}
	c.oracle = &nodetest.Oracle{C: c.C}
	const victim = "ca-d"
	var silent atomic.Bool
	c.Configure = func(name string, cfg *node.Config) {
		cfg.WithDial(func(
			_ uint64, dial func(context.Context, string) (net.Conn, error),
		) func(context.Context, string) (net.Conn, error) {
			return func(ctx context.Context, member string) (net.Conn, error) {
				if silent.Load() && (name == victim || member == victim) {
					return nil, errors.New("silence")
				}
				conn, err := dial(ctx, member)
				if err != nil {
					return nil, err
				}
				return mutedConn{conn, &silent, name == victim || member == victim}, nil
			}
		})
	}
	c.Start(c.Names()...)
	c.publish("ca-a", 2)
	height := c.WaitForSameHeight(ctx)
	silent.Store(true)
	c.publish("ca-a", 2)
	fast, slow := context.WithCancel(ctx)
	defer slow()
	go c.speedUpClocks(fast)
	c.awaitHeight(victim, "the others' height", func(h uint64) bool { return h > height })
	slow()
	silent.Store(false)
	c.WaitForSameHeight(ctx)
	c.publish(victim, 1)
	c.checkNoEvidence()
}

// mutedConn is a connection whose writes fail while silent is set.
type mutedConn struct {
	net.Conn
	silent *atomic.Bool
	it     bool
}

func (h mutedConn) Write(p []byte) (int, error) {
	if h.it && h.silent.Load() {
		return 0, errors.New("silence")
	}
	return h.Conn.Write(p)
}

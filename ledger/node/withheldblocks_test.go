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

// TestKeptBack: the orderers of the others are silent towards one member, as a dishonest leader may be.
// It hears that the others are further, and gets what is final from them.
func TestKeptBack(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	ctx := patience(t)
	c := &cluster{Cluster: nodetest.NewCluster(t, 21, 4), t: t, ctx: ctx}
	c.oracle = &nodetest.Oracle{C: c.C}
	const victim = "ca-d"
	var silent atomic.Bool
	c.Configure = func(name string, cfg *node.Config) {
		cfg.WithDial(func(_ uint64, dial func(context.Context, string) (net.Conn, error)) func(context.Context, string) (net.Conn, error) {
			return func(ctx context.Context, member string) (net.Conn, error) {
				if silent.Load() && (name == victim || member == victim) {
					return nil, errors.New("silence")
				}
				conn, err := dial(ctx, member)
				if err != nil {
					return nil, err
				}
				return hush{conn, &silent, name == victim || member == victim}, nil
			}
		})
	}
	c.Start(c.Names()...)
	c.publish("ca-a", 2)
	height := c.WaitForSameHeight(ctx)
	silent.Store(true)
	c.publish("ca-a", 2)
	hurried, slow := context.WithCancel(ctx)
	defer slow()
	go c.hurry(hurried)
	c.await(victim, "what the others have", func(h uint64) bool { return h > height })
	slow()
	silent.Store(false)
	c.WaitForSameHeight(ctx)
	c.publish(victim, 1)
	c.nobodyAccused()
}

// hush is a connection that says nothing any more when it is told to.
type hush struct {
	net.Conn
	silent *atomic.Bool
	it     bool
}

func (h hush) Write(p []byte) (int, error) {
	if h.it && h.silent.Load() {
		return 0, errors.New("silence")
	}
	return h.Conn.Write(p)
}

package node_test

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"

	"github.com/quorate-pki/quorate/ledger/node"
)

// throne is whose log 0 is for good, once it is somebody's. On a busy machine a leader misses heartbeats and another is
// elected, who neither lies nor idles: a test of what becomes of a dishonest leader would wait for nothing.
type throne struct{ of atomic.Pointer[string] }

// courtier is a member's connection to another one's orderer. Only who leads and who wants to lead writes to it.
type courtier struct {
	net.Conn
	name   string
	throne *throne
}

func (c courtier) Write(p []byte) (int, error) {
	if of := c.throne.of.Load(); of != nil && *of != c.name {
		return 0, fmt.Errorf("nobody but %s leads", *of)
	}
	return c.Conn.Write(p)
}

// guard has a member heed the throne.
func (t *throne) guard(name string, cfg *node.Config) {
	cfg.WithDial(func(log uint64, dial func(context.Context, string) (net.Conn, error)) func(context.Context, string) (net.Conn, error) {
		return func(ctx context.Context, member string) (net.Conn, error) {
			conn, err := dial(ctx, member)
			if err != nil || log > 0 {
				return conn, err
			}
			return courtier{conn, name, t}, nil
		}
	})
}

// reigns has who leads log 0 now lead it for good: when it loses its leadership for a moment, it is elected again.
func (c *cluster) reigns() string {
	c.t.Helper()
	for {
		leader := c.leader()
		c.throne.of.Store(&leader)
		if c.follow(leader) {
			return leader
		}
		c.throne.of.Store(nil) // another was elected meanwhile, and may have what this one lacks
	}
}

// abdicates has anybody lead again.
func (c *cluster) abdicates() { c.throne.of.Store(nil) }

// follow reports whether all running members have the same leader.
func (c *cluster) follow(leader string) bool {
	for _, name := range c.Running() {
		if h, err := c.Node(name).Health(c.ctx); err != nil || h.Orderer.Leader != leader {
			return false
		}
	}
	return true
}

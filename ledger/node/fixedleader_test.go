package node_test

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"

	"github.com/quorate-pki/quorate/ledger/node"
)

// leaderPin fixes the leader of log 0. On a busy machine, a dishonest leader could otherwise miss heartbeats and be
// replaced before the test has observed its behaviour.
type leaderPin struct{ of atomic.Pointer[string] }

// pinnedConn is a connection to another member's orderer. Only leaders and candidates write to it, so it rejects writes
// from all members but the pinned one.
type pinnedConn struct {
	net.Conn
	name string
	pin  *leaderPin
}

func (c pinnedConn) Write(p []byte) (int, error) {
	if of := c.pin.of.Load(); of != nil && *of != c.name {
		return 0, fmt.Errorf("only %s may lead", *of)
	}
	return c.Conn.Write(p)
}

// configure makes a member respect the pin.
func (t *leaderPin) configure(name string, cfg *node.Config) {
	cfg.WithDial(func(
		log uint64, dial func(context.Context, string) (net.Conn, error),
	) func(context.Context, string) (net.Conn, error) {
		return func(ctx context.Context, member string) (net.Conn, error) {
			conn, err := dial(ctx, member)
			if err != nil || log > 0 {
				return conn, err
			}
			return pinnedConn{conn, name, t}, nil
		}
	})
}

// pinLeader pins the current leader of log 0, and returns its name. If it loses the leadership, it is elected again.
func (c *cluster) pinLeader() string {
	c.t.Helper()
	for {
		leader := c.leader()
		c.pin.of.Store(&leader)
		if c.allFollow(leader) {
			return leader
		}
		c.pin.of.Store(nil) // another member was elected meanwhile, and may have a longer log
	}
}

// allFollow reports whether all running members have the given leader.
func (c *cluster) allFollow(leader string) bool {
	for _, name := range c.Running() {
		if h, err := c.Node(name).Health(c.ctx); err != nil || h.Orderer.Leader != leader {
			return false
		}
	}
	return true
}

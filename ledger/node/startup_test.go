package node_test

import (
	"testing"

	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/peer"
)

// TestCallBeforeTheOrdererRuns checks that a starting member takes a connection for an orderer that is about to run.
// Otherwise members that start together log warnings. A member that waits for a quorum must refuse the connection.
func TestCallBeforeTheOrdererRuns(t *testing.T) {
	t.Parallel()
	c := nodetest.NewCluster(t, 1, 4)
	var caller *peer.Network
	call := func(member string) error {
		conn, err := caller.Dial(t.Context(), peer.Raft, member)
		if err != nil {
			return err
		}
		_ = conn.Close()
		return nil
	}
	early := make(chan error, 1)
	c.Configure = func(name string, cfg *node.Config) {
		switch name {
		case "ca-b":
			caller = cfg.Network
			if call("ca-a") == nil {
				t.Error("ca-a is alone and runs no orderer, but has taken a connection for it")
			}
		case "ca-d":
			cfg.WithOrders(func(app order.App) order.App { // The node calls this just before it starts the orderer.
				early <- call("ca-d")
				return app
			})
		}
	}
	for _, name := range c.Names() {
		c.Begin(t.Context(), name)
	}
	if err := <-early; err != nil {
		t.Errorf("ca-d has refused a connection for its orderer: %v", err)
	}
}

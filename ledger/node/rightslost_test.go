package node_test

import (
	"context"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/reason"
)

// pausedLeader pauses once before it assembles a block, so that transactions collect in the pool.
type pausedLeader struct {
	order.App
	mu      sync.Mutex // Assemble holds it.
	armed   bool
	reached chan struct{}
	release chan struct{}
}

func newPausedLeader() *pausedLeader {
	return &pausedLeader{reached: make(chan struct{}), release: make(chan struct{})}
}

func (s *pausedLeader) orders(a order.App) order.App {
	s.App = a
	return s
}

// arm makes the next call of Assemble pause. It waits for a call that is running, for example because the node has sent
// an earlier transaction twice. That call would take the test's transaction without a pause.
func (s *pausedLeader) arm() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.armed = true
}

func (s *pausedLeader) Assemble(
	ctx context.Context, prev order.Ref, view uint64, txs order.Source,
) ([]byte, order.Ref, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.armed {
		s.armed = false
		close(s.reached)
		<-s.release
	}
	return s.App.Assemble(ctx, prev, view, txs)
}

// newAdmin returns an operation that replaces the only admin key of other-cells.
func newAdmin(t *testing.T, c *ledgertest.Consortium) []byte {
	t.Helper()
	org, next, spki := c.Org("other-cells"), c.Signer("other-cells/admin-9"), c.SPKI("other-cells/admin-9")
	sig, err := next.SignCOSE(ledger.AdminMessage(org, spki))
	if err != nil {
		t.Fatal(err)
	}
	return ledger.EncodeBody(ledger.OpOrganisationChange, ledger.OrganisationChange{Organisation: org, AdminM: 1,
		Admins: []ledger.Admin{{SPKI: spki, Alg: next.Alg(), Possession: sig}}})
}

// TestRightsLostInABlock replaces a key that has signed hundreds of transactions waiting for the same block. The leader
// must leave out enough of them to stay within the limit on unlogged transactions. Otherwise the whole block would have
// no effect.
func TestRightsLostInABlock(t *testing.T) {
	c := ledgertest.Bootstrap(16, 1)
	mem := vfs.NewMem()
	mustInit(t, c, mem)
	clock := &ledgertest.Clock{}
	s := newPausedLeader()
	cfg := nodetest.Config(c, mem, clock)
	cfg.WithOrders(s.orders)
	n, err := node.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	publication := func(nonce uint64, serial string) []byte {
		return c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: nonce},
			[][]byte{ledgertest.Publish(c.Device(serial, "acme-cells.example", 0))}, "acme-cells/line")
	}
	s.arm()
	first := make(chan error, 1)
	go func() {
		_, err := n.Submit(t.Context(), publication(1, "ACME-1"))
		first <- err
	}()
	<-s.reached
	rotation := c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: 2}, [][]byte{newAdmin(t, c)}, "other-cells/admin-1")
	waiting := [][]byte{rotation}
	for i := range uint64(ledger.MaxUnlogged + 1) {
		// refused, and in the same share of the queue as the key change
		body := ledgertest.Publish(c.Device("ACME-2", "acme-cells.example", 0))
		waiting = append(waiting,
			c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: 100 + i}, [][]byte{body}, "other-cells/admin-1"))
	}
	for _, raw := range waiting {
		if err := n.Order(t.Context(), raw); err != nil {
			t.Fatal(err)
		}
	}
	close(s.release)
	if err := <-first; err != nil {
		t.Error(err)
	}
	res, err := n.Submit(t.Context(), publication(3, "ACME-2"))
	if err != nil || res.Verdicts[0].Code != reason.Accepted {
		t.Fatalf("a later transaction: %+v, %v", res, err)
	}
	tx, err := ledger.ParseSubmission(rotation, ledger.ForLedger)
	if err != nil {
		t.Fatal(err)
	}
	if res, err = n.Result(t.Context(), tx.ID); err != nil || res.Verdicts[0].Code != reason.Accepted {
		t.Errorf("the key change: %+v, %v", res, err)
	}
}

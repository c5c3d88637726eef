package node_test

import (
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/order"
)

// TestLeaderNeverSignsTwoHeaders checks that a leader whose block was replaced proposes no other block for the same
// height and view, which would be evidence of misbehaviour. It may propose in the next term.
func TestLeaderNeverSignsTwoHeaders(t *testing.T) {
	c := ledgertest.Bootstrap(19, 1)
	n, clock := startSingle(t, c)
	head, err := n.Health(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	tx := c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: 1},
		[][]byte{ledgertest.Publish(c.Device("ACME-1", "acme-cells.example", 0))}, "acme-cells/line")
	lost := order.Ref{Height: head.Height + 1, Hash: ledger.Hash{1}, View: 5}
	if err := n.ProposeAfter(t.Context(), lost, 5, tx); err == nil {
		t.Error("the leader signed two headers for one height and view")
	}
	if err := n.ProposeAfter(t.Context(), lost, 6, tx); err != nil {
		t.Errorf("in the next term: %v", err)
	}
}

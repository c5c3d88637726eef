package node_test

import (
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/order"
)

// TestSignsNoOtherInItsPlace: a leader's own block was ordered, and is gone, because a quorum had voted for another one
// below it. A header in its place would be the second of one height and view, which proves a member dishonest: an
// honest one gives up the term. In the next it may sign.
func TestSignsNoOtherInItsPlace(t *testing.T) {
	c := ledgertest.Found(19, 1)
	n, clock := alone(t, c)
	head, err := n.Health(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	tx := c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: 1}, [][]byte{ledgertest.Publish(c.Device("ACME-1", "acme-cells.example", 0))}, "acme-cells/line")
	lost := order.Ref{Height: head.Height + 1, Hash: ledger.Hash{1}, View: 5}
	if err := n.ProposeAfter(t.Context(), lost, 5, tx); err == nil {
		t.Error("it signs two headers for one height and view")
	}
	if err := n.ProposeAfter(t.Context(), lost, 6, tx); err != nil {
		t.Errorf("in the next term: %v", err)
	}
}

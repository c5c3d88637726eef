package order_test

import (
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/record"
)

// TestFirstBlockOfALog checks that a full block of transactions still fits if the block also has the largest possible
// opening. Otherwise no leader could start a log while the queue is full, as it is after a stall.
func TestFirstBlockOfALog(t *testing.T) {
	c := ledgertest.Bootstrap(5, ledger.MaxMembers)
	on := record.Channel{Channel: c.Channel, Height: 1 << 32, Header: ledger.Hash{1}}
	o, err := c.Opening(on, 1).Decode()
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range c.Set.Members[c.Set.Quorum:] { // the proposer had the seals of all members, not just a quorum's
		o.Seals = append(o.Seals,
			ledger.SignSeal(&ledger.Seal{
				Version: 1, Channel: c.Channel, Position: o.Start, Key: ledger.Sum(m.Keys[ledger.KeyBlock]),
			}, c.Key(m.Name+"/block")))
	}
	who, _ := c.Set.ByBlockKey(o.Key)
	opening := ledger.SignOpening(o, c.Key(who.Name+"/block"))
	left := order.BlockBytes
	var txs [][]byte
	for nonce := uint64(0); left > 0; nonce++ {
		// The last transaction is trimmed to fill the block exactly.
		body := make([]byte, min(ledger.MaxBody, left))
		tx := c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: nonce}, [][]byte{body}, "acme-cells/line")
		if over := len(tx) - left; over > 0 {
			tx = c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: nonce}, [][]byte{body[:len(body)-over]},
				"acme-cells/line")
		}
		txs, left = append(txs, tx), left-len(tx)
	}
	if _, raw, err := c.BlockBy("ca-a", &opening, on, ledgertest.Start, 1<<32, txs...); err != nil {
		t.Errorf("%d bytes, %d of them for the opening: %v", len(raw), len(opening.Encode()), err)
	}
}

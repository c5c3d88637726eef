package order_test

import (
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/order"
)

// TestFirstBlockOfALog: what the pool gives for a block fits into the first one of a log, too, which brings the opening
// with the seals of as many members as there may be. Else no leader could begin a log while a lot waits, as it does
// when a log was stuck.
func TestFirstBlockOfALog(t *testing.T) {
	c := ledgertest.Found(5, ledger.MaxMembers)
	on := ledger.ChannelRecord{Channel: c.Channel, Height: 1 << 32, Header: ledger.Hash{1}}
	o, err := c.Opening(on, 1).Decode()
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range c.Set.Members[c.Set.Quorum:] { // who proposed it had everybody's seal by then, not a quorum's alone
		o.Seals = append(o.Seals, ledger.SignSeal(&ledger.Seal{Version: 1, Channel: c.Channel, Position: o.Start, Key: ledger.Sum(m.Keys[ledger.KeyBlock])}, c.Key(m.Name+"/block")))
	}
	who, _ := c.Set.ByBlockKey(o.Key)
	opening := ledger.SignOpening(o, c.Key(who.Name+"/block"))
	left := order.BlockBytes
	var txs [][]byte
	for nonce := uint64(0); left > 0; nonce++ {
		// Nearly all of it, and then what fills it to the byte.
		body := make([]byte, min(ledger.MaxBody, left))
		tx := c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: nonce}, [][]byte{body}, "acme-cells/line")
		if over := len(tx) - left; over > 0 {
			tx = c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: nonce}, [][]byte{body[:len(body)-over]}, "acme-cells/line")
		}
		txs, left = append(txs, tx), left-len(tx)
	}
	if _, raw, err := c.BlockBy("ca-a", &opening, on, ledgertest.Start, 1<<32, txs...); err != nil {
		t.Errorf("%d bytes, %d of them for the opening: %v", len(raw), len(opening.Encode()), err)
	}
}

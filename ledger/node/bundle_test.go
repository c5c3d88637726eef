package node_test

import (
	"bytes"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// sampleBundles returns one bundle of each kind that members exchange, and the name of their cosigner.
func sampleBundles(t testing.TB) (out [][]byte, cosigner string) {
	t.Helper()
	c := ledgertest.BootstrapGoverned(51, 4, 0)
	cosigner = c.Set.CosignerName("ca-b")
	g, err := ledger.ParseBlock(c.Genesis)
	if err != nil {
		t.Fatal(err)
	}
	on := record.Channel{Channel: c.Channel, Header: g.Hash, Time: g.Header.Time}
	b, _, err := c.Block(on, ledgertest.Start, 1, c.Tx(ledgertest.Start, ledgertest.TxOptions{},
		[][]byte{ledgertest.Publish(c.Device("ACME-1", "acme-cells.example", 0))}, "acme-cells/line"))
	if err != nil {
		t.Fatal(err)
	}
	cp := tlog.Checkpoint{Origin: c.Set.Origin(1), Size: 7, Root: ledger.Hash{7}}
	note := tlog.FormatNote(cp, []tlog.Signature{tlog.Cosign(cp, cosigner, 1_800_000_000, c.Key("ca-b/cosigning"))})
	key := ledger.Sum(c.SPKI("ca-b/block"))
	vote := &ledger.VoteMessage{
		Header: &b.Signed,
		Vote: ledger.SignVote(&ledger.LogVote{Version: 1, Channel: c.Channel, Height: 1, Header: b.Hash, Key: key},
			c.Key("ca-b/block")),
	}
	seal := &ledger.SealMessage{
		Seal: ledger.SignSeal(&ledger.Seal{
			Version: 1, Channel: c.Channel, Position: ledger.Position{Height: 1, Header: b.Hash}, Key: key,
		}, c.Key("ca-b/block")),
	}
	opening := &ledger.OpeningMessage{
		Opening: *c.Opening(record.Channel{Channel: c.Channel, Height: 1, Header: b.Hash}, 1),
	}
	want := uint64(0)
	return [][]byte{
		node.MakeBundle(nil, nil, nil, nil, nil),
		node.MakeBundle([][]byte{note}, nil, nil, nil, nil),
		node.MakeBundle(nil, nil, nil, nil, &want),
		node.MakeBundle([][]byte{note}, [][]byte{vote.Encode()}, [][]byte{seal.Encode()},
			[][]byte{opening.Encode()}, &want),
	}, cosigner
}

// TestBundleEncoding checks that bundles survive a round trip, and that malformed or oversized ones are rejected.
func TestBundleEncoding(t *testing.T) {
	good, cosigner := sampleBundles(t)
	for i, raw := range good {
		again, inputs, err := node.ReadBundle(raw, cosigner)
		if want := []int{0, 1, 0, 4}[i]; err != nil || !bytes.Equal(again, raw) || inputs != want {
			t.Errorf("bundle %d: got %d inputs, want %d: %v", i, inputs, want, err)
		}
	}
	many := func(n, size int) (out [][]byte) {
		for range n {
			out = append(out, make([]byte, size))
		}
		return out
	}
	for name, raw := range map[string][]byte{
		"nothing":           {},
		"trailing bytes":    append(bytes.Clone(good[3]), 0),
		"missing fields":    ledger.Encode([]any{uint64(1), [][]byte{}}),
		"version 3":         ledger.Encode([]any{uint64(3), [][]byte{}, [][]byte{}, [][]byte{}, [][]byte{}, uint64(1)}),
		"too many openings": node.MakeBundle(nil, nil, nil, many(5, 8), nil),
		"too many seals":    node.MakeBundle(nil, nil, many(5, 8), nil, nil),
		"oversized vote":    node.MakeBundle(nil, many(1, ledger.MaxVoteMessage+1), nil, nil, nil),
		"oversized opening": node.MakeBundle(nil, nil, nil, many(1, ledger.MaxOpeningMessage+1), nil),
		"oversized message": make([]byte, node.MaxMessage+1),
	} {
		if _, inputs, err := node.ReadBundle(raw, cosigner); err == nil || inputs > 0 {
			t.Errorf("%s: accepted with %d inputs", name, inputs)
		}
	}
	if _, _, err := node.ReadBundle(good[1], "test.example/ca-c"); err == nil {
		t.Error("another member's cosignature was accepted as the sender's")
	}
}

// FuzzBundle checks that every accepted bundle has exactly one encoding.
func FuzzBundle(f *testing.F) {
	seeds, cosigner := sampleBundles(f)
	for _, raw := range seeds {
		f.Add(raw)
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		again, _, err := node.ReadBundle(raw, cosigner)
		if err == nil && !bytes.Equal(again, raw) {
			t.Errorf("%x is encoded again as %x", raw, again)
		}
	})
}

package client

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/verify"
)

// denseRun is the number of receipts in one entry bundle from which it is cheaper to fetch the bundle.
const denseRun = 32

// manyReceipts is like receipts, but derives the receipts of neighbouring entries from their bundle. That spares the
// node some 500 hashes for each. It asks for all receipts that it cannot derive.
func manyReceipts(ctx context.Context, c *Client, indexes []uint64, ders [][]byte) ([]*Found, error) {
	out := make([]*Found, 0, len(indexes))
	for first, end := 0, 0; first < len(indexes); first = end {
		for end < len(indexes) && indexes[end]/tlog.TileWidth == indexes[first]/tlog.TileWidth {
			end++
		}
		if end-first < denseRun {
			continue
		}
		derived := deriveReceipts(ctx, c, indexes[first:end], ders[first:end])
		if derived == nil {
			break
		}
		sparse, err := fetchReceipts(ctx, c, indexes[len(out):first], ders[len(out):first])
		if err != nil {
			return nil, err
		}
		out = append(append(out, sparse...), derived...)
	}
	rest, err := fetchReceipts(ctx, c, indexes[len(out):], ders[len(out):])
	if err != nil {
		return nil, err
	}
	return append(out, rest...), nil
}

// deriveReceipts returns the verified receipts of certificates that share a bundle, or nil if anything fails. A bundle
// is a subtree, so its entries' proofs differ only below its root, and one proof through that root verifies all of
// them.
func deriveReceipts(ctx context.Context, c *Client, indexes []uint64, ders [][]byte) []*Found {
	raw, err := c.Receipt(ctx, indexes[0])
	if err != nil {
		return nil
	}
	trust := tlog.CachingVerifier(c.Following(ctx))
	anchor, checkpoint, _, err := verify.Entry(trust, raw, ders[0])
	if err != nil || anchor.Index != indexes[0] || slices.Max(indexes) >= checkpoint.Size {
		return nil
	}
	tile, _ := tlog.TileAt(tlog.EntriesLevel, anchor.Index/tlog.TileWidth, checkpoint.Size)
	if raw, err = c.transport.get(WithAnnounced(ctx), c.tilePath(tile)); err != nil {
		return nil
	}
	entries, err := tlog.SplitBundle(raw)
	if err != nil || len(entries) != tile.Width {
		return nil
	}
	hashes := make([]ledger.Hash, len(entries))
	for i, e := range entries {
		hashes[i] = tlog.LeafHash(e)
	}
	tree := tlog.NewChunkTree(hashes)
	above := anchor.Path[len(tree.Path(anchor.Index%tlog.TileWidth)):]
	out := make([]*Found, len(indexes))
	for i, index := range indexes {
		entry := entries[index%tlog.TileWidth]
		before, after, _ := bytes.Cut(entry, ders[i])
		proof := tlog.Proof{
			Extra: ledger.Encode(ledger.ReceiptExtra{Version: 1, Before: before, After: after}),
			Index: index,
			Path:  append(tree.Path(index%tlog.TileWidth), above...),
			Note:  anchor.Note,
		}
		if i == 0 {
			if _, err := proof.Verify(trust, tlog.LeafHash(entry)); err != nil {
				return nil
			}
		}
		e, err := ledger.ParseEntry(entry)
		if err != nil || e.Op == nil {
			return nil
		}
		_, args, err := ledger.ParseBody(e.Op.Body)
		if err != nil {
			return nil
		}
		p := ledger.PublicationOf(args)
		if p == nil || !bytes.Equal(p.Certificate, ders[i]) {
			return nil
		}
		out[i] = &Found{
			Receipt: proof.Format(),
			Published: &verify.Published{
				LogIndex:  index,
				Profile:   p.Profile,
				Effects:   e.Op.Effects,
				Log:       checkpoint.Log(),
				Size:      checkpoint.Size,
				CheckedAt: time.Unix(int64(checkpoint.Time), 0).UTC(),
				DER:       ledger.Sum(ders[i]),
			},
		}
	}
	return out
}

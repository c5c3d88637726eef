package batch

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// When an organisation unites with another ledger, each of its lots gets a new batch under a new line key, and so a new
// id. The new batch's nonce derives from the old id. The ledger alone therefore tells which batch continues a lot.

func continuingNonce(old ledger.BatchID) [16]byte {
	sum := ledger.Sum(append([]byte("quorate/moved-batch/1\n"), old[:]...))
	return [16]byte(sum[:])
}

// Resolve returns the id under which the ledger knows an organisation's lot. That is id itself, unless the lot has
// come here from another ledger; see WriterConfig.Continues. It also returns id if the organisation has no such lot.
//
// Any line key can copy a nonce, so the batches of other organisations do not count. Within the organisation, the
// right batch is the first, because uniting generates the organisation's first line keys.
func Resolve(ctx context.Context, c *client.Client, owner ledger.OrgID, id ledger.BatchID) (ledger.BatchID, error) {
	ctx = client.WithAnnounced(ctx) // Only a batch with this lot's nonce can be the result.
	var own record.Batch
	known, err := record.GetterOf(ctx, c).Into(record.KindBatch, id[:], &own)
	if err != nil {
		return id, err
	}
	if known && own.Owner == owner {
		return id, nil
	}

	nonce := continuingNonce(id)
	found := id
	first := uint64(math.MaxUint64)
	for rec, err := range c.Records(ctx, record.KindBatch, nil, nil) {
		if err != nil {
			return id, fmt.Errorf("listing the batches: %w", err)
		}
		var b record.Batch
		if err := ledger.Decode(rec.Value, &b); err != nil {
			return id, fmt.Errorf("listing the batches: %w", err)
		}
		newID := (&ledger.Manifest{LineKey: b.LineKey, Nonce: nonce}).Batch()
		if b.Owner == owner && b.LogIndex < first && slices.Equal(rec.Key, newID[:]) {
			found = newID
			first = b.LogIndex
		}
	}
	return found, nil
}

// signerUnknown returns the refusal of a batch whose line key is not registered.
func (f *File) signerUnknown(ctx context.Context, c *client.Client) error {
	newID := f.ID()
	if org, err := c.Registry().Organisation(ctx, f.Organisation()); err == nil {
		newID, _ = Resolve(ctx, c, org.ID, newID) // After a failure, the refusal only lacks the hint.
	}
	if newID != f.ID() {
		return reason.New(reason.BatchSignerUnknown, "key %x stayed on the organisation's previous ledger; this lot has come here as batch %s, and its new receipts are in the file %s.receipts", f.LineKey(), newID, f.ID())
	}
	return reason.New(reason.BatchSignerUnknown, "key %x", f.LineKey())
}

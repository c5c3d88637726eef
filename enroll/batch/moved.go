package batch

import (
	"context"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// When an organisation moves to another ledger, each of its lots gets a new batch under a new line key, and so a new
// id. The new batch's nonce derives from the old id. The ledger alone therefore tells which batch continues a lot.

func movedNonce(old ledger.BatchID) [16]byte {
	sum := ledger.Sum(append([]byte("quorate/moved-batch/1\n"), old[:]...))
	return [16]byte(sum[:])
}

// Resolve returns the id under which the ledger knows a lot. That is id itself, unless the lot has moved here from
// another ledger; see WriterConfig.Moves. It also returns id if the ledger does not know the lot.
//
// Any line key can copy a nonce. Within an organisation, the move's batch is the first, because the move generates the
// organisation's first line keys. If several organisations have such a batch, Resolve fails and names them all.
func Resolve(ctx context.Context, c *client.Client, id ledger.BatchID) (ledger.BatchID, error) {
	if known, err := record.GetterOf(ctx, c)(record.KindBatch, id[:]); known != nil || err != nil {
		return id, err
	}
	type candidate struct {
		ID       ledger.BatchID
		logIndex uint64
	}
	nonce, first := movedNonce(id), map[ledger.OrgID]candidate{}
	for rec, err := range c.Records(ctx, record.KindBatch, nil, nil) {
		var b record.Batch
		if err == nil {
			err = ledger.Decode(rec.Value, &b)
		}
		if err != nil {
			return id, fmt.Errorf("listing the batches: %w", err)
		}
		moved := (&ledger.Manifest{LineKey: b.LineKey, Nonce: nonce}).Batch()
		if other, ok := first[b.Owner]; slices.Equal(rec.Key, moved[:]) && (!ok || b.LogIndex < other.logIndex) {
			first[b.Owner] = candidate{moved, b.LogIndex}
		}
	}
	var names []string
	found := id
	for owner, batch := range first {
		found, names = batch.ID, append(names, fmt.Sprintf("%s of organisation %s", batch.ID, owner))
	}
	if len(names) > 1 {
		return id, reason.New(reason.UnknownBatch,
			"several batches claim to continue batch %s: %q; give the id of yours", id, names)
	}
	return found, nil
}

// signerUnknown returns the refusal of a batch whose line key is not registered.
func (f *File) signerUnknown(ctx context.Context, c *client.Client) error {
	if moved, err := Resolve(ctx, c, f.ID()); err == nil && moved != f.ID() {
		return reason.New(reason.BatchSignerUnknown, "key %x stayed on the organisation's previous ledger; this lot "+
			"has moved here as batch %s, and its new receipts are in the file %s.receipts", f.LineKey(), moved, f.ID())
	}
	return reason.New(reason.BatchSignerUnknown, "key %x", f.LineKey())
}

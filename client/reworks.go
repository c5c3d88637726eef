package client

import (
	"context"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// OpenReworks returns an organisation's batches whose approval as a rework has neither expired nor been revoked. Such
// a batch brings back its devices that were stopped before the approval, because revoking a stopped device again
// changes nothing. The ledger does not know which devices those are. The result is unverified.
func (reg Registry) OpenReworks(ctx context.Context, owner ledger.OrgID) ([]ledger.BatchID, error) {
	var open []ledger.BatchID
	now := ledger.MillisOf(reg.c.cfg.Now())
	for rec, err := range reg.c.Records(ctx, record.KindBatch, nil, nil) {
		if err != nil {
			return nil, err
		}
		var b record.Batch
		if ledger.Decode(rec.Value, &b) != nil || len(rec.Key) != len(ledger.BatchID{}) {
			return nil, untrusted("the record of batch %x is malformed", rec.Key)
		}
		if b.Owner == owner && b.Rework != nil && b.Rework.Expires > now && len(b.BulkRevocations) == 0 {
			open = append(open, ledger.BatchID(rec.Key))
		}
	}
	return open, nil
}

package mirror

import (
	"bytes"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/quorate-pki/quorate/ledger"
)

// Retention is how long after its expiry a mirror keeps a certificate. It exceeds the longest lifetime of a CRL,
// because a CRL lists a revoked certificate once more after its expiry (RFC 5280 section 3.3). Identity certificates
// are never dropped, because their devices' status depends on them.
const Retention = 32 * 24 * time.Hour

const (
	pruneInterval = time.Hour // of the ledger's time
	maxPruned     = 20_000    // records in one transaction
)

// SetUntil is like Set, for a record about a certificate that expires at notAfter, in Unix seconds. The mirror deletes
// the record once Retention has passed since then.
func (tx *Tx) SetUntil(key, value []byte, notAfter int64) error {
	if err := tx.Set(key, value); err != nil {
		return err
	}
	return tx.expire(notAfter, hookKey(tx.hook, key))
}

// expire schedules the deletion of records for Retention after notAfter.
func (tx *Tx) expire(notAfter int64, keys ...[]byte) error {
	for _, key := range keys {
		due := indexKey(keyExpiry, uint64(max(notAfter, 0)))
		if err := tx.batch.Set(append(due, key...), nil, nil); err != nil {
			return err
		}
	}
	return nil
}

// expireWith schedules the deletion of records together with a certificate, unless that is an identity.
func (tx *Tx) expireWith(hash ledger.Hash, keys ...[]byte) error {
	var r certificateRecord
	found, err := load(tx.batch, hashKey(keyCertificate, hash), &r)
	if err != nil {
		return err
	}
	if !found || r.isIdentity() {
		return nil
	}
	return tx.expire(r.NotAfter, keys...)
}

func (r *certificateRecord) isIdentity() bool {
	return r.Device != nil && r.Profile != ledger.OperatorProfile
}

// prune adds the deletion of the records that are due to a batch. It uses the time that a quorum attested, so that a
// wrong local clock deletes nothing.
func (m *Mirror) prune(batch *pebble.Batch, asOf time.Time) error {
	if asOf.Sub(m.pruned) < pruneInterval {
		return nil
	}
	due := indexKey(keyExpiry, uint64(max(asOf.Add(-Retention).Unix(), 0)))
	n := 0
	for r, err := range scan(m.db, []byte{keyExpiry}, []byte{keyExpiry}) {
		if err != nil {
			return err
		}
		if n == maxPruned {
			return nil // The next transaction continues.
		}
		if bytes.Compare(r.Key, due) >= 0 {
			break
		}
		if err := batch.Delete(r.Key[len(due):], nil); err != nil {
			return err
		}
		if err := batch.Delete(r.Key, nil); err != nil {
			return err
		}
		n++
	}
	m.pruned = asOf
	return nil
}

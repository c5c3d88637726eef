package record

import (
	"encoding/binary"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
)

// RunKey returns the key of an endorser's nth EndorsedRun, counted from 0: endorser || u64 n. endorser is its
// id.
func RunKey(endorser []byte, n uint64) []byte {
	return binary.BigEndian.AppendUint64(slices.Clone(endorser), n)
}

// Batch is a batch of which a slice or an approval is on the log. The Usage record under the batch's id counts
// its certificates.
type Batch struct {
	Owner           ledger.OrgID     `cbor:"1,keyasint"`
	LineKey         ledger.Hash      `cbor:"2,keyasint"`
	LogIndex        uint64           `cbor:"3,keyasint"`           // log index of the first manifest or approval
	BulkRevocations []BulkRevocation `cbor:"4,keyasint,omitempty"` // bulk revocations, oldest first
	Rework          *ledger.Approval `cbor:"5,keyasint,omitempty"`
}

// A BulkRevocation is a bulk revocation as stored in the record of a line key, CA key, organisation or batch. It
// revokes the target's certificates with log indexes in [From, LogIndex).
type BulkRevocation struct {
	_         struct{} `cbor:",toarray"`
	From      uint64
	LogIndex  uint64        // log index of the bulk revocation, or of the vote that enacted it
	Time      ledger.Millis // block time
	Reason    uint64        // RFC 5280 reason code
	Authority ledger.Authority
}

// Covers reports whether the given log index is in the revoked range.
func (c *BulkRevocation) Covers(index uint64) bool {
	return c.From <= index && index < c.LogIndex
}

// ApplyBulkRevocations applies bulk revocations to the certificates in k. A stored Key does not reflect them, so
// callers must call it before they read a status. revocations returns the bulk revocations of a line
// key, CA key, organisation or batch, given its id.
//
// A certificate that is already revoked keeps its cause and date, because its own revocation must have come first. For
// any other certificate, the earliest bulk revocation that covers it becomes the cause.
//
// An activation is no longer independent once a later bulk revocation by a quorum covers the key's first certificate or
// one from before the activation. The vendor can neither prevent nor cause that by publishing or revoking certificates.
func (k *Key) ApplyBulkRevocations(revocations func(target []byte) ([]BulkRevocation, error)) error {
	owners, err := revocations(k.Owner[:])
	if err != nil {
		return err
	}
	for i := range k.Certificates {
		t := &k.Certificates[i]
		relied := k.Independent() && (i == 0 || t.LogIndex < k.Activation.LogIndex)
		if t.Status == ledger.Revoked && !relied {
			continue
		}
		lines, err := revocations(t.Endorser[:])
		if err != nil {
			return err
		}
		var batch []BulkRevocation
		if t.Batch != (ledger.BatchID{}) {
			if batch, err = revocations(t.Batch[:]); err != nil {
				return err
			}
		}
		var first *BulkRevocation
		for _, list := range [][]BulkRevocation{lines, owners, batch} {
			for j := range list {
				c := &list[j]
				if c.Covers(t.LogIndex) && (first == nil || c.LogIndex < first.LogIndex) {
					first = c
				}
				if relied && c.Covers(t.LogIndex) && c.Authority == ledger.ByQuorum &&
					c.LogIndex > k.Activation.LogIndex {
					k.Overruled = true
				}
			}
		}
		if first != nil && t.Status != ledger.Revoked {
			t.Status = ledger.Revoked
			t.Cause = first.LogIndex
			t.Since = first.Time
			t.Reason = first.Reason
			t.Authority = first.Authority
		}
	}
	return nil
}

// LastRevocation returns the log index of the newest entry that has revoked a stopped key or one of its certificates,
// even if that entry changed no status. revocations is as for [Key.ApplyBulkRevocations].
func (k *Key) LastRevocation(revocations func(target []byte) ([]BulkRevocation, error)) (uint64, error) {
	last := k.KeptStopped
	for _, c := range k.Certificates {
		last = max(last, c.Cause)
		targets := [][]byte{k.Owner[:], c.Endorser[:]}
		if c.Batch != (ledger.BatchID{}) {
			targets = append(targets, c.Batch[:])
		}
		for _, target := range targets {
			all, err := revocations(target)
			if err != nil {
				return 0, err
			}
			for _, revocation := range all {
				if revocation.Covers(c.LogIndex) {
					last = max(last, revocation.LogIndex)
				}
			}
		}
	}
	return last, nil
}

// BulkRevocationsOf returns the bulk revocations of the line key, CA key, organisation or batch whose id is target. get
// reads one record, and returns false if there is none.
func BulkRevocationsOf(
	target []byte, get func(kind Kind, key []byte, into any) (bool, error),
) ([]BulkRevocation, error) {
	if len(target) == len(ledger.BatchID{}) {
		var b Batch
		_, err := get(KindBatch, target, &b)
		return b.BulkRevocations, err
	}
	if len(target) == len(ledger.OrgID{}) {
		var o Org
		_, err := get(KindOrg, target, &o)
		return o.BulkRevocations, err
	}
	var k RegisteredKey
	_, err := get(KindRegistry, target, &k)
	return k.BulkRevocations, err
}

// An EndorsedRun is a range of consecutive log entries, from one transaction, that one line key or CA endorsed.
type EndorsedRun struct {
	_     struct{} `cbor:",toarray"`
	First uint64
	Count uint64
}

// BulkRevocations returns the bulk revocations of a key or an organisation, by its id.
func (get Getter) BulkRevocations(target []byte) ([]BulkRevocation, error) {
	return BulkRevocationsOf(target, get.Into)
}

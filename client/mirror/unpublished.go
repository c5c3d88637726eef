package mirror

import (
	"fmt"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
)

// A limited mirror keeps the certificates that are revoked or suspended in advance, so that CRLs can list them; see
// ledger.CRLListing. Any organisation can name any CA in such a listing, even before that CA is registered. So the
// mirror stores each listing under its author, and reads only those of the CA's owner.

// An unpublishedRecord is the status in advance of a certificate.
type unpublishedRecord struct {
	_        struct{} `cbor:",toarray"`
	Index    uint64   // of the status in advance
	Since    ledger.Millis
	Reason   uint64
	NotAfter int64
}

func unpublishedKey(caKey ledger.Hash, owner ledger.OrgID, serial []byte) []byte {
	return slices.Concat(hashKey(keyUnpublished, caKey), owner[:], serial)
}

// keepsCA reports whether the mirror is limited to CAs that include this one.
func (tx *Tx) keepsCA(key ledger.Hash, owner ledger.OrgID) bool {
	hasKey := func(i issuer) bool { return ledger.Sum(i.cert.RawSubjectPublicKeyInfo) == key }
	return owner == tx.mirror.cfg.Owner || slices.ContainsFunc(tx.mirror.issuers, hasKey)
}

// noteUnpublished applies an operation to the list of unpublished certificates.
func (tx *Tx) noteUnpublished(e *Entry) error {
	switch a := e.Args.(type) {
	case *ledger.CA:
		return tx.registerCA(e, a)
	case *ledger.AdvanceStatus:
		return tx.listInAdvance(e, a)
	}
	if e.Certificate == nil || e.Op.Effects.Endorser == nil {
		return nil
	}
	// From now on, the publication has the status.
	key := unpublishedKey(*e.Op.Effects.Endorser, *e.Op.Effects.Owner, e.Certificate.Serial)
	listed, err := get(tx.batch, key)
	if err != nil {
		return err
	}
	if listed == nil {
		return nil
	}
	tx.at.LastChange = e.Index
	return tx.batch.Delete(key, nil)
}

func (tx *Tx) registerCA(e *Entry, a *ledger.CA) error {
	authority, err := profile.ParseAuthority(a.Certificate)
	if err != nil {
		return err
	}
	key := ledger.Sum(authority.SPKI)
	if !tx.keepsCA(key, a.Owner) {
		return nil
	}
	tx.at.LastChange = e.Index
	return tx.batch.Set(hashKey(keyCAOwner, key), a.Owner[:], nil)
}

func (tx *Tx) listInAdvance(e *Entry, a *ledger.AdvanceStatus) error {
	if a.Listing == nil || !tx.keepsCA(a.Listing.CAKey, a.Owner) {
		return nil
	}
	tx.at.LastChange = e.Index
	key := unpublishedKey(a.Listing.CAKey, a.Owner, a.Listing.Serial)
	r := unpublishedRecord{Index: e.Index, Since: e.Op.Effects.Time, Reason: a.Reason}
	r.NotAfter = min(int64(a.Listing.NotAfter/1000), profile.Latest)
	if err := tx.put(key, r); err != nil {
		return err
	}
	return tx.expire(r.NotAfter, key)
}

// unpublished returns the CRL entries of a CA's unpublished certificates, or those of all CAs if caKey is zero.
func (s *State) unpublished(caKey ledger.Hash) ([]crl.Entry, error) {
	cas := []byte{keyCAOwner}
	if caKey != (ledger.Hash{}) {
		cas = hashKey(keyCAOwner, caKey)
	}
	var entries []crl.Entry
	for ca, err := range scan(s.snapshot, cas, cas) {
		if err != nil {
			return nil, err
		}
		prefix := unpublishedKey(ledger.Hash(ca.Key[1:]), ledger.OrgID(ca.Value), nil)
		for stored, err := range scan(s.snapshot, prefix, prefix) {
			if err != nil {
				return nil, err
			}
			var r unpublishedRecord
			if err := cbor.Unmarshal(stored.Value, &r); err != nil {
				return nil, fmt.Errorf("decoding the record %x: %w", stored.Key, err)
			}
			entries = append(entries, crl.Entry{
				Index:    r.Index,
				Serial:   serialNumber(stored.Key[len(prefix):]),
				NotAfter: time.Unix(r.NotAfter, 0).UTC(),
				Since:    r.Since.Time(),
				Reason:   int(r.Reason),
			})
		}
	}
	return entries, nil
}

package record

import "github.com/quorate-pki/quorate/ledger"

// An Advance is one organisation's record of a key or a certificate that a [ledger.AdvanceStatus] can name. Each
// published certificate has one too, because nothing else finds a certificate by its TBS hash.
type Advance struct {
	// Status is nil if the target has no status in advance. A publication starts with it, but does not update it.
	Status *EntryStatus `cbor:"1,keyasint,omitempty"`
	// Used means that the organisation has published the certificate. For a key, it means that a publication has used
	// the quota that the operation paid.
	Used bool `cbor:"2,keyasint,omitempty"`
	// Listed means that the operation which set Status has a [ledger.CRLListing].
	Listed bool `cbor:"3,keyasint,omitempty"`
}

// Prepaid reports whether the target's next publication needs none of the organisation's quota.
func (a Advance) Prepaid() bool { return a.Status != nil && !a.Used }

// ReadAdvance returns an organisation's record for a key id or a TBS hash. It is zero if there is none.
func ReadAdvance(get Getter, owner ledger.OrgID, scope ledger.Scope, target ledger.Hash) (Advance, error) {
	var a Advance
	id := ledger.AdvanceID(owner, scope, target)
	_, err := get.Into(KindAdvance, id[:], &a)
	return a, err
}

package record

import (
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
)

// An UnprovenKey lists the organisations that have published a key without proof of possession, as a device's identity
// or in operator certificates. It lets the key's own report of a compromise reach all of their certificates.
type UnprovenKey struct {
	Users []KeyUser `cbor:"1,keyasint"` // one for each organisation, oldest first
	// Blocklisted means that the key has reported its own compromise, so that nobody can publish it again.
	Blocklisted bool `cbor:"2,keyasint,omitempty"`
	// Visited is the number of leading Users whose Key that report has already revoked.
	Visited uint64 `cbor:"3,keyasint,omitempty"`
}

// A KeyUser says how one organisation uses an unproven key.
type KeyUser struct {
	_      struct{} `cbor:",toarray"`
	Owner  ledger.OrgID
	Device bool // the organisation has an unproven Key for the key
	// Newest is the log index of the organisation's newest operator certificate for the key that a report of compromise
	// has not yet visited, or 0. Older ones are linked through OperatorCertificate.Previous.
	Newest uint64
	// Foreign is the id of the organisation's newest foreign Key for the key, or nil. The older ones are revoked.
	Foreign *ledger.Hash
}

// ReadUnprovenKey returns the unproven uses of the key with the given key id. If there are none, Users is empty.
func ReadUnprovenKey(get Getter, key ledger.Hash) (u UnprovenKey, err error) {
	_, err = get.Into(KindUnprovenKey, key[:], &u)
	return u, err
}

// UnprovenIDs returns the ids of the unproven [Key] records of the key with the given key id, oldest first.
func UnprovenIDs(get Getter, key ledger.Hash) (ids []ledger.Hash, err error) {
	u, err := ReadUnprovenKey(get, key)
	if err != nil {
		return nil, err
	}
	for _, user := range u.Users {
		if user.Device {
			ids = append(ids, ledger.UnprovenID(user.Owner, key))
		}
	}
	return ids, nil
}

// HeldID returns the id of a key's unproven Key whose device an organisation holds, and false if there is none.
// No other organisation can influence the result, because a transfer needs the recipient's signature. If the holder has
// accepted several such devices, an activated one comes first, and then the oldest.
func HeldID(get Getter, key ledger.Hash, holder ledger.OrgID) (id ledger.Hash, found bool, err error) {
	ids, err := UnprovenIDs(get, key)
	if err != nil {
		return id, false, err
	}
	for _, candidate := range ids {
		var w keyWire
		if _, err := get.Into(KindKey, candidate[:], &w); err != nil {
			return id, false, err
		}
		held := w.HolderID == holder || w.HolderID.IsZero() && candidate == ledger.UnprovenID(holder, key)
		switch {
		case !held || w.Successor != nil:
		case w.Activation != nil && w.Activation.Status != ledger.Revoked:
			return candidate, true, nil
		case !found:
			id = candidate
			found = true
		}
	}
	return id, found, nil
}

// ReadKeyOf returns the Key that lists a certificate. If none does, it returns the proven record of the
// certificate's key, or nil. Call [Key.ApplyBulkRevocations] on the result before reading a status.
func ReadKeyOf(get Getter, name ledger.CertificateName) (*Key, error) {
	proven, err := ReadKey(get, name.Key)
	if err != nil {
		return nil, err
	}
	if proven != nil && proven.Certificate(name.Certificate) != nil {
		return proven, nil
	}
	unproven, err := ReadUnprovenKeyOf(get, name.Certificate)
	if err != nil {
		return nil, err
	}
	if unproven != nil {
		return unproven, nil
	}
	return proven, nil
}

// ReadUnprovenKeyOf returns the unproven Key that lists the certificate whose SHA-256 is der, or nil.
func ReadUnprovenKeyOf(get Getter, der ledger.Hash) (*Key, error) {
	var id ledger.Hash
	found, err := get.Into(KindUnprovenDER, der[:], &id)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, nil
	}
	k, err := ReadKey(get, id)
	if err != nil {
		return nil, err
	}
	if k == nil || k.Certificate(der) == nil {
		return nil, fmt.Errorf("%w: key record %x does not list certificate %x", ErrBadRecord, id, der)
	}
	return k, nil
}

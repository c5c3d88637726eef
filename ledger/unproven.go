package ledger

import (
	"crypto/sha256"
	"slices"
)

// Anybody can copy a public key into a certificate. A key is therefore unproven until it has signed something that the
// ledger can check, and an unproven key reserves nothing outside the organisation that published it.
//
// The id of a proven record.Key is the key id, SHA-256(SPKI), so a key has at most one. The id of an unproven
// record.Key is an UnprovenID, so a key may have one for each organisation. A record keeps its id for ever, and
// operations name it by that id.

// UnprovenContext is the domain separation prefix of [UnprovenID].
const UnprovenContext = "quorate/unproven/1\n"

// UnprovenID returns the id of an organisation's unproven record.Key for the key with the given key id:
//
//	SHA-256(UnprovenContext || owner (16 bytes) || key id (32))
func UnprovenID(owner OrgID, key Hash) Hash {
	return sha256.Sum256(slices.Concat([]byte(UnprovenContext), owner[:], key[:]))
}

// TargetOf returns the id by which operations name the key of a published certificate. e are the effects of the
// publication, and spki is the certificate's DER SubjectPublicKeyInfo.
func (e *Effects) TargetOf(spki []byte) Hash {
	if e.Unproven && e.Owner != nil {
		return UnprovenID(*e.Owner, Sum(spki))
	}
	return Sum(spki)
}

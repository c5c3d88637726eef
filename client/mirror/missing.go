package mirror

import (
	"fmt"

	"github.com/fxamacker/cbor/v2"

	"github.com/quorate-pki/quorate/ledger"
)

// Missing calls visit for each certificate that old has and s lacks. The two states are of different ledgers, and both
// are limited to one organisation, whose id on the ledger of s is owner.
//
// bulk is the first bulk revocation in s that would have covered the certificate if that had been published right
// before it, by the same CA and service key. It is nil if there is none.
func (s *State) Missing(
	old *State, owner ledger.OrgID, visit func(c *Certificate, bulk *ledger.BulkRevocationEffect) error,
) error {
	prefix := []byte{keyCertificate}
	for stored, err := range scan(old.snapshot, prefix, prefix) {
		if err != nil {
			return err
		}
		arrived, err := get(s.snapshot, stored.Key)
		if err != nil {
			return err
		}
		if arrived != nil {
			continue
		}
		var r certificateRecord
		if err := cbor.Unmarshal(stored.Value, &r); err != nil {
			return fmt.Errorf("decoding the record %x: %w", stored.Key, err)
		}
		var origin ledger.Effects
		if err := cbor.Unmarshal(r.Publication.Origin, &origin); err != nil {
			return fmt.Errorf("decoding the record %x: %w", stored.Key, err)
		}
		origin.Owner = &owner
		c, err := old.read(ledger.Hash(stored.Key[1:]))
		if err != nil {
			return err
		}
		if err := visit(c, s.bulkRevocationOf(&origin)); err != nil {
			return err
		}
	}
	return nil
}

// bulkRevocationOf returns the first bulk revocation that covers a publication in the log entry before it, or nil.
func (s *State) bulkRevocationOf(origin *ledger.Effects) *ledger.BulkRevocationEffect {
	for _, entry := range s.bulk {
		if c := entry.Effects.BulkRevocationCovering(entry.Index, entry.Index-1, origin); c != nil {
			return c
		}
	}
	return nil
}

// RevokesAll reports whether a bulk revocation from the index 0 has revoked an organisation, or the CA with the key id
// ca. Such a revocation is also meant for the certificates that are older than the log.
func (s *State) RevokesAll(owner ledger.OrgID, ca ledger.Hash) bool {
	origin := &ledger.Effects{Owner: &owner, Endorser: &ca, Evidence: ledger.EvidenceChain}
	for _, entry := range s.bulk {
		if entry.Effects.BulkRevocationCovering(entry.Index, 0, origin) != nil {
			return true
		}
	}
	return false
}

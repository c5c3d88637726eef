package mirror

import (
	"iter"
	"slices"

	"github.com/fxamacker/cbor/v2"

	"github.com/quorate-pki/quorate/ledger"
)

// An Identity is the publication of one of a device's identity certificates.
type Identity struct {
	Index   uint64
	Effects ledger.Effects
}

// Overruled reports whether a quorum's bulk revocation has taken the independence from the activation at a log index.
// identities are the certificates of the device's key, oldest first. [record.Key.ApplyBulkRevocations] has the
// rule.
func (s *State) Overruled(activation uint64, identities []Identity) bool {
	for _, p := range identities {
		if p.Effects.Overruled && p.Index > activation { // The quorum revoked a certificate of an earlier key.
			return true
		}
	}
	return slices.ContainsFunc(s.bulk, func(c bulkRevocationEntry) bool {
		return c.Index > activation && c.Effects.Authority == ledger.ByQuorum &&
			slices.ContainsFunc(identities, func(p Identity) bool {
				return p.Index <= max(activation, identities[0].Index) &&
					c.Effects.BulkRevocationCovering(c.Index, p.Index, &p.Effects) != nil
			})
	})
}

// independent reports whether a device's activation was made independent and is not overruled.
func (s *State) independent(d *deviceRecord) (bool, error) {
	if !d.Independent || len(s.bulk) == 0 {
		return d.Independent, nil
	}
	identities := make([]Identity, len(d.Identities))
	for i, p := range d.Identities {
		identities[i].Index = p.Index
		if err := cbor.Unmarshal(p.Origin, &identities[i].Effects); err != nil {
			return false, err
		}
	}
	return !s.Overruled(d.Activation, identities), nil
}

// noteHeld notes an entry that changes the identity of a device that Config.Owner holds.
func (tx *Tx) noteHeld(e *Entry) error {
	effects := &e.Op.Effects
	_, change := e.Args.(*ledger.StatusChange)
	if effects.Device == nil || effects.HolderID == nil || *effects.HolderID != tx.mirror.cfg.Owner ||
		!change && ledger.PublicationOf(e.Args) == nil {
		return nil
	}
	tx.at.LastChange = e.Index
	return tx.batch.Set(indexKey(keyHeld, e.Index), effects.Device[:], nil)
}

// HeldChanges yields the devices that Config.Owner holds and that a log entry at or after an index concerns. Such an
// entry publishes another identity certificate, or changes a status of a device with an independent activation. Bulk
// revocations are not included.
func (s *State) HeldChanges(from uint64) iter.Seq2[ledger.Hash, error] {
	return func(yield func(ledger.Hash, error) bool) {
		for r, err := range scan(s.snapshot, []byte{keyHeld}, indexKey(keyHeld, from)) {
			var device ledger.Hash
			copy(device[:], r.Value)
			if !yield(device, err) {
				return
			}
		}
	}
}

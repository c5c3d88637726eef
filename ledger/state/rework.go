package state

import (
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// A rework batch replaces the keys of many devices with one approval by their owner's admins. Each replacement is an
// ordinary rekey that the old key does not sign. The approval stands in for the admins' signatures, and the batch's
// line key endorses the new certificate.

// validateRework validates the approval of a rework batch.
func validateRework(val *validator, op *operation, a *ledger.Rework) (*outcome, error) {
	e := &op.Effects
	s := val.fold.st
	id := a.Batch()
	line := s.registry.keys[a.LineKey]
	switch {
	case line == nil || line.Role != record.KeyRoleLine || line.Line.Rights&ledger.RightPublish == 0:
		return refuse(reason.New(reason.NotAPublisher, "")), nil
	case !s.registry.enoughAdmins(line.Owner, op.tx.Tx.Signers):
		return refuse(reason.New(reason.NotAuthorised, "")), nil
	case !s.registry.active(line.Owner):
		return refuse(reason.New(reason.OrganisationState, "")), nil
	}
	revocations, err := s.bulkRevocations(id[:])
	if err != nil {
		return nil, err
	}
	if len(revocations) > 0 {
		return refuse(reason.New(reason.AlreadyBulkRevoked, "")), nil
	}
	e.Owner = &line.Owner
	e.Batch = &id
	e.Authority = ledger.ByOwner
	return nil, nil
}

// applyRework applies an approval. It creates the batch's record if no slice is on the log yet.
func applyRework(f *applier, op *operation, a *ledger.Rework) error {
	at := op.at
	id := a.Batch()
	if err := applyManifest(f, op, &ledger.Manifest{LineKey: a.LineKey, Nonce: a.Nonce}); err != nil {
		return fmt.Errorf("an approval of a rework batch: %w", err)
	}
	b, err := f.st.records.batch(id[:])
	if err != nil {
		return err
	}
	b.Rework = &ledger.Approval{Root: a.Root, Before: min(a.Before, at), Expires: op.Effects.Time + ledger.ReworkWindow}
	f.st.records.put(record.KindBatch, id[:], *b)
	return nil
}

// reworked checks that an approval covers a rekey of the device k. It returns the transaction as if the batch's line
// key had signed it instead of the uploader.
func (val *validator) reworked(tx *ledger.Parsed, a *ledger.Rekey, k *record.Key) (*ledger.Parsed, *outcome, error) {
	s := val.fold.st
	pub := ledger.PublicationOf(a)
	signers := tx.Tx.Signers
	b, err := s.records.batch(a.Rework.Batch[:])
	switch {
	case err != nil:
		return nil, nil, err
	case b == nil || b.Rework == nil || b.Owner != k.Owner || len(b.BulkRevocations) > 0 ||
		val.header.Time >= b.Rework.Expires ||
		*a.Evidence != b.Rework.Root || a.Rework.Root(pub) != b.Rework.Root:
		return nil, refuse(reason.New(reason.ReworkNotApproved, "")), nil
	case a.Previous >= b.Rework.Before:
		return nil, refuse(reason.New(reason.LifecycleChanged, "")), nil
	}
	if refused, err := s.checkReviewed(k, b.Rework.Before); refused != nil || err != nil {
		return nil, refused, err
	}
	if a.CA != nil && !k.HolderID.IsZero() {
		// The owner could otherwise copy any public key into a record that the holder holds. See record.HeldID.
		return nil, refuse(reason.New(reason.ReworkUnproven, "")), nil
	}
	if !slices.Contains(signers, b.LineKey) {
		_, refusal := s.registry.serviceKey(signers, b.Owner, ledger.RightUpload, val.header.Time, reason.NotAuthorised)
		if refusal != nil {
			return nil, refuse(refusal), nil
		}
	}
	_, _, refused := val.lineEndorser(b.LineKey, s.registry.admins(b.Owner, signers), pub)
	return val.signedByLine(tx, b.LineKey), refused, nil
}

// rekeyPossession returns how a rekey shows possession of the new key. A rework has the evidence of any batch: a
// self-signature, or only the line key's endorsement for a CA-issued certificate.
func rekeyPossession(a *ledger.Rekey) uint64 {
	switch {
	case a.Rework == nil:
		return ledger.PossessionProof
	case a.CA == nil:
		return ledger.PossessionSelf
	}
	return unprovenPossession(a.Rework.Attested)
}

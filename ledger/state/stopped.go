package state

import (
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// The admins may approve the return of a device long before somebody else submits it, in a rework or in an offer. Such
// an approval names the log index up to which they have reviewed the device. A later revocation outweighs it.

// checkReviewed refuses to bring back a stopped key that was revoked at the log index before, or later. k may be nil.
// The index 0 sets no limit.
func (s *State) checkReviewed(k *record.Key, before uint64) (*outcome, error) {
	if before == 0 || k == nil || !k.Stopped() {
		return nil, nil
	}
	last, err := k.LastRevocation(s.bulkRevocations)
	if err != nil {
		return nil, err
	}
	if last >= before {
		return refuse(reason.New(reason.LifecycleChanged, "it was revoked in log entry %d", last)), nil
	}
	return nil, nil
}

// validateKeepStopped validates the repeated revocation of a stopped device.
func validateKeepStopped(val *validator, op *operation, a *ledger.KeepStopped) (*outcome, error) {
	s := val.fold.st
	k, err := s.Key(a.Target)
	if err != nil {
		return nil, err
	}
	if k == nil {
		return refuse(reason.New(reason.UnknownTarget, "")), nil
	}
	switch {
	case s.registry.quorum(op.tx.Tx.Signers):
		op.Effects.Authority = ledger.ByQuorum
	case s.registry.enoughAdmins(k.Owner, op.tx.Tx.Signers):
		op.Effects.Authority = ledger.ByOwner
	default:
		return refuse(reason.New(reason.NotAuthorised, "")), nil
	}
	if !k.Stopped() || k.Successor != nil {
		return refuse(reason.New(reason.StateChanged, "")), nil
	}
	op.Effects.Owner = &k.Owner
	return nil, nil
}

// applyKeepStopped notes the operation in the key's record.
func applyKeepStopped(f *applier, op *operation, a *ledger.KeepStopped) error {
	k, err := f.st.Key(a.Target)
	if err != nil {
		return err
	}
	if k == nil || !k.Stopped() || !sameOrg(op.Effects.Owner, k.Owner) {
		return fmt.Errorf("%w: the key is not a stopped key of that owner", ErrBadEntries)
	}
	k.KeptStopped = op.at
	f.st.records.write(record.KindKey, k.ID[:], k.Encode())
	return nil
}

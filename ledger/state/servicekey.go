package state

import (
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// serviceKey returns the first signer that is a usable service key of an organisation and has a right. If there is
// none, it returns why the last of the organisation's keys does not count, or absent if no such key signed. It does not
// check that the organisation is active.
func (r *registry) serviceKey(
	signers []ledger.Hash, org ledger.OrgID, right uint64, now ledger.Millis, absent reason.Code,
) (ledger.Hash, *reason.Error) {
	why := absent
	for _, id := range signers {
		switch k := r.keys[id]; {
		case k == nil || k.Role != record.KeyRoleLine || k.Owner != org || !k.Line.IsService():
		case k.Line.Rights&right == 0:
			why = reason.RightMissing
		case r.needsCountersignature(k):
			why = reason.ServiceKeyRevoked
		case !k.Line.InForce(now):
			why = reason.LineKeyNotActive
		default:
			return id, nil
		}
	}
	return ledger.Hash{}, reason.New(why, "")
}

// actsFor checks that the signers include enough admins of an organisation, or its service key with a right.
func (r *registry) actsFor(
	signers []ledger.Hash, org ledger.OrgID, right uint64, now ledger.Millis, absent reason.Code,
) *reason.Error {
	if r.enoughAdmins(org, signers) {
		return nil
	}
	_, refusal := r.serviceKey(signers, org, right, now, absent)
	return refusal
}

// serviceActivates checks that a service key of the holder may activate a device. It may not undo a revocation of the
// activation, unless the activation only ended because the device's key was blocklisted.
func serviceActivates(r *registry, signers []ledger.Hash, k *record.Key, now ledger.Millis) *reason.Error {
	if _, refusal := r.serviceKey(signers, k.Holder(), ledger.RightActivate, now, reason.NotTheHolder); refusal != nil {
		return refusal
	}
	if activationRevoked(k) {
		return reason.New(reason.ActivationRevoked, "")
	}
	return nil
}

// activationRevoked reports whether the holder's admins or a quorum revoked the holder's activation of a device.
func activationRevoked(k *record.Key) bool {
	u := k.Activation
	return slices.Contains(k.Denied, k.Holder()) ||
		u != nil && u.Status == ledger.Revoked && u.Authority >= ledger.ByHolder
}

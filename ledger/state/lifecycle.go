package state

import (
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// This file applies the steps of a device's lifecycle: transfer, activation, return, retirement and rekey. The record
// of the device's current key holds its holder and its activation. A rekey moves them to the record of the new key.
// DESIGN.md has a diagram and a table of the steps.

// currentDevice returns the record of the key that a lifecycle step names. The key must be the device's current key,
// the device must not be retired, and the step must name the device's latest lifecycle event.
func currentDevice(s *State, step ledger.LifecycleStep) (*record.Key, *reason.Error, error) {
	target, previous := step.Follows()
	k, err := s.Key(target)
	switch {
	case err != nil:
		return nil, nil, err
	case k == nil:
		return nil, reason.New(reason.UnknownTarget, ""), nil
	case k.Foreign != "" && step.Op() != ledger.OpRetire:
		return nil, reason.New(reason.ForeignDevice, ""), nil
	case k.Unclaimed:
		return nil, reason.New(reason.NoValidCertificate, ""), nil
	case k.Successor != nil:
		return nil, reason.New(reason.KeySuperseded, "by key %x", *k.Successor), nil
	case k.Retired:
		return nil, reason.New(reason.DeviceRetired, ""), nil
	case k.LastEvent() != previous:
		return nil, reason.New(reason.LifecycleChanged, "by log entry %d", k.LastEvent()), nil
	case len(keyIn(step)) > 0 && ledger.Sum(keyIn(step)) != k.KeyID:
		return nil, reason.New(reason.BadBody, "the public key is not the target's"), nil
	case k.Foreign != "": // Another key may have taken over the device's name.
		var d record.Device
		_, err := s.records.get(record.KindDevice, k.Device[:], &d)
		if err != nil {
			return nil, nil, err
		}
		if d.LogIndex != k.Certificates[len(k.Certificates)-1].LogIndex {
			return nil, reason.New(reason.KeySuperseded, ""), nil
		}
	}
	return k, nil, nil
}

// keyIn returns the device's current public key if a lifecycle step includes it.
func keyIn(step ledger.LifecycleStep) []byte {
	switch a := step.(type) {
	case *ledger.Rekey:
		return a.SPKI
	case *ledger.Activate:
		return a.SPKI
	}
	return nil
}

// stepAuthority returns the authority with which the signers may take a lifecycle step, or the reason why they may not.
// A suspended organisation may not transfer or retire devices, because its admin keys may have been stolen.
func stepAuthority(
	r *registry, signers []ledger.Hash, step ledger.LifecycleStep, k *record.Key, now ledger.Millis,
) (ledger.Authority, *reason.Error) {
	holder := r.enoughAdmins(k.Holder(), signers)
	by := ledger.ByHolder
	if k.HolderID.IsZero() {
		by = ledger.ByOwner
	}
	switch a := step.(type) {
	case *ledger.Transfer:
		switch taker := r.actsFor(signers, a.To, ledger.RightAccept, now, reason.RecipientNotSigned); {
		case r.orgs[a.To] == nil:
			return 0, reason.New(reason.UnknownOrganisation, "%s", a.To)
		case !holder:
			return 0, reason.New(reason.NotTheHolder, "")
		case taker != nil:
			return 0, taker
		case r.orgs[a.To].State != ledger.OrgActive || !r.active(k.Holder()):
			return 0, reason.New(reason.OrganisationState, "")
		}
		return by, nil
	case *ledger.Activate:
		if !holder {
			return by, serviceActivates(r, signers, k, now)
		}
	case *ledger.Return:
		if r.quorum(signers) {
			return ledger.ByQuorum, nil
		}
	case *ledger.Retire:
		if r.quorum(signers) {
			return ledger.ByQuorum, nil
		}
		if holder && !r.enoughAdmins(k.Owner, signers) {
			return 0, reason.New(reason.OwnerNotSigned, "")
		}
		if holder && !(r.active(k.Owner) && r.active(k.Holder())) {
			return 0, reason.New(reason.OrganisationState, "")
		}
		by = ledger.ByOwner
	case *ledger.Rekey:
		// The operation carries the old key exactly when that key signs, so the log entry shows which kind of rekey it
		// is.
		switch {
		case k.Independent() && len(a.SPKI) == 0 && !holder:
			return 0, reason.New(reason.ActivationIndependent, "")
		case a.Rework != nil: // validator.reworked has checked the admins' approval
			return ledger.ByOwner, nil
		case slices.Contains(signers, k.KeyID) != (len(a.SPKI) > 0):
			return 0, reason.New(reason.WrongSigners, "the old key must sign if and only if the rekey includes it")
		case r.enoughAdmins(k.Owner, signers):
			return ledger.ByOwner, nil
		case len(a.SPKI) > 0:
			return ledger.BySelf, nil
		}
		return 0, reason.New(reason.NotAuthorised, "")
	}
	// Every step that has not been decided above needs the holder's admins.
	if !holder {
		return 0, reason.New(reason.NotTheHolder, "")
	}
	return by, nil
}

// A stepResult is the state of a device after a lifecycle step.
type stepResult struct {
	key  *record.Key // the updated record of the key that the step names
	next *record.Key // for a rekey, the new key's record without its certificate
	runs []ledger.Run
}

// holder returns the device's holder after the step, or nil if the owner has the device.
func (p *stepResult) holder() *ledger.OrgID {
	k := p.key
	if p.next != nil {
		k = p.next
	}
	if k.HolderID.IsZero() {
		return nil
	}
	return &k.HolderID
}

// overruled returns the value of Effects.Overruled.
func (p *stepResult) overruled() bool { return p.next != nil && p.next.Overruled }

// applyStep computes the result of a lifecycle step at log index at, or returns why the step is refused. It modifies k,
// which becomes part of the result. Both validation and Fold use it. It checks neither the signers nor the new
// certificate of a rekey.
func applyStep(
	r *registry, step ledger.LifecycleStep, k *record.Key, by ledger.Authority, at uint64, now ledger.Millis,
) (*stepResult, *reason.Error) {
	if blockedByQuorum(k, step, by) {
		return nil, reason.New(reason.HigherAuthority, "a quorum suspended the device's activation")
	}
	p := &stepResult{key: k}
	k.Lifecycle = at
	recordDenial(k, step)
	ended := record.EntryStatus{Status: ledger.Revoked, Cause: at, Since: now, Authority: by}
	if c := ledger.ChangeOf(step); c != nil {
		ended.Reason = c.Reason
	}
	switch a := step.(type) {
	case *ledger.Transfer:
		switch holder := k.Holder(); {
		case a.To == holder:
			return nil, reason.New(reason.AlreadyHolder, "")
		case a.To == k.Owner:
			return nil, reason.New(reason.TransferToOwner, "")
		}
		if refusal := checkIdentityValid(k); refusal != nil {
			return nil, refusal
		}
		p.endUse(k, ended)
		k.HolderID = a.To
	case *ledger.Return:
		if k.HolderID.IsZero() {
			return nil, reason.New(reason.NotInCustody, "")
		}
		p.endUse(k, ended)
		k.HolderID = ledger.OrgID{}
	case *ledger.Activate:
		return p, activate(r, p, a, at, now)
	case *ledger.Retire:
		p.revoke(k, ended)
		p.endUse(k, ended)
		k.Retired = true
	case *ledger.Rekey:
		return p, p.rekey(a, ended)
	}
	return p, nil
}

// blockedByQuorum reports whether a step would end an activation that a quorum suspended, which would allow a new
// activation to evade the suspension. The quorum must first resume or revoke the activation.
func blockedByQuorum(k *record.Key, step ledger.LifecycleStep, by ledger.Authority) bool {
	u := k.Activation
	if u == nil || u.Status != ledger.Suspended || u.Authority <= ledger.ByHolder || by == ledger.ByQuorum {
		return false
	}
	switch a := step.(type) {
	case *ledger.Transfer, *ledger.Return:
		return true
	case *ledger.Rekey:
		return len(a.SPKI) == 0 // if the old key signs, the new key inherits the suspended activation
	}
	return false
}

// revokedByQuorum reports whether a quorum revoked an activation. Its operator may not activate the device again.
func revokedByQuorum(u *record.Activation) bool {
	return u.Status == ledger.Revoked && u.Authority == ledger.ByQuorum
}

// recordDenial adds the operator of an activation that a quorum revoked to k.Denied, before a step discards the
// activation. That operator cannot activate the device again, even after reacquiring it from a third party.
func recordDenial(k *record.Key, step ledger.LifecycleStep) {
	u := k.Activation
	if u == nil || !revokedByQuorum(u) || slices.Contains(k.Denied, u.By) {
		return
	}
	switch step.(type) {
	case *ledger.Transfer, *ledger.Return, *ledger.Activate:
		k.Denied = append(slices.Clone(k.Denied), u.By)
	}
}

// activate activates a device for its holder. The activation's log entry has its own status, which is changed in the
// custody scope.
func activate(r *registry, p *stepResult, a *ledger.Activate, at uint64, now ledger.Millis) *reason.Error {
	k := p.key
	holder := k.Holder()
	switch org := r.orgs[holder]; {
	case org == nil || org.Roles&ledger.RoleOperator == 0:
		return reason.New(reason.NotAnOperator, "")
	case org.State != ledger.OrgActive:
		return reason.New(reason.OrganisationState, "")
	}
	if refusal := checkIdentityValid(k); refusal != nil {
		return refusal
	}
	if slices.Contains(k.Denied, holder) {
		return reason.New(reason.HigherAuthority, "a quorum revoked this operator's earlier activation of the device")
	}
	if use := k.Activation; use != nil {
		switch {
		case use.Status != ledger.Revoked:
			return reason.New(reason.AlreadyActivated, "in log entry %d", use.LogIndex)
		case revokedByQuorum(use) && use.By == holder:
			return reason.New(reason.HigherAuthority, "revoked by log entry %d", use.Cause)
		}
	}
	k.Overruled = false // The quorum's decision was about an earlier activation.
	k.Activation = &record.Activation{
		LogIndex:    at,
		By:          holder,
		EntryStatus: record.EntryStatus{Status: ledger.Good, Cause: at, Since: now},
		Independent: a.Independent && holder != k.Owner,
	}
	p.runs = append(p.runs, ledger.Run{First: at, Count: 1, Status: ledger.Good})
	return nil
}

// rekey moves a device's lifecycle data from the record of its old key to that of the new key.
func (p *stepResult) rekey(a *ledger.Rekey, ended record.EntryStatus) *reason.Error {
	k := p.key
	self := len(a.SPKI) > 0
	switch {
	case k.Blocklisted && ended.Authority != ledger.ByOwner:
		return reason.New(reason.OwnerAlone, "")
	case k.Stopped() && ended.Authority != ledger.ByOwner:
		return reason.New(reason.KeyStopped, "")
	case !self && a.Evidence == nil:
		return reason.New(reason.EvidenceMissing, "")
	}
	for _, c := range k.Certificates {
		if c.Status != ledger.Suspended || c.Authority <= ended.Authority {
			continue
		}
		if ended.Authority == ledger.BySelf {
			return reason.New(reason.KeySuspended, "")
		}
		return reason.New(reason.HigherAuthority, "")
	}
	p.revoke(k, ended)
	use := k.Activation
	switch {
	case use == nil:
	case self && !k.Blocklisted: // the new key inherits the activation
		k.Activation = nil
	case use.Status == ledger.Revoked: // the new record keeps who revoked the activation
		k.Activation = nil
	case suspendedByHolderOrQuorum(use):
		// This counts as their revocation, because the holder's service would otherwise activate the new key.
		p.endUse(k, ended)
		revoked := *use
		revoked.EntryStatus = ended
		revoked.Authority = use.Authority
		use = &revoked
	default:
		p.endUse(k, ended)
		use = nil
	}
	p.next = &record.Key{
		Owner:      k.Owner,
		Device:     k.Device,
		HolderID:   k.HolderID,
		Lifecycle:  ended.Cause,
		Activation: use,
		Denied:     k.Denied,
		Issued:     k.Issued,
		Overruled:  k.Overruled && use != nil && use.Status != ledger.Revoked,
	}
	k.Denied = nil
	k.Issued = nil
	p.runs = append(p.runs, ledger.Run{First: ended.Cause, Count: 1, Status: ledger.Good})
	k.HolderID = ledger.OrgID{}
	return nil
}

// revoke revokes every certificate of a key that is not revoked yet.
func (p *stepResult) revoke(k *record.Key, ended record.EntryStatus) {
	for i := range k.Certificates {
		if c := &k.Certificates[i]; c.Status != ledger.Revoked {
			p.runs = append(p.runs, ledger.Run{First: c.LogIndex, Count: 1, Status: ledger.Revoked})
			c.EntryStatus = ended
		}
	}
}

// endUse ends a device's activation, if it has one.
func (p *stepResult) endUse(k *record.Key, ended record.EntryStatus) {
	if k.Activation != nil && k.Activation.Status != ledger.Revoked {
		p.runs = append(p.runs, ledger.Run{First: k.Activation.LogIndex, Count: 1, Status: ended.Status})
	}
	k.Activation = nil
}

// checkIdentityValid checks that a key has at least one good certificate and no suspended one. A device must pass this
// check when a transfer or activation is executed, whatever its status was when the parties signed.
func checkIdentityValid(k *record.Key) *reason.Error {
	good := false
	for _, c := range k.Certificates {
		switch c.Status {
		case ledger.Suspended:
			return reason.New(reason.KeySuspended, "log entry %d", c.LogIndex)
		case ledger.Good:
			good = true
		}
	}
	if !good {
		return reason.New(reason.NoValidCertificate, "")
	}
	return nil
}

// applyLifecycleStep applies a lifecycle step. It recomputes the step's effects and checks that they match the log
// entry.
func applyLifecycleStep(f *applier, op *operation, step ledger.LifecycleStep) error {
	at := op.at
	e := &op.Effects
	bad := func(err error) error { return fmt.Errorf("%w: a %s: %w", ErrBadEntries, step.Op(), err) }
	k, refusal, err := currentDevice(f.st, step)
	if err != nil {
		return err
	}
	if refusal != nil {
		return bad(refusal)
	}
	p, refusal := applyStep(f.st.registry, step, k, e.Authority, at, e.Time)
	switch {
	case refusal != nil:
		return bad(refusal)
	case e.Owner == nil || *e.Owner != k.Owner || e.Device == nil || *e.Device != k.Device:
		return bad(fmt.Errorf("the effects name the wrong owner or device"))
	case !slices.Equal(e.Runs, p.runs) || e.Overruled != p.overruled():
		return bad(fmt.Errorf("the effects do not match the operation"))
	}
	if holder := p.holder(); (holder == nil) != (e.HolderID == nil) || holder != nil && *holder != *e.HolderID {
		return bad(fmt.Errorf("the effects name the wrong holder"))
	}
	target, _ := step.Follows()
	if a, ok := step.(*ledger.Rekey); ok {
		if err := f.rekey(&op.OpEntry, a, p, op.parsed, at); err != nil {
			return err
		}
	}
	f.st.records.changed(p.runs, at)
	f.st.records.write(record.KindKey, target[:], p.key.Encode())
	f.st.records.put(record.KindLifecycle, record.LifecycleKey(k.Device, at), record.Lifecycle{Op: step.Op()})
	op.consequences, err = f.followDevice(step, e, at)
	return err
}

// rekey applies the publication that is part of a rekey.
func (f *applier) rekey(l *ledger.OpEntry, a *ledger.Rekey, p *stepResult, x *Examined, at uint64) error {
	if x.Certificate == nil {
		return fmt.Errorf("%w: %w", ErrBadEntries, x.NoParse)
	}
	known, err := f.st.keyRecordFor(p.key.Owner, x.SPKI)
	if err != nil {
		return err
	}
	if known != nil {
		return fmt.Errorf("%w: a rekey to a key that was published before", ErrBadEntries)
	}
	pub := ledger.PublicationOf(a)
	if err := checkEvidence(f.st.registry, pub, &l.Effects, rekeyPossession(a)); err != nil {
		return err
	}
	e := &l.Effects
	if e.Unproven != startsUnproven(nil, e) || a.Rework != nil && (e.Batch == nil || *e.Batch != a.Rework.Batch) {
		return fmt.Errorf("%w: the rekey names the wrong batch or kind of key record", ErrBadEntries)
	}
	if err := f.bind(l, pub, x.Certificate, at); err != nil {
		return err
	}
	issuer := f.st.registry.issuerBits(pub, x.Certificate)
	if a.CA != nil {
		taken, err := f.st.records.certIDTaken(x.Certificate, issuer)
		if err != nil {
			return err
		}
		if taken {
			return fmt.Errorf("%w: a CertID is published twice", ErrBadEntries)
		}
	}
	next, err := f.st.records.newKeyRecord(x.SPKI, &l.Effects)
	if err != nil {
		return err
	}
	p.key.Successor = &next.ID
	p.next.ID = next.ID
	p.next.KeyID = next.KeyID
	f.st.records.put(record.KindDevice, p.key.Device[:], record.Device{LogIndex: at})
	return f.st.records.certify(p.next, &l.Effects, x, issuer, at)
}

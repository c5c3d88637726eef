package state

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// This file lets an organisation revoke or suspend a key or a certificate before it publishes it; see
// ledger.AdvanceStatus. A publication and an operator certificate start with that status. Every other operation by
// which the organisation could use the target is refused: a rekey, an activation, a foreign device and a registration.

// validateAdvanceStatus validates a revocation or a suspension in advance.
func validateAdvanceStatus(val *validator, op *operation, a *ledger.AdvanceStatus) (*outcome, error) {
	s := val.fold.st
	c := a.Change()
	switch {
	case !s.registry.enoughAdmins(a.Owner, op.tx.Tx.Signers):
		return refuse(reason.New(reason.NotAuthorised, "")), nil
	case !allows(ledger.ByOwner, c) || (a.Action == ledger.Suspend) != (a.Reason == ledger.CertificateHold):
		return refuse(reason.New(reason.BadReason, "%d", a.Reason)), nil
	}
	rec, err := record.ReadAdvance(s.records.raw, a.Owner, a.Scope, a.Target)
	if err != nil {
		return nil, err
	}
	var repeated *outcome
	if rec.Status != nil && !addsListing(rec, a) {
		_, repeated = step(rec.Status, c, ledger.ByOwner)
	}
	published := rec.Used
	if a.Scope == ledger.ScopeKey {
		published, err = s.usesKey(a.Owner, a.Target)
		if err != nil {
			return nil, err
		}
	}
	switch {
	// A revocation is permanent, but a suspension may have been resumed since the publication.
	case published && (repeated == nil || repeated.code != reason.AlreadyRevoked):
		return refuse(reason.New(reason.TargetPublished, "")), nil
	case repeated != nil:
		return repeated, nil
	}
	if refused, err := s.checkListing(a); refused != nil || err != nil {
		return refused, err
	}
	op.Effects.Owner = &a.Owner
	op.Effects.Authority = ledger.ByOwner
	if rec.Status != nil { // The target has been paid for.
		return nil, nil
	}
	return val.quota(nil, a.Owner, false)
}

// addsListing reports whether a repeated revocation puts an unpublished certificate on the CRLs. It may not weaken the
// reason.
func addsListing(rec record.Advance, a *ledger.AdvanceStatus) bool {
	if a.Listing == nil || rec.Listed || rec.Used || a.Action != ledger.Revoke {
		return false
	}
	return rec.Status.Reason != ledger.KeyCompromise || a.Reason == ledger.KeyCompromise
}

// checkListing refuses to list the serial number of a published certificate, because the CRL would then contradict the
// other readers. The CA need not be registered yet.
func (s *State) checkListing(a *ledger.AdvanceStatus) (*outcome, error) {
	if a.Listing == nil {
		return nil, nil
	}
	for _, ca := range s.registry.cas { // The result does not depend on their order.
		if ca.Key != a.Listing.CAKey {
			continue
		}
		taken, err := s.records.certIDTaken(&profile.Certificate{Issuer: ca.Name, Serial: a.Listing.Serial}, ca.KeyBits)
		if err != nil {
			return nil, err
		}
		if taken {
			return refuse(reason.New(reason.CertIDTaken, "")), nil
		}
	}
	return nil, nil
}

// usesKey reports whether an organisation has published or registered a key, or holds a device that has it. A status
// in advance would not reach those.
func (s *State) usesKey(org ledger.OrgID, key ledger.Hash) (bool, error) {
	if k := s.registry.keys[key]; k != nil && k.Owner == org {
		return true, nil
	}
	k, err := s.Key(key)
	if err != nil {
		return false, err
	}
	if k != nil && k.KeyID == key && (k.Owner == org || k.Holder() == org) {
		return true, nil
	}
	_, held, err := record.HeldID(s.records.raw, key, org)
	if err != nil {
		return false, err
	}
	if held {
		return true, nil
	}
	u, err := s.records.unprovenKey(key)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(u.Users, func(user record.KeyUser) bool { return user.Owner == org }), nil
}

// applyAdvanceStatus writes a status in advance. A new target counts as one publication of its organisation.
func applyAdvanceStatus(f *applier, op *operation, a *ledger.AdvanceStatus) error {
	l := f.st.records
	e := &op.Effects
	if !sameOrg(e.Owner, a.Owner) || e.Authority != ledger.ByOwner {
		return fmt.Errorf("%w: the effects do not match the status in advance", ErrBadEntries)
	}
	rec, err := record.ReadAdvance(l.raw, a.Owner, a.Scope, a.Target)
	if err != nil {
		return err
	}
	if rec.Status == nil {
		if err := l.count(a.Owner[:], e.Time); err != nil {
			return err
		}
	}
	rec.Status = new(statusBy(a.Action.Status(), a.Change(), e, op.at))
	rec.Listed = a.Listing != nil
	l.putAdvance(a.Owner, a.Scope, a.Target, rec)
	return nil
}

func (l *layer) putAdvance(owner ledger.OrgID, scope ledger.Scope, target ledger.Hash, rec record.Advance) {
	id := ledger.AdvanceID(owner, scope, target)
	l.put(record.KindAdvance, id[:], rec)
}

// A start holds an organisation's records for a certificate that it is about to publish, and for its key.
type start struct{ certificate, key record.Advance }

// startOf reads the records for the certificate in x, which must have parsed.
func (l *layer) startOf(owner ledger.OrgID, x *Examined) (s start, err error) {
	s.certificate, err = record.ReadAdvance(l.raw, owner, ledger.ScopeCertificate, x.Certificate.TBSHash)
	if err != nil {
		return start{}, err
	}
	s.key, err = record.ReadAdvance(l.raw, owner, ledger.ScopeKey, x.SPKI)
	return s, err
}

// decisive returns the status in advance that the certificate starts with, or nil. A revocation outweighs a
// suspension, and a key's compromise outweighs another reason. Otherwise the certificate's own record decides.
func (s start) decisive() *record.EntryStatus {
	own := s.certificate.Status
	key := s.key.Status
	if own == nil || key != nil && (key.Status > own.Status || key.Reason == ledger.KeyCompromise) {
		return key
	}
	return own
}

// status returns the first status of the certificate, whose entry has the log index at and the block time now.
func (s start) status(at uint64, now ledger.Millis) record.EntryStatus {
	if status := s.decisive(); status != nil {
		return *status
	}
	return record.EntryStatus{Status: ledger.Good, Cause: at, Since: now}
}

// effect returns the value of Effects.Advance.
func (s start) effect() *ledger.AdvanceEffect {
	if status := s.decisive(); status != nil {
		return &ledger.AdvanceEffect{LogIndex: status.Cause, Time: status.Since, Reason: status.Reason}
	}
	return nil
}

func (s start) prepaid() bool { return s.certificate.Prepaid() || s.key.Prepaid() }

// begin notes that the certificate in x is published at a log index with the effects e, and counts it against its
// owner's quota. It returns the records that the certificate starts with.
func (l *layer) begin(e *ledger.Effects, x *Examined, at uint64) (start, error) {
	s, err := l.startOf(*e.Owner, x)
	switch {
	case err != nil:
		return s, err
	case !reflect.DeepEqual(e.Advance, s.effect()):
		return s, fmt.Errorf("%w: the publication names the wrong status in advance", ErrBadEntries)
	case !s.prepaid():
		if err := l.count(e.Owner[:], e.Time); err != nil {
			return s, err
		}
	case !s.certificate.Prepaid():
		l.putAdvance(*e.Owner, ledger.ScopeKey, x.SPKI, record.Advance{Status: s.key.Status, Used: true})
	}
	s.certificate.Used = true
	l.putAdvance(*e.Owner, ledger.ScopeCertificate, x.Certificate.TBSHash, s.certificate)
	if status := s.decisive(); status != nil {
		l.put(record.KindChange, record.ChangeKey(at, status.Cause), record.Change{Status: status.Status})
	}
	return s, nil
}

// checkNoAdvance refuses a key that an organisation has revoked or suspended in advance.
func (l *layer) checkNoAdvance(org ledger.OrgID, key ledger.Hash) (*reason.Error, error) {
	rec, err := record.ReadAdvance(l.raw, org, ledger.ScopeKey, key)
	if err != nil {
		return nil, err
	}
	if rec.Status == nil {
		return nil, nil
	}
	return reason.New(reason.StatusInAdvance, "key %x is %s since log entry %d", key, rec.Status.Status,
		rec.Status.Cause), nil
}

// liftAdvance ends an organisation's suspension of a key in advance, because its admins have resumed a certificate of
// that key. The key's later certificates would otherwise start suspended for ever.
func (l *layer) liftAdvance(org ledger.OrgID, key ledger.Hash) error {
	rec, err := record.ReadAdvance(l.raw, org, ledger.ScopeKey, key)
	if err != nil {
		return err
	}
	if rec.Status != nil && rec.Status.Status == ledger.Suspended {
		l.putAdvance(org, ledger.ScopeKey, key, record.Advance{})
	}
	return nil
}

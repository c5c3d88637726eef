package state

import (
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// validateLifecycleStep validates a step in a device's lifecycle. The order of the checks is part of the protocol: the
// device, the signers, the step itself, the new certificate of a rekey, and last the proof of possession, which is the
// most expensive.
func validateLifecycleStep(val *validator, op *operation, step ledger.LifecycleStep) (*outcome, error) {
	s := val.fold.st
	tx := op.tx
	e := &op.Effects
	k, refusal, err := currentDevice(s, step)
	if err != nil {
		return nil, err
	}
	if refusal != nil {
		return refuse(refusal), nil
	}
	if a, ok := step.(*ledger.Rekey); ok && a.Rework != nil {
		var refused *outcome
		if tx, refused, err = val.reworked(tx, a, k); refused != nil || err != nil {
			return refused, err
		}
		e.Batch = &a.Rework.Batch
	}
	by, refusal := stepAuthority(s.registry, tx.Tx.Signers, step, k, val.header.Time)
	if refusal != nil {
		return refuse(refusal), nil
	}
	if step.Op() == ledger.OpRekey {
		if refused, err := s.checkReviewed(k, tx.Tx.Before); refused != nil || err != nil {
			return refused, err
		}
	}
	p, refusal := applyStep(s.registry, step, k, by, op.at, val.header.Time)
	if refusal != nil {
		return refuse(refusal), nil
	}
	owner := k.Owner
	device := k.Device
	e.Owner = &owner
	e.Device = &device
	e.Runs = p.runs
	e.HolderID = p.holder()
	e.Authority = by
	e.Overruled = p.overruled()
	switch a := step.(type) {
	case *ledger.Activate:
		if refusal, err := s.records.checkNoAdvance(k.Holder(), k.KeyID); refusal != nil || err != nil {
			return orRefuse(refusal, err)
		}
		if a.Attested != nil {
			e.Possession = ledger.PossessionAttested
			return nil, nil
		}
		e.Possession = ledger.PossessionProof
		if !val.possession(a, k.Holder(), a.SPKI, a.Alg, a.Proof) {
			return refuse(reason.New(reason.PossessionProof, "")), nil
		}
	case *ledger.Rekey:
		return val.rekey(tx, a, op.parsed, e)
	}
	return nil, nil
}

// possession verifies a device's proof of possession for a step, in this channel and for this organisation.
func (val *validator) possession(step ledger.LifecycleStep, org ledger.OrgID, spki []byte, alg int64, sig []byte) bool {
	key, err := profile.ParseCertifiedKey(spki)
	return err == nil && key.VerifyCOSE(alg, ledger.ProofMessage(val.fold.st.channel.Channel, org, step), sig)
}

// rekey validates the new certificate of a rekey. It applies the checks of a publication, except that the device must
// be that of the old key and the new key must have neither a proven record nor one of this owner.
func (val *validator) rekey(tx *ledger.Parsed, a *ledger.Rekey, x *Examined, e *ledger.Effects) (*outcome, error) {
	s := val.fold.st
	pub := ledger.PublicationOf(a)
	v, refused := val.rekeyEndorser(tx, pub, x, *e.Owner)
	if refused != nil {
		return refused, nil
	}
	endorser := v.keyID()
	line := v.line
	org := v.org
	cert := x.Certificate
	if cert == nil {
		return refuseError(x.NoParse), nil
	}
	// A key never returns: one that has a record already, even a superseded one, cannot be the new key.
	known, err := s.keyRecordFor(*e.Owner, x.SPKI)
	switch {
	case err != nil:
		return nil, err
	case known != nil && known.Blocklisted:
		return refuse(reason.New(reason.KeyBlocklisted, "")), nil
	case known != nil:
		return refuse(reason.New(reason.KeyPublishedBefore, "")), nil
	}
	// The device would otherwise lose its good certificate, and get one that is not.
	start, err := s.records.startOf(*e.Owner, x)
	if err != nil {
		return nil, err
	}
	if start.decisive() != nil {
		return refuse(reason.New(reason.StatusInAdvance, "")), nil
	}
	cert, refused = v.identify(cert, a.Profile, e)
	if refused != nil {
		return refused, nil
	}
	prof, refused := val.profile(pub, cert, org)
	if refused != nil {
		return refused, nil
	}
	if device(*e.Owner, prof, cert) != *e.Device {
		return refuse(reason.New(reason.RekeyOfAnotherDevice, "")), nil
	}
	namespaces, refusal := s.registry.ownNames(line.Line, prof, cert)
	if refusal != nil {
		return refuse(refusal), nil
	}
	if refused, err := val.instance(*e.Owner, prof, cert); refused != nil || err != nil {
		return refused, err
	}
	if refused, err := val.checkKeyAndCertID(*e.Owner, nil, pub, x); refused != nil || err != nil {
		return refused, err
	}
	if refused, err := val.quota(v.quotaKey(), *e.Owner, false); refused != nil || err != nil {
		return refused, err
	}
	protection := uint64(0)
	e.Evidence = ledger.EvidenceLine
	e.Protection = &protection
	e.Possession = rekeyPossession(a)
	switch {
	case v.ca != nil:
		e.Evidence = ledger.EvidenceChain
	case endorser == nil:
		e.Evidence = ledger.EvidenceOwner
	}
	e.Endorser = endorser
	e.Namespaces = namespaces
	e.Profile = a.Profile
	e.Unproven = startsUnproven(nil, e)
	if refused, err := val.rules("rekey", line, org, prof, x, e); refused != nil || err != nil {
		return refused, err
	}
	if refused := v.signed(x, val.facts); refused != nil {
		return refused, nil
	}
	// Anybody can copy a certificate, so the new key must also sign this step, unless the admins approved a rework.
	if a.Rework == nil && !val.possession(a, *e.Owner, cert.SPKI, a.Alg, a.Proof) {
		return refuse(reason.New(reason.PossessionProof, "")), nil
	}
	return nil, nil
}

// rekeyEndorser returns the endorser of a rekey. It is the owner's CA if the rekey names one, or else the owner's line
// key if one signed. Otherwise it is the owner's admins, who may endorse names in all of the owner's namespaces.
func (val *validator) rekeyEndorser(
	tx *ledger.Parsed, pub *ledger.Publish, x *Examined, owner ledger.OrgID,
) (*endorser, *outcome) {
	r := val.fold.st.registry
	if pub.CA != nil {
		v, refused := val.chain(tx, pub, x)
		if refused != nil {
			return nil, refused
		}
		if v.ca.Owner != owner {
			return nil, refuse(reason.New(reason.CAOfAnotherOwner, ""))
		}
		return v, nil
	}
	for _, id := range tx.Tx.Signers {
		if k := r.keys[id]; k != nil && k.Role == record.KeyRoleLine && k.Owner == owner {
			line, org, refused := val.lineEndorser(id, r.admins(owner, tx.Tx.Signers), pub)
			return &endorser{id: id, line: line, org: org}, refused
		}
	}
	org := r.orgs[owner]
	if org == nil || !val.fold.st.registry.enoughAdmins(owner, tx.Tx.Signers) {
		return nil, refuse(reason.New(reason.NotAPublisher, ""))
	}
	if org.State != ledger.OrgActive {
		return nil, refuse(reason.New(reason.OrganisationState, ""))
	}
	if !slices.Contains(org.Profiles, pub.Profile) {
		return nil, refuse(reason.New(reason.ProfileNotGranted, "%d", pub.Profile))
	}
	all := &ledger.LineKey{Owner: owner, Coverage: ledger.AllNamespaces}
	return &endorser{line: &record.RegisteredKey{Owner: owner, Line: all}, org: org}, nil
}

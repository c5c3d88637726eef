package state

import (
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// This file publishes foreign devices; see ledger.Foreign. A foreign record has one entry for each publication, and
// only the newest can be good. A service key may revoke that entry and publish the device again, so that its service
// can follow the vendor's CRL and a stolen service key does no lasting damage.

// maxPerServiceKey limits the entries of one service key in a foreign record, so that a stolen key cannot fill it.
const maxPerServiceKey = record.MaxCertificatesPerKey / 4

// validateForeign validates the publication of a foreign device.
func validateForeign(val *validator, op *operation, a *ledger.Foreign) (*outcome, error) {
	s := val.fold.st
	tx := op.tx
	e := &op.Effects
	service, refusal := s.registry.serviceKey(tx.Tx.Signers, a.Operator, ledger.RightActivate, val.header.Time,
		reason.NotAuthorised)
	if refusal != nil {
		return refuse(refusal), nil
	}
	org := s.registry.orgs[a.Operator]
	switch _, known := knownProfile(a.Profile); {
	case org.Roles&ledger.RoleOperator == 0:
		return refuse(reason.New(reason.NotAnOperator, "")), nil
	case org.State != ledger.OrgActive:
		return refuse(reason.New(reason.OrganisationState, "")), nil
	case !known:
		return refuse(reason.New(reason.ProfileNotGranted, "%d is not known", a.Profile)), nil
	}
	k, refusal, err := foreignRecord(s, a, val.header.Time)
	if refusal != nil || err != nil {
		return orRefuse(refusal, err)
	}
	if len(slices.DeleteFunc(slices.Clone(k.Certificates),
		func(c record.CertificateInfo) bool { return c.Endorser != service })) >= maxPerServiceKey {
		return refuse(reason.New(reason.TooManyCertificates, "")), nil
	}
	if refused, err := val.quota(&service, a.Operator, false); refused != nil || err != nil {
		return refused, err
	}
	e.Owner = &a.Operator
	e.Endorser = &service
	e.Device = new(a.Device())
	e.Profile = a.Profile
	e.Evidence = ledger.EvidenceOperator
	e.Possession = ledger.PossessionAttested
	e.Foreign = true
	e.Runs = []ledger.Run{{First: op.at, Count: 1, Status: ledger.Good}}
	return nil, nil
}

// foreignRecord returns the record that takes the publication of a foreign device, or why there can be none. Apart from
// the key's own report of a compromise, it considers only the same operator's foreign records.
func foreignRecord(s *State, a *ledger.Foreign, now ledger.Millis) (*record.Key, *reason.Error, error) {
	key := ledger.Sum(a.SPKI)
	device := a.Device()
	uses, err := s.records.unprovenKey(key)
	if err != nil {
		return nil, nil, err
	}
	if uses.Blocklisted {
		return nil, reason.New(reason.KeyBlocklisted, ""), nil
	}
	if refusal, err := s.records.checkNoAdvance(a.Operator, key); refusal != nil || err != nil {
		return nil, refusal, err
	}
	if newest := userOf(&uses, a.Operator).Foreign; newest != nil {
		if refusal, err := foreignKeyFree(s, *newest, device); refusal != nil || err != nil {
			return nil, refusal, err
		}
	}
	if refusal, err := foreignNameFree(s, device, key, now); refusal != nil || err != nil {
		return nil, refusal, err
	}
	k, err := s.Key(a.ID())
	if err != nil {
		return nil, nil, err
	}
	switch {
	case k == nil:
		k = &record.Key{ID: a.ID(), KeyID: key, Owner: a.Operator, Device: device, Foreign: a.Vendor}
	case k.Blocklisted:
		return nil, reason.New(reason.KeyBlocklisted, ""), nil
	case len(k.Certificates) >= record.MaxCertificatesPerKey:
		return nil, reason.New(reason.TooManyCertificates, ""), nil
	}
	return k, nil, nil
}

// foreignKeyFree checks that the operator's newest foreign record of a key allows another publication. It does if a
// service key revoked it, or if the service key that published it was revoked in bulk, alone or with its
// organisation.
func foreignKeyFree(s *State, id, device ledger.Hash) (*reason.Error, error) {
	k, err := s.Key(id)
	if err != nil {
		return nil, err
	}
	last := k.Certificates[len(k.Certificates)-1]
	inBulk := slices.Concat(s.registry.bulkRevocations(last.Endorser[:]), s.registry.bulkRevocations(k.Owner[:]))
	var code reason.Code
	switch {
	case k.Retired:
		code = reason.DeviceRetired
	case k.Blocklisted:
		code = reason.KeyBlocklisted
	case last.Status != ledger.Revoked && k.Device == device:
		code = reason.AlreadyActivated
	case last.Status != ledger.Revoked:
		code = reason.KeyOfAnotherDevice
	case last.Authority == ledger.ByLineKey ||
		slices.ContainsFunc(inBulk, func(c record.BulkRevocation) bool { return c.LogIndex == last.Cause }):
		return nil, nil
	default:
		code = reason.AlreadyRevoked
	}
	return reason.New(code, ""), nil
}

// foreignNameFree checks that a foreign device is not retired, and that no other key still has its name or a live
// operator certificate under it.
func foreignNameFree(s *State, device, key ledger.Hash, now ledger.Millis) (*reason.Error, error) {
	var d record.Device
	found, err := s.records.get(record.KindDevice, device[:], &d)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, nil
	}
	p, err := record.ReadPublication(s.records.raw, d.LogIndex)
	if err != nil {
		return nil, err
	}
	k, err := s.Key(p.Key)
	switch {
	case err != nil:
		return nil, err
	case k.Retired:
		return reason.New(reason.DeviceRetired, ""), nil
	case k.KeyID == key:
		return nil, nil
	case k.Certificates[len(k.Certificates)-1].Status != ledger.Revoked:
		return reason.New(reason.DeviceHasAnotherKey, ""), nil
	}
	for _, index := range k.Issued {
		c, err := s.listed(index)
		if err != nil {
			return nil, err
		}
		if c.Status != ledger.Revoked && c.NotAfter >= int64(now/1000) {
			return reason.New(reason.DeviceHasAnotherKey, ""), nil
		}
	}
	return nil, nil
}

// applyForeign applies the publication of a foreign device.
func applyForeign(f *applier, op *operation, a *ledger.Foreign) error {
	e := &op.Effects
	at := op.at
	k, refusal, err := foreignRecord(f.st, a, e.Time)
	if refusal != nil || err != nil {
		return orBadEntries(refusal, err)
	}
	if !sameOrg(e.Owner, a.Operator) || e.Endorser == nil || e.Device == nil || *e.Device != k.Device || !e.Foreign ||
		!slices.Equal(e.Runs, []ledger.Run{{First: at, Count: 1, Status: ledger.Good}}) {
		return fmt.Errorf("%w: the effects do not match the foreign device", ErrBadEntries)
	}
	uses, err := f.st.records.unprovenKey(k.KeyID)
	if err != nil {
		return err
	}
	userOf(&uses, a.Operator).Foreign = &k.ID
	k.Certificates = append(k.Certificates, record.CertificateInfo{LogIndex: at, Published: e.Time,
		EntryStatus: record.EntryStatus{Status: ledger.Good, Cause: at, Since: e.Time}})
	rec := record.Publication{
		LogIndex:  at,
		Key:       k.ID,
		Owner:     k.Owner,
		Device:    k.Device,
		Endorser:  *e.Endorser,
		Published: e.Time,
		NotAfter:  notAfter(a.Identity()),
	}
	f.st.records.put(record.KindUnprovenKey, k.KeyID[:], uses)
	f.st.records.write(record.KindKey, k.ID[:], k.Encode())
	f.st.records.write(record.KindDevice, k.Device[:], record.Device{LogIndex: at}.Encode())
	f.st.records.write(record.KindPublication, record.PublicationKey(at), rec.Encode())
	if err := f.st.records.countEndorsed(e.Endorser, e.Time, at); err != nil {
		return err
	}
	return f.st.records.count(k.Owner[:], e.Time)
}

// serviceRevokes reports whether a status change is the revocation of a foreign device by its operator's service key.
func serviceRevokes(r *registry, signers []ledger.Hash, k *record.Key, c *ledger.StatusChange, now ledger.Millis) bool {
	if k.Foreign == "" || c.Action != ledger.Revoke || c.Scope != ledger.ScopeCertificate || blocklists(c) {
		return false
	}
	_, refusal := r.serviceKey(signers, k.Owner, ledger.RightActivate, now, reason.NotAuthorised)
	return refusal == nil && slices.Contains(certificateReasons, c.Reason)
}

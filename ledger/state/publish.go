package state

import (
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// publish validates a publication. The order of the checks is part of the protocol, because the first failure
// determines the result.
func (val *validator) publish(tx *ledger.Parsed, p *ledger.Publish, x *Examined, at uint64, e *ledger.Effects) (*outcome, error) {
	s := val.fold.st
	if p.Commitment != nil {
		return refuse(reason.New(reason.Reserved, "commitment form")), nil
	}
	v, refused := val.findEndorser(tx, p, x)
	if refused != nil {
		return refused, nil
	}
	cert, owner := x.Certificate, v.line.Owner
	if cert == nil {
		return refuseError(x.NoParse), nil
	}
	known, err := s.keyRecordFor(owner, x.SPKI)
	if err != nil {
		return nil, err
	}
	// This comes before the time-dependent profile check, so that a resubmission always gets the same answer.
	if refused := alreadyPublished(known, cert, owner); refused != nil {
		return refused, nil
	}
	if cert, refused = v.identify(cert, p.Profile, e); refused != nil {
		return refused, nil
	}
	prof, refused := val.profile(p, cert, v.org)
	if refused != nil {
		return refused, nil
	}
	namespaces, refusal := s.registry.ownNames(v.line.Line, prof, cert)
	if refusal != nil {
		return refuse(refusal), nil
	}
	// A line key that submits a CA's certificate must be entitled to its names too.
	if v.submitter != nil {
		if _, refusal := s.registry.ownNames(v.submitter, prof, cert); refusal != nil {
			return refuse(refusal), nil
		}
	}
	if (known == nil || known.Unproven()) && v.ca == nil && s.ambiguousOwner(owner, cert) {
		return refuse(reason.New(reason.SerialNotOwned, "%q also lies in another organisation's serial namespace", cert.DeviceSerial)), nil
	}
	if refused, err := val.instance(owner, prof, cert); refused != nil || err != nil {
		return refused, err
	}
	device := device(owner, prof, cert)
	if refused, err := val.unique(known, device); refused != nil || err != nil {
		return refused, err
	}
	if refused, err := val.checkKeyAndCertID(owner, known, p, x); refused != nil || err != nil {
		return refused, err
	}
	if refused, err := val.quota(v.quotaKey(), v.line, v.org); refused != nil || err != nil {
		return refused, err
	}
	v.recordEvidence(e, namespaces)
	if refused, err := val.rules("publish", v.line, v.org, prof, x, e); refused != nil || err != nil {
		return refused, err
	}
	// The signature is checked last because it is the most expensive check, and nothing above depends on it.
	if refused := v.signed(x, val.facts); refused != nil {
		return refused, nil
	}
	e.Runs = []ledger.Run{{First: at, Count: 1, Status: ledger.Good}}
	e.Profile, e.Device, e.Unproven = p.Profile, &device, startsUnproven(known, e)
	if known != nil && !known.HolderID.IsZero() {
		e.HolderID = &known.HolderID
	}
	return nil, nil
}

// findEndorser returns the endorser of a publication: the CA that it names, or else the line key that signs it.
func (val *validator) findEndorser(tx *ledger.Parsed, p *ledger.Publish, x *Examined) (*endorser, *outcome) {
	if p.CA != nil {
		return val.byChain(tx, p, x)
	}
	id, admins, refused := val.signingLineKey(tx.Tx.Signers)
	if refused != nil {
		return nil, refused
	}
	line, org, refused := val.lineEndorser(id, admins, p)
	return &endorser{id: id, line: line, org: org}, refused
}

// lineEndorser checks that a line key may endorse a publication. admins is the number of its owner's admins that also
// signed.
func (val *validator) lineEndorser(id ledger.Hash, admins uint64, p *ledger.Publish) (line *record.RegisteredKey, org *record.Org, refused *outcome) {
	r := val.fold.st.registry
	line = r.keys[id]
	if line == nil || line.Role != record.KeyRoleLine || line.Line.Rights&ledger.RightPublish == 0 {
		return nil, nil, refuse(reason.New(reason.NotAPublisher, ""))
	}
	org = r.orgs[line.Owner]
	switch {
	case !line.Line.InForce(val.header.Time):
		refused = refuse(reason.New(reason.LineKeyNotActive, ""))
	case org == nil || org.State != ledger.OrgActive:
		refused = refuse(reason.New(reason.OrganisationState, ""))
	case val.fold.st.needsCountersignature(line) && admins < org.AdminM:
		refused = refuse(reason.New(reason.Countersignature, ""))
	case !slices.Contains(line.Line.Profiles, p.Profile) || !slices.Contains(org.Profiles, p.Profile):
		refused = refuse(reason.New(reason.ProfileNotGranted, "%d", p.Profile))
	}
	return line, org, refused
}

// profile checks a certificate against the profile under which it is submitted.
func (val *validator) profile(p *ledger.Publish, cert *profile.Certificate, org *record.Org) (*profile.Profile, *outcome) {
	if val.prof == nil || uint64(val.prof.ID) != p.Profile {
		prof, ok := knownProfile(p.Profile)
		if !ok {
			return nil, refuse(reason.New(reason.ProfileNotGranted, "%d is not known", p.Profile))
		}
		val.prof = prof
	}
	if err := val.prof.Check(cert, uint64(val.header.Time), grantOf(org)); err != nil {
		return nil, refuseError(err)
	}
	return val.prof, nil
}

// grantOf returns what an organisation's registration adds to every profile.
func grantOf(org *record.Org) profile.Grant {
	return profile.Grant{LegacyRSA2048: org.LegacyRSA, SM2: org.SM2}
}

// knownProfile returns the profile with the given number.
func knownProfile(id uint64) (*profile.Profile, bool) {
	if id > 0xffff {
		return nil, false
	}
	return profile.ByID(uint16(id))
}

// alreadyPublished returns the outcome for a key that has another owner or a certificate that is already published, and
// otherwise nil. It refuses the same content with different signature bytes. ECDSA signatures are malleable, and the
// existing receipt would not match the new bytes.
func alreadyPublished(k *record.Key, cert *profile.Certificate, owner ledger.OrgID) *outcome {
	if k == nil {
		return nil
	}
	if k.Owner != owner {
		return refuse(reason.New(reason.KeyOfAnotherOwner, ""))
	}
	tbs, der := cert.TBSHash, ledger.Sum(cert.Raw)
	for _, c := range k.Certificates {
		if c.DER == der {
			return &outcome{code: reason.AlreadyPublished, logIndex: c.LogIndex}
		}
		if c.TBS == tbs {
			return refuse(reason.New(reason.SignatureDiffers, ""))
		}
	}
	return nil
}

// unique checks that a key has only one device and a device only one key, and that a known key may have another
// certificate.
func (val *validator) unique(k *record.Key, device ledger.Hash) (*outcome, error) {
	if k == nil {
		var d record.Device
		taken, err := val.fold.st.get(record.KindDevice, device[:], &d)
		if err != nil || !taken {
			return nil, err
		}
		return val.otherKey(d.LogIndex)
	}
	if k.Successor != nil {
		return refuse(reason.New(reason.KeySuperseded, "")), nil
	}
	if k.Retired {
		return refuse(reason.New(reason.DeviceRetired, "")), nil
	}
	if k.Blocklisted {
		return refuse(reason.New(reason.KeyBlocklisted, "")), nil
	}
	if k.Device != device {
		return refuse(reason.New(reason.KeyOfAnotherDevice, "")), nil
	}
	for _, c := range k.Certificates {
		if c.Status == ledger.Suspended {
			return refuse(reason.New(reason.KeySuspended, "")), nil
		}
	}
	if len(k.Certificates) >= record.MaxCertificatesPerKey {
		return refuse(reason.New(reason.TooManyCertificates, "")), nil
	}
	return nil, nil
}

// otherKey returns the refusal for publishing a new key for a device that already has one.
func (val *validator) otherKey(published uint64) (*outcome, error) {
	p, err := record.ReadPublication(val.fold.st.raw, published)
	if err != nil {
		return nil, err
	}
	old, err := val.fold.st.Key(p.Key)
	if err != nil {
		return nil, err
	}
	if old != nil && old.Retired {
		return refuse(reason.New(reason.DeviceRetired, "")), nil
	}
	return refuse(reason.New(reason.DeviceHasAnotherKey, "")), nil
}

// checkKeyAndCertID checks that a certificate's OCSP CertID is unique (RFC 6960 section 4.1.1). Two certificates with
// one CertID would share an OCSP response, so publishing the second would undo a revocation of the first. Self-issued
// certificates can collide only if they have the same key, so a new key needs no lookup.
//
// It also refuses a key that is registered in the consortium, and one that has reported its own compromise.
func (val *validator) checkKeyAndCertID(owner ledger.OrgID, known *record.Key, p *ledger.Publish, x *Examined) (*outcome, error) {
	if val.fold.st.registry.reserves(x.SPKI, owner) {
		return refuse(reason.New(reason.KeyOfTheConsortium, "")), nil
	}
	elsewhere, err := val.fold.st.unprovenKey(x.SPKI)
	switch {
	case err != nil:
		return nil, err
	case elsewhere.Blocklisted:
		return refuse(reason.New(reason.KeyBlocklisted, "")), nil
	case known == nil && len(elsewhere.Users) == 0 && p.CA == nil:
		return nil, nil
	}
	taken, err := val.fold.st.certIDTaken(x.Certificate, val.fold.st.registry.issuerBits(p, x.Certificate))
	if err != nil || !taken {
		return nil, err
	}
	return refuse(reason.New(reason.CertIDTaken, "")), nil
}

// quota checks the daily and total quotas of the line key, if id is not nil, and then those of its organisation.
func (val *validator) quota(id *ledger.Hash, line *record.RegisteredKey, org *record.Org) (*outcome, error) {
	check := func(key []byte, day, total uint64) (*outcome, error) {
		u, err := val.fold.st.usage(key, val.header.Time.Day())
		switch {
		case err != nil:
			return nil, err
		case u.Published >= day:
			return refuse(reason.New(reason.QuotaDay, "")), nil
		case u.Total >= total:
			return refuse(reason.New(reason.QuotaTotal, "")), nil
		}
		return nil, nil
	}
	if id != nil {
		if refused, err := check(id[:], line.Line.QuotaDay, line.Line.QuotaTotal); refused != nil || err != nil {
			return refused, err
		}
	}
	return check(line.Owner[:], org.QuotaDay, org.QuotaTotal)
}

// usage returns a usage record, with its daily counts reset if it is from another day.
func (s *State) usage(key []byte, day uint32) (record.Usage, error) {
	u, ok := s.pendingUsage(key)
	if !ok {
		var err error
		if u, err = s.storedUsage(key); err != nil {
			return u, err
		}
	}
	if u.Day != day {
		u.Day, u.Published, u.Suspended, u.Work = day, 0, 0, 0
	}
	return u, nil
}

// storedUsage returns a usage record as it was before the current block.
func (s *State) storedUsage(key []byte) (u record.Usage, err error) {
	_, err = s.get(record.KindUsage, key, &u)
	return u, err
}

// pendingUsage returns a usage record if the current block, or a fork within it, has changed it.
func (s *State) pendingUsage(key []byte) (record.Usage, bool) {
	for l := s; l != nil && l.counts != nil; l = l.parent {
		if u := l.counts[string(key)]; u != nil {
			return *u, true
		}
	}
	return record.Usage{}, false
}

// setUsage buffers a usage record until the block ends. Every publication changes two of them, so each is encoded only
// once per block.
func (s *State) setUsage(key []byte, u record.Usage) {
	own := s.counts[string(key)]
	if own == nil {
		own = new(record.Usage)
		s.counts[string(key)] = own
	}
	*own = u
}

// writeCounts writes the buffered usage records at the end of a block.
func (s *State) writeCounts() {
	for key, u := range s.counts {
		s.put(record.KindUsage, []byte(key), *u)
	}
	s.counts = nil
}

package state

import (
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
)

// publish judges a publication. The order of the checks is part of the rules: the first that fails names the
// verdict.
func (j *judge) publish(tx *ledger.Parsed, p *ledger.Publish, x *Examined, at uint64, e *ledger.Effects) (*outcome, error) {
	s := j.fold.st
	if p.Commitment != nil {
		return refuse(reason.New(reason.Reserved, "commitment form")), nil
	}
	v, no := j.vouched(tx, p, x)
	if no != nil {
		return no, nil
	}
	cert, owner := x.Certificate, v.line.Owner
	if cert == nil {
		return refuseError(x.NoParse), nil
	}
	known, err := s.KeyRecord(x.SPKI)
	if err != nil {
		return nil, err
	}
	// Before the profile, whose answer depends on the time: what was published stays published.
	if no := alreadyPublished(known, cert, owner); no != nil {
		return no, nil
	}
	prof, no := j.profile(p, cert, v.org)
	if no != nil {
		return no, nil
	}
	namespaces, refusal := s.registry.ownNames(v.line.Line, prof, cert)
	if refusal != nil {
		return refuse(refusal), nil
	}
	if v.submitter != nil {
		if _, refusal := s.registry.ownNames(v.submitter, prof, cert); refusal != nil {
			return refuse(refusal), nil
		}
	}
	if known == nil && v.ca == nil && s.anybodys(owner, cert) {
		return refuse(reason.New(reason.SerialNotOwned, "%q is another organisation's, too", cert.DeviceSerial)), nil
	}
	if no, err := j.instance(owner, prof, cert); no != nil || err != nil {
		return no, err
	}
	device := device(owner, prof, cert)
	if no, err := j.unique(known, device); no != nil || err != nil {
		return no, err
	}
	if no, err := j.nameable(known, p, x); no != nil || err != nil {
		return no, err
	}
	if no, err := j.needsPossession(v, known, x.SPKI); no != nil || err != nil {
		return no, err
	}
	if no, err := j.quota(v.quotaKey(), v.line, v.org); no != nil || err != nil {
		return no, err
	}
	v.entitle(e, namespaces)
	if no, err := j.rules("publish", v.line, v.org, prof, x, e); no != nil || err != nil {
		return no, err
	}
	// The signature comes last because it costs the most; nothing above depends on it.
	if no := v.signed(x, j.facts); no != nil {
		return no, nil
	}
	e.Runs = []ledger.Run{{First: at, Count: 1, Status: ledger.Good}}
	e.Profile, e.Device = p.Profile, &device
	if known != nil && !known.Custodian.IsZero() {
		e.Custodian = &known.Custodian
	}
	return nil, nil
}

// vouched finds who vouches for a publication: the line key that signs it, or the CA that it names.
func (j *judge) vouched(tx *ledger.Parsed, p *ledger.Publish, x *Examined) (*vouching, *outcome) {
	if p.CA != nil {
		return j.byChain(tx, p, x)
	}
	id, admins, no := j.voucher(tx.Tx.Signers)
	if no != nil {
		return nil, no
	}
	line, org, no := j.vouching(id, admins, p)
	return &vouching{id: id, line: line, org: org}, no
}

// vouching says whether a key vouches for a publication, so many admins of its owner signing with it.
func (j *judge) vouching(id ledger.Hash, admins uint64, p *ledger.Publish) (line *ledger.RegisteredKey, org *ledger.OrgRecord, no *outcome) {
	r := j.fold.st.registry
	line = r.keys[id]
	if line == nil || line.Role != ledger.KeyRoleLine || line.Line.Rights&ledger.RightPublish == 0 {
		return nil, nil, refuse(reason.New(reason.NotAPublisher, ""))
	}
	org = r.orgs[line.Owner]
	switch {
	case !line.Line.InForce(j.header.Time):
		no = refuse(reason.New(reason.LineKeyNotInForce, ""))
	case org == nil || org.State != ledger.OrgActive:
		no = refuse(reason.New(reason.OrganisationState, ""))
	case j.fold.st.countersigned(line) && admins < org.AdminM:
		no = refuse(reason.New(reason.Countersignature, ""))
	case !slices.Contains(line.Line.Profiles, p.Profile) || !slices.Contains(org.Profiles, p.Profile):
		no = refuse(reason.New(reason.ProfileNotGranted, "%d", p.Profile))
	}
	return line, org, no
}

// profile checks the certificate against the profile it is submitted under.
func (j *judge) profile(p *ledger.Publish, cert *profile.Certificate, org *ledger.OrgRecord) (*profile.Profile, *outcome) {
	if j.prof == nil || uint64(j.prof.ID) != p.Profile {
		prof, ok := knownProfile(p.Profile)
		if !ok {
			return nil, refuse(reason.New(reason.ProfileNotGranted, "%d is not known", p.Profile))
		}
		j.prof = prof
	}
	if err := j.prof.Check(cert, uint64(j.header.Time), grantOf(org)); err != nil {
		return nil, refuseError(err)
	}
	return j.prof, nil
}

// grantOf returns what an organisation's registration adds to every profile.
func grantOf(org *ledger.OrgRecord) profile.Grant {
	return profile.Grant{LegacyRSA2048: org.LegacyRSA, SM2: org.SM2}
}

// knownProfile finds a profile by the number that operations give it.
func knownProfile(id uint64) (*profile.Profile, bool) {
	if id > 0xffff {
		return nil, false
	}
	return profile.ByID(uint16(id))
}

// alreadyPublished finds the old publication of the same bytes, or refuses the same content under other
// signature bytes: ECDSA is malleable, and the old receipt would not rebuild the new leaf.
func alreadyPublished(k *ledger.KeyRecord, cert *profile.Certificate, owner ledger.OrgID) *outcome {
	if k == nil {
		return nil
	}
	if k.Owner != owner {
		return refuse(reason.New(reason.KeyOfAnotherOwner, ""))
	}
	tbs, der := cert.TBSHash, ledger.Sum(cert.Raw)
	for _, c := range k.Certificates {
		if c.DER == der {
			return &outcome{code: reason.AlreadyPublished, leaf: c.Leaf}
		}
		if c.TBS == tbs {
			return refuse(reason.New(reason.SignatureDiffers, ""))
		}
	}
	return nil
}

// unique holds a key to one device and a device to one key.
func (j *judge) unique(k *ledger.KeyRecord, device ledger.Hash) (*outcome, error) {
	if k == nil {
		var d ledger.DeviceRecord
		taken, err := j.fold.st.get(ledger.RecordDevice, device[:], &d)
		if err != nil || !taken {
			return nil, err
		}
		return j.otherKey(d.Leaf)
	}
	if k.Successor != nil {
		return refuse(reason.New(reason.KeySuperseded, "")), nil
	}
	if k.Retired {
		return refuse(reason.New(reason.DeviceRetired, "")), nil
	}
	if k.Barred {
		return refuse(reason.New(reason.KeyBarred, "")), nil
	}
	if k.Device != device {
		return refuse(reason.New(reason.KeyOfAnotherDevice, "")), nil
	}
	for _, c := range k.Certificates {
		if c.Status == ledger.Suspended {
			return refuse(reason.New(reason.KeySuspended, "")), nil
		}
	}
	if len(k.Certificates) >= ledger.MaxCertificatesPerKey {
		return refuse(reason.New(reason.TooManyCertificates, "")), nil
	}
	return nil, nil
}

// otherKey says why a device that has a key takes no other one by a publication.
func (j *judge) otherKey(published uint64) (*outcome, error) {
	p, err := ledger.ReadPublication(j.fold.st.raw, published)
	if err != nil {
		return nil, err
	}
	old, err := j.fold.st.KeyRecord(p.Key)
	if err != nil {
		return nil, err
	}
	if old != nil && old.Retired {
		return refuse(reason.New(reason.DeviceRetired, "")), nil
	}
	return refuse(reason.New(reason.DeviceHasAnotherKey, "")), nil
}

// nameable holds every certificate to an OCSP CertID of its own (RFC 6960 section 4.1.1): issuer name, issuer key and
// serial. Two certificates under one would share an answer, and publishing the second would undo a revocation of the
// first. Among self-issued ones a clash implies the same key, so a key never seen costs no read. nameable also
// refuses a key of the consortium, and the blocklisted key of an operator certificate.
func (j *judge) nameable(known *ledger.KeyRecord, p *ledger.Publish, x *Examined) (*outcome, error) {
	if j.fold.st.registry.owned(x.SPKI) {
		return refuse(reason.New(reason.KeyOfTheConsortium, "")), nil
	}
	if no, err := j.fold.st.attestedBarred(x.SPKI); no != nil || err != nil {
		return orRefuse(no, err)
	}
	if known == nil && p.CA == nil {
		return nil, nil
	}
	taken, err := j.fold.st.certIDTaken(x.Certificate, j.fold.st.registry.issuerBits(p, x.Certificate))
	if err != nil || !taken {
		return nil, err
	}
	return refuse(reason.New(reason.CertIDTaken, "")), nil
}

// quota holds the line key, if one vouches, and its organisation to their daily and total numbers.
func (j *judge) quota(id *ledger.Hash, line *ledger.RegisteredKey, org *ledger.OrgRecord) (*outcome, error) {
	check := func(key []byte, day, total uint64) (*outcome, error) {
		u, err := j.fold.st.usage(key, j.header.Time.Day())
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
		if no, err := check(id[:], line.Line.QuotaDay, line.Line.QuotaTotal); no != nil || err != nil {
			return no, err
		}
	}
	return check(line.Owner[:], org.QuotaDay, org.QuotaTotal)
}

// usage reads a usage record with its daily counts reset when the day is another.
func (s *State) usage(key []byte, day uint32) (ledger.Usage, error) {
	u, ok := s.counting(key)
	if !ok {
		var err error
		if u, err = s.counted(key); err != nil {
			return u, err
		}
	}
	if u.Day != day {
		u.Day, u.Published, u.Suspended, u.Work = day, 0, 0, 0
	}
	return u, nil
}

// counted reads a count as of before this block.
func (s *State) counted(key []byte) (u ledger.Usage, err error) {
	_, err = s.get(ledger.RecordUsage, key, &u)
	return u, err
}

// counting finds a count that this block, or the attempt within it, has changed already.
func (s *State) counting(key []byte) (ledger.Usage, bool) {
	for l := s; l != nil && l.counts != nil; l = l.parent {
		if u := l.counts[string(key)]; u != nil {
			return *u, true
		}
	}
	return ledger.Usage{}, false
}

// count keeps a count until the block ends: every publication changes two, and they are written once.
func (s *State) count(key []byte, u ledger.Usage) {
	own := s.counts[string(key)]
	if own == nil {
		own = new(ledger.Usage)
		s.counts[string(key)] = own
	}
	*own = u
}

// writeCounts ends the counting of a block.
func (s *State) writeCounts() {
	for key, u := range s.counts {
		s.put(ledger.RecordUsage, []byte(key), *u)
	}
	s.counts = nil
}

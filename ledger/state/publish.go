package state

import (
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// validatePublish validates a publication. The order of the checks is part of the protocol, because the first failure
// determines the result.
func validatePublish(val *validator, op *operation, p *ledger.Publish) (*outcome, error) {
	s := val.fold.st
	x := op.parsed
	e := &op.Effects
	tx := val.endorsed(op.tx, int(op.Position), e)
	if tx == nil {
		return refuse(reason.New(reason.HeldBack, "")), nil
	}
	if p.Commitment != nil {
		return refuse(reason.New(reason.Reserved, "commitment form")), nil
	}
	v, refused := val.findEndorser(tx, p, x)
	if refused != nil {
		return refused, nil
	}
	cert := x.Certificate
	owner := v.line.Owner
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
	cert, refused = v.identify(cert, p.Profile, e)
	if refused != nil {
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
	if (known == nil || known.Unproven()) && v.ca == nil && s.registry.ambiguousOwner(owner, cert) {
		return refuse(reason.New(reason.SerialNotOwned, "%q also lies in another organisation's serial namespace",
			cert.DeviceSerial)), nil
	}
	if refused, err := val.instance(owner, prof, cert); refused != nil || err != nil {
		return refused, err
	}
	device := device(owner, prof, cert)
	start, err := s.records.startOf(owner, x)
	if err != nil {
		return nil, err
	}
	first := start.status(op.at, e.Time).Status
	countersigned := s.registry.enoughAdmins(owner, tx.Tx.Signers)
	if refused, err := val.unique(known, device, first, countersigned); refused != nil || err != nil {
		return refused, err
	}
	if first != ledger.Revoked {
		if refused, err := s.checkReviewed(known, tx.Tx.Before); refused != nil || err != nil {
			return refused, err
		}
	}
	if refused, err := val.checkKeyAndCertID(owner, known, p, x); refused != nil || err != nil {
		return refused, err
	}
	if refused, err := val.quota(v.quotaKey(), owner, start.prepaid()); refused != nil || err != nil {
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
	e.Runs = []ledger.Run{{First: op.at, Count: 1, Status: first}}
	e.Advance = start.effect()
	e.Profile = p.Profile
	e.Device = &device
	e.Unproven = startsUnproven(known, e)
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
func (val *validator) lineEndorser(
	id ledger.Hash, admins uint64, p *ledger.Publish,
) (line *record.RegisteredKey, org *record.Org, refused *outcome) {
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
	case val.fold.st.registry.needsCountersignature(line) && admins < org.AdminM:
		refused = refuse(reason.New(reason.Countersignature, ""))
	case len(line.Line.Profiles) > 0 && !slices.Contains(line.Line.Profiles, p.Profile),
		!slices.Contains(org.Profiles, p.Profile):
		refused = refuse(reason.New(reason.ProfileNotGranted, "%d", p.Profile))
	}
	return line, org, refused
}

// profile checks a certificate against the profile under which it is submitted.
func (val *validator) profile(
	p *ledger.Publish, cert *profile.Certificate, org *record.Org,
) (*profile.Profile, *outcome) {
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
	tbs := cert.TBSHash
	der := ledger.Sum(cert.Raw)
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
// certificate. first is the status that the certificate starts with. One that starts revoked claims no device.
func (val *validator) unique(
	k *record.Key, device ledger.Hash, first ledger.Status, countersigned bool,
) (*outcome, error) {
	if k != nil {
		if code := anotherCertificate(k, device, first, countersigned); code != reason.Accepted {
			return &outcome{code: code}, nil
		}
	}
	if first == ledger.Revoked || k != nil && !k.Unclaimed {
		return nil, nil
	}
	var d record.Device
	taken, err := val.fold.st.records.get(record.KindDevice, device[:], &d)
	if err != nil {
		return nil, err
	}
	if !taken {
		return nil, nil
	}
	return val.otherKey(d.LogIndex)
}

// anotherCertificate returns why a known key cannot take a certificate for a device, or reason.Accepted. A blocklisted,
// stopped or suspended key takes one that cannot evade its status, so that all its certificates can follow it to this
// ledger. countersigned says that enough of the owner's admins have signed, who may bring a stopped key back.
func anotherCertificate(k *record.Key, device ledger.Hash, first ledger.Status, countersigned bool) reason.Code {
	evades := func(c record.CertificateInfo) bool {
		return c.Status == ledger.Suspended &&
			(first == ledger.Good || first == ledger.Suspended && c.Authority > ledger.ByOwner)
	}
	switch {
	case k.Successor != nil:
		return reason.KeySuperseded
	case k.Retired:
		return reason.DeviceRetired
	case k.Blocklisted && first != ledger.Revoked:
		return reason.KeyBlocklisted
	case k.Device != device:
		return reason.KeyOfAnotherDevice
	case k.Stopped() && first != ledger.Revoked && !countersigned:
		return reason.KeyStopped
	case slices.ContainsFunc(k.Certificates, evades):
		return reason.KeySuspended
	case first == ledger.Suspended && len(k.Issued) > 0: // Its operator certificates would not follow the suspension.
		return reason.StatusInAdvance
	case len(k.Certificates) >= record.MaxCertificatesPerKey:
		return reason.TooManyCertificates
	}
	return reason.Accepted
}

// otherKey returns the refusal for publishing a new key for a device that already has one.
func (val *validator) otherKey(published uint64) (*outcome, error) {
	p, err := record.ReadPublication(val.fold.st.records.raw, published)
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
func (val *validator) checkKeyAndCertID(
	owner ledger.OrgID, known *record.Key, p *ledger.Publish, x *Examined,
) (*outcome, error) {
	if val.fold.st.registry.reserves(x.SPKI, owner) {
		return refuse(reason.New(reason.KeyOfTheConsortium, "")), nil
	}
	elsewhere, err := val.fold.st.records.unprovenKey(x.SPKI)
	switch {
	case err != nil:
		return nil, err
	case elsewhere.Blocklisted:
		return refuse(reason.New(reason.KeyBlocklisted, "")), nil
	case known == nil && len(elsewhere.Users) == 0 && p.CA == nil:
		return nil, nil
	}
	taken, err := val.fold.st.records.certIDTaken(x.Certificate, val.fold.st.registry.issuerBits(p, x.Certificate))
	if err != nil {
		return nil, err
	}
	if !taken {
		return nil, nil
	}
	return refuse(reason.New(reason.CertIDTaken, "")), nil
}

// quota checks the daily and total quotas of the line key, if id is not nil, and then those of its organisation,
// unless a status in advance has paid for the publication.
func (val *validator) quota(id *ledger.Hash, owner ledger.OrgID, prepaid bool) (*outcome, error) {
	r := val.fold.st.registry
	check := func(key []byte, day, total uint64) (*outcome, error) {
		u, err := val.fold.st.records.usage(key, val.header.Time.Day())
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
		line := r.keys[*id].Line
		if refused, err := check(id[:], line.QuotaDay, line.QuotaTotal); refused != nil || err != nil {
			return refused, err
		}
	}
	if prepaid {
		return nil, nil
	}
	return check(owner[:], r.orgs[owner].QuotaDay, r.orgs[owner].QuotaTotal)
}

func applyPublish(f *applier, op *operation, p *ledger.Publish) error {
	x := op.parsed
	at := op.at
	e := &op.Effects
	cert := x.Certificate
	if cert == nil {
		return fmt.Errorf("%w: %w", ErrBadEntries, x.NoParse)
	}
	if e.Owner == nil || e.Endorser == nil || e.Device == nil {
		return fmt.Errorf("%w: the publication has no owner, endorser or device", ErrBadEntries)
	}
	if len(e.Runs) != 1 || e.Runs[0] != (ledger.Run{First: at, Count: 1, Status: e.FirstStatus()}) {
		return fmt.Errorf("%w: a publication must set only its own first status", ErrBadEntries)
	}
	if err := checkEvidence(f.st.registry, p, e, ledger.PossessionRequest, unprovenPossession(p.Attested)); err != nil {
		return err
	}
	if err := f.bind(&op.OpEntry, p, cert, at); err != nil {
		return err
	}
	issuer := f.st.registry.issuerBits(p, cert)
	k, err := f.st.keyRecordFor(*e.Owner, x.SPKI)
	if err != nil {
		return err
	}
	if e.Unproven != startsUnproven(k, e) {
		return fmt.Errorf("%w: the publication names the wrong kind of key record", ErrBadEntries)
	}
	if k != nil || p.CA != nil {
		taken, err := f.st.records.certIDTaken(cert, issuer)
		if err != nil {
			return err
		}
		if taken {
			return fmt.Errorf("%w: a CertID is published twice", ErrBadEntries)
		}
	}
	if k == nil {
		if k, err = f.st.records.newKeyRecord(x.SPKI, e); err != nil {
			return err
		}
		k.Unclaimed = true
	}
	if k.Unclaimed && e.FirstStatus() != ledger.Revoked {
		k.Unclaimed = false
		f.st.records.write(record.KindDevice, e.Device[:], record.Device{LogIndex: at}.Encode())
	}
	switch {
	case k.Owner != *e.Owner || k.Device != *e.Device || len(k.Certificates) >= record.MaxCertificatesPerKey:
		return fmt.Errorf("%w: the key has another owner or device, or too many certificates", ErrBadEntries)
	case k.Retired || k.Successor != nil:
		return fmt.Errorf("%w: the publication's key is retired or superseded", ErrBadEntries)
	case !sameOrg(e.HolderID, k.HolderID):
		return fmt.Errorf("%w: the publication names the wrong holder", ErrBadEntries)
	}
	return f.st.records.certify(k, e, x, issuer, at)
}

// certify adds the certificate published at a log index to its key's record, indexes it, and counts it against the
// quotas. issuer is the issuer's public key.
func (l *layer) certify(k *record.Key, e *ledger.Effects, x *Examined, issuer []byte, at uint64) error {
	cert := x.Certificate
	start, err := l.begin(e, x, at)
	if err != nil {
		return err
	}
	info := record.CertificateInfo{
		LogIndex:    at,
		TBS:         cert.TBSHash,
		DER:         ledger.Sum(cert.Raw),
		Published:   e.Time,
		NotAfter:    notAfter(cert),
		EntryStatus: start.status(at, e.Time),
	}
	if e.Endorser != nil {
		info.Endorser = *e.Endorser
	}
	k.Blocklisted = k.Blocklisted || start.key.Status != nil && start.key.Status.Status == ledger.Revoked
	k.Certificates = append(k.Certificates, info)
	l.write(record.KindKey, k.ID[:], k.Encode())
	if k.Unproven() {
		l.put(record.KindUnprovenDER, info.DER[:], k.ID)
	}
	rec := record.Publication{LogIndex: at, Key: k.ID, Owner: *e.Owner, Device: *e.Device, TBS: info.TBS, DER: info.DER,
		Endorser: info.Endorser, Published: e.Time, NotAfter: info.NotAfter}
	if e.Batch != nil {
		rec.Batch = e.Batch[:]
		if err := l.addToBatch(e, at); err != nil {
			return err
		}
	}
	l.write(record.KindPublication, record.PublicationKey(at), rec.Encode())
	if err := l.certIDs(cert, issuer, at); err != nil {
		return err
	}
	if e.Endorser == nil {
		return l.endorse(e.Owner[:], e.Time, at)
	}
	return l.countEndorsed(e.Endorser, e.Time, at)
}

// sameOrg reports whether an organisation in effects equals one in a record. A nil e and a zero r both mean none.
func sameOrg(e *ledger.OrgID, r ledger.OrgID) bool {
	if e == nil {
		return r.IsZero()
	}
	return *e == r && !r.IsZero()
}

// certIDs indexes a certificate under its OCSP CertIDs (RFC 6960 section 4.1.1). A self-issued certificate is its own
// issuer.
func (l *layer) certIDs(cert *profile.Certificate, issuer []byte, at uint64) error {
	if cert.SharesSerialNumber() {
		return nil // OCSP must not answer for one device with the status of another.
	}
	records, err := record.NewCertIDs(l.raw, cert.Issuer, issuer, cert.Serial, at)
	if err != nil {
		return err
	}
	for _, r := range records {
		l.write(record.KindCertID, r.Key, r.Value)
	}
	return nil
}

// certIDTaken reports whether a certificate's CertID is in use. It checks one hash algorithm, because the others would
// give the same answer.
func (l *layer) certIDTaken(cert *profile.Certificate, issuer []byte) (bool, error) {
	const sha256ID = 2
	name := ledger.Sum(cert.Issuer)
	key := ledger.Sum(issuer)
	_, taken, err := record.FindCertID(l.raw, sha256ID, name[:], key[:], cert.Serial)
	return taken, err
}

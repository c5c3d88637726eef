package state

import (
	"fmt"
	"strings"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// validateIssue validates the publication of an operator certificate. The order of the checks is part of the protocol.
// The check for a duplicate comes first, so that a service that resubmits after a crash learns that the certificate is
// published.
func validateIssue(val *validator, op *operation, a *ledger.Issue) (*outcome, error) {
	tx := op.tx
	x := op.parsed
	e := &op.Effects
	s := val.fold.st
	cert := x.Certificate
	pub := ledger.PublicationOf(a)
	if cert == nil {
		return refuseError(x.NoParse), nil
	}
	index, found, err := record.FindOperatorCertificate(s.records.raw, ledger.Sum(cert.Raw))
	if err != nil {
		return nil, err
	}
	if found {
		return &outcome{code: reason.AlreadyPublished, logIndex: index}, nil
	}
	v, refusal := s.registry.issuer(pub, tx.Tx.Signers, val.header.Time)
	if refusal != nil {
		return refuse(refusal), nil
	}
	// The service key must belong to the CA's owner, so that nobody else can publish that CA's certificates.
	service, refusal := s.registry.serviceKey(tx.Tx.Signers, v.ca.Owner, ledger.RightIssue, val.header.Time,
		reason.NotTheIssuer)
	if refusal != nil {
		return refuse(refusal), nil
	}
	if refusal := cert.NamesIssuer(v.ca.Name, v.ca.KeyID); refusal != nil {
		return refuse(refusal), nil
	}
	prof, err := profile.CheckOperator(cert, uint64(val.header.Time))
	if err != nil {
		return refuseError(err), nil
	}
	namespaces, private, refusal := s.registry.operatorNames(v.line.Line, prof, cert)
	if refusal != nil {
		return refuse(refusal), nil
	}
	if refused, err := val.instance(v.ca.Owner, prof, cert); refused != nil || err != nil {
		return refused, err
	}
	device, refusal, err := enrolled(s, a, cert, v.ca.Owner)
	if refusal != nil || err != nil {
		return orRefuse(refusal, err)
	}
	if refusal, err := attestable(s, x.SPKI, v.ca.Owner, device); refusal != nil || err != nil {
		return orRefuse(refusal, err)
	}
	if refused, err := val.checkKeyAndCertID(v.ca.Owner, nil, pub, x); refused != nil || err != nil {
		return refused, err
	}
	start, err := s.records.startOf(v.ca.Owner, x)
	if err != nil {
		return nil, err
	}
	if refused, err := val.quota(&service, v.ca.Owner, start.prepaid()); refused != nil || err != nil {
		return refused, err
	}
	// Admission rules read the effects, so these come first. The signature costs most, so it comes last.
	v.recordEvidence(e, namespaces)
	e.Possession = ledger.PossessionAttested
	e.Profile = ledger.OperatorProfile
	e.ServiceKey = &service
	e.PrivateNames = private
	e.ChallengeOnly = cert.ChallengeOnly()
	e.Advance = start.effect()
	if device != nil {
		e.Device = &device.Device
		e.Foreign = device.Foreign != ""
	}
	if refused, err := val.rules("issue", v.line, v.org, prof, x, e); refused != nil || err != nil {
		return refused, err
	}
	return v.signed(x, val.facts), nil
}

// operatorNames returns the namespaces that entitle a CA to the names of an operator certificate, and the private DNS
// names, which need none. A device's serial belongs to its vendor, so it needs no namespace here.
func (r *registry) operatorNames(
	ca *ledger.LineKey, prof *profile.Profile, cert *profile.Certificate,
) (namespaces []ledger.OrgID, private []string, refusal *reason.Error) {
	owned := *cert
	owned.DeviceSerial = ""
	owned.DNSNames = nil
	for _, name := range cert.DNSNames {
		if !r.ownerless(name) {
			owned.DNSNames = append(owned.DNSNames, name)
			continue
		}
		private = append(private, name)
		if len(private) > ledger.MaxPrivateNames {
			return nil, nil, reason.New(reason.NameNotOwned, "more than %d private names", ledger.MaxPrivateNames)
		}
		if refusal := r.checkPrivateWildcard(ca, name); refusal != nil {
			return nil, nil, refusal
		}
	}
	if len(private) > 0 { // The host of a URI needs an owner, and OtherHosts leaves out those that are also dNSNames.
		for _, uri := range cert.URIs() {
			if host, ok := profile.URIHost(uri); ok {
				owned.DNSNames = append(owned.DNSNames, host)
			}
		}
	}
	namespaces, refusal = r.ownNames(ca, prof, &owned)
	return namespaces, private, refusal
}

// ownerless reports whether a DNS name is private and lies in no active namespace.
func (r *registry) ownerless(name string) bool {
	if !profile.PrivateName(name) {
		return false
	}
	_, ns := r.dnsNamespace(name)
	return ns == nil
}

// checkPrivateWildcard refuses a wildcard above a namespace that the CA does not cover. It does so at any depth,
// because some software lets a wildcard match several labels.
func (r *registry) checkPrivateWildcard(ca *ledger.LineKey, name string) *reason.Error {
	parent, isWildcard := strings.CutPrefix(name, "*.")
	if !isWildcard {
		return nil
	}
	for _, id := range r.named[nameKey{kind: namespacesBelow, value: parent}] {
		if ns := r.namespaces[id]; ns.Owner != ca.Owner || !ca.Covers(ns.Type, id) {
			return reason.New(reason.NameNotOwned, "%q would cover the namespace %q", name, ns.Value)
		}
	}
	return nil
}

// enrolled returns the device that an operator certificate is for, or nil if it is for the operator's own names. The
// operator must hold the device and have a valid activation. Unless that is independent, the identity must be valid.
func enrolled(
	s *State, a *ledger.Issue, cert *profile.Certificate, operator ledger.OrgID,
) (*record.Key, *reason.Error, error) {
	if a.Device == nil {
		if cert.DeviceSerial != "" {
			return nil, reason.New(reason.NotTheDevice, ""), nil
		}
		return nil, nil, nil
	}
	k, err := s.Key(*a.Device)
	if err != nil {
		return nil, nil, err
	}
	if k == nil {
		return nil, reason.New(reason.UnknownTarget, ""), nil
	}
	var code reason.Code
	switch identity := checkIdentityFollowed(k); {
	case k.Successor != nil:
		code = reason.KeySuperseded
	case k.Retired:
		code = reason.DeviceRetired
	case k.Holder() != operator:
		code = reason.NotTheHolder
	case k.DeviceWith(cert.DeviceSerial) != k.Device || cert.ChallengeOnly():
		code = reason.NotTheDevice
	case identity != nil:
		code = identity.Code
	case k.Foreign != "": // It needs no activation.
		return k, nil, nil
	case activationRevoked(k):
		code = reason.ActivationRevoked
	case k.Activation == nil || k.Activation.Status == ledger.Revoked:
		code = reason.NotActivated
	case k.Activation.Status == ledger.Suspended:
		code = reason.ActivationSuspended
	default:
		return k, nil, nil
	}
	return nil, reason.New(code, ""), nil
}

// attestable refuses a key that is the identity of anything but the certificate's own device, which may be nil. An
// unproven identity counts only if the operator or the device's owner published it.
func attestable(s *State, key ledger.Hash, operator ledger.OrgID, device *record.Key) (*reason.Error, error) {
	if device != nil && device.KeyID == key {
		return nil, nil // enrolled has checked it
	}
	k, err := s.keyRecordFor(operator, key)
	if err != nil {
		return nil, err
	}
	if k == nil && device != nil {
		// The vendor could otherwise stop an independent device's renewals, by publishing their key as another device.
		k, err = s.keyRecordFor(device.Owner, key)
		if err != nil {
			return nil, err
		}
		if k != nil && device.Independent() && k.Device != device.Device {
			k = nil
		}
	}
	switch {
	case k == nil:
		return nil, nil
	case k.Blocklisted:
		return reason.New(reason.KeyBlocklisted, ""), nil
	case k.Successor != nil:
		return reason.New(reason.KeySuperseded, ""), nil
	}
	return reason.New(reason.KeyOfAnotherDevice, ""), nil
}

// OperatorCertificate returns the operator certificate at a log index with bulk revocations applied, or nil.
func (s *State) OperatorCertificate(index uint64) (*record.OperatorCertificate, error) {
	return record.ReadOperatorCertificate(s.records.raw, index, func(target []byte) ([]record.BulkRevocation, error) {
		return s.registry.bulkRevocations(target), nil
	})
}

// listed returns the operator certificate at a log index that another record refers to. It fails if there is none.
func (s *State) listed(index uint64) (*record.OperatorCertificate, error) {
	c, err := s.OperatorCertificate(index)
	if err != nil {
		return nil, err
	}
	if c == nil {
		return nil, fmt.Errorf("%w: log entry %d is not an operator certificate", record.ErrBadRecord, index)
	}
	return c, nil
}

// applyIssue applies the publication of an operator certificate. Its consequences are its own entry, then the
// certificate that it replaces, if any.
func applyIssue(f *applier, op *operation, a *ledger.Issue) error {
	x := op.parsed
	at := op.at
	e := &op.Effects
	cert := x.Certificate
	pub := ledger.PublicationOf(a)
	if cert == nil || e.Owner == nil || e.ServiceKey == nil || (e.Device == nil) != (a.Device == nil) {
		return fmt.Errorf("%w: the effects do not match the operator certificate", ErrBadEntries)
	}
	if err := checkEvidence(f.st.registry, pub, e, ledger.PossessionAttested); err != nil {
		return err
	}
	if err := f.bind(&op.OpEntry, pub, cert, at); err != nil {
		return err
	}
	start, err := f.st.records.begin(e, x, at)
	if err != nil {
		return err
	}
	first := start.status(at, e.Time)
	rec := &record.OperatorCertificate{
		LogIndex:    at,
		Key:         x.SPKI,
		Owner:       *e.Owner,
		CAKey:       *e.Endorser,
		Issuer:      *e.ServiceKey,
		NotAfter:    cert.NotAfter,
		EntryStatus: first,
	}
	if first.Status == ledger.Suspended {
		rec.SuspendedBy = first.Authority
	}
	runs := []ledger.Run{{First: at, Count: 1, Status: first.Status}}
	if a.Device != nil {
		rec.Device = *e.Device
		replaced, err := f.attach(a, cert, rec)
		if err != nil {
			return err
		}
		runs = append(runs, replaced...)
	}
	if err := indexOperator(f.st.records, rec, cert, f.st.registry.issuerBits(pub, cert), e.Time); err != nil {
		return err
	}
	op.consequences = runs
	// A bulk revocation of either the service key or the CA must find the entry.
	if err := f.st.records.countEndorsed(e.ServiceKey, e.Time, at); err != nil {
		return err
	}
	return f.st.records.countEndorsed(e.Endorser, e.Time, at)
}

// attach adds an operator certificate to its device's list. If the list is full, it drops those that are expired or
// revoked. If there are none, it revokes the oldest and returns that run.
func (f *applier) attach(
	a *ledger.Issue, cert *profile.Certificate, rec *record.OperatorCertificate,
) (runs []ledger.Run, err error) {
	k, refusal, err := enrolled(f.st, a, cert, rec.Owner)
	if refusal != nil || err != nil {
		return nil, orBadEntries(refusal, err)
	}
	if k.Device != rec.Device {
		return nil, fmt.Errorf("%w: the operator certificate names the wrong device", ErrBadEntries)
	}
	if len(k.Issued) >= ledger.MaxOperatorCertificates {
		var live []*record.OperatorCertificate
		for _, index := range k.Issued {
			c, err := f.st.listed(index)
			if err != nil {
				return nil, err
			}
			if c.Status != ledger.Revoked && c.NotAfter >= int64(f.head.Time/1000) {
				live = append(live, c)
			}
		}
		if len(live) >= ledger.MaxOperatorCertificates {
			runs = []ledger.Run{
				f.st.records.setOperator(live[0], record.EntryStatus{
					Status:    ledger.Revoked,
					Cause:     rec.LogIndex,
					Since:     f.head.Time,
					Reason:    ledger.Superseded,
					Authority: ledger.ByLineKey,
				}),
			}
			live = live[1:]
		}
		k.Issued = nil
		for _, c := range live {
			k.Issued = append(k.Issued, c.LogIndex)
		}
	}
	k.Issued = append(k.Issued, rec.LogIndex)
	f.st.records.write(record.KindKey, a.Device[:], k.Encode())
	return runs, nil
}

// indexOperator writes the records of a new operator certificate. issuer is the CA's public key.
func indexOperator(
	l *layer, rec *record.OperatorCertificate, cert *profile.Certificate, issuer []byte, now ledger.Millis,
) error {
	taken, err := l.certIDTaken(cert, issuer)
	if err != nil {
		return err
	}
	if taken {
		return fmt.Errorf("%w: a CertID is published twice", ErrBadEntries)
	}
	key, err := l.unprovenKey(rec.Key)
	if err != nil {
		return err
	}
	user := userOf(&key, rec.Owner)
	rec.Previous = user.Newest
	user.Newest = rec.LogIndex
	der := ledger.Sum(cert.Raw)
	entry := record.PublicationKey(rec.LogIndex)
	pub := record.Publication{
		LogIndex:  rec.LogIndex,
		Key:       rec.Key,
		Owner:     rec.Owner,
		Device:    rec.Device,
		TBS:       cert.TBSHash,
		DER:       der,
		Endorser:  rec.CAKey,
		Published: now,
		NotAfter:  notAfter(cert),
	}
	l.write(record.KindPublication, entry, pub.Encode())
	l.put(record.KindOperator, entry, rec)
	l.write(record.KindOperatorDER, der[:], record.CertID{LogIndex: rec.LogIndex}.Encode())
	l.put(record.KindUnprovenKey, rec.Key[:], key)
	return l.certIDs(cert, issuer, rec.LogIndex)
}

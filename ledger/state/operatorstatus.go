package state

import (
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// An entry's effects first list the status runs of the record that its operation names. The runs of operator
// certificates and of the key's other records come last, and only the applier computes them. The validator appends the
// applier's result to the entry, and the reader compares it with the entry.

// logged applies an operation from the log, and checks that it changes the operator certificates that its effects list.
func (f *applier) logged(op *operation) error {
	all := op.Effects.Runs
	own, err := f.st.ownRuns(op.parsed.Args, &op.Effects, op.at)
	if err != nil {
		return err
	}
	op.Effects.Runs = all[:own]
	if err := f.apply(op); err != nil {
		return err
	}
	if !slices.Equal(op.consequences, all[own:]) {
		return fmt.Errorf("%w: entry %d lists the wrong operator certificates", ErrBadEntries, op.at)
	}
	if op.Effects.Unfinished != f.unfinishedReport {
		return fmt.Errorf("%w: entry %d misstates whether it is an unfinished report", ErrBadEntries, op.at)
	}
	return nil
}

// ownRuns returns the number of leading runs in an entry's effects that belong to the entry itself or to the record
// that its operation names.
func (s *State) ownRuns(args any, e *ledger.Effects, at uint64) (int, error) {
	if e.Profile == ledger.OperatorProfile {
		return 0, nil
	}
	c := ledger.ChangeOf(args)
	if c == nil {
		return len(e.Runs), nil
	}
	k, err := s.Key(c.Target)
	if err != nil {
		return 0, err
	}
	if k == nil {
		return len(e.Runs), nil
	}
	record := targets(k, compromiseOf(k.ID)) // all its certificates and its activation
	for i, r := range e.Runs {
		if r.First != at && !slices.ContainsFunc(record, func(t target) bool { return t.logIndex == r.First }) {
			return i, nil
		}
	}
	return len(e.Runs), nil
}

// consequences applies what a status change means for entries outside its target, and returns their runs.
func (f *applier) consequences(c *ledger.StatusChange, e *ledger.Effects, at uint64) ([]ledger.Run, error) {
	runs, err := f.followDevice(c, e, at)
	if err != nil {
		return nil, err
	}
	if !blocklists(c) {
		return runs, nil
	}
	key, err := f.st.keyIDOf(c.Target)
	if err != nil {
		return nil, err
	}
	if !reportsCompromise(c, key, f.tx.Tx.Signers) {
		return runs, nil
	}
	elsewhere, err := f.blocklistEverywhere(key, *e, at)
	if err != nil {
		return nil, err
	}
	return append(runs, elsewhere...), nil
}

// setOperator gives an operator certificate a status, and returns the run for it.
func (l *layer) setOperator(c *record.OperatorCertificate, to record.EntryStatus) ledger.Run {
	if to.Status == ledger.Good {
		to.Reason = 0
		to.Authority = 0
	}
	c.EntryStatus = to
	l.put(record.KindOperator, record.PublicationKey(c.LogIndex), c)
	return ledger.Run{First: c.LogIndex, Count: 1, Status: to.Status}
}

// statusBy returns the status record that results from a change at log index at.
func statusBy(status ledger.Status, c *ledger.StatusChange, e *ledger.Effects, at uint64) record.EntryStatus {
	return record.EntryStatus{Status: status, Cause: at, Since: e.Time, Reason: c.Reason, Authority: e.Authority}
}

// followDevice updates the status of a device's operator certificates after an operation has changed the device.
func (f *applier) followDevice(args any, e *ledger.Effects, at uint64) (runs []ledger.Run, err error) {
	c := ledger.ChangeOf(args)
	if c == nil {
		return nil, nil
	}
	k, err := f.st.Key(c.Target)
	if err != nil {
		return nil, err
	}
	if k == nil {
		return nil, nil
	}
	_, rekey := args.(*ledger.Rekey)
	old := k.KeyID
	if rekey {
		if k, err = f.st.Key(*k.Successor); err != nil {
			return nil, err
		}
	}
	for _, index := range k.Issued {
		cert, err := f.st.listed(index)
		if err != nil {
			return nil, err
		}
		device := deviceStatus(k)
		if rekey && cert.Key == old {
			device = ledger.Revoked
		}
		// If the status stays, DeviceSuspended can change only while SuspendedBy is set. No rule reads it then, so the
		// record is not written.
		after := follow(cert, device, c.Action)
		if after != cert.Status {
			runs = append(runs, f.st.records.setOperator(cert, statusBy(after, c, e, at)))
		}
	}
	return runs, nil
}

// deviceStatus is the status that a device allows its operator certificates. Every change of holder ends the
// activation, so the holder needs no check of its own.
func deviceStatus(k *record.Key) ledger.Status {
	switch identity := checkIdentityFollowed(k); {
	case k.Foreign == "" && (k.Activation == nil || k.Activation.Status == ledger.Revoked) ||
		identity != nil && identity.Code == reason.NoValidCertificate:
		return ledger.Revoked
	case identity != nil || k.Activation != nil && k.Activation.Status == ledger.Suspended:
		return ledger.Suspended
	}
	return ledger.Good
}

// follow records a device's status in one of its operator certificates, and returns the certificate's new status. Only
// a revocation revokes the certificate. Other actions can find the device revoked after a bulk revocation, and then
// suspend the certificate at most.
func follow(c *record.OperatorCertificate, device ledger.Status, action ledger.Action) ledger.Status {
	switch {
	case c.Status == ledger.Revoked || device == ledger.Revoked && action == ledger.Revoke:
		return ledger.Revoked
	case device == ledger.Revoked && action == ledger.Resume:
		return c.Status
	}
	c.DeviceSuspended = device != ledger.Good
	if c.DeviceSuspended || c.SuspendedBy != 0 {
		return ledger.Suspended
	}
	return ledger.Good
}

// operatorChange validates a status change that names an operator certificate, or the id of a key that has
// only unproven uses. cert is nil in the second case.
func (val *validator) operatorChange(
	signers []ledger.Hash, c *ledger.StatusChange, cert *record.OperatorCertificate, e *ledger.Effects,
) (*outcome, error) {
	r := val.fold.st.registry
	e.Profile = ledger.OperatorProfile
	if cert != nil && cert.Key != c.Target {
		return refuse(reason.New(reason.TargetMismatch, "")), nil
	}
	if blocklists(c) && slices.Contains(signers, c.Target) {
		if c.Reason != ledger.KeyCompromise {
			return refuse(reason.New(reason.BadReason, "%d", c.Reason)), nil
		}
		return val.compromiseElsewhere(c.Target, e)
	}
	if cert == nil {
		return refuse(reason.New(reason.NotAuthorised, "")), nil
	}
	device, err := val.fold.st.deviceStatusOf(cert)
	if err != nil {
		return nil, err
	}
	by, refusal := operatorAuthority(r, signers, c, cert, device, val.header.Time)
	if refusal != nil {
		return refuse(refusal), nil
	}
	if refusal := operatorStep(cert, device, c, by); refusal != nil {
		return refuse(refusal), nil
	}
	e.Owner = &cert.Owner
	e.Authority = by
	return nil, nil
}

// deviceStatusOf returns the status that its device allows an operator certificate. It is good for a certificate that
// has no device.
func (s *State) deviceStatusOf(cert *record.OperatorCertificate) (ledger.Status, error) {
	if cert.Device == (ledger.Hash{}) {
		return ledger.Good, nil
	}
	var d record.Device
	if _, err := s.records.get(record.KindDevice, cert.Device[:], &d); err != nil {
		return 0, err
	}
	p, err := record.ReadPublication(s.records.raw, d.LogIndex)
	if err != nil {
		return 0, err
	}
	k, err := s.Key(p.Key)
	if err != nil {
		return 0, err
	}
	if k == nil {
		return 0, fmt.Errorf("%w: the device of log entry %d has no key", record.ErrBadRecord, cert.LogIndex)
	}
	return deviceStatus(k), nil
}

// catchesUp reports whether an action only gives an operator certificate the status of its device. The two can differ
// after a bulk revocation, which visits no device.
func catchesUp(cert *record.OperatorCertificate, device ledger.Status, action ledger.Action) bool {
	switch action {
	case ledger.Suspend:
		return device == ledger.Suspended && cert.Status == ledger.Good
	case ledger.Resume:
		return device == ledger.Good && cert.DeviceSuspended && cert.SuspendedBy == 0
	}
	return device == ledger.Revoked
}

// operatorAuthority returns the highest authority with which the signers may change an operator certificate. A quorum
// and the operator's admins may do anything. The certificate's key and the service key that issued it may revoke it.
// Once that service key has expired or is revoked, the operator's other service keys may too. Any of the operator's
// issuing keys may give the certificate the status of its device.
func operatorAuthority(
	r *registry, signers []ledger.Hash, c *ledger.StatusChange, cert *record.OperatorCertificate,
	device ledger.Status, now ledger.Millis,
) (ledger.Authority, *reason.Error) {
	follows := catchesUp(cert, device, c.Action)
	switch {
	case r.quorum(signers):
		return ledger.ByQuorum, nil
	case r.enoughAdmins(cert.Owner, signers):
		if c.Action == ledger.Resume && r.orgs[cert.Owner].State != ledger.OrgActive {
			return 0, reason.New(reason.OrganisationState, "")
		}
		return ledger.ByOwner, nil
	case c.Action != ledger.Revoke && !follows:
		return 0, reason.New(reason.NotAuthorised, "")
	case c.Action == ledger.Revoke && slices.Contains(signers, cert.Key):
		return ledger.BySelf, nil
	}
	if _, refusal := r.serviceKey(signers, cert.Owner, ledger.RightIssue, now, reason.NotAuthorised); refusal != nil {
		return 0, refusal
	}
	_, gone := r.serviceKey([]ledger.Hash{cert.Issuer}, cert.Owner, ledger.RightIssue, now, reason.NotAuthorised)
	if gone == nil && !slices.Contains(signers, cert.Issuer) && !follows {
		return 0, reason.New(reason.NotAuthorised, "")
	}
	return ledger.ByLineKey, nil
}

// operatorStep returns why an authority cannot apply a change to an operator certificate, or nil. device is the result
// of deviceStatusOf.
func operatorStep(
	cert *record.OperatorCertificate, device ledger.Status, c *ledger.StatusChange, by ledger.Authority,
) *reason.Error {
	var code reason.Code
	switch resume := c.Action == ledger.Resume; {
	case c.Action == ledger.Revoke && !slices.Contains(certificateReasons, c.Reason):
		code = reason.BadReason
	case c.Previous != nil && *c.Previous != cert.Cause:
		code = reason.StateChanged
	case resume && cert.Status != ledger.Suspended:
		code = reason.NotSuspended
	case cert.Status == ledger.Revoked:
		code = reason.AlreadyRevoked
	case c.Action == ledger.Suspend && cert.SuspendedBy >= by:
		code = reason.AlreadySuspended
	case resume && device != ledger.Good:
		code = reason.IdentitySuspended
	case resume && cert.SuspendedBy > by:
		code = reason.HigherAuthority
	default:
		return nil
	}
	return reason.New(code, "")
}

// operatorChange applies a change that validator.operatorChange accepted, and returns its runs.
func (f *applier) operatorChange(c *ledger.StatusChange, e *ledger.Effects, at uint64) ([]ledger.Run, error) {
	if blocklists(c) && e.Authority == ledger.BySelf {
		key, err := f.st.keyIDOf(c.Target)
		if err != nil {
			return nil, err
		}
		return f.blocklistEverywhere(key, *e, at)
	}
	var cert *record.OperatorCertificate
	if c.LogIndex != nil {
		var err error
		if cert, err = f.st.OperatorCertificate(*c.LogIndex); err != nil {
			return nil, err
		}
	}
	if cert == nil || cert.Key != c.Target {
		return nil, fmt.Errorf("%w: entry %d names no operator certificate", ErrBadEntries, at)
	}
	device, err := f.st.deviceStatusOf(cert)
	if err != nil {
		return nil, err
	}
	if refusal := operatorStep(cert, device, c, e.Authority); refusal != nil {
		return nil, orBadEntries(refusal, nil)
	}
	cert.DeviceSuspended = device == ledger.Suspended
	cert.SuspendedBy = 0
	// A service key only passes the device's suspension on, so the certificate resumes when the device does.
	if c.Action == ledger.Suspend && e.Authority != ledger.ByLineKey {
		cert.SuspendedBy = e.Authority
	}
	runs := []ledger.Run{f.st.records.setOperator(cert, statusBy(c.Action.Status(), c, e, at))}
	if c.Action == ledger.Resume && e.Authority == ledger.ByOwner {
		return runs, f.st.records.liftAdvance(cert.Owner, cert.Key)
	}
	return runs, nil
}

// operatorTarget reports whether a status change is aimed at operator certificates, and returns the one that it names,
// if any. k is the record that the change names, or nil if there is none.
func operatorTarget(
	s *State, c *ledger.StatusChange, k *record.Key,
) (cert *record.OperatorCertificate, ok bool, err error) {
	if c.LogIndex != nil {
		if k != nil && hasCertificateAt(k, *c.LogIndex) {
			return nil, false, nil
		}
		cert, err = s.OperatorCertificate(*c.LogIndex)
		return cert, cert != nil, err
	}
	if k != nil || c.Scope != ledger.ScopeKey {
		return nil, false, nil
	}
	u, err := s.records.unprovenKey(c.Target)
	return nil, len(u.Users) > 0, err
}

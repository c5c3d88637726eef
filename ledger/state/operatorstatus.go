package state

import (
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// The status runs of operator certificates come last in an entry's effects, and only the folder computes them. The
// validator appends the folder's result to the entry, and the reader compares it with the entry.

// maxBlocklisted is the maximum number of operator certificates that one blocklisting of a key visits. Repeating the
// operation visits the next ones.
const maxBlocklisted = 512

// withOperators applies an operation whose effects have no runs of operator certificates yet, and returns those runs.
func (f *folder) withOperators(l *ledger.OpLeaf, x *Examined, at uint64) (runs []ledger.Run, err error) {
	change, _ := x.Args.(*ledger.StatusChange)
	issue, _ := x.Args.(*ledger.Issue)
	switch direct := change != nil && l.Effects.Profile == ledger.OperatorProfile; {
	case (direct || issue != nil) && len(l.Effects.Runs) > 0:
		err = fmt.Errorf("%w: entry %d changes more than operator certificates", ErrBadLeaves, at)
	case issue != nil:
		f.cuts = nil
		runs, err = f.issue(l, issue, x, at)
	case direct:
		f.cuts = nil
		runs, err = f.operatorChange(change, &l.Effects, at)
	default:
		if err = f.operation(l, x, at); err == nil {
			runs, err = f.followDevice(x.Args, &l.Effects, at)
		}
	}
	if err != nil {
		return nil, err
	}
	f.changed(runs, at)
	for _, r := range runs {
		if err := f.setRun(r.First, 1, r.Status); err != nil {
			return nil, err
		}
	}
	return runs, nil
}

// logged applies an operation from the log, and checks that it changes the operator certificates that its effects list.
func (f *folder) logged(l *ledger.OpLeaf, x *Examined, at uint64) error {
	all := l.Effects.Runs
	own := len(all)
	if _, issue := x.Args.(*ledger.Issue); issue {
		own = 0
	}
	for own > 0 && ledger.ChangeOf(x.Args) != nil {
		raw, err := f.st.raw(ledger.RecordOperator, ledger.PublicationKey(all[own-1].First))
		if err != nil {
			return err
		}
		if raw == nil {
			break
		}
		own--
	}
	rest := *l
	rest.Effects.Runs = all[:own]
	runs, err := f.withOperators(&rest, x, at)
	if err == nil && !slices.Equal(runs, all[own:]) {
		err = fmt.Errorf("%w: entry %d lists the wrong operator certificates", ErrBadLeaves, at)
	}
	return err
}

// setOperator gives an operator certificate a status, and returns the run for it.
func (f *folder) setOperator(c *ledger.OperatorCertificate, to ledger.Standing) ledger.Run {
	if to.Status == ledger.Good {
		to.Reason, to.Authority = 0, 0
	}
	c.Standing = to
	f.st.put(ledger.RecordOperator, ledger.PublicationKey(c.Leaf), c)
	return ledger.Run{First: c.Leaf, Count: 1, Status: to.Status}
}

// standingBy returns the status record that results from a change at log index at.
func standingBy(status ledger.Status, c *ledger.StatusChange, e *ledger.Effects, at uint64) ledger.Standing {
	return ledger.Standing{Status: status, Cause: at, Since: e.Time, Reason: c.Reason, Authority: e.Authority}
}

// followDevice updates the status of a device's operator certificates after an operation has changed the device.
func (f *folder) followDevice(args any, e *ledger.Effects, at uint64) (runs []ledger.Run, err error) {
	c := ledger.ChangeOf(args)
	if c == nil {
		return nil, nil
	}
	k, err := f.st.KeyRecord(c.Target)
	if err != nil || k == nil {
		return nil, err
	}
	_, rekey := args.(*ledger.Rekey)
	if rekey {
		if k, err = f.st.KeyRecord(*k.Successor); err != nil {
			return nil, err
		}
	}
	for _, leaf := range k.Issued {
		cert, err := f.st.listed(leaf)
		if err != nil {
			return nil, err
		}
		device := deviceStatus(k)
		if rekey && cert.Key == c.Target {
			device = ledger.Revoked
		}
		switch before, after := *cert, follow(cert, device, c.Action); {
		case after != before.Status:
			runs = append(runs, f.setOperator(cert, standingBy(after, c, e, at)))
		case *cert != before:
			f.st.put(ledger.RecordOperator, ledger.PublicationKey(leaf), cert)
		}
	}
	if _, direct := args.(*ledger.StatusChange); !direct || !blocklists(c) {
		return runs, nil
	}
	barred, err := f.blocklistAttested(c, e, at)
	return append(runs, barred...), err
}

// deviceStatus is the status that a device allows its operator certificates. Every change of holder ends the
// activation, so the holder needs no check of its own.
func deviceStatus(k *ledger.KeyRecord) ledger.Status {
	switch identity := checkIdentityValid(k); {
	case k.Use == nil || k.Use.Status == ledger.Revoked || identity != nil && identity.Code == reason.NoCertificateStands:
		return ledger.Revoked
	case k.Use.Status == ledger.Suspended || identity != nil:
		return ledger.Suspended
	}
	return ledger.Good
}

// follow records a device's status in one of its operator certificates, and returns the certificate's new status. Only
// a revocation revokes the certificate. Other actions can find the device revoked after a bulk revocation, and then
// suspend the certificate at most.
func follow(c *ledger.OperatorCertificate, device ledger.Status, action ledger.Action) ledger.Status {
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

// blocklistAttested blocklists a key that has operator certificates, and revokes them, newest first.
func (f *folder) blocklistAttested(c *ledger.StatusChange, e *ledger.Effects, at uint64) (runs []ledger.Run, err error) {
	key, err := f.st.attestedKey(c.Target)
	if err != nil || key == nil {
		return nil, err
	}
	for n := 0; key.Newest != 0 && n < maxBlocklisted; n++ {
		cert, err := f.st.listed(key.Newest)
		if err != nil {
			return nil, err
		}
		if cert.Status != ledger.Revoked {
			runs = append(runs, f.setOperator(cert, standingBy(ledger.Revoked, c, e, at)))
		}
		key.Newest = cert.Previous
	}
	key.Barred = true
	f.st.put(ledger.RecordAttestedKey, c.Target[:], key)
	return runs, nil
}

// operatorChange validates a status change that names an operator certificate, or a key that has only such
// certificates. cert is nil in the second case.
func (val *validator) operatorChange(signers []ledger.Hash, c *ledger.StatusChange, cert *ledger.OperatorCertificate, e *ledger.Effects) (*outcome, error) {
	s := val.fold.st
	e.Profile = ledger.OperatorProfile
	if cert != nil && cert.Key != c.Target {
		return refuse(reason.New(reason.TargetMismatch, "")), nil
	}
	if blocklists(c) && slices.Contains(signers, c.Target) {
		key, err := s.attestedKey(c.Target)
		switch {
		case err != nil:
			return nil, err
		case c.Reason != ledger.KeyCompromise:
			return refuse(reason.New(reason.BadReason, "%d", c.Reason)), nil
		case key.Barred && key.Newest == 0:
			return refuse(reason.New(reason.AlreadyRevoked, "")), nil
		}
		e.Authority = ledger.BySelf
		return nil, nil
	}
	if cert == nil {
		return refuse(reason.New(reason.NotAuthorised, "")), nil
	}
	by, no := s.operatorAuthority(signers, c, cert, val.header.Time)
	if no == nil {
		no = operatorStep(cert, c, by)
	}
	if no != nil {
		return refuse(no), nil
	}
	e.Owner, e.Authority = &cert.Owner, by
	return nil, nil
}

// operatorAuthority returns the highest authority with which the signers may change an operator certificate. A quorum
// and the operator's admins may do anything. The certificate's key and the service key that issued it may revoke it.
// Once that service key has expired or is revoked, the operator's other service keys may too.
func (s *State) operatorAuthority(signers []ledger.Hash, c *ledger.StatusChange, cert *ledger.OperatorCertificate, now ledger.Millis) (ledger.Authority, *reason.Error) {
	switch {
	case s.quorum(signers):
		return ledger.ByQuorum, nil
	case s.enoughAdmins(cert.Owner, signers):
		if c.Action == ledger.Resume && s.registry.orgs[cert.Owner].State != ledger.OrgActive {
			return 0, reason.New(reason.OrganisationState, "")
		}
		return ledger.ByOwner, nil
	case c.Action != ledger.Revoke:
		return 0, reason.New(reason.NotAuthorised, "")
	case slices.Contains(signers, cert.Key):
		return ledger.BySelf, nil
	}
	if _, no := s.serviceKey(signers, cert.Owner, ledger.RightIssue, now, reason.NotAuthorised); no != nil {
		return 0, no
	}
	_, gone := s.serviceKey([]ledger.Hash{cert.Issuer}, cert.Owner, ledger.RightIssue, now, reason.NotAuthorised)
	if gone == nil && !slices.Contains(signers, cert.Issuer) {
		return 0, reason.New(reason.NotAuthorised, "")
	}
	return ledger.ByLineKey, nil
}

// operatorStep returns why an authority cannot apply a change to an operator certificate, or nil.
func operatorStep(cert *ledger.OperatorCertificate, c *ledger.StatusChange, by ledger.Authority) *reason.Error {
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
	case resume && cert.DeviceSuspended:
		code = reason.IdentitySuspended
	case resume && cert.SuspendedBy > by:
		code = reason.HigherAuthority
	default:
		return nil
	}
	return reason.New(code, "")
}

// operatorChange applies a change that validator.operatorChange accepted, and returns its runs.
func (f *folder) operatorChange(c *ledger.StatusChange, e *ledger.Effects, at uint64) ([]ledger.Run, error) {
	if blocklists(c) && e.Authority == ledger.BySelf {
		return f.blocklistAttested(c, e, at)
	}
	var cert *ledger.OperatorCertificate
	if c.Leaf != nil {
		var err error
		if cert, err = f.st.OperatorCertificate(*c.Leaf); err != nil {
			return nil, err
		}
	}
	if cert == nil || cert.Key != c.Target {
		return nil, fmt.Errorf("%w: entry %d names no operator certificate", ErrBadLeaves, at)
	}
	if no := operatorStep(cert, c, e.Authority); no != nil {
		return nil, orBadLeaves(no, nil)
	}
	cert.SuspendedBy = 0
	if c.Action == ledger.Suspend {
		cert.SuspendedBy = e.Authority
	}
	return []ledger.Run{f.setOperator(cert, standingBy(c.Action.Status(), c, e, at))}, nil
}

// operatorTarget reports whether a status change is aimed at operator certificates, and returns the one that it names,
// if any. k is the record of the change's target key, or nil if that key is no identity.
func (s *State) operatorTarget(c *ledger.StatusChange, k *ledger.KeyRecord) (cert *ledger.OperatorCertificate, ok bool, err error) {
	if c.Leaf != nil {
		if k != nil && slices.ContainsFunc(k.Certificates, func(t ledger.CertificateInfo) bool { return t.Leaf == *c.Leaf }) {
			return nil, false, nil
		}
		cert, err = s.OperatorCertificate(*c.Leaf)
		return cert, cert != nil, err
	}
	if k != nil || c.Scope != ledger.ScopeKey {
		return nil, false, nil
	}
	key, err := s.attestedKey(c.Target)
	return nil, key != nil, err
}

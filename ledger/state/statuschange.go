package state

import (
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// suspendWindow is how long after a publication its line key may suspend it.
const suspendWindow ledger.Millis = 7 * 24 * 60 * 60 * 1000

// validateStatusChange validates a revocation, suspension or resumption. It finds out whether the change is aimed at
// operator certificates or at an identity, which have different rules. The order of the checks is part of the protocol.
func validateStatusChange(val *validator, op *operation, c *ledger.StatusChange) (*outcome, error) {
	s := val.fold.st
	signers := op.tx.Tx.Signers
	if refused := checkScopeAndReason(c); refused != nil {
		return refused, nil
	}
	if refused := checkRehearsalRule(s, c); refused != nil {
		return refused, nil
	}

	k, err := s.Key(c.Target)
	if err != nil {
		return nil, err
	}
	cert, operator, err := operatorTarget(s, c, k)
	if err != nil {
		return nil, err
	}
	if blocklistsOwnIdentity(signers, c, k, cert) {
		return val.identityChange(signers, c, k, &op.Effects)
	}
	if operator {
		return val.operatorChange(signers, c, cert, &op.Effects)
	}
	if refused := checkTargetExists(k, c); refused != nil {
		return refused, nil
	}
	return val.identityChange(signers, c, k, &op.Effects)
}

// checkScopeAndReason checks the parts of a status change that do not depend on the state. A suspension must have the
// reason certificateHold, a resumption must have removeFromCRL, and a revocation must have neither.
func checkScopeAndReason(c *ledger.StatusChange) *outcome {
	if !available(c.Scope) {
		return refuse(reason.New(reason.ScopeUnavailable, "%d", c.Scope))
	}
	if (c.Action == ledger.Suspend) != (c.Reason == ledger.CertificateHold) ||
		(c.Action == ledger.Resume) != (c.Reason == ledger.RemoveFromCRL) {
		return refuse(reason.New(reason.BadReason, "%d", c.Reason))
	}
	return nil
}

// blocklistsOwnIdentity reports whether an identity key reports its own compromise, but names one of its operator
// certificates. The key is then blocklisted as an identity too. Both k and cert may be nil.
func blocklistsOwnIdentity(
	signers []ledger.Hash, c *ledger.StatusChange, k *record.Key, cert *record.OperatorCertificate,
) bool {
	if k == nil || cert == nil {
		return false
	}
	return cert.Key == c.Target && blocklists(c) && slices.Contains(signers, c.Target)
}

// checkTargetExists checks that the key has a record k, with the certificate or the activation that the change names.
func checkTargetExists(k *record.Key, c *ledger.StatusChange) *outcome {
	if k == nil {
		return refuse(reason.New(reason.UnknownTarget, ""))
	}
	if c.LogIndex != nil && !hasCertificateAt(k, *c.LogIndex) {
		return refuse(reason.New(reason.TargetMismatch, ""))
	}
	if c.Scope == ledger.ScopeCustody && k.Activation == nil {
		return refuse(reason.New(reason.NotActivated, ""))
	}
	return nil
}

// identityChange validates a status change of the certificates or the activation in the record k, and fills in e.
func (val *validator) identityChange(
	signers []ledger.Hash, c *ledger.StatusChange, k *record.Key, e *ledger.Effects,
) (*outcome, error) {
	r := val.fold.st.registry
	by, refused := authorise(r, signers, k, c, val.header.Time)
	if refused != nil {
		return refused, nil
	}
	if refused := checkMayResume(r, by, k, c); refused != nil {
		return refused, nil
	}
	targets := affected(k, c, by, signers)
	if refused := checkPrevious(targets, c); refused != nil {
		return refused, nil
	}
	byEndorser := by == ledger.ByLineKey && c.Scope == ledger.ScopeCertificate && k.Foreign == ""
	if byEndorser {
		if refused, err := val.lineMaySuspend(certificateAt(k, *c.LogIndex)); refused != nil || err != nil {
			return refused, err
		}
	}

	runs, refused := transition(k, targets, c, by)
	// A key's own report must still reach its other records, even if it changes nothing in this one.
	if refused != nil && reportsCompromise(c, k.KeyID, signers) {
		return val.compromiseElsewhere(k.KeyID, e)
	}
	if refused != nil {
		return refused, nil
	}

	e.Owner = new(k.Owner)
	e.Runs = runs
	e.Authority = by
	if k.Independent() { // The holder's service finds the vendor's decisions by these.
		e.Device = &k.Device
		e.HolderID = &k.HolderID
	}
	if byEndorser {
		e.Endorser = new(certificateAt(k, *c.LogIndex).Endorser)
	}
	return nil, nil
}

// checkMayResume refuses a resumption by an organisation that is not active, because its admin keys may have been
// stolen.
func checkMayResume(r *registry, by ledger.Authority, k *record.Key, c *ledger.StatusChange) *outcome {
	if org, ok := resumedBy(by, k, c); ok && !r.active(org) {
		return refuse(reason.New(reason.OrganisationState, ""))
	}
	return nil
}

// checkPrevious makes a change that has Previous a compare-and-swap. That log entry must still be the cause of the
// status of one of the targets.
func checkPrevious(targets []target, c *ledger.StatusChange) *outcome {
	if c.Previous != nil && !slices.ContainsFunc(targets, func(t target) bool { return t.Cause == *c.Previous }) {
		return refuse(reason.New(reason.StateChanged, ""))
	}
	return nil
}

// resumedBy returns the organisation whose admins make a resumption. It reports false for any other change.
func resumedBy(by ledger.Authority, k *record.Key, c *ledger.StatusChange) (ledger.OrgID, bool) {
	if by == ledger.ByHolder {
		return holder(k, c), c.Action == ledger.Resume
	}
	return k.Owner, c.Action == ledger.Resume && by == ledger.ByOwner
}

// A target is a publication or activation that a status change applies to, with a pointer to its status in the key's
// record.
type target struct {
	logIndex uint64
	*record.EntryStatus
}

// targets returns the entries that a status change applies to. Blocklisting a key affects all its certificates,
// whichever one the request names. It also ends the activation, which that key proved. An independent activation is
// always listed, and the function affected decides whether the change reaches it.
func targets(k *record.Key, c *ledger.StatusChange) []target {
	var out []target
	for i := range k.Certificates {
		t := &k.Certificates[i]
		if c.Scope == ledger.ScopeKey || blocklists(c) ||
			c.Scope == ledger.ScopeCertificate && t.LogIndex == *c.LogIndex {
			out = append(out, target{t.LogIndex, &t.EntryStatus})
		}
	}
	if k.Activation != nil && (c.Scope == ledger.ScopeCustody || blocklists(c) || k.Independent()) {
		out = append(out, target{k.Activation.LogIndex, &k.Activation.EntryStatus})
	}
	return out
}

// blocklists reports whether a status change permanently blocklists the key.
func blocklists(c *ledger.StatusChange) bool {
	return c.Action == ledger.Revoke &&
		(c.Scope == ledger.ScopeKey || c.Scope != ledger.ScopeCustody && c.Reason == ledger.KeyCompromise)
}

// hasCertificateAt reports whether one of the key's certificates was published at a log index.
func hasCertificateAt(k *record.Key, index uint64) bool {
	return slices.ContainsFunc(k.Certificates, func(t record.CertificateInfo) bool { return t.LogIndex == index })
}

// certificateAt returns the key's certificate at a log index. The certificate must exist.
func certificateAt(k *record.Key, index uint64) *record.CertificateInfo {
	return &k.Certificates[slices.IndexFunc(k.Certificates, func(t record.CertificateInfo) bool {
		return t.LogIndex == index
	})]
}

// authorise returns the signers' highest authority that may make the change.
func authorise(
	r *registry, signers []ledger.Hash, k *record.Key, c *ledger.StatusChange, now ledger.Millis,
) (ledger.Authority, *outcome) {
	held := authorities(r, signers, k, c)
	if adopts(r, signers, k, c, now) {
		held = append(held, ledger.ByLineKey)
	}
	for _, by := range held {
		if allows(by, c) {
			return by, nil
		}
	}
	if serviceRevokes(r, signers, k, c, now) {
		return ledger.ByLineKey, nil
	}
	if c.Action == ledger.Revoke && len(held) > 0 {
		other := *c
		for _, other.Reason = range certificateReasons {
			if slices.ContainsFunc(held, func(by ledger.Authority) bool { return allows(by, &other) }) {
				return 0, refuse(reason.New(reason.BadReason, "%d", c.Reason))
			}
		}
	}
	return 0, refuse(reason.New(reason.NotAuthorised, ""))
}

// lineMaySuspend checks that a line key is valid, that the publication is recent, and that the key's daily limit on
// suspensions is not reached.
func (val *validator) lineMaySuspend(t *record.CertificateInfo) (*outcome, error) {
	line := val.fold.st.registry.keys[t.Endorser].Line
	if !line.InForce(val.header.Time) {
		return refuse(reason.New(reason.LineKeyNotActive, "")), nil
	}
	if val.header.Time > t.Published+suspendWindow {
		return refuse(reason.New(reason.NotRecent, "")), nil
	}
	u, err := val.fold.st.records.usage(t.Endorser[:], val.header.Time.Day())
	if err != nil {
		return nil, err
	}
	if day, _ := line.Quotas(&val.fold.st.registry.orgs[line.Owner].Organisation); u.Suspended >= day {
		return refuse(reason.New(reason.SuspendQuota, "")), nil
	}
	return nil, nil
}

// transition returns the status runs of a change, or the refusal if nothing would change.
func transition(k *record.Key, targets []target, c *ledger.StatusChange, by ledger.Authority) ([]ledger.Run, *outcome) {
	var runs []ledger.Run
	var refused *outcome
	for _, t := range targets {
		status, refusal := step(t.EntryStatus, c, by)
		if refusal != nil {
			refused = refusal
			// Refuse the whole change, so that the client learns of the higher authority's suspension.
			if refusal.code == reason.HigherAuthority {
				return nil, refused
			}
			continue
		}
		runs = append(runs, ledger.Run{First: t.logIndex, Count: 1, Status: status})
	}
	// Blocklisting the key is a change even if all its certificates are already revoked.
	if len(runs) == 0 && c.Action == ledger.Revoke && c.Scope == ledger.ScopeKey && !k.Blocklisted {
		for _, t := range targets {
			runs = append(runs, ledger.Run{First: t.logIndex, Count: 1, Status: ledger.Revoked})
		}
	}
	if len(runs) == 0 {
		return nil, refused
	}
	return runs, nil
}

// step returns the new status of one publication or activation, or the refusal.
func step(t *record.EntryStatus, c *ledger.StatusChange, by ledger.Authority) (ledger.Status, *outcome) {
	switch c.Action {
	case ledger.Revoke:
		if t.Status == ledger.Revoked && (c.Reason != ledger.KeyCompromise || t.Reason == ledger.KeyCompromise) {
			return 0, refuse(reason.New(reason.AlreadyRevoked, ""))
		}
		// Otherwise a lower authority could evade a suspension by revoking the entry and starting again with the same
		// key.
		if t.Status == ledger.Suspended && t.Authority > by && !blocklists(c) {
			return 0, refuse(reason.New(reason.HigherAuthority, ""))
		}
		return ledger.Revoked, nil
	case ledger.Suspend:
		if t.Status == ledger.Revoked {
			return 0, refuse(reason.New(reason.AlreadyRevoked, ""))
		}
		if t.Status == ledger.Suspended && t.Authority >= by {
			return 0, refuse(reason.New(reason.AlreadySuspended, ""))
		}
		return ledger.Suspended, nil
	default: // Resume
		if t.Status != ledger.Suspended {
			return 0, refuse(reason.New(reason.NotSuspended, ""))
		}
		if t.Authority > by {
			return 0, refuse(reason.New(reason.HigherAuthority, ""))
		}
		return ledger.Good, nil
	}
}

// applyStatusChange applies a revocation, suspension or resumption.
func applyStatusChange(f *applier, op *operation, c *ledger.StatusChange) (err error) {
	e := &op.Effects
	if e.Profile == ledger.OperatorProfile {
		if len(e.Runs) > 0 {
			return fmt.Errorf("%w: it changes more than operator certificates", ErrBadEntries)
		}
		op.consequences, err = f.operatorChange(c, e, op.at)
		return err
	}
	k, err := f.st.Key(c.Target)
	if err != nil {
		return err
	}
	if k == nil {
		return fmt.Errorf("%w: a status change of an unknown key", ErrBadEntries)
	}
	if err := checkRuns(e.Runs, k, c); err != nil {
		return err
	}
	f.st.records.applyChange(k, c, e, op.at)
	f.st.records.changed(e.Runs, op.at)
	if org, ok := resumedBy(e.Authority, k, c); ok {
		if err := f.st.records.liftAdvance(org, k.KeyID); err != nil {
			return err
		}
	}
	if e.Authority == ledger.ByLineKey && e.Endorser != nil {
		u, err := f.st.records.usage(e.Endorser[:], e.Time.Day())
		if err != nil {
			return err
		}
		u.Suspended++
		f.st.records.setUsage(e.Endorser[:], u)
	}
	op.consequences, err = f.consequences(c, e, op.at)
	return err
}

// applyChange writes the statuses that e.Runs lists into a key's record.
func (l *layer) applyChange(k *record.Key, c *ledger.StatusChange, e *ledger.Effects, at uint64) {
	if blocklists(c) {
		k.Blocklisted = true
		if k.Stopped() { // Its certificates keep their causes.
			k.KeptStopped = at
		}
	}
	for _, t := range targets(k, c) {
		for _, r := range e.Runs {
			if t.logIndex < r.First || t.logIndex-r.First >= r.Count {
				continue
			}
			// Blocklisting a key also lists certificates that are already revoked. They keep their original reason.
			if t.Status == ledger.Revoked && c.Reason != ledger.KeyCompromise {
				continue
			}
			if t.Status == ledger.Revoked {
				// The reason becomes keyCompromise, but the time and authority stay. Otherwise a thief of the key could
				// move the revocation to a later date.
				t.Cause = at
				t.Reason = c.Reason
				continue
			}
			by := e.Authority
			switch {
			case keepsAuthority(k, t, c):
				by = t.Authority
			case endsWithKey(k, t, c):
				by = ledger.BySelf
			}
			*t.EntryStatus = record.EntryStatus{
				Status:    r.Status,
				Cause:     at,
				Since:     e.Time,
				Reason:    c.Reason,
				Authority: by,
			}
			if r.Status == ledger.Good {
				t.Reason = 0
				t.Authority = 0
			}
		}
	}
	l.write(record.KindKey, k.ID[:], k.Encode())
}

// keepsAuthority reports whether the end of an activation is attributed to the holder or the quorum that had suspended
// it. This stops an owner from evading the suspension by blocklisting the key and rekeying the device.
func keepsAuthority(k *record.Key, t target, c *ledger.StatusChange) bool {
	return endsWithKey(k, t, c) && suspendedByHolderOrQuorum(k.Activation)
}

// suspendedByHolderOrQuorum reports whether an activation has a suspension that the device's owner may not lift.
func suspendedByHolderOrQuorum(u *record.Activation) bool {
	return u.Status == ledger.Suspended && u.Authority >= ledger.ByHolder
}

// endsWithKey reports whether an activation ends only because its key is blocklisted, or its identity revoked. That is
// no decision against the operator, so the operator may activate the device again once it has a new key.
func endsWithKey(k *record.Key, t target, c *ledger.StatusChange) bool {
	return k.Activation != nil && t.EntryStatus == &k.Activation.EntryStatus && c.Action == ledger.Revoke &&
		c.Scope != ledger.ScopeCustody
}

// changed records that the entry at log index at changed the status of other entries.
func (l *layer) changed(runs []ledger.Run, at uint64) {
	for _, r := range runs { // each run has one entry
		if r.First != at {
			l.put(record.KindChange, record.ChangeKey(r.First, at), record.Change{Status: r.Status})
		}
	}
}

// checkRuns checks that each run names one target of the status change, in order, with the status that the action sets.
func checkRuns(runs []ledger.Run, k *record.Key, c *ledger.StatusChange) error {
	to := c.Action.Status()
	changed := targets(k, c)
	i := 0
	for _, r := range runs {
		for i < len(changed) && changed[i].logIndex != r.First {
			i++
		}
		if i == len(changed) || r.Count != 1 || r.Status != to {
			return fmt.Errorf("%w: the effects do not match the status change", ErrBadEntries)
		}
		i++
	}
	if len(runs) == 0 {
		return fmt.Errorf("%w: a status change without effect", ErrBadEntries)
	}
	return nil
}

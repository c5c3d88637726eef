package state

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// This file adds members. A proposal admits a candidate, and the candidate's ready operation changes the member set.
// There is at most one admission at a time. docs/decisions/03-membership.md explains the design.

// An Admission is the record of an admission with its parsed member set. Nobody may modify it.
type Admission struct {
	record.Admission
	Set       *ledger.MemberSet
	Candidate *ledger.Member
}

func parseAdmission(rec record.Admission) (*Admission, error) {
	set, err := ledger.ParseMemberSet(rec.Document)
	if err != nil {
		return nil, fmt.Errorf("reading the member set of an admission: %w", err)
	}
	if set.ByName(rec.Name) == nil {
		return nil, fmt.Errorf("the member set of an admission lacks its candidate %q", rec.Name)
	}
	return &Admission{Admission: rec, Set: set, Candidate: set.ByName(rec.Name)}, nil
}

func (s *State) loadAdmission() error {
	var rec record.Admission
	ok, err := s.records.get(record.KindAdmission, nil, &rec)
	if err != nil {
		return err
	}
	if !ok {
		return nil
	}
	s.registry.admission, err = parseAdmission(rec)
	return err
}

// AdmissionAt returns the newest admission as a block with the given time would find it, or nil. It may have ended. On
// an idle channel, no block need have enacted its proposal yet. An error means that the store failed.
func (s *State) AdmissionAt(now ledger.Millis) (*Admission, error) {
	due, err := s.afterDue(now)
	if err != nil {
		return nil, err
	}
	return due.registry.admission, nil
}

// afterDue returns the state with which the transactions of a block with the given time start.
func (s *State) afterDue(now ledger.Millis) (*State, error) {
	for _, p := range s.registry.proposals {
		if p.State == ledger.ProposalWaiting && p.Due() <= now {
			val, err := s.dryValidator(now, nil)
			if err != nil {
				return nil, err
			}
			return val.fold.st, nil
		}
	}
	return s, nil
}

// An Applicant is the newcomer in a proposal that is open or waits for its activation delay.
type Applicant struct {
	*ledger.Member
	Proposal uint64        // log index
	Due      ledger.Millis // the end of the delay; 0 while the members vote
}

// Applicants returns the newcomers in the proposals that may still admit them, oldest first.
func (s *State) Applicants() (out []Applicant) {
	current := s.registry.newestSet()
	for _, index := range s.registry.live() {
		p := s.registry.proposals[index]
		next := s.registry.setIn(&p.Propose)
		if next == nil || current.Newcomer(next) == nil {
			continue
		}
		a := Applicant{Member: current.Newcomer(next), Proposal: index}
		if p.State == ledger.ProposalWaiting {
			a.Due = p.Due()
		}
		out = append(out, a)
	}
	return out
}

// checkTerms checks the fields of a change that only an admission may have. bodies are the operations of its proposal.
func checkTerms(c *ledger.MemberSetChange, current, next *ledger.MemberSet, bodies [][]byte) *reason.Error {
	newcomer := current.Newcomer(next)
	switch {
	case c.Delay != nil && !addsSecondMember(current, next):
		return reason.New(reason.RegistrationForm, "only the change that adds a second member can set the delay")
	case c.Delay != nil && *c.Delay > ledger.MaxProposalAhead:
		return reason.New(reason.RegistrationForm, "the activation delay of %d ms is too long", *c.Delay)
	case len(c.Terms) == 0:
		return nil
	case newcomer == nil:
		return reason.New(reason.RegistrationForm, "only a change that adds a member can have signed terms")
	case !profile.VerifySPKI(newcomer.Keys[ledger.KeyGovernance], c.TermsMessage(bodies), c.Terms):
		return reason.New(reason.MemberConsent, "%q has not signed the operations of this proposal", newcomer.Name)
	}
	return nil
}

func addsSecondMember(current, next *ledger.MemberSet) bool {
	return len(current.Members) == 1 && len(next.Members) == 2
}

// admit records the admission of the member that next adds. signatures link next to the current set.
func (e *enactment) admit(c *ledger.MemberSetChange, next *ledger.MemberSet, signatures []ledger.MemberSignature) {
	current := e.st.registry.newestSet().MemberSet
	a := &Admission{Set: next, Candidate: current.Newcomer(next)}
	a.Admission = record.Admission{
		ID: ledger.AdmissionID{
			Channel:  e.st.channel.Channel,
			Proposal: e.by.logIndex,
			Set:      ledger.Sum(c.Document),
		},
		Name:        a.Candidate.Name,
		Document:    c.Document,
		Signatures:  signatures,
		Proposer:    e.rec.Member,
		Decision:    e.by.decision,
		Expires:     e.rec.Due() + ledger.AdmissionLifetime,
		TermsSigned: len(c.Terms) > 0,
	}
	if addsSecondMember(current, next) {
		a.Delay = cmp.Or(c.Delay, new(cmp.Or(e.st.channel.Delay, ledger.DefaultDelay)))
	}
	e.putAdmission(a)
}

// putAdmission writes the admission. The caller must have called cloneRegistry.
func (f *applier) putAdmission(a *Admission) {
	f.st.registry.admission = a
	f.st.records.put(record.KindAdmission, nil, a.Admission)
}

// pendingAdmission returns the admission if it has not ended at the block's time, and otherwise nil.
func (f *applier) pendingAdmission() *Admission {
	if a := f.st.registry.admission; a != nil && a.StateAt(f.head.Time) == record.AdmissionPending {
		return a
	}
	return nil
}

// admittedBy returns the pending admission if the proposal at a log index made it, and otherwise nil.
func (f *applier) admittedBy(proposal uint64) *Admission {
	if a := f.pendingAdmission(); a != nil && a.ID.Proposal == proposal {
		return a
	}
	return nil
}

// endAdmission ends the pending admission, if there is one. The caller must have called cloneRegistry.
func (f *applier) endAdmission(outcome record.AdmissionState) {
	if a := f.pendingAdmission(); a != nil {
		ended := *a
		ended.Outcome = outcome
		f.putAdmission(&ended)
	}
}

// addsMember reports whether the current block has made a candidate a member.
func (r *registry) addsMember() bool {
	return r.next != nil && r.newestSet().Newcomer(r.next.MemberSet) != nil
}

// onlyReady reports whether a transaction has the form that a candidate may submit.
func onlyReady(tx *ledger.Parsed) bool {
	return len(tx.Bodies) == 1 && len(tx.Tx.Signers) == 1 && ledger.Announces(tx.Bodies[0], ledger.OpReady)
}

// candidateKey returns the candidate's block key if it signs a transaction that has only a ready operation.
func (r *registry) candidateKey(tx *ledger.Parsed) []byte {
	if r.admission == nil || !onlyReady(tx) {
		return nil
	}
	if spki := r.admission.Candidate.Keys[ledger.KeyBlock]; ledger.Sum(spki) == tx.Tx.Signers[0] {
		return spki
	}
	return nil
}

// checkCandidate refuses an authenticated transaction of the candidate as a whole, unless its operation takes effect.
// The candidate can thus add only one transaction to the log.
func (s *State) checkCandidate(tx *ledger.Parsed, now ledger.Millis) (*reason.Error, error) {
	if s.registry.candidateKey(tx) == nil {
		return nil, nil
	}
	_, args, err := ledger.ParseBody(tx.Bodies[0])
	switch {
	case err != nil:
		return reasonOf(err), nil
	case tx.Covered() == 0:
		return weightExceeded(tx), nil
	}
	if refusal := s.registry.checkQuarantine(&tx.Tx, tx.Bodies[0], args); refusal != nil {
		return refusal, nil
	}
	return s.checkConfirmedReady(args.(*ledger.Ready), tx.Tx.Signers, now)
}

// checkConfirmedReady is like checkReady, and also verifies the confirmations.
func (s *State) checkConfirmedReady(r *ledger.Ready, signers []ledger.Hash, now ledger.Millis) (*reason.Error, error) {
	if refusal, err := s.checkReady(r, signers, now); refusal != nil || err != nil {
		return refusal, err
	}
	for _, c := range r.Confirmations {
		if err := c.Check(r.Admission, s.registry.newestSet().MemberSet, now); err != nil {
			return reason.New(reason.Unconfirmed, "%v", err), nil
		}
	}
	return nil, nil
}

// checkReady checks a ready operation in a block with the time now. It counts the confirmations, but does not verify
// them. An error means that the store failed.
func (s *State) checkReady(r *ledger.Ready, signers []ledger.Hash, now ledger.Millis) (*reason.Error, error) {
	a := s.registry.admission
	switch {
	case a == nil || a.ID != r.Admission:
		return reason.New(reason.NoAdmission, "proposal %d is not the newest admission of this member set",
			r.Admission.Proposal), nil
	case a.StateAt(now) != record.AdmissionPending:
		return reason.New(reason.NoAdmission, "the admission of %s is %s", a.Name, a.StateAt(now)), nil
	case !slices.Equal(signers, []ledger.Hash{ledger.Sum(a.Candidate.Keys[ledger.KeyBlock])}):
		return reason.New(reason.NotAuthorised, "only the block key of %s can sign this operation", a.Name), nil
	case r.Accepted < a.DecisionToAccept(&s.channel):
		return reason.New(reason.LaterDecision, "the vote at log index %d approved a proposal, and %s has accepted those up to log index %d", a.DecisionToAccept(&s.channel), a.Name, r.Accepted), nil
	case !a.Set.ConfirmedBy(r.Confirmations):
		return reason.New(reason.Unconfirmed, "%d confirmations do not make a quorum of %d with the candidate",
			len(r.Confirmations), a.Set.Quorum), nil
	}
	if index, ok := s.registry.pendingChangeOfMembers(); ok {
		return reason.New(reason.MemberSetNotNext, "the members must first decide proposal %d, which removes a member or changes keys or the quorum", index), nil
	}
	return checkMembers(s, a.Set) // The candidate's organisation may have been suspended since the vote.
}

// pendingChangeOfMembers returns the log index of a live proposal for the next member set that adds nobody, and that
// more than f members approve. A candidate waits for it. Otherwise it could choose the moment at which its own set
// makes a removal void. Fewer approvals do not count, because they may all be from dishonest members.
func (r *registry) pendingChangeOfMembers() (index uint64, ok bool) {
	m := r.newestSet().MemberSet
	for _, index := range r.live() {
		supported := countChoice(r.proposals[index], m, ledger.Approve) > uint64(len(m.Members))-m.Quorum
		if next := r.setIn(&r.proposals[index].Propose); supported && next != nil && m.Newcomer(next) == nil {
			return index, true
		}
	}
	return 0, false
}

// setIn returns the member set in a proposal if it follows the current one, and otherwise nil.
func (r *registry) setIn(p *ledger.Propose) *ledger.MemberSet {
	c := changeIn(p)
	if c == nil {
		return nil
	}
	next, err := ledger.ParseMemberSet(c.Document)
	if err != nil || next.Number != r.newestSet().Number+1 {
		return nil
	}
	return next
}

func validateReady(val *validator, op *operation, r *ledger.Ready) (*outcome, error) {
	refusal, err := val.fold.st.checkConfirmedReady(r, op.tx.Tx.Signers, val.header.Time)
	if refusal != nil || err != nil {
		return orRefuse(refusal, err)
	}
	return nil, nil
}

// applyReady schedules the admission's member set for the next height.
func applyReady(f *applier, _ *operation, r *ledger.Ready) error {
	if refusal, err := f.st.checkReady(r, f.tx.Tx.Signers, f.head.Time); refusal != nil || err != nil {
		return orBadEntries(refusal, err)
	}
	a := f.cloneRegistry().admission
	if a.Delay != nil {
		f.st.channel.Delay = *a.Delay
	}
	f.endAdmission(record.AdmissionCompleted)
	return f.scheduleMembers(a.Document, a.Signatures, a.Decision)
}

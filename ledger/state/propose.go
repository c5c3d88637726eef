package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// live returns the log indexes of the open and waiting proposals, in ascending order.
func (r *registry) live() []uint64 {
	if len(r.proposals) == 0 {
		return nil // fast path, because this runs for every block
	}
	return slices.Sorted(maps.Keys(r.proposals))
}

// voters returns the sorted numbers of the current members whose governance keys signed, and the member set. It reports
// false if there is no signer or any other key signed.
func (r *registry) voters(signers []ledger.Hash) ([]uint64, *ledger.MemberSet, bool) {
	if len(r.sets) == 0 {
		return nil, nil, false
	}
	m := r.newestSet().MemberSet
	var out []uint64
	for _, id := range signers {
		i := slices.IndexFunc(m.Members, func(x ledger.Member) bool {
			return ledger.Sum(x.Keys[ledger.KeyGovernance]) == id
		})
		if i < 0 {
			return nil, nil, false
		}
		out = append(out, m.Members[i].Number)
	}
	slices.Sort(out)
	return out, m, len(out) > 0
}

// validatePropose validates a proposal. Its operations must be valid now, and are checked again when they take effect.
func validatePropose(val *validator, op *operation, p *ledger.Propose) (*outcome, error) {
	s := val.fold.st
	tx := op.tx
	at := op.at
	by, refusal := s.registry.authorOf(tx.Tx.Signers)
	if len(by.members) > 1 || by.members == nil && !onlyInstalls(p) {
		return refuse(reason.New(reason.NotAMember, "")), nil
	}
	if refusal != nil {
		return refuse(refusal), nil
	}
	if refusal := by.checkActive(s.registry); refusal != nil {
		return refuse(refusal), nil
	}
	if p.Expires <= val.header.Time || p.Expires > val.header.Time+ledger.MaxProposalAhead {
		return refuse(reason.New(reason.ProposalTooFar, "")), nil
	}
	if !s.registry.mayPropose(by) {
		return refuse(reason.New(reason.TooManyProposals, "")), nil
	}
	if refused, err := val.checkTextQuota(by, tx); refused != nil || err != nil {
		return refused, err
	}

	need, refusal := val.fold.ballotOf(p)
	if refusal != nil {
		return refuse(refusal), nil
	}
	if refusal := val.fold.checkNoOtherNewcomer(p); refusal != nil {
		return refuse(refusal), nil
	}
	// Removing privileges must never be delayed, and granting them must wait for at least the consortium's delay.
	switch {
	case need.removes && p.Delay > 0:
		return refuse(reason.New(reason.DelayNotAllowed, "")), nil
	case need.grants && p.Delay < s.channel.Delay:
		return refuse(reason.New(reason.DelayTooShort, "%d ms", s.channel.Delay)), nil
	}
	if p.Work() > tx.Tx.Work { // The dry run already reads the sources.
		return refuse(reason.New(reason.OutOfWork, "")), nil
	}

	attempt := val.fold.fork(len(p.Bodies)) // a dry run
	attempt.dryRun = true
	refusal, err := attempt.enact(by.proposal(p), provenance{logIndex: at, decision: at})
	if refusal != nil || err != nil {
		return orRefuse(refusal, err)
	}
	if refusal, err := compile(p, val.facts); refusal != nil || err != nil {
		return orRefuse(refusal, err)
	}
	if refusal, err := compileContracts(s.records, p, val.facts); refusal != nil || err != nil {
		return orRefuse(refusal, err)
	}
	if refused, err := s.records.checkProposedNames(by.proposal(p)); refused != nil || err != nil {
		return refused, err
	}
	by.record(&op.Effects)
	return nil, nil
}

// proposal returns the record of a proposal by this author.
func (a author) proposal(p *ledger.Propose) *record.Proposal {
	rec := &record.Proposal{Propose: *p, Organisation: a.organisation}
	if len(a.members) > 0 {
		rec.Member = a.members[0]
	}
	return rec
}

// mayPropose reports whether the author is within the limits on pending proposals. Members and other organisations are
// counted apart, and an author that has none may always add one.
func (r *registry) mayPropose(by author) bool {
	own := 0
	all := 0
	limit := ledger.MaxOwnProposals
	if by.organisation != nil {
		limit = ledger.MaxAdminProposals
	}
	for _, other := range r.proposals {
		if by.made(other) {
			own++
		}
		if (by.organisation == nil) == (other.Organisation == nil) {
			all++
		}
	}
	return own < limit && (all < ledger.MaxLiveProposals || own == 0)
}

// validateVote validates a vote.
func validateVote(val *validator, op *operation, v *ledger.Vote) (*outcome, error) {
	s := val.fold.st
	e := &op.Effects
	by, m, ok := s.registry.voters(op.tx.Tx.Signers)
	if !ok {
		return refuse(reason.New(reason.NotAMember, "")), nil
	}
	// The old set counts the votes until the block ends, and must not decide anything behind the newcomer's back.
	if s.registry.addsMember() {
		return refuse(reason.New(reason.MemberJoining, "")), nil
	}
	p, refused, err := openProposal(s, v.Proposal)
	if refused != nil || err != nil {
		return refused, err
	}
	if p.Digest != v.Digest {
		return refuse(reason.New(reason.ProposalDiffers, "")), nil
	}
	if refusal := s.registry.checkVoters(p, by); refusal != nil {
		return refuse(refusal), nil
	}
	if refusal := signedVote(p, v, op.tx.Tx.Signers, m); refusal != nil {
		return refuse(refusal), nil
	}
	if refusal := val.fold.checkNoOtherNewcomer(&p.Propose); refusal != nil && v.Choice == ledger.Approve {
		return refuse(refusal), nil
	}
	counted := countVotes(val.fold, p, v, by, op.at)
	again := !slices.ContainsFunc(by, func(n uint64) bool { return choiceOf(p, n) != v.Choice })
	if again && counted.decision == 0 { // a repeated vote can still decide after other members have left
		return refuse(reason.New(reason.VoteUnchanged, "")), nil
	}
	e.Members = by
	e.Decision = counted.decision
	return nil, nil
}

// checkVoters refuses a vote by a member that has approved the proposal in advance. by has the voters' numbers.
func (r *registry) checkVoters(p *record.Proposal, by []uint64) *reason.Error {
	member := r.newestSet().ApprovedInAdvance(p.Bodies)
	if member != nil && slices.Contains(by, member.Number) {
		return reason.New(reason.ApprovedInAdvance, "%q", member.Name)
	}
	return nil
}

// choiceOf returns a member's latest vote, or Abstain if it has not voted.
func choiceOf(p *record.Proposal, member uint64) ledger.Choice {
	for _, v := range p.Votes {
		if v.Member == member {
			return v.Choice
		}
	}
	return ledger.Abstain
}

// countChoice returns how many members of m have a choice as their latest vote. Former members do not count.
func countChoice(p *record.Proposal, m *ledger.MemberSet, choice ledger.Choice) (n uint64) {
	for _, x := range m.Members {
		if choiceOf(p, x.Number) == choice {
			n++
		}
	}
	return n
}

// openProposal returns the open proposal at a log index, or the reason why there is none.
func openProposal(s *State, index uint64) (*record.Proposal, *outcome, error) {
	if p := s.registry.proposals[index]; p != nil && p.State == ledger.ProposalOpen {
		return p, nil, nil
	}
	refusal, err := notOpen(s.records, index)
	if err != nil {
		return nil, nil, err
	}
	return nil, refuse(refusal), nil
}

// notOpen returns the reason why there is no open proposal at a log index.
func notOpen(l *layer, index uint64) (*reason.Error, error) {
	var p record.Proposal
	ok, err := l.get(record.KindProposal, Uint64Key(index), &p)
	switch {
	case err != nil:
		return nil, err
	case !ok:
		return reason.New(reason.UnknownProposal, "log entry %d", index), nil
	case p.State == ledger.ProposalExpired:
		return reason.New(reason.ProposalExpired, ""), nil
	}
	return reason.New(reason.ProposalDecided, "%s", p.State), nil
}

// validateWithdraw validates the withdrawal of an open or waiting proposal, or of an admission, by its proposer.
func validateWithdraw(val *validator, op *operation, w *ledger.Withdraw) (*outcome, error) {
	s := val.fold.st
	by, refusal := s.registry.authorOf(op.tx.Tx.Signers)
	if refusal != nil {
		return refuse(refusal), nil
	}
	p := s.registry.proposals[w.Proposal]
	if a := val.fold.admittedBy(w.Proposal); a != nil {
		p = &record.Proposal{Member: a.Proposer}
	}
	if p == nil {
		_, refused, err := openProposal(s, w.Proposal)
		return refused, err
	}
	if !by.made(p) {
		return refuse(reason.New(reason.NotTheProposer, "")), nil
	}
	by.record(&op.Effects)
	return nil, nil
}

// recordedAuthor returns the author of the current transaction, and checks that an operation's effects name it.
func recordedAuthor(f *applier, op *operation) (author, error) {
	by, refusal := f.st.registry.authorOf(f.tx.Tx.Signers)
	if refusal != nil || !by.recorded(&op.Effects) {
		return by, fmt.Errorf("%w: the signers are not the members that the effects name", ErrBadEntries)
	}
	return by, nil
}

func applyPropose(f *applier, op *operation, p *ledger.Propose) error {
	by, err := recordedAuthor(f, op)
	if err != nil {
		return err
	}
	if refusal := by.checkActive(f.st.registry); refusal != nil {
		return orBadEntries(refusal, nil)
	}
	need, refusal := f.ballotOf(p)
	if refusal != nil {
		return orBadEntries(refusal, nil)
	}
	rec := by.proposal(p)
	rec.Digest = ledger.Sum(op.Body)
	rec.Proposed = op.Effects.Time
	rec.State = ledger.ProposalOpen
	rec.Votes = []ledger.MemberVote{}
	rec.Needed = need.threshold
	f.cloneRegistry()
	f.putProposal(op.at, rec)
	for id, name := range proposedNames(rec) {
		f.st.records.put(record.KindProposedName, id[:], name)
	}
	return f.countText(by)
}

func applyWithdraw(f *applier, op *operation, w *ledger.Withdraw) error {
	if _, err := recordedAuthor(f, op); err != nil {
		return err
	}
	if f.admittedBy(w.Proposal) != nil { // The proposal's other operations stay in effect.
		f.cloneRegistry()
		f.endAdmission(record.AdmissionWithdrawn)
		return nil
	}
	p := f.st.registry.proposals[w.Proposal]
	if p == nil {
		return fmt.Errorf("%w: the withdrawn proposal is not pending", ErrBadEntries)
	}
	rec := *p
	rec.State = ledger.ProposalWithdrawn
	rec.Decided = op.Effects.Time
	rec.LogIndex = op.at
	f.cloneRegistry()
	f.putProposal(w.Proposal, &rec)
	return nil
}

func applyVote(f *applier, op *operation, v *ledger.Vote) error {
	by, err := recordedAuthor(f, op)
	if err != nil {
		return err
	}
	if by.members == nil {
		return fmt.Errorf("%w: the voters are not members", ErrBadEntries)
	}
	if f.st.registry.addsMember() {
		return fmt.Errorf("%w: a vote follows a ready operation in its block", ErrBadEntries)
	}
	p := f.st.registry.proposals[v.Proposal]
	if p == nil || p.State != ledger.ProposalOpen || p.Digest != v.Digest {
		return fmt.Errorf("%w: the vote is not on an open proposal", ErrBadEntries)
	}
	if refusal := f.st.registry.checkVoters(p, by.members); refusal != nil {
		return orBadEntries(refusal, nil)
	}
	c := countVotes(f, p, v, by.members, op.at)
	if c.decision != op.Effects.Decision {
		return fmt.Errorf("%w: the decision does not match the votes", ErrBadEntries)
	}
	f.cloneRegistry()
	return f.voted(v.Proposal, c, op.at)
}

// A tally is the state of a proposal after a vote.
type tally struct {
	rec           record.Proposal
	decision      ledger.Decision
	delayTooShort bool // the proposal now grants privileges, and its delay is below the minimum
}

// countVotes returns the tally of a proposal after the members in by have cast the vote v.
func countVotes(f *applier, p *record.Proposal, v *ledger.Vote, by []uint64, at uint64) tally {
	rec := *p
	m := f.st.registry.newestSet().MemberSet
	rec.Votes = slices.DeleteFunc(slices.Clone(rec.Votes), func(x ledger.MemberVote) bool {
		return slices.Contains(by, x.Member)
	})
	for _, n := range by {
		rec.Votes = append(rec.Votes, ledger.MemberVote{Member: n, Choice: v.Choice, LogIndex: at})
	}
	slices.SortFunc(rec.Votes, func(a, b ledger.MemberVote) int { return cmp.Compare(a.Member, b.Member) })
	signVotes(&rec, v, by, m)
	need, refusal := f.ballotOf(&rec.Propose)
	if refusal != nil { // cannot happen, because this was checked when the proposal was made
		return tally{rec: rec}
	}
	rec.Needed = need.threshold
	approved := countChoice(&rec, m, ledger.Approve)
	rejected := countChoice(&rec, m, ledger.Reject)
	// The member set and the threshold can change between votes. Even so, an approval never rejects a proposal and a
	// rejection never approves one.
	switch {
	case v.Choice == ledger.Approve && approved >= need.threshold && signedEnough(&rec, m):
		return tally{rec, ledger.Approved, need.grants && rec.Delay < f.st.channel.Delay}
	case v.Choice == ledger.Reject && need.voters-rejected < need.threshold:
		return tally{rec: rec, decision: ledger.Rejected}
	}
	return tally{rec: rec}
}

// voted writes a proposal after a vote. It enacts the proposal if the vote approved it and it has no activation delay.
func (f *applier) voted(index uint64, c tally, at uint64) error {
	rec := c.rec
	if c.decision != 0 {
		rec.Decided = f.head.Time
		rec.LogIndex = at
	}
	if c.decision == ledger.Approved {
		ch := &f.st.channel
		ch.PreviousDecision = ch.LastDecision
		ch.LastDecision = at
	}
	switch {
	case c.decision == 0:
	case c.decision == ledger.Rejected:
		rec.State = ledger.ProposalRejected
	case c.delayTooShort: // when it was proposed, it granted nothing or the minimum delay was shorter
		f.failShortDelay(index, rec)
		return nil
	case rec.Delay > 0:
		rec.State = ledger.ProposalWaiting
	default:
		return f.takeEffect(index, rec)
	}
	f.putProposal(index, &rec)
	return nil
}

// putProposal writes a proposal's record. The caller must have called cloneRegistry.
func (f *applier) putProposal(index uint64, rec *record.Proposal) {
	delete(f.st.registry.proposals, index)
	if rec.State.Live() {
		f.st.registry.proposals[index] = rec
	}
	f.st.records.put(record.KindProposal, Uint64Key(index), rec)
}

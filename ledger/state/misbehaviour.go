package state

import (
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// This file handles misbehaviour reports and the suspension of members. A report contains
// contradicting signatures by one member. The evidence is self-contained, so the identity of the reporter does not
// matter and Fold verifies it again. A report also opens a proposal to suspend the member, on which the members then
// vote.
//
// A suspended member cannot propose blocks, make proposals or vote on them. It stays in the member set, and its
// cosignatures can still make a block final. Every epoch lists the suspended members, so that new trust policies leave
// them out. At most f members are suspended at a time, so the remaining members always form a quorum.

// reporter returns the SPKI of the member's block key with the given id, if the transaction contains only reports and
// relays. A node has no other key with which it could sign a transaction, and these need no authority. A missing
// (nil) body is assumed to be a report.
func (s *State) reporter(tx *ledger.Parsed, id ledger.Hash) []byte {
	m, _ := s.registry.newestSet().ByBlockKey(id)
	if m == nil || len(tx.Bodies) > maxSelfSigned {
		return nil
	}
	for _, body := range tx.Bodies {
		if op, _, _ := ledger.ParseBody(body); body != nil && op != ledger.OpMisbehaviour && op != ledger.OpRelay {
			return nil
		}
	}
	return m.Keys[ledger.KeyBlock]
}

// CheckContradiction verifies a contradiction and returns what it proves about a current or former member of this
// channel.
func (s *State) CheckContradiction(c *ledger.Contradiction) (*ledger.Fact, *reason.Error) {
	var sets []*ledger.MemberSet
	for _, m := range slices.Backward(s.registry.sets) {
		sets = append(sets, m.MemberSet)
	}
	return c.Check(s.channel.Channel, sets)
}

// Misbehaviour returns the record of the report that reported a fact, or nil.
func (s *State) Misbehaviour(fact *ledger.Fact) (*record.Misbehaviour, error) {
	var rec record.Misbehaviour
	id := fact.ID()
	ok, err := s.get(record.KindMisbehaviour, id[:], &rec)
	if err != nil || !ok {
		return nil, err
	}
	return &rec, nil
}

// checkMisbehaviour returns the fact that a report proves. It refuses evidence that is invalid, already reported or
// over the limit.
func (s *State) checkMisbehaviour(a *ledger.Misbehaviour) (*ledger.Fact, *reason.Error, error) {
	c, err := ledger.ParseContradiction(a.Evidence)
	if err != nil {
		return nil, reasonOf(err), nil
	}
	fact, refusal := s.CheckContradiction(c)
	if refusal != nil {
		return nil, refusal, nil
	}
	switch old, err := s.Misbehaviour(fact); {
	case err != nil:
		return nil, nil, err
	case old != nil:
		return nil, reason.New(reason.EvidenceKnown, "in log entry %d", old.LogIndex), nil
	}
	if refusal := s.CheckReportLimit(fact.Member); refusal != nil {
		return nil, refusal, nil
	}
	return fact, nil, nil
}

// CheckReportLimit checks that the limit on reports about a member has not been reached.
func (s *State) CheckReportLimit(member uint64) *reason.Error {
	if st := s.registry.memberStatus[member]; st != nil && st.Reports >= ledger.MaxMisbehaviourReports {
		return reason.New(reason.TooManyReports, "%d about member %d", st.Reports, member)
	}
	return nil
}

// misbehaviour validates a misbehaviour report.
func (val *validator) misbehaviour(a *ledger.Misbehaviour, e *ledger.Effects) (*outcome, error) {
	s := val.fold.st
	fact, refusal, err := s.checkMisbehaviour(a)
	if refusal != nil {
		return refuse(refusal), err
	}
	if err != nil {
		return nil, err
	}
	e.Members, e.Suspension = []uint64{fact.Member}, s.registry.opensSuspension(fact.Member)
	return nil, nil
}

// opensSuspension reports whether a report about a member opens a proposal to suspend it. It does if the member can be
// suspended and no earlier report has such a proposal pending.
func (r *registry) opensSuspension(member uint64) bool {
	m := r.newestSet()
	if m.ByNumber(member) == nil || r.suspended(member) || m.Quorum == uint64(len(m.Members)) {
		return false
	}
	for _, p := range r.proposals {
		if p.Member == 0 && slices.ContainsFunc(memberStatusChanges(&p.Propose), func(c *ledger.MemberStatusChange) bool { return c.Member == member }) {
			return false
		}
	}
	return true
}

// misbehaviour applies a misbehaviour report.
func (f *applier) misbehaviour(l *ledger.OpEntry, a *ledger.Misbehaviour, at uint64) error {
	fact, refusal, err := f.st.checkMisbehaviour(a)
	if err != nil {
		return err
	}
	if refusal != nil {
		return fmt.Errorf("%w: %w", ErrBadEntries, refusal)
	}
	suspension := f.st.registry.opensSuspension(fact.Member)
	if !slices.Equal(l.Effects.Members, []uint64{fact.Member}) || l.Effects.Suspension != suspension {
		return fmt.Errorf("%w: the effects do not match the misbehaviour report", ErrBadEntries)
	}
	r := f.cloneRegistry()
	st := ledger.MemberStatus{}
	if old := r.memberStatus[fact.Member]; old != nil {
		st = *old
	}
	st.Reports++
	f.putMemberStatus(fact.Member, &st)
	id := fact.ID()
	f.st.put(record.KindMisbehaviour, id[:], record.Misbehaviour{Fact: *fact, LogIndex: at, Time: l.Effects.Time, Proposal: suspension})
	if digest := ledger.Sum(l.Body); suspension {
		f.putProposal(at, &record.Proposal{Propose: *fact.Suspension(digest, l.Effects.Time), Digest: digest, Proposed: l.Effects.Time, State: ledger.ProposalOpen,
			Votes: []ledger.MemberVote{}, Needed: r.newestSet().Quorum})
	}
	return nil
}

// putMemberStatus writes a member's status. The caller must have called cloneRegistry.
func (f *applier) putMemberStatus(member uint64, st *ledger.MemberStatus) {
	f.st.registry.memberStatus[member] = st
	f.st.put(record.KindMemberStatus, Uint64Key(member), st)
}

// suspended reports whether a member is suspended.
func (r *registry) suspended(member uint64) bool {
	st := r.memberStatus[member]
	return st != nil && st.Suspended
}

// Suspended reports whether the member with the given number is suspended as of the next height.
func (s *State) Suspended(member uint64) bool { return s.registry.suspended(member) }

// suspendedAfterBlock lists the suspended members of the set that is active after the current block.
func (r *registry) suspendedAfterBlock() (out *ledger.SuspendedMembers) {
	if len(r.memberStatus) == 0 {
		return nil
	}
	set := r.newestSet()
	if r.next != nil {
		set = r.next
	}
	for _, m := range set.Members {
		out = out.Add(m.Number, r.memberStatus[m.Number])
	}
	return out
}

// checkNotSuspended checks that none of the given members is suspended.
func (r *registry) checkNotSuspended(by []uint64) *reason.Error {
	for _, n := range by {
		if r.suspended(n) {
			return reason.New(reason.MemberSuspended, "member %d", n)
		}
	}
	return nil
}

// checkQuorumRemains checks that the unsuspended members of m still form a quorum without the member numbered more.
func (r *registry) checkQuorumRemains(m *ledger.MemberSet, more uint64) *reason.Error {
	left := uint64(0)
	for _, x := range m.Members {
		if x.Number != more && !r.suspended(x.Number) {
			left++
		}
	}
	if left < m.Quorum {
		return reason.New(reason.TooManySuspended, "%d of %d members would be left, and the quorum is %d", left, len(m.Members), m.Quorum)
	}
	return nil
}

// setMemberStatus suspends or restores a current member, starting at the next height.
func (e *enactment) setMemberStatus(a *ledger.MemberStatusChange) *reason.Error {
	r := e.st.registry
	switch {
	case r.newestSet().ByNumber(a.Member) == nil:
		return reason.New(reason.UnknownMember, "%d", a.Member)
	case r.suspended(a.Member) == (a.Action == ledger.SuspendMember):
		return reason.New(reason.NothingChanges, "member %d", a.Member)
	}
	if a.Action == ledger.SuspendMember {
		for _, m := range []*memberSet{r.newestSet(), r.next} {
			if m == nil {
				continue
			}
			if refusal := r.checkQuorumRemains(m.MemberSet, a.Member); refusal != nil {
				return refusal
			}
		}
	}
	st := ledger.MemberStatus{}
	if old := r.memberStatus[a.Member]; old != nil {
		st = *old
	}
	st.Suspended, st.Proposal, st.Height = a.Action == ledger.SuspendMember, e.by.logIndex, e.head.Height
	e.putMemberStatus(a.Member, &st)
	return nil
}

// memberStatusChanges returns the suspensions and restorations of members in a proposal.
func memberStatusChanges(p *ledger.Propose) (out []*ledger.MemberStatusChange) {
	for _, raw := range p.Bodies {
		if _, args, err := ledger.ParseBody(raw); err == nil {
			if c, ok := args.(*ledger.MemberStatusChange); ok {
				out = append(out, c)
			}
		}
	}
	return out
}

// checkNotOwnStatus refuses a member's vote on its own suspension or restoration.
func checkNotOwnStatus(p *record.Proposal, by []uint64) *reason.Error {
	for _, c := range memberStatusChanges(&p.Propose) {
		if slices.Contains(by, c.Member) {
			return reason.New(reason.OwnStatus, "member %d", c.Member)
		}
	}
	return nil
}

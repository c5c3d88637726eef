package state

import (
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
)

// Findings and standing. A contradiction proves itself, so a finding is not judged by who brings it, and folding it
// checks it once more. What follows is for the members to decide: the finding's leaf is a proposal, too, to suspend the
// member, which nobody made.
//
// Who is suspended proposes no block, makes no proposal and votes on none. It stays in the member set, and what it
// cosigns counts: by how many cosignatures something is final is the set's to say, to everybody who verifies offline
// and knows nothing of standings. At most f = n - q members are suspended at a time, so that those who are left are a
// quorum.

// reporter is the SPKI of a member's block key that signed a transaction, if all that it does is to report findings: a
// node has no other key that it could sign with, evidence needs nobody's word, and so the block key says nothing new to
// anybody. A body that is missing (nil) may be a finding.
func (s *State) reporter(tx *ledger.Parsed, id ledger.Hash) []byte {
	m, _ := s.registry.newestSet().ByBlockKey(id)
	if m == nil || len(tx.Bodies) > maxSelfSigned {
		return nil
	}
	for _, body := range tx.Bodies {
		if op, _, _ := ledger.ParseBody(body); body != nil && op != ledger.OpFinding {
			return nil
		}
	}
	return m.Keys[ledger.KeyBlock]
}

// Contradicts says what a contradiction proves about a member, now or earlier, of this channel.
func (s *State) Contradicts(c *ledger.Contradiction) (*ledger.Fact, *reason.Error) {
	var sets []*ledger.MemberSet
	for _, m := range slices.Backward(s.registry.sets) {
		sets = append(sets, m.MemberSet)
	}
	return c.Check(s.channel.Channel, sets)
}

// Found is the finding of a fact, or nil.
func (s *State) Found(fact *ledger.Fact) (*ledger.FindingRecord, error) {
	var rec ledger.FindingRecord
	id := fact.ID()
	ok, err := s.get(ledger.RecordFinding, id[:], &rec)
	if err != nil || !ok {
		return nil, err
	}
	return &rec, nil
}

// findable says what a finding proves, and why it is none that is new.
func (s *State) findable(a *ledger.Finding) (*ledger.Fact, *reason.Error, error) {
	c, err := ledger.ParseContradiction(a.Evidence)
	if err != nil {
		return nil, reasonOf(err), nil
	}
	fact, no := s.Contradicts(c)
	if no != nil {
		return nil, no, nil
	}
	switch old, err := s.Found(fact); {
	case err != nil:
		return nil, nil, err
	case old != nil:
		return nil, reason.New(reason.EvidenceKnown, "in leaf %d", old.Leaf), nil
	}
	if no := s.RoomForFindings(fact.Member); no != nil {
		return nil, no, nil
	}
	return fact, nil, nil
}

// RoomForFindings says why no more is found about a member.
func (s *State) RoomForFindings(member uint64) *reason.Error {
	if st := s.registry.standing[member]; st != nil && st.Findings >= ledger.MaxFindings {
		return reason.New(reason.TooManyFindings, "%d about member %d", st.Findings, member)
	}
	return nil
}

// finding judges a finding.
func (j *judge) finding(a *ledger.Finding, e *ledger.Effects) (*outcome, error) {
	s := j.fold.st
	fact, no, err := s.findable(a)
	if no != nil {
		return refuse(no), err
	}
	if err != nil {
		return nil, err
	}
	e.Members, e.Suspension = []uint64{fact.Member}, s.registry.opensSuspension(fact.Member)
	return nil, nil
}

// opensSuspension reports whether a finding about a member proposes to suspend it: it could be, and no finding proposes
// it already.
func (r *registry) opensSuspension(member uint64) bool {
	m := r.newestSet()
	if m.ByNumber(member) == nil || r.suspended(member) || m.Quorum == uint64(len(m.Members)) {
		return false
	}
	for _, p := range r.proposals {
		if p.Member == 0 && slices.ContainsFunc(standings(&p.Propose), func(c *ledger.StandingChange) bool { return c.Member == member }) {
			return false
		}
	}
	return true
}

// finding folds a finding.
func (f *folder) finding(l *ledger.OpLeaf, a *ledger.Finding, at uint64) error {
	fact, no, err := f.st.findable(a)
	if err != nil {
		return err
	}
	if no != nil {
		return fmt.Errorf("%w: %w", ErrBadLeaves, no)
	}
	suspension := f.st.registry.opensSuspension(fact.Member)
	if !slices.Equal(l.Effects.Members, []uint64{fact.Member}) || l.Effects.Suspension != suspension {
		return fmt.Errorf("%w: a finding about another member than it names, or of another consequence", ErrBadLeaves)
	}
	r := f.own()
	st := ledger.MemberStanding{}
	if old := r.standing[fact.Member]; old != nil {
		st = *old
	}
	st.Findings++
	f.putStanding(fact.Member, &st)
	id := fact.ID()
	f.st.put(ledger.RecordFinding, id[:], ledger.FindingRecord{Fact: *fact, Leaf: at, Time: l.Effects.Time, Proposal: suspension})
	if digest := ledger.Sum(l.Body); suspension {
		f.keep(at, &ledger.ProposalRecord{Propose: *fact.Suspension(digest, l.Effects.Time), Digest: digest, Proposed: l.Effects.Time, State: ledger.ProposalOpen,
			Votes: []ledger.MemberVote{}, Needed: r.newestSet().Quorum})
	}
	return nil
}

// putStanding writes how a member stands; the caller has made the registry this layer's own.
func (f *folder) putStanding(member uint64, st *ledger.MemberStanding) {
	f.st.registry.standing[member] = st
	f.st.put(ledger.RecordStanding, Uint64Key(member), st)
}

// suspended reports whether a member is suspended.
func (r *registry) suspended(member uint64) bool {
	st := r.standing[member]
	return st != nil && st.Suspended
}

// Suspended reports whether a member, by number, is suspended from the next height on.
func (s *State) Suspended(member uint64) bool { return s.registry.suspended(member) }

// barred says why members cannot decide anything now.
func (r *registry) barred(by []uint64) *reason.Error {
	for _, n := range by {
		if r.suspended(n) {
			return reason.New(reason.MemberSuspended, "member %d", n)
		}
	}
	return nil
}

// fewSuspended demands that the members of a set that are not suspended, and are not the one more, are a quorum of it.
func (r *registry) fewSuspended(m *ledger.MemberSet, more uint64) *reason.Error {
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

// setStanding suspends or restores a member of the set in force, from the next height on.
func (e *enactment) setStanding(a *ledger.StandingChange) *reason.Error {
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
			if no := r.fewSuspended(m.MemberSet, a.Member); no != nil {
				return no
			}
		}
	}
	st := ledger.MemberStanding{}
	if old := r.standing[a.Member]; old != nil {
		st = *old
	}
	st.Suspended, st.Proposal, st.Height = a.Action == ledger.SuspendMember, e.by.leaf, e.head.Height
	e.putStanding(a.Member, &st)
	return nil
}

// standings are the changes of members' standing that a proposal has.
func standings(p *ledger.Propose) (out []*ledger.StandingChange) {
	for _, raw := range p.Bodies {
		if _, args, err := ledger.ParseBody(raw); err == nil {
			if c, ok := args.(*ledger.StandingChange); ok {
				out = append(out, c)
			}
		}
	}
	return out
}

// ownStanding refuses the vote of a member on its own standing.
func ownStanding(p *ledger.ProposalRecord, by []uint64) *reason.Error {
	for _, c := range standings(&p.Propose) {
		if slices.Contains(by, c.Member) {
			return reason.New(reason.OwnStanding, "member %d", c.Member)
		}
	}
	return nil
}

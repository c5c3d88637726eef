package state_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

func reportBody(c *ledger.Contradiction) []byte {
	return ledger.EncodeBody(ledger.OpMisbehaviour, ledger.Misbehaviour{Evidence: c.Encode()})
}

func memberStatusBody(member uint64, a ledger.MemberStatusAction) []byte {
	return ledger.EncodeBody(ledger.OpMemberStatus, ledger.MemberStatusChange{Member: member, Action: a})
}

func (x *chain) twoHeaders(key string, height uint64) *ledger.Contradiction {
	return x.c.TwoHeaders(key, ledger.Header{Channel: x.head.Channel().Channel, Height: height, View: 3, Time: 5})
}

func (x *chain) origin(log uint64) string { return x.members().Origin(log) }

// report submits a misbehaviour report as another member's node does, and returns its log index.
func (x *chain) report(c *ledger.Contradiction) uint64 {
	x.t.Helper()
	v := x.one(reportBody(c), "ca-b/block")
	if v.Code != reason.Accepted {
		x.t.Fatalf("the report: %s", v.Code)
	}
	return v.LogIndex
}

// approve reads a proposal's record and has the given members approve it.
func (x *chain) approve(index uint64, by ...string) {
	x.t.Helper()
	for _, who := range by {
		expect(x.t, x.one(vote(index, x.record(index).Digest, ledger.Approve), who), reason.Accepted)
	}
}

// suspendD reports that ca-d signed two headers, and has the other three members suspend it.
func (x *chain) suspendD(height uint64) {
	x.t.Helper()
	x.approve(x.report(x.twoHeaders("ca-d/block", height)), govA, govB, govC)
	if !x.head.Suspended(4) {
		x.t.Fatal("ca-d is not suspended")
	}
}

// TestMisbehaviourReportProposesSuspension checks that a contradiction creates a record and a proposal without a
// proposer, and that the members' votes then suspend the member.
func TestMisbehaviourReportProposesSuspension(t *testing.T) {
	x := start(t, 4, plenty, nil)
	c := x.twoHeaders("ca-d/block", 7)
	index := x.report(c)
	p := x.wantState(index, ledger.ProposalOpen)
	fact, refusal := x.head.CheckContradiction(c)
	if refusal != nil {
		t.Fatal(refusal)
	}
	if want := fact.Suspension(ledger.Sum(reportBody(c)), p.Proposed); p.Member != 0 || p.Digest != ledger.Sum(reportBody(c)) || p.Title != want.Title || p.Expires != want.Expires || p.Needed != 3 {
		t.Errorf("the proposal is %+v", p)
	}
	if rec, err := x.head.Misbehaviour(fact); err != nil || rec == nil || rec.LogIndex != index || !rec.Proposal || rec.Fact != *fact {
		t.Errorf("the record is %+v, %v", rec, err)
	}
	expect(t, x.one(reportBody(c), "ca-a/block"), reason.EvidenceKnown)
	third := x.c.TwoHeaders("ca-d/block", ledger.Header{Channel: x.head.Channel().Channel, Height: 7, View: 3, Time: 77}).First
	expect(t, x.one(reportBody(ledger.Contradict(ledger.TwoHeaders, c.First, third)), "ca-a/block"), reason.EvidenceKnown)
	expect(t, x.one(ledger.EncodeBody(ledger.OpWithdraw, ledger.Withdraw{Proposal: index}), govA), reason.NotTheProposer)
	expect(t, x.one(vote(index, p.Digest, ledger.Reject), govD), reason.OwnStatus)
	more := x.report(x.twoHeaders("ca-d/block", 8))
	if raw, err := x.store.Get(state.Key(record.KindProposal, state.Uint64Key(more))); err != nil || raw != nil {
		t.Errorf("a second report about the same member created another proposal (%v)", err)
	}
	x.approve(index, govA, govB, govC)
	x.wantState(index, ledger.ProposalInForce)
	if !x.head.Suspended(4) || x.head.Suspended(3) {
		t.Error("want only ca-d to be suspended")
	}
	x.reload()
	if !x.head.Suspended(4) {
		t.Error("the suspension was lost when the state was loaded")
	}
}

// TestSuspensionRejected checks that the accused member has no vote, so that one of four members can reject the
// suspension. The next report proposes it again.
func TestSuspensionRejected(t *testing.T) {
	x := start(t, 4, plenty, nil)
	index := x.report(x.twoHeaders("ca-d/block", 7))
	expect(t, x.one(vote(index, x.record(index).Digest, ledger.Reject), govA), reason.Accepted)
	x.wantState(index, ledger.ProposalRejected)
	x.wantState(x.report(x.twoHeaders("ca-d/block", 8)), ledger.ProposalOpen)
}

// TestSuspendedMemberCannotProposeOrVote also checks that the member still counts towards the quorum of cosignatures.
func TestSuspendedMemberCannotProposeOrVote(t *testing.T) {
	x := start(t, 4, plenty, nil)
	early, digest := x.propose(x.proposal(1, x.newOrg("before", ledger.RoleVendor, 1)), govD)
	expect(t, x.one(vote(early, digest, ledger.Approve), govD), reason.Accepted)
	x.suspendD(7)
	if m, err := x.head.Electors(); err != nil || len(m.Members) != 4 || m.Quorum != 3 {
		t.Errorf("the electors are %v, %v", m, err)
	}
	expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, x.proposal(2, x.newOrg("after", ledger.RoleVendor, 1))), govD), reason.MemberSuspended)
	expect(t, x.one(vote(early, digest, ledger.Reject), govD), reason.MemberSuspended)
	expect(t, x.one(vote(early, digest, ledger.Approve), govA, govD), reason.MemberSuspended)
	x.approve(early, govA, govB)
	if p := x.wantState(early, ledger.ProposalOpen); len(p.Votes) != 3 {
		t.Errorf("the votes are %v", p.Votes)
	}
	x.approve(early, govC)
	x.wantState(early, ledger.ProposalInForce)

	lost, digest := x.propose(x.proposal(3, x.newOrg("lost", ledger.RoleVendor, 1)), govA)
	expect(t, x.one(vote(lost, digest, ledger.Reject), govB), reason.Accepted)
	x.wantState(lost, ledger.ProposalRejected) // three members can vote, and all three must approve

	by := []string{govA, govB, govD}
	der := x.c.Device("ACME-1", dns, 0)
	index := x.publish(der)
	revoke := ledgertest.Change(ledger.StatusChange{Action: ledger.Revoke, Scope: ledger.ScopeCertificate, Target: ledger.Sum(x.c.SPKI("device/ACME-1")), LogIndex: &index, Reason: ledger.Superseded})
	expect(t, x.one(revoke, by...), reason.NotAuthorised)
	expect(t, x.one(revoke, govA, govB, govC), reason.Accepted)
}

func TestBlockOfSuspendedMemberIsInvalid(t *testing.T) {
	x := start(t, 4, plenty, nil)
	by := func(key string) *ledger.Block {
		b := x.next(x.tx([][]byte{ledgertest.Publish(x.c.Device(fmt.Sprintf("ACME-%d", x.nonce), dns, 0))}, "acme-cells/line"))
		h := *b.Header
		h.Proposer = ledger.Sum(x.c.SPKI(key))
		b, err := ledger.ParseBlock(ledger.EncodeBlock(ledger.SignHeader(&h, x.c.Key(key)), nil, b.Txs))
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	x.apply(by("ca-d/block"))
	x.suspendD(7)
	_, err := state.Execute(x.head, by("ca-d/block"), facts)
	if code, _ := reason.CodeOf(err); !errors.Is(err, state.ErrInvalidBlock) || code != reason.MemberSuspended {
		t.Errorf("a block by the suspended member: %v", err)
	}
	x.apply(by("ca-c/block"))
	// The suspended member can still report misbehaviour, because the evidence proves itself.
	expect(t, x.one(reportBody(x.twoHeaders("ca-a/block", 9)), "ca-d/block"), reason.Accepted)

	back, digest := x.propose(x.proposal(9, memberStatusBody(4, ledger.RestoreMember)), govA)
	expect(t, x.one(vote(back, digest, ledger.Approve), govD), reason.MemberSuspended)
	x.approve(back, govA, govB, govC)
	x.wantState(back, ledger.ProposalInForce)
	x.apply(by("ca-d/block"))
}

// TestSuspensionLimit checks that at most f members are suspended. A proposal about an unknown member, or one that
// changes nothing, is refused before the vote.
func TestSuspensionLimit(t *testing.T) {
	x := startGoverned(t)
	try := func(b []byte, delay ledger.Millis) reason.Code {
		x.nonce++
		p := x.proposal(byte(x.nonce), b)
		p.Delay = delay
		return x.one(ledger.EncodeBody(ledger.OpPropose, p), govA).Code
	}
	want := func(got, want reason.Code) {
		t.Helper()
		expect(t, ledger.Verdict{Code: got}, want)
	}
	want(try(memberStatusBody(9, ledger.SuspendMember), 0), reason.UnknownMember)
	want(try(memberStatusBody(3, ledger.RestoreMember), 0), reason.NothingChanges)
	want(try(memberStatusBody(3, ledger.SuspendMember), day), reason.DelayNotAllowed)
	expect(t, x.one(memberStatusBody(3, ledger.SuspendMember), govA), reason.NotGenesis)
	other := x.report(x.twoHeaders("ca-c/block", 7)) // proposed before the first suspension, and decided after it
	x.suspendD(7)
	want(try(memberStatusBody(4, ledger.SuspendMember), 0), reason.NothingChanges)
	want(try(memberStatusBody(3, ledger.SuspendMember), 0), reason.TooManySuspended)
	want(try(memberStatusBody(4, ledger.RestoreMember), day), reason.Accepted)
	x.approve(other, govA, govB)
	x.wantState(other, ledger.ProposalOpen) // ca-d is suspended, and ca-c cannot vote on itself
	x.approve(x.proposeOnly(x.proposal(77, memberStatusBody(4, ledger.RestoreMember))), govA, govB, govC)
	if x.head.Suspended(4) {
		t.Fatal("ca-d is still suspended")
	}
	x.approve(other, govD)
	x.wantState(other, ledger.ProposalInForce)

	// Three members would remain, and a quorum would need all of them.
	smaller := x.c.After(x.members(), ledgertest.Leaves("ca-a"))
	want(x.setMembers(smaller, nil, govA, govB, govD), reason.TooManySuspended)
	// The set may shrink by removing the suspended member.
	want(x.setMembers(x.c.After(x.members(), ledgertest.Leaves("ca-c")), nil, govA, govB, govD), reason.Accepted)
}

// proposeOnly submits a proposal as member ca-a, without any votes.
func (x *chain) proposeOnly(p *ledger.Propose) uint64 {
	x.t.Helper()
	index, _ := x.propose(p, govA)
	return index
}

// TestMisbehaviourReportLimit checks that the log accepts a limited number of reports, although the holder of a
// member's key can produce any number of contradictions.
func TestMisbehaviourReportLimit(t *testing.T) {
	x := start(t, 4, plenty, nil)
	for n := range uint64(ledger.MaxMisbehaviourReports) {
		x.report(x.twoHeaders("ca-d/block", 1+n))
	}
	expect(t, x.one(reportBody(x.twoHeaders("ca-d/block", 999)), "ca-a/block"), reason.TooManyReports)
	expect(t, x.one(reportBody(x.twoHeaders("ca-c/block", 999)), "ca-a/block"), reason.Accepted)
}

// TestProposedSuspensionExpires checks that the next report proposes an expired suspension again. Nothing is proposed
// if the quorum needs every member.
func TestProposedSuspensionExpires(t *testing.T) {
	x := start(t, 4, plenty, nil)
	index := x.report(x.twoHeaders("ca-d/block", 7))
	x.now = x.now.AddDate(0, 0, 8)
	again := x.report(x.twoHeaders("ca-d/block", 8))
	x.wantState(index, ledger.ProposalExpired)
	x.wantState(again, ledger.ProposalOpen)

	three := start(t, 3, plenty, nil)
	index = three.report(three.twoHeaders("ca-a/block", 7))
	if raw, err := three.store.Get(state.Key(record.KindProposal, state.Uint64Key(index))); err != nil || raw != nil {
		t.Errorf("a suspension was proposed for a member that the quorum needs (%v)", err)
	}
}

func TestBlockKeySignsOnlyMisbehaviourReports(t *testing.T) {
	x := start(t, 4, plenty, nil)
	report := reportBody(x.twoHeaders("ca-d/block", 7))
	for name, bodies := range map[string][][]byte{
		"a vote":              {vote(3, ledger.Hash{}, ledger.Approve)},
		"a report and more":   {report, vote(3, ledger.Hash{}, ledger.Approve)},
		"a proposal":          {ledger.EncodeBody(ledger.OpPropose, x.proposal(1, memberStatusBody(4, ledger.SuspendMember)))},
		"something malformed": {{1, 2, 3}},
	} {
		e := x.block(x.tx(bodies, "ca-b/block"))
		if len(e.Refused) != 1 || e.Refused[0].Why.Code != reason.NotAuthenticated {
			t.Errorf("%s signed by a block key: %v", name, e.Refused)
		}
	}
	if e := x.block(x.tx([][]byte{report}, "nobody")); len(e.Refused) != 1 || e.Refused[0].Why.Code != reason.NotAuthenticated {
		t.Errorf("a report signed by an unknown key: %v", e.Refused)
	}
	expect(t, x.one(report, "acme-cells/line"), reason.Accepted)
}

// A tree is a list of leaf hashes. Two trees can differ in one leaf.
type tree struct{ entries []tlog.Hash }

func treeOf(n, odd int) (t tree) {
	for i := range n {
		entry := []byte{byte(i)}
		if i == odd {
			entry = []byte("another")
		}
		t.entries = append(t.entries, tlog.LeafHash(entry))
	}
	return t
}

func (t tree) at(origin string, size int) tlog.Checkpoint {
	return tlog.Checkpoint{Origin: origin, Size: uint64(size), Root: tlog.Root(t.entries[:size])}
}

// consistency computes a consistency proof by the definition in RFC 6962, section 2.1.2.
func (t tree) consistency(m, n int) []tlog.Hash {
	var sub func(m, lo, hi int, whole bool) []tlog.Hash
	sub = func(m, lo, hi int, whole bool) []tlog.Hash {
		if m == hi-lo {
			if whole {
				return nil
			}
			return []tlog.Hash{tlog.Root(t.entries[lo:hi])}
		}
		k := 1
		for k*2 < hi-lo {
			k *= 2
		}
		if m <= k {
			return append(sub(m, lo, lo+k, whole), tlog.Root(t.entries[lo+k:hi]))
		}
		return append(sub(m-k, lo+k, hi, false), tlog.Root(t.entries[lo:lo+k]))
	}
	return sub(m, 0, n, true)
}

// TestContradictionEvidence checks which pairs of signed statements prove misbehaviour.
func TestContradictionEvidence(t *testing.T) {
	x := start(t, 4, plenty, nil)
	ch := x.head.Channel().Channel
	honest, fork := treeOf(20, -1), treeOf(20, 3)
	note := func(cp tlog.Checkpoint, time uint64) []byte {
		return x.c.Cosigned(cp, "ca-d", "ca-d/cosigning", time)
	}
	origin := x.origin(0)
	two := func(a, b []byte) *ledger.Contradiction { return ledger.Contradict(ledger.TwoCheckpoints, a, b) }
	sizes := func(small tree, m int, large tree, n int) *ledger.Contradiction {
		root := large.at(origin, m).Root
		return &ledger.Contradiction{Version: 1, Kind: ledger.TwoCheckpoints, First: note(small.at(origin, m), 1), Second: note(large.at(origin, n), 2), Root: &root, Consistency: large.consistency(m, n)}
	}
	header := func(mutate func(a, b *ledger.Header), keys ...string) *ledger.Contradiction {
		a := ledger.Header{Version: ledger.HeaderVersion, Channel: ch, Height: 7, View: 3, Time: 5, Proposer: ledger.Sum(x.c.SPKI("ca-d/block"))}
		b := a
		b.Time++
		mutate(&a, &b)
		return ledger.Contradict(ledger.TwoHeaders, ledger.Encode(ledger.SignHeader(&a, x.c.Key(keys[0]))), ledger.Encode(ledger.SignHeader(&b, x.c.Key(keys[1]))))
	}
	d := []string{"ca-d/block", "ca-d/block"}
	votes := func(mutate func(a, b *ledger.LogVote)) *ledger.Contradiction {
		a := ledger.LogVote{Version: 1, Channel: ch, Log: 2, Height: 7, Header: ledger.Hash{1}, Key: ledger.Sum(x.c.SPKI("ca-d/block"))}
		b := a
		b.Header = ledger.Hash{2}
		mutate(&a, &b)
		return ledger.Contradict(ledger.TwoVotes, ledger.Encode(ledger.SignVote(&a, x.c.Key(d[0]))), ledger.Encode(ledger.SignVote(&b, x.c.Key(d[1]))))
	}
	opening, other := ledger.Hash{8}, ledger.Hash{9}
	mutated := func(c *ledger.Contradiction, mutate func(c *ledger.Contradiction)) *ledger.Contradiction {
		mutate(c)
		return c
	}
	for _, tc := range []struct {
		name string
		c    *ledger.Contradiction
		want reason.Code
	}{
		{"two headers", header(func(a, b *ledger.Header) {}, d...), reason.Accepted},
		{"one header twice", header(func(a, b *ledger.Header) { *b = *a }, d...), reason.BadEvidence},
		{"of two views", header(func(a, b *ledger.Header) { b.View++ }, d...), reason.EvidenceProvesNothing},
		{"of two heights", header(func(a, b *ledger.Header) { b.Height++ }, d...), reason.EvidenceProvesNothing},
		{"of two logs", header(func(a, b *ledger.Header) { b.Log++ }, d...), reason.EvidenceProvesNothing},
		{"of two proposers", header(func(a, b *ledger.Header) { b.Proposer = ledger.Sum(x.c.SPKI("ca-c/block")) }, d[0], "ca-c/block"), reason.EvidenceProvesNothing},
		{"of another channel", header(func(a, b *ledger.Header) { a.Channel[0]++; b.Channel[0]++ }, d...), reason.EvidenceOfNobody},
		{"second header signed by another key", header(func(a, b *ledger.Header) {}, d[0], "ca-c/block"), reason.EvidenceOfNobody},
		{"first header signed by another key", header(func(a, b *ledger.Header) {}, "ca-c/block", d[0]), reason.EvidenceOfNobody},
		{"by an unknown key", header(func(a, b *ledger.Header) {
			a.Proposer = ledger.Sum(x.c.SPKI("nobody"))
			b.Proposer = a.Proposer
		}, "nobody", "nobody"), reason.EvidenceOfNobody},
		{"by a governance key", header(func(a, b *ledger.Header) {
			a.Proposer = ledger.Sum(x.c.SPKI("ca-d/log"))
			b.Proposer = a.Proposer
		}, "ca-d/log", "ca-d/log"), reason.EvidenceOfNobody},
		{"genesis", header(func(a, b *ledger.Header) { a.Height, b.Height = 0, 0 }, d...), reason.EvidenceProvesNothing},
		{"out of order", mutated(header(func(a, b *ledger.Header) {}, d...), func(c *ledger.Contradiction) { c.First, c.Second = c.Second, c.First }), reason.BadEvidence},
		{"of an unknown version", mutated(header(func(a, b *ledger.Header) {}, d...), func(c *ledger.Contradiction) { c.Version = 2 }), reason.BadEvidence},
		{"headers as votes", mutated(header(func(a, b *ledger.Header) {}, d...), func(c *ledger.Contradiction) { c.Kind = ledger.TwoVotes }), reason.BadEvidence},

		{"two roots of a size", two(note(honest.at(origin, 9), 1), note(fork.at(origin, 9), 2)), reason.Accepted},
		{"one root twice", two(note(honest.at(origin, 9), 1), note(honest.at(origin, 9), 2)), reason.EvidenceProvesNothing},
		{"two logs", two(note(honest.at(origin, 9), 1), note(fork.at(x.origin(1), 9), 2)), reason.EvidenceProvesNothing},
		{"log 3", two(note(honest.at(x.origin(3), 9), 1), note(fork.at(x.origin(3), 9), 2)), reason.Accepted},
		{"another consortium's log", two(note(honest.at("example.org/main/0", 9), 1), note(fork.at("example.org/main/0", 9), 2)), reason.EvidenceOfNobody},
		{"a non-canonical log name", two(note(honest.at(x.origin(0)+"0", 9), 1), note(fork.at(x.origin(0)+"0", 9), 2)), reason.EvidenceOfNobody},
		{"a fork and a larger log", sizes(fork, 10, honest, 17), reason.Accepted},
		{"a fork at a power of two", sizes(fork, 8, honest, 20), reason.Accepted},
		{"two sizes of one log", sizes(honest, 11, honest, 17), reason.EvidenceProvesNothing},
		{"a size before the fork", sizes(honest, 3, fork, 17), reason.EvidenceProvesNothing},
		{"a root that is not the larger tree's", mutated(sizes(honest, 10, honest, 17), func(c *ledger.Contradiction) { c.Root = &other }), reason.EvidenceProvesNothing},
		{"a wrong consistency proof", mutated(sizes(fork, 10, honest, 17), func(c *ledger.Contradiction) { c.Consistency[0][0]++ }), reason.EvidenceProvesNothing},
		{"two sizes without a proof", two(note(honest.at(origin, 9), 1), note(fork.at(origin, 10), 2)), reason.BadEvidence},
		{"by two members", two(note(honest.at(origin, 9), 1), x.c.Cosigned(fork.at(origin, 9), "ca-c", "ca-c/cosigning", 2)), reason.EvidenceProvesNothing},
		{"a bad signature", two(note(honest.at(origin, 9), 1), corruptNote(note(fork.at(origin, 9), 2))), reason.EvidenceOfNobody},

		{"two votes", votes(func(a, b *ledger.LogVote) {}), reason.Accepted},
		{"votes at two heights", votes(func(a, b *ledger.LogVote) { b.Height++ }), reason.EvidenceProvesNothing},
		{"votes in two logs", votes(func(a, b *ledger.LogVote) { b.Log++ }), reason.EvidenceProvesNothing},
		{"votes for two openings", votes(func(a, b *ledger.LogVote) { a.Opening, b.Opening, b.Height = &opening, &other, 8 }), reason.Accepted},
		{"a vote for an opening, and again when its start is final", votes(func(a, b *ledger.LogVote) {
			a.Opening, b.Opening, b.Header, b.Final = &opening, &opening, a.Header, true
		}), reason.EvidenceProvesNothing},
		{"a vote for a header and one for an opening", votes(func(a, b *ledger.LogVote) { a.Opening = &opening }), reason.EvidenceProvesNothing},
		{"votes in another channel", votes(func(a, b *ledger.LogVote) { a.Channel[0]++; b.Channel[0]++ }), reason.EvidenceOfNobody},
	} {
		t.Run(tc.name, func(t *testing.T) {
			expect(t, x.one(reportBody(tc.c), "ca-a/block"), tc.want)
		})
	}
}

// corruptNote changes the last byte of a note's signature.
func corruptNote(note []byte) []byte {
	cp, sigs, err := tlog.ParseNote(note)
	if err != nil {
		panic(err)
	}
	sigs[0].Bytes[len(sigs[0].Bytes)-1] ^= 1
	return tlog.FormatNote(cp, sigs)
}

// TestMisbehaviourOfFormerMember checks that reports are accepted about replaced keys and about members that have left.
func TestMisbehaviourOfFormerMember(t *testing.T) {
	x := startGoverned(t)
	expect(t, ledger.Verdict{Code: x.setMembers(x.c.After(x.members(), x.c.Rotates("ca-d", 2, ledger.KeyBlock)), []string{govD}, govA, govB, govC)}, reason.Accepted)
	index := x.report(x.twoHeaders("ca-d/block", 7))
	x.wantState(index, ledger.ProposalOpen)
	expect(t, ledger.Verdict{Code: x.setMembers(x.c.After(x.members(), func(next *ledger.MemberSet) {
		x.c.Joins("ca-e")(next)
	}), []string{"ca-e/governance"}, govA, govB, govC)}, reason.Accepted)
	expect(t, ledger.Verdict{Code: x.setMembers(x.c.After(x.members(), ledgertest.Leaves("ca-d")), nil, govA, govB, govC, "ca-e/governance")}, reason.Accepted)
	gone := x.report(x.twoHeaders("ca-d/block-2", 9))
	if raw, err := x.store.Get(state.Key(record.KindProposal, state.Uint64Key(gone))); err != nil || raw != nil {
		t.Errorf("a suspension was proposed for a former member (%v)", err)
	}
	x.approve(index, govA, govB, govC)
	if p := x.wantState(index, ledger.ProposalFailed); p.Code != reason.UnknownMember {
		t.Errorf("the suspension of a former member failed with %s", p.Code)
	}
	if x.block(x.tx([][]byte{reportBody(x.twoHeaders("ca-c/block", 9))}, "ca-d/block-2")).Refused == nil {
		t.Error("a former member can still report")
	}
}

func TestFoldRejectsTamperedMisbehaviourReport(t *testing.T) {
	x := start(t, 4, plenty, nil)
	x.report(x.twoHeaders("ca-c/block", 7))
	before, err := state.Fold(state.Empty(&ledgertest.MemStore{}), x.all[:x.indexAfterEpoch(0)])
	if err != nil {
		t.Fatal(err)
	}
	entries := x.all[x.indexAfterEpoch(0):]
	if _, err := state.Fold(before, entries); err != nil {
		t.Fatal(err)
	}
	for name, mutate := range map[string]func(l *ledger.OpEntry){
		"another member": func(l *ledger.OpEntry) { l.Effects.Members = []uint64{2} },
		"no member":      func(l *ledger.OpEntry) { l.Effects.Members = nil },
		"no suspension":  func(l *ledger.OpEntry) { l.Effects.Suspension = false },
		"other evidence": func(l *ledger.OpEntry) { l.Body = reportBody(x.twoHeaders("ca-d/block", 7)) },
	} {
		e, err := ledger.ParseEntry(entries[1])
		if err != nil {
			t.Fatal(err)
		}
		mutate(e.Op)
		if _, err := state.Fold(before, [][]byte{entries[0], e.Op.Encode(), entries[2]}); !errors.Is(err, state.ErrBadEntries) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// indexAfterEpoch returns the log index after the n-th epoch entry.
func (x *chain) indexAfterEpoch(n int) int {
	x.t.Helper()
	for i, raw := range x.all {
		if ledger.IsEpoch(raw) {
			if n--; n < 0 {
				return i + 1
			}
		}
	}
	x.t.Fatal("the log has too few epochs")
	return 0
}

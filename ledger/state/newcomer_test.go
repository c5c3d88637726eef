package state_test

import (
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/reason"
)

// TestMembersJoinOneAtATime approves one of two applicants. The ledger refuses to approve the other, whether the first
// is admitted or still waits for its delay.
func TestMembersJoinOneAtATime(t *testing.T) {
	for _, delay := range []ledger.Millis{0, day} {
		x := start(t, 4, plenty, nil)
		first, second := newApplication(x, "ca-e"), newApplication(x, "ca-f")
		body := second.proposal()
		open := x.one(body, govA)
		expect(t, open, reason.Accepted)
		first.delay = delay
		first.approve()

		approval := ledger.EncodeBody(ledger.OpVote, ledger.Vote{
			Proposal: open.LogIndex, Choice: ledger.Approve, Digest: ledger.Sum(body),
			Signatures: x.c.SignSet(second.change.Document, govB),
		})
		expect(t, x.one(approval, govB), reason.MemberJoining)
		expect(t, x.one(newApplication(x, "ca-g").proposal(), govA), reason.MemberJoining)
		expect(t, x.one(vote(open.LogIndex, ledger.Sum(body), ledger.Reject), govC), reason.Accepted)

		x.now = x.now.Add(time.Duration(delay) * time.Millisecond)
		first.want(first.ready(), reason.Accepted)
		next := newApplication(x, "ca-h").approve()
		next.want(next.ready(), reason.Accepted)
		x.checkReplay()
	}
}

// TestAbsentCandidateBlocksNobodyForLong ends the admission of a candidate that never starts, against its proposer.
func TestAbsentCandidateBlocksNobodyForLong(t *testing.T) {
	x := start(t, 4, plenty, nil)
	absent := newApplication(x, "ca-e").approve()
	index, digest := x.propose(
		x.proposal(200, ledger.EncodeBody(ledger.OpWithdraw, ledger.Withdraw{Proposal: absent.index})), govB)
	expect(t, x.one(vote(index, digest, ledger.Approve), gov("ca-b", "ca-c", "ca-d")...), reason.Accepted)
	newApplication(x, "ca-f").approve()

	x.now = x.now.Add(14 * 24 * time.Hour)
	a := newApplication(x, "ca-g").approve()
	a.want(a.ready(), reason.Accepted)
}

// decideTogether has all members approve a proposal in one vote.
func (x *chain) decideTogether(p *ledger.Propose) {
	x.t.Helper()
	index, digest := x.propose(p, govA)
	expect(x.t, x.one(vote(index, digest, ledger.Approve), gov(x.members().Names()...)...), reason.Accepted)
	x.wantState(index, ledger.ProposalInForce)
}

func TestSmallLedgerAdmitsWithoutDelay(t *testing.T) {
	x := start(t, 3, plenty, nil)
	old := organisation(t, x, "acme-cells")
	gone := x.proposal(100, newDNS(old, "gone.example"))
	x.decideTogether(gone)
	x.decideTogether(x.proposal(101, ledger.EncodeBody(ledger.OpNamespaceChange, ledger.NamespaceChange{
		Namespace: ledger.RecordID(ledger.ProposalSeed(gone.Nonce, 1), 0), Action: ledger.EndNamespace,
	})))
	x.decideTogether(x.proposal(102, rulesBody(ledger.NewestProtocolVersion, 2*day)))

	id := ledger.RecordID(ledger.ProposalSeed([16]byte{103}, 1), 0)
	serial := func(n *ledger.Namespace) { n.Type = ledger.NamespaceSerial }
	roles := func(c ledger.OrganisationChange) []byte {
		c.Organisation, c.Roles = old, new(*c.Roles|ledger.RoleVendor)
		return ledger.EncodeBody(ledger.OpOrganisationChange, c)
	}
	member, operator := new(uint64(ledger.RoleMember)), new(uint64(ledger.RoleOperator))
	for name, test := range map[string]struct {
		body []byte
		want reason.Code
	}{
		"an unused domain":        {newDNS(id, "new.example"), reason.Accepted},
		"an unused prefix":        {newDNS(id, "NEW-", serial), reason.Accepted},
		"the role member":         {roles(ledger.OrganisationChange{Roles: member}), reason.Accepted},
		"within another's prefix": {newDNS(id, "ACME-7", serial), reason.DelayTooShort},
		"around another's prefix": {newDNS(id, "AC", serial), reason.DelayTooShort},
		"a private domain":        {newDNS(id, "office.internal"), reason.DelayTooShort},
		"an ended domain":         {newDNS(id, "www.gone.example"), reason.DelayTooShort},
		"a domain for another":    {newDNS(old, "new.example"), reason.DelayTooShort},
		"another role":            {roles(ledger.OrganisationChange{Roles: operator}), reason.DelayTooShort},
		"the role member and more": {
			roles(ledger.OrganisationChange{Roles: member, SM2: new(true)}), reason.DelayTooShort,
		},
		"a shorter delay": {rulesBody(ledger.NewestProtocolVersion, 0), reason.DelayTooShort},
	} {
		p := x.proposal(103, x.newOrg("new-cells", ledger.RoleVendor, 1), test.body)
		if got := proposalResult(x, p); got != test.want {
			t.Errorf("%s: got %s, want %s", name, got, test.want)
		}
	}
	expect(t, x.one(newApplication(x, "ca-x", ledgertest.Leaves("ca-c")).proposal(), govA), reason.DelayTooShort)

	// The fourth member is the last that need not wait, and a proposal that is still open then must wait too.
	late, digest := x.propose(x.proposal(104, x.newOrg("late", ledger.RoleVendor, 1)), govA)
	fourth := newApplication(x, "ca-d").approve()
	fourth.want(fourth.ready(), reason.Accepted)
	expect(t, x.one(newApplication(x, "ca-e").proposal(), govA), reason.DelayTooShort)
	expect(t, x.one(vote(late, digest, ledger.Approve), govA, govB, govC), reason.Accepted)
	if p := x.wantState(late, ledger.ProposalFailed); p.Code != reason.DelayTooShort {
		t.Errorf("the proposal failed with %s", p.Code)
	}
	x.checkReplay()
}

// TestFounderCannotShortenItsDelayByAdmission lets a founder with a delay admit a second member that asks for none.
func TestFounderCannotShortenItsDelayByAdmission(t *testing.T) {
	x := start(t, 1, plenty, nil)
	x.decideTogether(x.proposal(100, rulesBody(ledger.NewestProtocolVersion, 2*day)))
	a := newApplication(x, "ca-b")
	expect(t, x.one(a.proposal(), govA), reason.Accepted)
	a.change.Delay = new(ledger.Millis(day))
	a.signTerms()
	expect(t, x.one(a.proposal(), govA), reason.DelayTooShort)
}

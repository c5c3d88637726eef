package state_test

import (
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// An application is a newcomer's request to register its organisation and to join a chain.
type application struct {
	x      *chain
	name   string
	change ledger.MemberSetChange
	others [][]byte // the proposal's other operations
	nonce  byte
	delay  ledger.Millis // of the proposal
	index  uint64        // log index of the proposal, once it is made
}

// newApplication returns an application with signed terms. The edits change the member set further.
func newApplication(x *chain, name string, edits ...func(*ledger.MemberSet)) *application {
	x.nonce++
	a := &application{x: x, name: name, nonce: byte(x.nonce), others: [][]byte{x.newOrg(name, ledger.RoleMember)}}
	a.change.Document = x.c.After(x.members(), func(m *ledger.MemberSet) {
		x.c.Joins(name)(m)
		m.ByName(name).Org = ledger.RecordID(ledger.ProposalSeed([16]byte{a.nonce}, 1), 0)
		for _, edit := range edits {
			edit(m)
		}
	})
	a.change.Signatures = x.c.SignSet(a.change.Document, gov(name)...)
	a.signTerms()
	return a
}

func (a *application) signTerms() {
	testkit.Check(a.x.t, a.change.SignTerms(a.others, a.x.c.Signer(a.name+"/governance")))
}

func (a *application) proposal() []byte {
	p := a.x.proposal(a.nonce, append(a.others, ledger.EncodeBody(ledger.OpMemberSet, a.change))...)
	p.Delay = a.delay
	return ledger.EncodeBody(ledger.OpPropose, p)
}

// approve proposes the application, and has all members approve it.
func (a *application) approve() *application {
	x, body, voters := a.x, a.proposal(), gov(a.x.members().Names()...)
	x.t.Helper()
	v := x.one(body, govA)
	expect(x.t, v, reason.Accepted)
	a.index = v.LogIndex
	expect(x.t, x.one(ledger.EncodeBody(ledger.OpVote, ledger.Vote{
		Proposal: a.index, Choice: ledger.Approve, Digest: ledger.Sum(body),
		Signatures: x.c.SignSet(a.change.Document, voters...),
	}), voters...), reason.Accepted)
	return a
}

// ready returns the candidate's operation, with confirmations by the named members or else by all.
func (a *application) ready(confirming ...string) *ledger.Ready {
	if confirming == nil {
		confirming = a.x.members().Names()
	}
	return a.x.c.Ready(a.x.members(), a.change.Document, a.x.now, a.index, confirming...)
}

func (a *application) tx(r *ledger.Ready) []byte { return a.x.tx([][]byte{r.Body()}, a.name+"/block") }

// want submits the operation as the candidate. A refused one must leave no log entry and change no member.
func (a *application) want(r *ledger.Ready, want reason.Code) {
	t := a.x.t
	t.Helper()
	e := a.x.block(a.tx(r))
	switch joined := a.x.members().ByName(a.name) != nil; {
	case want == reason.Accepted && (len(e.Results) != 1 || !joined):
		t.Fatalf("%s has not joined: %v, %v", a.name, e.Results, e.Refused)
	case want == reason.Accepted:
	case len(e.Refused) != 1 || joined:
		t.Fatalf("got %v, want %s without a log entry", e.Results, want)
	default:
		expect(t, ledger.Verdict{Code: e.Refused[0].Why.Code}, want)
	}
}

func (x *chain) wantAdmission(want record.AdmissionState) {
	x.t.Helper()
	x.reload()
	now := ledger.MillisOf(x.now)
	if got := testkit.Must(x.head.AdmissionAt(now)).StateAt(now); got != want {
		x.t.Fatalf("the admission is %s, want %s", got, want)
	}
}

// checkReplay checks that an auditor finds no fault in the log, and reaches the same records.
func (x *chain) checkReplay() {
	x.t.Helper()
	store := &ledgertest.MemStore{}
	head, begin := state.Empty(store), 0
	for i, entry := range x.all {
		if !ledger.IsEpoch(entry) {
			continue
		}
		next, found, err := state.Revalidate(head, x.all[begin:i+1], facts, nil)
		if err != nil || len(found.Differs) > 0 {
			x.t.Fatalf("the block that ends at log index %d: %v, %v", i, found, err)
		}
		store.Put(next.Writes())
		next.Detach()
		head, begin = next, i+1
	}
	if store.Sum() != x.store.Sum() {
		x.t.Error("replaying the log gives different records")
	}
}

func TestCandidateCountsOnlyWhenReady(t *testing.T) {
	x := start(t, 4, plenty, nil)
	a := newApplication(x, "ca-e").approve()
	x.wantState(a.index, ledger.ProposalInForce)
	x.wantAdmission(record.AdmissionPending)
	if x.members().Number != 1 || announcedSet(x) == ledger.Sum(a.change.Document) {
		t.Fatal("the vote has changed the member set")
	}
	a.want(a.ready("ca-b", "ca-c", "ca-d"), reason.Accepted)
	x.wantAdmission(record.AdmissionCompleted)
	if electorsOf(x) != 1 || announcedSet(x) != ledger.Sum(a.change.Document) || x.head.Channel().Delay != 0 {
		t.Errorf("set %d makes the step final, and the delay is %d ms", electorsOf(x), x.head.Channel().Delay)
	}
	if e := x.block(a.tx(a.ready("ca-b", "ca-c", "ca-d"))); len(e.Refused) != 1 {
		t.Errorf("a second ready operation has the result %v", e.Results)
	}
	x.checkReplay()
}

func TestReadyNeedsFreshConfirmations(t *testing.T) {
	x := start(t, 4, plenty, nil)
	earlier := newApplication(x, "ca-f").approve()
	expect(t, x.one(ledger.EncodeBody(ledger.OpWithdraw, ledger.Withdraw{Proposal: earlier.index}), govA),
		reason.Accepted)
	a := newApplication(x, "ca-e").approve()
	dated := func(offset time.Duration) ledger.Confirmation {
		return x.c.Ready(x.members(), a.change.Document, x.now.Add(offset), a.index, "ca-c").Confirmations[0]
	}
	for name, test := range map[string]struct {
		edit func(r *ledger.Ready)
		want reason.Code
	}{
		"too few":  {func(r *ledger.Ready) { r.Confirmations = r.Confirmations[:2] }, reason.Unconfirmed},
		"forged":   {func(r *ledger.Ready) { r.Confirmations[2].Signature[0] ^= 1 }, reason.Unconfirmed},
		"redated":  {func(r *ledger.Ready) { r.Confirmations[2].Time++ }, reason.Unconfirmed},
		"renamed":  {func(r *ledger.Ready) { r.Confirmations[2].Member = 4 }, reason.Unconfirmed},
		"repeated": {func(r *ledger.Ready) { r.Confirmations[2] = r.Confirmations[1] }, reason.BadBody},
		"stale":    {func(r *ledger.Ready) { r.Confirmations[2] = dated(-time.Minute) }, reason.Unconfirmed},
		"early":    {func(r *ledger.Ready) { r.Confirmations[2] = dated(time.Minute) }, reason.Unconfirmed},
		"by the candidate": {func(r *ledger.Ready) {
			r.Confirmations[2] = testkit.Must(r.Admission.Confirm(5, ledger.MillisOf(x.now), x.c.Key("ca-e/block")))
		}, reason.Unconfirmed},
		"replayed": {
			func(r *ledger.Ready) { r.Confirmations[2] = earlier.ready("ca-c").Confirmations[0] }, reason.Unconfirmed,
		},
		"another channel":  {func(r *ledger.Ready) { r.Admission.Channel[0] ^= 1 }, reason.NoAdmission},
		"another proposal": {func(r *ledger.Ready) { r.Admission.Proposal = earlier.index }, reason.NoAdmission},
		"another set":      {func(r *ledger.Ready) { r.Admission.Set[0] ^= 1 }, reason.NoAdmission},
	} {
		t.Log(name)
		r := a.ready("ca-a", "ca-b", "ca-c")
		test.edit(r)
		a.want(r, test.want)
	}
	earlier.want(earlier.ready(), reason.NotAuthenticated) // The state keeps only the newest admission.
	a.want(a.ready(), reason.Accepted)
	x.checkReplay()
}

// TestReplacementIsConfirmedByThoseWhoStay also covers the successor of a sole member, which is a quorum alone.
func TestReplacementIsConfirmedByThoseWhoStay(t *testing.T) {
	a := newApplication(start(t, 4, plenty, nil), "ca-e", ledgertest.Leaves("ca-d")).approve()
	a.want(a.ready("ca-a", "ca-d"), reason.Unconfirmed)
	a.want(a.ready("ca-a", "ca-b"), reason.Accepted)

	a = newApplication(start(t, 1, plenty, nil), "ca-b", ledgertest.Leaves("ca-a")).approve()
	a.want(a.ready([]string{}...), reason.Unconfirmed)
	a.want(a.ready(), reason.Accepted)
}

func TestCandidateKeySignsNothingElse(t *testing.T) {
	x := start(t, 4, plenty, nil)
	a := newApplication(x, "ca-e").approve()
	ready, other := a.ready().Body(), ledger.EncodeBody(ledger.OpRelay, ledger.Relay{Status: []byte{1}})
	for name, test := range map[string]struct {
		tx   []byte
		want reason.Code
	}{
		"another operation": {x.tx([][]byte{other}, "ca-e/block"), reason.NotAuthenticated},
		"two operations":    {x.tx([][]byte{ready, other}, "ca-e/block"), reason.NotAuthenticated},
		"another key":       {x.tx([][]byte{ready}, "ca-e/governance"), reason.NotAuthenticated},
		"too little weight": {
			x.c.Tx(x.now, ledgertest.TxOptions{Weight: 7}, [][]byte{ready}, "ca-e/block"), reason.WeightExceeded,
		},
	} {
		if e := x.block(test.tx); len(e.Refused) != 1 || e.Refused[0].Why.Code != test.want {
			t.Errorf("%s: got %v, %v; want %s", name, e.Results, e.Refused, test.want)
		}
	}
	expect(t, x.one(ready, govA), reason.NotAuthorised)
	x.wantAdmission(record.AdmissionPending)
	x.checkReplay()
}

// TestAdmissionEnds ends an admission in each way. The newcomer then applies again with the same organisation.
func TestAdmissionEnds(t *testing.T) {
	withdrawal := func(a *application) []byte {
		return ledger.EncodeBody(ledger.OpWithdraw, ledger.Withdraw{Proposal: a.index})
	}
	for name, test := range map[string]struct {
		end  func(*chain, *application)
		want record.AdmissionState
	}{
		"lapse": {func(x *chain, _ *application) { x.now = x.now.Add(14 * 24 * time.Hour) }, record.AdmissionLapsed},
		"withdrawal by the proposer": {func(x *chain, a *application) {
			expect(x.t, x.one(withdrawal(a), govB), reason.NotTheProposer)
			expect(x.t, x.one(withdrawal(a), govA), reason.Accepted)
		}, record.AdmissionWithdrawn},
		"withdrawal by vote": {
			func(x *chain, a *application) { x.decide(x.proposal(200, withdrawal(a))) }, record.AdmissionWithdrawn,
		},
		"removal": {func(x *chain, _ *application) {
			x.setMembers(x.c.After(x.members(), ledgertest.Leaves("ca-d")), nil, govA, govB, govC)
			if x.members().ByName("ca-d") != nil {
				x.t.Fatal("the admission has delayed a removal")
			}
		}, record.AdmissionSuperseded},
	} {
		t.Run(name, func(t *testing.T) {
			x := start(t, 4, plenty, nil)
			a := newApplication(x, "ca-e").approve()
			test.end(x, a)
			x.wantAdmission(test.want)
			a.want(a.ready(), reason.NoAdmission)
			expect(t, x.one(withdrawal(a), govA), reason.ProposalDecided)

			org := organisation(t, x, "ca-e")
			again := newApplication(x, "ca-e", func(m *ledger.MemberSet) {
				m.ByName("ca-e").Org, m.ByName("ca-e").Number = org, 5
			})
			again.others = nil
			again.signTerms()
			again.approve().want(again.ready(), reason.Accepted)
			x.checkReplay()
		})
	}
}

// proposeRemoval has ca-d propose to remove ca-a, and has the named members approve that. It returns the log index.
func (x *chain) proposeRemoval(approvers ...string) uint64 {
	x.t.Helper()
	document := x.c.After(x.members(), ledgertest.Leaves("ca-a"))
	body := x.c.ProposeMembers(document, x.c.SignSet(document), x.now, 200+x.nonce)
	removal := x.one(body, gov("ca-d")...)
	expect(x.t, removal, reason.Accepted)
	for _, voter := range gov(approvers...) {
		expect(x.t, x.one(ledger.EncodeBody(ledger.OpVote, ledger.Vote{
			Proposal: removal.LogIndex, Choice: ledger.Approve, Digest: ledger.Sum(body),
			Signatures: x.c.SignSet(document, voter),
		}), voter), reason.Accepted)
	}
	return removal.LogIndex
}

func TestCandidateWaitsForASupportedRemoval(t *testing.T) {
	x := start(t, 4, plenty, nil)
	a := newApplication(x, "ca-e").approve()
	removal := x.proposeRemoval("ca-d", "ca-b")
	a.want(a.ready(), reason.MemberSetNotNext)

	expect(t, x.one(ledger.EncodeBody(ledger.OpWithdraw, ledger.Withdraw{Proposal: removal}), gov("ca-d")...),
		reason.Accepted)
	a.want(a.ready(), reason.Accepted)
	x.checkReplay()
}

// TestOneMemberCannotKeepACandidateOut lets one member of four keep proposals open that no other approves. The new
// member set makes them void, and the members can then propose the same change again.
func TestOneMemberCannotKeepACandidateOut(t *testing.T) {
	x := start(t, 4, plenty, nil)
	a := newApplication(x, "ca-e").approve()
	x.proposeRemoval()
	x.proposeRemoval("ca-d")
	x.proposeRemoval("ca-d")
	a.want(a.ready(), reason.Accepted)

	if x.proposeRemoval("ca-b", "ca-c", "ca-d", "ca-e"); x.members().ByName("ca-a") != nil {
		t.Error("the removal has no effect when the members propose it again")
	}
	x.checkReplay()
}

func TestSuspendedCandidateCannotJoin(t *testing.T) {
	x := start(t, 4, plenty, nil)
	a := newApplication(x, "ca-e").approve()
	x.decide(x.proposal(200, ledger.EncodeBody(ledger.OpOrganisationChange, ledger.OrganisationChange{
		Organisation: organisation(t, x, "ca-e"), State: new(ledger.OrgSuspended),
	})))
	a.want(a.ready(), reason.MemberUnregistered)
}

// TestReadyOnAnIdleChannel checks that the ready operation can be the first transaction after the activation delay.
func TestReadyOnAnIdleChannel(t *testing.T) {
	x := start(t, 4, plenty, nil)
	a := newApplication(x, "ca-e")
	a.delay = day
	a.approve().want(a.ready(), reason.NotAuthenticated)
	if got := x.head.Applicants(); len(got) != 1 || got[0].Name != "ca-e" || got[0].Due == 0 {
		t.Errorf("the applicants are %v", got)
	}
	x.now = x.now.Add(24 * time.Hour)
	x.wantAdmission(record.AdmissionPending)
	tx := testkit.Must(ledger.ParseSubmission(a.tx(a.ready()), ledger.ForLedger))
	if refusal := testkit.Must(state.CheckTransaction(x.head, tx, ledger.MillisOf(x.now), facts)); refusal != nil {
		t.Errorf("a node would refuse the transaction: %v", refusal)
	}
	a.want(a.ready(), reason.Accepted)
	x.checkReplay()
}

func TestSecondMemberSetsTheDelay(t *testing.T) {
	for want, stated := range map[ledger.Millis]*ledger.Millis{
		2 * day: nil,
		day:     new(ledger.Millis(day)),
		0:       new(ledger.Millis(0)),
	} {
		x := start(t, 1, plenty, nil)
		a := newApplication(x, "ca-b")
		a.change.Delay = stated
		a.signTerms()
		if a.approve(); x.head.Channel().Delay != 0 {
			t.Error("the vote has set the delay")
		}
		if a.want(a.ready(), reason.Accepted); x.head.Channel().Delay != want {
			t.Errorf("the delay is %d ms, want %d", x.head.Channel().Delay, want)
		}
		third := newApplication(x, "ca-c")
		third.change.Delay, third.delay = new(ledger.Millis(0)), want
		third.signTerms()
		expect(t, x.one(third.proposal(), govA), reason.RegistrationForm)
		x.checkReplay()
	}
}

// decideAlone has a sole member register an observer, and returns the log index of the vote.
func (x *chain) decideAlone(name string) uint64 {
	x.t.Helper()
	index, _ := x.propose(x.proposal(name[0], x.newOrg(name, ledger.RoleRegulator)), govA)
	x.approve(index, govA)
	return x.record(index).LogIndex
}

// wantToAccept checks that the candidate can join if, and only if, it accepts the decision at a log index.
func (a *application) wantToAccept(decision uint64) {
	a.x.t.Helper()
	r := a.ready()
	r.Accepted = decision - 1
	a.want(r, reason.LaterDecision)
	r.Accepted = decision
	a.want(r, reason.Accepted)
	a.x.checkReplay()
}

func TestNewcomerAcceptsEveryOtherDecision(t *testing.T) {
	t.Run("before the vote", func(t *testing.T) {
		x := start(t, 1, plenty, nil)
		a := newApplication(x, "ca-b")
		decision := x.decideAlone("x")
		a.approve().wantToAccept(decision)
	})
	t.Run("after the vote", func(t *testing.T) {
		x := start(t, 1, plenty, nil)
		a := newApplication(x, "ca-b").approve()
		a.wantToAccept(x.decideAlone("x"))
	})
	t.Run("that is still waiting", func(t *testing.T) {
		x := start(t, 1, plenty, nil)
		a := newApplication(x, "ca-b").approve()
		p := x.proposal(200, rulesBody(1, 0))
		p.Delay = 30 * day
		index, _ := x.propose(p, govA)
		x.approve(index, govA)
		a.wantToAccept(x.wantState(index, ledger.ProposalWaiting).LogIndex)
	})
}

// TestFounderCannotChangeTheTerms changes the proposal after the newcomer has signed it. The founder can drop the
// newcomer's signature, but the newcomer must then accept the vote.
func TestFounderCannotChangeTheTerms(t *testing.T) {
	for name, edit := range map[string]func(*application){
		"a further operation": func(a *application) { a.others = append(a.others, rulesBody(1, 90*day)) },
		"another delay":       func(a *application) { a.change.Delay = new(ledger.Millis(0)) },
		"other admins": func(a *application) {
			a.others[0] = ledger.EncodeBody(ledger.OpOrganisation, ledger.Organisation{
				Name: "ca-b", LegalName: "ca-b", Roles: ledger.RoleMember, Profiles: []uint64{},
				AdminM: 1, AdminKeys: [][]byte{a.x.c.SPKI("the founder's")},
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			x := start(t, 1, plenty, nil)
			a := newApplication(x, "ca-b")
			edit(a)
			expect(t, x.one(a.proposal(), govA), reason.MemberConsent)
			a.change.Terms = nil
			a.approve().wantToAccept(x.record(a.index).LogIndex)
		})
	}
}

// TestFounderCannotDecideBehindReady lets a founder, which also orders the block, vote right after the ready operation.
func TestFounderCannotDecideBehindReady(t *testing.T) {
	x := start(t, 1, plenty, nil)
	a := newApplication(x, "ca-b").approve()
	index, digest := x.propose(x.proposal(200, x.newOrg("x", ledger.RoleRegulator)), govA)
	e := x.block(a.tx(a.ready()), x.tx([][]byte{vote(index, digest, ledger.Approve)}, govA))
	expect(t, e.Results[0].Verdicts[0], reason.Accepted)
	expect(t, e.Results[1].Verdicts[0], reason.MemberJoining)
	x.approve(index, govA)
	x.wantState(index, ledger.ProposalOpen)
	x.approve(index, govB)
	x.wantState(index, ledger.ProposalInForce)
	x.checkReplay()
}

func TestProposalHasOneMemberSet(t *testing.T) {
	x := start(t, 4, plenty, nil)
	a := newApplication(x, "ca-e")
	a.others = append(a.others, ledger.EncodeBody(ledger.OpMemberSet, a.change))
	expect(t, x.one(a.proposal(), govA), reason.MemberSetNotNext)
}

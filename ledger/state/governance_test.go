package state_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

const (
	govA, govB, govC, govD = "ca-a/governance", "ca-b/governance", "ca-c/governance", "ca-d/governance"
	day                    = ledger.Millis(24 * 60 * 60 * 1000)
)

// proposal returns a proposal of the given operations. Different nonces give different proposals.
func (x *chain) proposal(nonce byte, bodies ...[]byte) *ledger.Propose {
	return &ledger.Propose{
		Title: "a test", Bodies: bodies, Expires: ledger.MillisOf(x.now) + 7*day, Nonce: [16]byte{nonce},
	}
}

func (x *chain) newOrg(name string, roles uint64, profiles ...uint64) []byte {
	return ledger.EncodeBody(ledger.OpOrganisation, ledger.Organisation{
		Name: name, LegalName: name, Roles: roles, AdminM: 1, AdminKeys: [][]byte{x.c.SPKI(name + "/admin-1")},
		Profiles: append([]uint64{}, profiles...), QuotaDay: 100, QuotaTotal: 1000,
	})
}

func newDNS(owner ledger.OrgID, value string, change ...func(*ledger.Namespace)) []byte {
	n := ledger.Namespace{Owner: owner, Type: ledger.NamespaceDNS, Value: value}
	for _, c := range change {
		c(&n)
	}
	return ledger.EncodeBody(ledger.OpNamespace, n)
}

func newSerial(owner ledger.OrgID, value string) []byte {
	return ledger.EncodeBody(ledger.OpNamespace, ledger.Namespace{
		Owner: owner, Type: ledger.NamespaceSerial, Value: value,
	})
}

func rulesBody(version uint64, delay ledger.Millis) []byte {
	return ledger.EncodeBody(ledger.OpParameters, ledger.Parameters{Version: version, Delay: delay})
}

// propose submits a proposal, and returns its log index and the digest that votes must name.
func (x *chain) propose(p *ledger.Propose, signer string) (uint64, ledger.Hash) {
	x.t.Helper()
	body := ledger.EncodeBody(ledger.OpPropose, p)
	v := x.one(body, signer)
	if v.Code != reason.Accepted {
		x.t.Fatalf("proposing: %s", v.Code)
	}
	return v.LogIndex, ledger.Sum(body)
}

func vote(index uint64, digest ledger.Hash, c ledger.Choice) []byte {
	return ledger.EncodeBody(ledger.OpVote, ledger.Vote{Proposal: index, Choice: c, Digest: digest})
}

// record returns a proposal's record.
func (x *chain) record(index uint64) record.Proposal {
	x.t.Helper()
	raw, err := x.store.Get(state.Key(record.KindProposal, state.Uint64Key(index)))
	if err != nil || raw == nil {
		x.t.Fatalf("no proposal at %d (%v)", index, err)
	}
	var p record.Proposal
	if err := ledger.Decode(raw, &p); err != nil {
		x.t.Fatal(err)
	}
	return p
}

func (x *chain) wantState(index uint64, want ledger.ProposalState) record.Proposal {
	x.t.Helper()
	p := x.record(index)
	if p.State != want {
		x.t.Fatalf("the proposal is %s, want %s", p.State, want)
	}
	return p
}

// decide submits a proposal as ca-a, and has ca-a, ca-b and ca-c approve it in turn.
func (x *chain) decide(p *ledger.Propose) uint64 {
	x.t.Helper()
	index, digest := x.propose(p, govA)
	for _, who := range []string{govA, govB, govC} {
		expect(x.t, x.one(vote(index, digest, ledger.Approve), who), reason.Accepted)
	}
	return index
}

func lineOf(x *chain, owner ledger.OrgID, key string, namespaces ...ledger.OrgID) ledger.LineKey {
	s := x.c.Signer(key)
	sig, err := s.SignCOSE(ledger.PossessionMessage(owner, x.c.SPKI(key)))
	if err != nil {
		x.t.Fatal(err)
	}
	return ledger.LineKey{
		Owner: owner, SPKI: x.c.SPKI(key), Alg: s.Alg(), Possession: sig, Namespaces: namespaces, Profiles: []uint64{1},
		Rights: ledger.RightPublish | ledger.RightSuspend, QuotaDay: 100, QuotaTotal: 1000,
	}
}

// TestOnboardVendor takes a new vendor to its first certificate. The members admit it and its namespaces by vote, and
// its own admins register a line key.
func TestOnboardVendor(t *testing.T) {
	x := start(t, 4, plenty, nil)
	p := x.proposal(1, x.newOrg("new-cells", ledger.RoleVendor, 1))
	seed := ledger.ProposalSeed(p.Nonce, 1)
	owner := ledger.RecordID(seed, 0)
	p.Bodies = append(p.Bodies, newSerial(owner, "NEW-"), newDNS(owner, "new-cells.example"))
	index := x.decide(p)
	rec := x.wantState(index, ledger.ProposalInForce)
	if _, grant := x.granted(owner); grant != [2]uint64{index, rec.LogIndex} {
		t.Errorf("the organisation is granted by %v, not by proposal %d and vote %d", grant, index, rec.LogIndex)
	}
	if rec.Height != x.head.Channel().Height || len(rec.Votes) != 3 || rec.LogIndex != rec.Votes[2].LogIndex {
		t.Errorf("the record says %+v", rec)
	}
	key := ledger.EncodeBody(ledger.OpLineKey,
		lineOf(x, owner, "new-cells/line", ledger.RecordID(seed, 1), ledger.RecordID(seed, 2)))
	expect(t, x.one(key, govA), reason.NotAuthorised)
	expect(t, x.one(key, "acme-cells/admin-1", "acme-cells/admin-2"), reason.NotAuthorised)
	expect(t, x.one(key, "new-cells/admin-1"), reason.Accepted)
	expect(t, x.one(key, "new-cells/admin-1"), reason.KeyTaken)
	x.reload()
	der := x.c.DeviceKey("NEW-1", "new-cells.example", "device/NEW-1", 0)
	expect(t, x.one(ledgertest.Publish(der), "new-cells/line"), reason.Accepted)
	der = x.c.DeviceKey("ACME-1", "new-cells.example", "device/NEW-2", 0)
	expect(t, x.one(ledgertest.Publish(der), "new-cells/line"), reason.SerialNotOwned)
}

func TestProposalRefusals(t *testing.T) {
	x := start(t, 4, plenty, nil)
	acme := organisation(t, x, "acme-cells")
	org := x.newOrg("new-cells", ledger.RoleVendor, 1)
	published := x.c.DeviceKey("ACME-1", dns, "device/ACME-1", 0)
	x.publish(published)
	mutated := func(change func(*ledger.Organisation)) []byte {
		o := ledger.Organisation{
			Name: "new-cells", LegalName: "x", Roles: ledger.RoleVendor, AdminM: 1,
			AdminKeys: [][]byte{x.c.SPKI("new/admin")}, Profiles: []uint64{1},
		}
		change(&o)
		return ledger.EncodeBody(ledger.OpOrganisation, o)
	}
	for _, c := range []struct {
		name   string
		bodies [][]byte
		mutate func(*ledger.Propose)
		signer []string
		want   reason.Code
	}{
		{"an admin proposes", [][]byte{org}, nil, []string{"acme-cells/admin-1"}, reason.NotAMember},
		{"two members propose", [][]byte{org}, nil, []string{govA, govB}, reason.NotAMember},
		{"expired already", [][]byte{org}, func(p *ledger.Propose) { p.Expires = ledger.MillisOf(x.now) }, nil,
			reason.ProposalTooFar},
		{"for a year", [][]byte{org}, func(p *ledger.Propose) { p.Expires += 365 * day }, nil, reason.ProposalTooFar},
		{"no title", [][]byte{org}, func(p *ledger.Propose) { p.Title = "" }, nil, reason.BadBody},
		{"a long title", [][]byte{org}, func(p *ledger.Propose) { p.Title = strings.Repeat("x", 201) }, nil,
			reason.BadBody},
		{"a delay of a year", [][]byte{org}, func(p *ledger.Propose) { p.Delay = 365 * day }, nil, reason.BadBody},
		{"nothing", nil, nil, nil, reason.BadBody},
		{"a publication", [][]byte{ledgertest.Publish(published)}, nil, nil, reason.NotProposable},
		{"a proposal", [][]byte{ledger.EncodeBody(ledger.OpPropose, x.proposal(9, org))}, nil, nil,
			reason.NotProposable},
		{"another consortium", [][]byte{ledger.EncodeBody(ledger.OpConsortium, ledger.Consortium{})}, nil, nil,
			reason.NotProposable},
		{"no operation", [][]byte{{0x80}}, nil, nil, reason.BadBody},
		{"a name that is taken", [][]byte{x.newOrg("acme-cells", ledger.RoleVendor, 1)}, nil, nil, reason.NameTaken},
		{"the same organisation twice", [][]byte{org, org}, nil, nil, reason.NameTaken},
		{"no roles", [][]byte{x.newOrg("new-cells", 0)}, nil, nil, reason.RegistrationForm},
		{"more admins needed than there are", [][]byte{mutated(func(o *ledger.Organisation) { o.AdminM = 2 })}, nil,
			nil, reason.RegistrationForm},
		{"a malformed admin key", [][]byte{mutated(func(o *ledger.Organisation) { o.AdminKeys[0] = []byte{1} })}, nil,
			nil, reason.RegistrationForm},
		{"a member's key", [][]byte{mutated(func(o *ledger.Organisation) { o.AdminKeys[0] = x.c.SPKI("ca-b/log") })},
			nil, nil, reason.KeyTaken},
		{"a device's key",
			[][]byte{mutated(func(o *ledger.Organisation) { o.AdminKeys[0] = x.c.SPKI("device/ACME-1") })}, nil, nil,
			reason.KeyTaken},
		{"an unknown profile", [][]byte{mutated(func(o *ledger.Organisation) { o.Profiles = []uint64{99} })}, nil, nil,
			reason.UnknownProfile},
		{"a namespace of an unknown owner", [][]byte{newDNS(ledger.OrgID{1}, "new.example")}, nil, nil,
			reason.UnknownOrganisation},
		{"an invalid name", [][]byte{newDNS(acme, "*.example")}, nil, nil, reason.RegistrationForm},
		{"inside another owner's namespace", [][]byte{newDNS(acme, "deep.other-cells.example")}, nil, nil,
			reason.NamespaceOverlap},
		{"overlapping namespaces", [][]byte{newDNS(acme, "cells.example"), newDNS(acme, "x.cells.example")}, nil, nil,
			reason.NamespaceOverlap},
		{"a reserved name", [][]byte{newDNS(acme, "mnc001.mcc001.3gppnetwork.org")}, nil, nil,
			reason.NamespaceReserved},
		{"two protocol versions at once", [][]byte{rulesBody(ledger.NewestProtocolVersion+2, 0)}, nil, nil,
			reason.RuleVersionStep},
		{"an older protocol version", [][]byte{rulesBody(ledger.NewestProtocolVersion-1, 0)}, nil, nil,
			reason.RuleVersionStep},
		{"a minimum delay of a year", [][]byte{rulesBody(ledger.NewestProtocolVersion, 365*day)}, nil, nil,
			reason.RegistrationForm},
	} {
		p := x.proposal(1, c.bodies...)
		if c.mutate != nil {
			c.mutate(p)
		}
		if c.signer == nil {
			c.signer = []string{govA}
		}
		t.Run(c.name, func(t *testing.T) {
			expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, p), c.signer...), c.want)
		})
	}
	for _, body := range [][]byte{org, newDNS(acme, "a.example"), rulesBody(ledger.NewestProtocolVersion, 0)} {
		expect(t, x.one(body, govA, govB, govC), reason.NotGenesis) // outside a proposal
	}
}

func TestLineKeyRefusals(t *testing.T) {
	x := start(t, 4, plenty, nil)
	x.publish(x.c.DeviceKey("ACME-1", dns, "device/ACME-1", 0))
	acme, theirs := x.namespaces("acme-cells"), x.namespaces("other-cells")
	owner := organisation(t, x, "acme-cells")
	for _, c := range []struct {
		name   string
		mutate func(*ledger.LineKey)
		want   reason.Code
	}{
		{"another owner's namespace", func(l *ledger.LineKey) { l.Namespaces = theirs }, reason.UnknownNamespace},
		{"a bad proof of possession", func(l *ledger.LineKey) { l.Possession[3] ^= 1 }, reason.LineKeyPossession},
		{"no rights", func(l *ledger.LineKey) { l.Rights = 0 }, reason.RegistrationForm},
		{"an unknown profile", func(l *ledger.LineKey) { l.Profiles = []uint64{77} }, reason.UnknownProfile},
		{"a device's key", func(l *ledger.LineKey) { *l = lineOf(x, owner, "device/ACME-1", acme...) },
			reason.KeyTaken},
		{"an admin's key", func(l *ledger.LineKey) { *l = lineOf(x, owner, "op-one/admin-1", acme...) },
			reason.KeyTaken},
		{"valid", func(*ledger.LineKey) {}, reason.Accepted},
	} {
		l := lineOf(x, owner, "acme-cells/line-9", acme...)
		c.mutate(&l)
		t.Run(c.name, func(t *testing.T) {
			expect(t, x.one(ledger.EncodeBody(ledger.OpLineKey, l), "acme-cells/admin-1", "acme-cells/admin-3"), c.want)
		})
	}
	expect(t, x.one(ledger.EncodeBody(ledger.OpLineKey, lineOf(x, owner, "acme-cells/line-8", acme...)),
		"acme-cells/admin-1"), reason.NotAuthorised)
}

// granted returns an organisation's record, and the log indexes of the proposal and the vote that admitted it.
func (x *chain) granted(id ledger.OrgID) (rec record.Org, by [2]uint64) {
	x.t.Helper()
	raw, err := x.store.Get(state.Key(record.KindOrg, id[:]))
	if err == nil {
		err = ledger.Decode(raw, &rec)
	}
	if err != nil {
		x.t.Fatal(err)
	}
	return rec, [2]uint64{rec.LogIndex, rec.Decision}
}

// namespaces returns the ids of an organisation's namespaces.
func (x *chain) namespaces(name string) (ids []ledger.OrgID) {
	x.t.Helper()
	owner := organisation(x.t, x, name)
	for rec, err := range x.store.Records(record.KindNamespace, nil) {
		var n record.GrantedNamespace
		if err != nil {
			x.t.Fatal(err)
		}
		if err := ledger.Decode(rec.Value, &n); err != nil {
			x.t.Fatal(err)
		}
		if n.Owner == owner {
			ids = append(ids, ledger.OrgID(rec.Key))
		}
	}
	return ids
}

// TestVoteCounting checks that each member counts once, that it can change its vote until the decision, and that a vote
// must name the proposal's digest.
func TestVoteCounting(t *testing.T) {
	x := start(t, 4, plenty, nil)
	index, digest := x.propose(x.proposal(1, x.newOrg("new-cells", ledger.RoleVendor, 1)), govA)
	yes := vote(index, digest, ledger.Approve)
	no := vote(index, digest, ledger.Reject)
	back := vote(index, digest, ledger.Abstain)
	expect(t, x.one(yes, "acme-cells/admin-1"), reason.NotAMember)
	expect(t, x.one(yes, govA, "acme-cells/admin-1"), reason.NotAMember)
	expect(t, x.one(vote(index+1, digest, ledger.Approve), govA), reason.UnknownProposal)
	expect(t, x.one(vote(index, ledger.Hash{1}, ledger.Approve), govA), reason.ProposalDiffers)
	expect(t, x.one(back, govA), reason.VoteUnchanged)
	expect(t, x.one(yes, govA), reason.Accepted)
	expect(t, x.one(yes, govA), reason.VoteUnchanged)
	expect(t, x.one(yes, govB), reason.Accepted)
	x.wantState(index, ledger.ProposalOpen) // proposing is not a vote, and ca-a counts once
	expect(t, x.one(no, govB), reason.Accepted)
	expect(t, x.one(yes, govC), reason.Accepted)
	x.wantState(index, ledger.ProposalOpen)
	expect(t, x.one(back, govC), reason.Accepted)
	expect(t, x.one(yes, govD), reason.Accepted)
	if p := x.wantState(index, ledger.ProposalOpen); len(p.Votes) != 4 {
		t.Errorf("votes %v", p.Votes)
	}
	x.reload()
	expect(t, x.one(yes, govB, govC), reason.Accepted) // two members in one transaction
	x.wantState(index, ledger.ProposalInForce)
	expect(t, x.one(no, govA), reason.ProposalDecided)

	// With more than n - q rejections, the proposal can no longer be approved.
	index, digest = x.propose(x.proposal(2, x.newOrg("more-cells", ledger.RoleVendor, 1)), govA)
	expect(t, x.one(vote(index, digest, ledger.Reject), govB), reason.Accepted)
	x.wantState(index, ledger.ProposalOpen)
	expect(t, x.one(vote(index, digest, ledger.Reject), govC), reason.Accepted)
	x.wantState(index, ledger.ProposalRejected)
	expect(t, x.one(vote(index, digest, ledger.Approve), govD), reason.ProposalDecided)
}

func TestFoldRejectsTamperedVotes(t *testing.T) {
	x := start(t, 4, plenty, nil)
	index, digest := x.propose(x.proposal(1, x.newOrg("office", ledger.RoleRegulator)), govA)
	approve := vote(index, digest, ledger.Approve)
	expect(t, x.one(approve, govA), reason.Accepted)
	expect(t, x.one(approve, govB), reason.Accepted)
	parent := load(t, x.store, x.all)
	e, err := state.Execute(parent, x.next(x.tx([][]byte{approve}, govC)), state.Direct{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := state.Fold(parent, e.Entries); err != nil {
		t.Fatal(err)
	}
	for name, mutate := range map[string]func(*ledger.Effects){
		"undecided":      func(e *ledger.Effects) { e.Decision = 0 },
		"rejected":       func(e *ledger.Effects) { e.Decision = ledger.Rejected },
		"another":        func(e *ledger.Effects) { e.Members = []uint64{4} },
		"nobody":         func(e *ledger.Effects) { e.Members = nil },
		"an extra voter": func(e *ledger.Effects) { e.Members = append(e.Members, 4) },
	} {
		entries := append([][]byte{}, e.Entries...)
		entry, err := ledger.ParseEntry(entries[1])
		if err != nil {
			t.Fatal(err)
		}
		mutate(&entry.Op.Effects)
		entries[1] = entry.Op.Encode()
		if _, err := state.Fold(parent, entries); !errors.Is(err, state.ErrBadEntries) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestVoteThresholds checks that admitting a publisher needs a quorum, and admitting an observer only a majority. The
// test has seven members, because with four the two numbers are equal.
func TestVoteThresholds(t *testing.T) {
	x := start(t, 7, plenty, nil)
	for i, c := range []struct {
		name  string
		body  []byte
		needs int
	}{
		{"vendor", x.newOrg("new-cells", ledger.RoleVendor, 1), 5},
		{"regulator", x.newOrg("office", ledger.RoleRegulator), 4},
		{"regulator that publishes", x.newOrg("bureau", ledger.RoleRegulator, 1), 5},
		{"regulator with a grant", ledger.EncodeBody(ledger.OpOrganisation, ledger.Organisation{Name: "board",
			Roles: ledger.RoleRegulator, AdminM: 1, AdminKeys: [][]byte{x.c.SPKI("board/admin-1")},
			Profiles: []uint64{}, AllowanceMiB: 100}), 5},
		{"rules", rulesBody(ledger.NewestProtocolVersion, 0), 5},
	} {
		index, digest := x.propose(x.proposal(byte(i), c.body), govA)
		for n := range c.needs {
			x.wantState(index, ledger.ProposalOpen)
			expect(t, x.one(vote(index, digest, ledger.Approve), "ca-"+string(rune('a'+n))+"/governance"),
				reason.Accepted)
		}
		x.wantState(index, ledger.ProposalInForce)
	}
}

// TestProposalDelay checks that a proposal that grants privileges waits as long as the consortium and the proposal
// require. It then takes effect before the block's first transaction.
func TestProposalDelay(t *testing.T) {
	x := start(t, 4, plenty, nil)
	x.wantState(x.decide(x.proposal(1, rulesBody(ledger.NewestProtocolVersion, 2*day))), ledger.ProposalInForce)
	p := x.proposal(2, x.newOrg("new-cells", ledger.RoleVendor, 1))
	p.Delay = 2*day - 1
	expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, p), govA), reason.DelayTooShort)
	regulator := x.proposal(3, x.newOrg("office", ledger.RoleRegulator))
	x.wantState(x.decide(regulator), ledger.ProposalInForce) // it grants no privileges, so it is not delayed
	p.Delay = 2 * day
	id := ledger.RecordID(ledger.ProposalSeed(p.Nonce, 1), 0)
	index := x.decide(p)
	decided := x.wantState(index, ledger.ProposalWaiting).Decided
	line := ledger.EncodeBody(ledger.OpLineKey, lineOf(x, id, "new-cells/line", id))
	x.reload()
	x.now = decided.Time().Add(2*24*time.Hour - time.Second - time.Millisecond)
	e := x.block(x.tx([][]byte{line}, "new-cells/admin-1"))
	if e.Refused == nil || e.Refused[0].Why.Code != reason.NotAuthenticated {
		t.Errorf("a millisecond before the delay ends: %v", e.Refused)
	}
	x.wantState(index, ledger.ProposalWaiting)
	x.now = decided.Time().Add(2*24*time.Hour - time.Second)
	// The new admins can sign in the block in which the proposal takes effect.
	expect(t, x.one(line, "new-cells/admin-1"), reason.UnknownNamespace)
	if rec := x.wantState(index, ledger.ProposalInForce); rec.Height != x.head.Channel().Height {
		t.Errorf("active from %d, the height is %d", rec.Height, x.head.Channel().Height)
	}
}

// TestProposalEndings checks that proposals expire, can be withdrawn by their proposer even during the delay, and can
// fail when they take effect.
func TestProposalEndings(t *testing.T) {
	x := start(t, 4, plenty, nil)
	org := x.newOrg("new-cells", ledger.RoleVendor, 1)
	withdraw := func(index uint64) []byte {
		return ledger.EncodeBody(ledger.OpWithdraw, ledger.Withdraw{Proposal: index})
	}
	index, digest := x.propose(x.proposal(1, org), govA)
	x.now = x.now.Add(7*24*time.Hour + time.Second)
	expect(t, x.one(vote(index, digest, ledger.Approve), govA), reason.ProposalExpired)
	x.wantState(index, ledger.ProposalExpired)

	index, digest = x.propose(x.proposal(2, org), govB)
	expect(t, x.one(withdraw(index), "acme-cells/line"), reason.NotAMember)
	expect(t, x.one(withdraw(index), govA), reason.NotTheProposer)
	expect(t, x.one(withdraw(index), govB), reason.Accepted)
	expect(t, x.one(withdraw(index), govB), reason.ProposalDecided)
	expect(t, x.one(withdraw(index+1), govB), reason.UnknownProposal)
	expect(t, x.one(vote(index, digest, ledger.Approve), govA), reason.ProposalDecided)

	waiting := x.proposal(3, org)
	waiting.Delay = day
	index = x.decide(waiting)
	expect(t, x.one(withdraw(index), govA), reason.Accepted)
	x.wantState(index, ledger.ProposalWithdrawn)

	// A vote can withdraw any member's proposal.
	waiting = x.proposal(7, org)
	waiting.Delay = day
	index = x.decide(waiting)
	stop := x.proposal(8, withdraw(index))
	stop.Delay = day
	expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, stop), govC), reason.DelayNotAllowed)
	expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, x.proposal(8, withdraw(index+99))), govC),
		reason.UnknownProposal)
	by := x.decide(x.proposal(8, withdraw(index)))
	x.wantState(by, ledger.ProposalInForce)
	if p := x.wantState(index, ledger.ProposalWithdrawn); p.LogIndex != by {
		t.Errorf("withdrawn by entry %d, want %d", p.LogIndex, by)
	}
	expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, x.proposal(9, withdraw(index))), govC), reason.ProposalDecided)

	// Two proposals for one name are approved. The second one fails as a whole.
	office := x.newOrg("office", ledger.RoleRegulator)
	waiting = x.proposal(4, office, org)
	waiting.Delay = day
	index = x.decide(waiting)
	x.wantState(x.decide(x.proposal(5, org)), ledger.ProposalInForce)
	x.now = x.now.Add(25 * time.Hour)
	x.block(x.tx([][]byte{withdraw(0)}, govA))
	if p := x.wantState(index, ledger.ProposalFailed); p.Code != reason.NameTaken {
		t.Errorf("failed for %s", p.Code)
	}
	index, _ = x.propose(x.proposal(6, office), govA) // the name is free
	expect(t, x.one(withdraw(index), govA), reason.Accepted)
}

// TestFoldDelayedWithdrawal folds forged entries in which a withdrawal is delayed, which validation never allows.
// Folding must continue even if the target is gone when the delay ends.
func TestFoldDelayedWithdrawal(t *testing.T) {
	x := start(t, 4, plenty, nil)
	index := x.head.Size() + 1
	p := x.proposal(1, ledger.EncodeBody(ledger.OpWithdraw, ledger.Withdraw{Proposal: index + 3}))
	p.Delay = day
	body := ledger.EncodeBody(ledger.OpPropose, p)
	b := x.next(x.tx([][]byte{body}, govA))
	e, err := state.Execute(x.head, b, state.Direct{})
	if err != nil {
		t.Fatal(err)
	}
	refused, err := ledger.ParseEntry(e.Entries[0])
	if err != nil || refused.Tx.Codes[0] != reason.DelayNotAllowed {
		t.Fatal(refused, err)
	}
	refused.Tx.Codes[0] = reason.Accepted
	forged := &ledger.OpEntry{
		Tx:   index - 1,
		Body: body,
		Effects: ledger.Effects{
			Time: b.Header.Time, ProtocolVersion: ledger.NewestProtocolVersion, Members: []uint64{1},
		},
	}
	entries := [][]byte{refused.Tx.Encode(), forged.Encode(), e.Entries[1]}
	if x.head, err = state.Fold(x.head, entries); err != nil {
		t.Fatal(err)
	}
	x.store.Put(x.head.Writes())
	x.head.Detach()
	other, _ := x.propose(x.proposal(2, x.newOrg("office", ledger.RoleRegulator)), govB)
	x.approve(index, govA, govB, govC)
	x.wantState(index, ledger.ProposalWaiting)
	x.now = x.now.Add(25 * time.Hour)
	x.block(x.tx([][]byte{body}, govA))
	x.wantState(index, ledger.ProposalInForce)
	x.wantState(other, ledger.ProposalWithdrawn)
}

// TestOpenProposalLimit checks that members cannot fill the state with proposals, and cannot take another member's last
// slot. Otherwise four of thirteen members could block their own removal.
func TestOpenProposalLimit(t *testing.T) {
	x := start(t, 7, plenty, nil)
	n := 0
	propose := func(who string) reason.Code {
		n++
		p := x.proposal(byte(n), x.newOrg(fmt.Sprintf("org-%d", n), ledger.RoleRegulator))
		return x.one(ledger.EncodeBody(ledger.OpPropose, p), who).Code
	}
	for range ledger.MaxOwnProposals {
		if c := propose(govA); c != reason.Accepted {
			t.Fatal(c)
		}
	}
	expect(t, ledger.Verdict{Code: propose(govA)}, reason.TooManyProposals)
	for i := range ledger.MaxLiveProposals - ledger.MaxOwnProposals {
		if c := propose([]string{govB, govC, govD}[i%3]); c != reason.Accepted {
			t.Fatal(c)
		}
	}
	expect(t, ledger.Verdict{Code: propose("ca-e/governance")}, reason.Accepted)
	expect(t, ledger.Verdict{Code: propose("ca-e/governance")}, reason.TooManyProposals)
}

// TestRecordIDsDependOnProposer checks that a member cannot take the ids of another member's proposal by copying its
// nonce, and cannot use its own ids twice.
func TestRecordIDsDependOnProposer(t *testing.T) {
	x := start(t, 4, plenty, nil)
	x.wantState(x.decide(x.proposal(1, x.newOrg("one-cells", ledger.RoleVendor, 1))), ledger.ProposalInForce)
	index, _ := x.propose(x.proposal(1, x.newOrg("two-cells", ledger.RoleVendor, 1)), govB)
	x.wantState(index, ledger.ProposalOpen)
	p := x.proposal(1, x.newOrg("two-cells", ledger.RoleVendor, 1))
	expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, p), govA), reason.RecordTaken)
}

// TestUnknownProtocolVersion checks that members can vote for a protocol version that this build does not know. The
// build then neither executes nor folds later blocks.
func TestUnknownProtocolVersion(t *testing.T) {
	x := start(t, 4, plenty, nil)
	index := x.decide(x.proposal(1, rulesBody(ledger.NewestProtocolVersion+1, 0)))
	x.wantState(index, ledger.ProposalInForce)
	e, err := ledger.ParseEntry(x.all[len(x.all)-1])
	if err != nil || e.Epoch.ProtocolVersion != ledger.NewestProtocolVersion+1 {
		t.Errorf("the deciding block says %d for the next one (%v)", e.Epoch.ProtocolVersion, err)
	}
	e, err = ledger.ParseEntry(x.all[len(x.all)-2])
	if err != nil || e.Op.Effects.ProtocolVersion != ledger.NewestProtocolVersion {
		t.Errorf("the deciding vote was validated by version %d (%v)", e.Op.Effects.ProtocolVersion, err)
	}
	x.reload()
	if r := x.head.Channel().ProtocolVersion; r != ledger.NewestProtocolVersion+1 {
		t.Fatalf("protocol version %d is active", r)
	}
	b := x.next(x.tx([][]byte{ledgertest.Publish(x.c.DeviceKey("ACME-1", dns, "device/ACME-1", 0))}, "acme-cells/line"))
	if _, err := state.Execute(x.head, b, state.Direct{}); !errors.Is(err, state.ErrNewerProtocol) ||
		errors.Is(err, state.ErrInvalidBlock) {
		t.Errorf("executing: %v", err)
	}
	if _, err := state.Fold(x.head, [][]byte{x.all[len(x.all)-1]}); !errors.Is(err, state.ErrNewerProtocol) {
		t.Errorf("folding: %v", err)
	}
}

func minimumDelay(d ledger.Millis) []byte {
	return rulesBody(ledger.NewestProtocolVersion, d)
}

// stateOf returns an operation that changes an organisation's state.
func stateOf(x *chain, name string, to ledger.OrgState) []byte {
	return orgChange(x, name, func(c *ledger.OrganisationChange) { c.State = ptr(to) })
}

// TestLoweringQuorumIsDelayed checks that every way of lowering the quorum counts as granting privileges, because it
// gives each member more weight.
func TestLoweringQuorumIsDelayed(t *testing.T) {
	x := startGoverned(t)
	all := gov("ca-a", "ca-b", "ca-c", "ca-d")
	quorum := func(q uint64) []byte {
		return x.c.After(x.members(), func(m *ledger.MemberSet) { m.Quorum = q })
	}
	x.wantState(x.decide(x.proposal(1, minimumDelay(day))), ledger.ProposalInForce)
	if code := x.setMembers(quorum(4), nil, all...); code != reason.Accepted {
		t.Fatalf("a higher quorum: %s", code)
	}
	if code := x.setMembers(quorum(3), nil, all...); code != reason.DelayTooShort {
		t.Errorf("a lower quorum at once: %s", code)
	}
	// When a member leaves, the quorum may shrink by one without delay.
	entries := x.c.After(x.members(), ledgertest.Leaves("ca-d"))
	if code := x.setMembers(entries, nil, all...); code != reason.Accepted {
		t.Errorf("a member leaves: %s", code)
	}
}

// TestDelayIsCheckedAgainAtEffect checks that a briefly delayed proposal fails if it has come to grant privileges since
// it was decided.
func TestDelayIsCheckedAgainAtEffect(t *testing.T) {
	x := start(t, 4, plenty, nil)
	x.wantState(x.decide(x.proposal(1, minimumDelay(day))), ledger.ProposalInForce)
	early := func(nonce byte) *ledger.Propose {
		p := x.proposal(nonce, orgChange(x, "acme-cells", func(c *ledger.OrganisationChange) {
			c.State, c.LegalName = ptr(ledger.OrgActive), ptr("Acme, again "+string(rune('a'+nonce)))
		}))
		p.Delay = 60_000
		return p
	}
	harmless := x.decide(early(2))
	x.now = x.now.Add(2 * 60e9)
	x.device("ACME-1", "acme-cells/line")
	x.wantState(harmless, ledger.ProposalInForce)

	later := x.decide(early(3))
	x.wantState(later, ledger.ProposalWaiting)
	x.wantState(x.decide(x.proposal(4, stateOf(x, "acme-cells", ledger.OrgSuspended))), ledger.ProposalInForce)
	x.now = x.now.Add(2 * 60e9)
	expect(t, x.device("ACME-2", "acme-cells/line"), reason.OrganisationState)
	if p := x.wantState(later, ledger.ProposalFailed); p.Code != reason.DelayTooShort {
		t.Errorf("it failed with %s", p.Code)
	}
}

// approve reads a proposal's record and has the given members approve it.
func (x *chain) approve(index uint64, by ...string) {
	x.t.Helper()
	for _, who := range by {
		expect(x.t, x.one(vote(index, x.record(index).Digest, ledger.Approve), who), reason.Accepted)
	}
}

func TestDeploymentOfAnUnknownSource(t *testing.T) {
	x := start(t, 4, plenty, nil)
	deploy := ledger.EncodeBody(ledger.OpDeploy, ledger.Deploy{Name: "absent", Version: 1, Parts: []ledger.Hash{{1}}})
	expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, x.proposal(1, deploy)), govA), reason.UnknownSource)
}

func TestProposedIDKeepsItsName(t *testing.T) {
	x := startGoverned(t)
	first := x.proposal(9, x.newOrg("honest", ledger.RoleRegulator))
	index, _ := x.propose(first, govA)
	expect(t, x.one(ledger.EncodeBody(ledger.OpWithdraw, ledger.Withdraw{Proposal: index}), govA), reason.Accepted)
	second := x.proposal(9, x.newOrg("impostor", ledger.RoleRegulator))
	expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, second), govA), reason.RecordTaken)
	x.wantState(x.decide(first), ledger.ProposalInForce) // The same application can be proposed again.
	x.checkReplay()
}

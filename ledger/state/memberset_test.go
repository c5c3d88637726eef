package state_test

import (
	"crypto/ed25519"
	"encoding/binary"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// startGoverned is a chain of four members with two organisations that may join.
func startGoverned(t *testing.T) *chain {
	t.Helper()
	return start(t, 4, plenty, func(f *ledger.GenesisConfig) {
		for _, name := range []string{"ca-e", "ca-f"} {
			f.Organisations = append(f.Organisations, ledger.Organisation{
				Name: name, LegalName: name, Roles: ledger.RoleMember, AdminM: 1,
				AdminKeys: [][]byte{ledgertest.WithoutGenesis(7).SPKI(name + "/admin-1")}, Profiles: []uint64{},
			})
		}
	})
}

// setMembers proposes a member set with the signatures of with, and has by vote for it. It returns the reason why the
// proposal was refused, or its outcome. The outcome is NotApplied while it is undecided. A candidate is ready at once.
func (x *chain) setMembers(document []byte, with []string, by ...string) reason.Code {
	x.t.Helper()
	x.nonce++
	before := x.members()
	body := x.c.ProposeMembers(document, x.c.SignSet(document, with...), x.now, x.nonce)
	v := x.one(body, "ca-b/governance")
	if v.Code != reason.Accepted {
		return v.Code
	}
	for _, key := range by {
		vote := ledger.Vote{
			Proposal: v.LogIndex, Choice: ledger.Approve, Digest: ledger.Sum(body),
			Signatures: x.c.SignSet(document, key),
		}
		if code := x.one(ledger.EncodeBody(ledger.OpVote, vote), key).Code; code != reason.Accepted {
			return code
		}
	}
	raw, err := x.store.Get(state.Key(record.KindProposal, state.Uint64Key(v.LogIndex)))
	var p record.Proposal
	if err != nil || ledger.Decode(raw, &p) != nil {
		x.t.Fatal(err)
	}
	switch p.State {
	case ledger.ProposalInForce:
		if x.members() == before {
			x.block(x.c.ReadyTx(before, document, x.now, v.LogIndex))
		}
		return reason.Accepted
	case ledger.ProposalOpen:
		return reason.NotApplied
	}
	return p.Code
}

func (x *chain) members() *ledger.MemberSet {
	x.t.Helper()
	m, err := x.head.Members()
	if err != nil {
		x.t.Fatal(err)
	}
	return m
}

// electorsOf returns the number of the member set that makes the head final.
func electorsOf(x *chain) uint64 {
	x.t.Helper()
	m, err := x.head.Electors()
	if err != nil {
		x.t.Fatal(err)
	}
	return m.Number
}

// announcedSet returns the hash of the member set in the last epoch entry.
func announcedSet(x *chain) ledger.Hash {
	x.t.Helper()
	e, err := ledger.ParseEntry(x.all[len(x.all)-1])
	if err != nil {
		x.t.Fatal(err)
	}
	return e.Epoch.MemberSet
}

func gov(names ...string) (out []string) {
	for _, n := range names {
		out = append(out, n+"/governance")
	}
	return out
}

// TestMemberSetChanges checks that the old set finalises the block that announces a new set, and that the new set takes
// over at the next block. Folding and loading give the same result.
func TestMemberSetChanges(t *testing.T) {
	x := startGoverned(t)
	steps := []struct {
		edit func(*ledger.MemberSet)
		with []string
		by   []string
	}{
		{x.c.Joins("ca-e"), gov("ca-e"), gov("ca-a", "ca-b", "ca-c")},
		{x.c.Rotates("ca-b", 2, ledger.KeyCosigning), gov("ca-b"), gov("ca-a", "ca-c", "ca-d", "ca-e")},
		{x.c.Rotates("ca-c", 2, ledger.KeyGovernance), []string{"ca-c/governance-2"},
			gov("ca-a", "ca-b", "ca-c", "ca-d")},
		{ledgertest.Leaves("ca-a"), nil, append(gov("ca-b", "ca-d", "ca-e"), "ca-c/governance-2")},
	}
	for i, s := range steps {
		document := x.c.After(x.members(), s.edit)
		before := x.members().Number
		if code := x.setMembers(document, s.with, s.by...); code != reason.Accepted {
			t.Fatalf("step %d: %s", i, code)
		}
		if x.members().Number != before+1 || electorsOf(x) != before || announcedSet(x) != ledger.Sum(document) {
			t.Errorf("step %d: set %d announced, height %d is final by set %d",
				i, x.members().Number, x.head.Channel().Height, electorsOf(x))
		}
		x.reload()
		if x.members().Number != before+1 || electorsOf(x) != before {
			t.Errorf("step %d, loaded: set %d, final by set %d", i, x.members().Number, electorsOf(x))
		}
		x.publish(x.c.Device("ACME-"+string(rune('1'+i)), dns, 0))
		if electorsOf(x) != before+1 || announcedSet(x) != ledger.Sum(document) {
			t.Errorf("step %d, a height later: final by set %d", i, electorsOf(x))
		}
	}
	// The former member and the replaced key can no longer sign.
	for _, key := range gov("ca-a", "ca-c") {
		e := x.block(x.tx([][]byte{[]byte{0x82, 1, 0xa0}}, key))
		if len(e.Refused) != 1 || e.Refused[0].Why.Code != reason.NotAuthenticated {
			t.Errorf("%s still signs: %v", key, e.Refused)
		}
	}
	store := &ledgertest.MemStore{}
	again := state.Empty(store)
	for begin, i := 0, 0; i < len(x.all); i++ {
		if !ledger.IsEpoch(x.all[i]) {
			continue
		}
		var err error
		if again, err = state.Fold(again, x.all[begin:i+1]); err != nil {
			t.Fatal(err)
		}
		store.Put(again.Writes())
		again.Detach()
		begin = i + 1
	}
	if store.Sum() != x.store.Sum() {
		t.Error("folding gives different records")
	}
	if links := x.head.MemberLinks(2); len(links) != 4 {
		t.Errorf("%d links from set 2 on", len(links))
	}
}

// TestMemberSetRefusals covers the checks that need the state. Package ledger tests those that need only the documents.
func TestMemberSetRefusals(t *testing.T) {
	x := startGoverned(t)
	all := gov("ca-a", "ca-b", "ca-c", "ca-d")
	edit := func(f func(m *ledger.MemberSet)) []byte { return x.c.After(x.members(), f) }
	with := func(purpose uint64, key string) func(*ledger.MemberSet) {
		return func(m *ledger.MemberSet) {
			x.c.Joins("ca-e")(m)
			m.ByName("ca-e").Keys[purpose] = x.c.SPKI(key)
		}
	}
	x.publish(x.c.Device("ACME-1", dns, 0))
	for _, r := range []struct {
		what     string
		document []byte
		with     []string
		by       []string
		want     reason.Code
	}{
		{"not registered", edit(func(m *ledger.MemberSet) {
			x.c.Joins("ca-e")(m)
			m.ByName("ca-e").Org[0] ^= 1
		}), gov("ca-e"), nil, reason.MemberUnregistered},
		{"an organisation without the member role", edit(x.c.Joins("acme-cells")), gov("acme-cells"), nil,
			reason.MemberUnregistered},
		{"a line key", edit(with(ledger.KeyResponder, "acme-cells/line")), gov("ca-e"), nil, reason.MemberKeyReused},
		{"a device's key", edit(with(ledger.KeyTLS, "device/ACME-1")), gov("ca-e"), nil, reason.MemberKeyReused},
		{"the number after next", edit(func(m *ledger.MemberSet) { x.c.Joins("ca-e")(m); m.Number++ }), gov("ca-e"),
			nil, reason.MemberSetNotNext},
		{"not two thirds", edit(func(m *ledger.MemberSet) { m.Quorum = 2 }), nil, nil, reason.MemberSetQuorum},
		{"the joining member has not signed", edit(x.c.Joins("ca-e")), nil, nil, reason.MemberConsent},
		{"too few votes", edit(x.c.Joins("ca-e")), gov("ca-e"), all[:2], reason.NotApplied},
		{"a quorum of the old set that is not a quorum of the new set", edit(ledgertest.Leaves("ca-d")), nil,
			gov("ca-a", "ca-b", "ca-d"), reason.NotApplied},
	} {
		if code := x.setMembers(r.document, r.with, r.by...); code != r.want {
			t.Errorf("%s: %s, want %s", r.what, code, r.want)
		}
	}
	if x.members().Number != 1 {
		t.Error("the set changed")
	}
}

// TestMemberSetVotesCarrySignatures checks that exactly the approvals of a member set carry a signature on it. Changing
// a vote removes the signature.
func TestMemberSetVotesCarrySignatures(t *testing.T) {
	x := startGoverned(t)
	document := x.c.After(x.members(), x.c.Joins("ca-e"))
	body := x.c.ProposeMembers(document, x.c.SignSet(document, "ca-e/governance"), x.now, 1)
	p := x.one(body, "ca-a/governance").LogIndex
	other := x.c.After(x.members(), x.c.Joins("ca-f"))
	vote := func(choice ledger.Choice, signed []ledger.MemberSignature, by ...string) reason.Code {
		return x.one(ledger.EncodeBody(ledger.OpVote, ledger.Vote{
			Proposal: p, Choice: choice, Digest: ledger.Sum(body), Signatures: signed,
		}), by...).Code
	}
	for what, code := range map[string]reason.Code{
		"no signature":        vote(ledger.Approve, nil, "ca-a/governance"),
		"another's":           vote(ledger.Approve, x.c.SignSet(document, "ca-b/governance"), "ca-a/governance"),
		"on another document": vote(ledger.Approve, x.c.SignSet(other, "ca-a/governance"), "ca-a/governance"),
		"one of two": vote(ledger.Approve, x.c.SignSet(document, "ca-a/governance"), "ca-a/governance",
			"ca-b/governance"),
		"on a rejection": vote(ledger.Reject, x.c.SignSet(document, "ca-a/governance"), "ca-a/governance"),
		"by a non-member": vote(ledger.Approve, x.c.SignSet(document, "ca-a/governance", "ca-e/governance"),
			"ca-a/governance"),
	} {
		if code != reason.MemberSetSignatures {
			t.Errorf("%s: %s", what, code)
		}
	}
	for i, v := range []struct {
		choice ledger.Choice
		by     string
	}{{ledger.Approve, "ca-a"}, {ledger.Approve, "ca-b"}, {ledger.Reject, "ca-a"}, {ledger.Approve, "ca-d"}} {
		var signed []ledger.MemberSignature
		if v.choice == ledger.Approve {
			signed = x.c.SignSet(document, v.by+"/governance")
		}
		if code := vote(v.choice, signed, v.by+"/governance"); code != reason.Accepted {
			t.Fatalf("vote %d: %s", i, code)
		}
	}
	x.wantState(p, ledger.ProposalOpen)
	code := vote(ledger.Approve, x.c.SignSet(document, "ca-c/governance"), "ca-c/governance")
	x.block(x.c.ReadyTx(x.members(), document, x.now, p))
	if code != reason.Accepted || x.members().Number != 2 {
		t.Fatalf("%s, set %d", code, x.members().Number)
	}
	if l := x.head.MemberLinks(2); len(l) != 1 || len(l[0].Signatures) != 4 {
		t.Errorf("%d signatures, want those of ca-b, ca-c, ca-d and the joining member", len(l[0].Signatures))
	}
}

// TestApprovalsAfterQuorumShrinks checks that when a member leaves and the existing approvals become enough, a repeated
// approval decides the proposal and a rejection does not.
func TestApprovalsAfterQuorumShrinks(t *testing.T) {
	x := startGoverned(t)
	code := x.setMembers(x.c.After(x.members(), x.c.Joins("ca-e")), gov("ca-e"), gov("ca-a", "ca-b", "ca-c")...)
	if code != reason.Accepted || x.members().Quorum != 4 {
		t.Fatalf("%s, quorum %d", code, x.members().Quorum)
	}
	index, digest := x.propose(x.proposal(9, x.newOrg("new", ledger.RoleVendor, 1)), govA)
	x.approve(index, govA, govB, govC)
	expect(t, x.one(vote(index, digest, ledger.Approve), govA), reason.VoteUnchanged)
	if code := x.setMembers(x.c.After(x.members(), ledgertest.Leaves("ca-e")), nil,
		gov("ca-a", "ca-b", "ca-c", "ca-d")...); code != reason.Accepted || x.members().Quorum != 3 {
		t.Fatalf("%s, quorum %d", code, x.members().Quorum)
	}
	expect(t, x.one(vote(index, digest, ledger.Reject), govD), reason.Accepted)
	x.wantState(index, ledger.ProposalOpen)
	x.approve(index, govA)
	x.wantState(index, ledger.ProposalInForce)
}

// TestKeysOfNextMembersAreReserved checks that a new member's keys are reserved from its ready operation on, not
// only from the next block.
func TestKeysOfNextMembersAreReserved(t *testing.T) {
	x := startGoverned(t)
	document := x.c.After(x.members(), x.c.Joins("ca-e"))
	body := x.c.ProposeMembers(document, x.c.SignSet(document, "ca-e/governance"), x.now, 1)
	p := x.one(body, govA).LogIndex
	key := orgChange(x, "ca-e", func(c *ledger.OrganisationChange) {
		c.Admins, c.AdminM = []ledger.Admin{x.admin(x.org("ca-e"), "ca-e/tls")}, 1
	})
	voters := []string{govA, govB, govC}
	yes := ledger.EncodeBody(ledger.OpVote, ledger.Vote{
		Proposal: p, Choice: ledger.Approve, Digest: ledger.Sum(body), Signatures: x.c.SignSet(document, voters...),
	})
	x.one(yes, voters...)
	e := x.block(x.c.ReadyTx(x.members(), document, x.now, p), x.tx([][]byte{key}, "ca-e/admin-1"))
	if x.members().Number != 2 {
		t.Fatal("the set is not decided")
	}
	expect(t, e.Results[1].Verdicts[0], reason.KeyTaken)
}

func TestCAKeyCannotBecomeMemberKey(t *testing.T) {
	x := start(t, 4, plenty, func(f *ledger.GenesisConfig) {
		f.Organisations = append(f.Organisations, ledger.Organisation{
			Name: "ca-e", LegalName: "ca-e", Roles: ledger.RoleMember, AdminM: 1,
			AdminKeys: [][]byte{ledgertest.WithoutGenesis(7).SPKI("ca-e/admin-1")}, Profiles: []uint64{},
		})
	})
	expect(t, x.one(caBody(x.registration(x.org("acme-cells"), x.caOf("acme-ca", 1, nil), "acme-ca")), adminOne,
		adminTwo), reason.Accepted)
	document := x.c.After(x.members(), func(m *ledger.MemberSet) {
		x.c.Joins("ca-e")(m)
		m.ByName("ca-e").Keys[ledger.KeyTLS] = x.c.SPKI("acme-ca")
	})
	if code := x.setMembers(document, gov("ca-e")); code != reason.MemberKeyReused {
		t.Errorf("%s", code)
	}
}

// TestCosigningKeysWithSameID checks that a member cannot switch to a cosigning key that signed notes cannot
// distinguish from its old one.
func TestCosigningKeysWithSameID(t *testing.T) {
	cosigning := func(n uint64) []byte { // a search among 34,148 keys found these two
		seed := binary.BigEndian.AppendUint64(make([]byte, 24), n)
		return ledger.Ed25519SPKI(ed25519.NewKeyFromSeed(seed).Public().(ed25519.PublicKey))
	}
	x := start(t, 4, plenty, nil)
	change := func(n uint64) reason.Code {
		document := x.c.After(x.members(), func(m *ledger.MemberSet) {
			m.ByName("ca-d").Keys[ledger.KeyCosigning] = cosigning(n)
		})
		return x.setMembers(document, gov("ca-d"), gov("ca-a", "ca-b", "ca-c")...)
	}
	for _, step := range []struct {
		key  uint64
		want reason.Code
	}{{13_212, reason.Accepted}, {34_148, reason.BadMemberSet}, {34_149, reason.Accepted}} {
		if code := change(step.key); code != step.want {
			t.Errorf("key %d: %s, want %s", step.key, code, step.want)
		}
	}
}

// TestJoiningMemberMustBeActive checks that a suspended or ended organisation cannot join.
func TestJoiningMemberMustBeActive(t *testing.T) {
	for _, s := range []ledger.OrgState{ledger.OrgSuspended, ledger.OrgEnded} {
		x := startGoverned(t)
		x.wantState(x.decide(x.proposal(1, stateOf(x, "ca-e", s))), ledger.ProposalInForce)
		code := x.setMembers(x.c.After(x.members(), x.c.Joins("ca-e")), gov("ca-e"))
		if code != reason.MemberUnregistered {
			t.Errorf("%s: %s", s, code)
		}
	}
}

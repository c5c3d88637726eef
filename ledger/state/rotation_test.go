package state_test

import (
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/reason"
)

// nextGovA replaces the governance key of ca-a.
const nextGovA = "ca-a/governance-2"

// A rotation is a proposed member set.
type rotation struct {
	*chain
	document []byte
	index    uint64
	digest   ledger.Hash
}

// proposeRotation has ca-a propose a member set that some keys have signed, followed by further operations.
func (x *chain) proposeRotation(edit func(*ledger.MemberSet), signers []string, further ...[]byte) *rotation {
	x.t.Helper()
	r := &rotation{chain: x, document: x.c.After(x.members(), edit)}
	change := ledger.MemberSetChange{Document: r.document, Signatures: x.c.SignSet(r.document, signers...)}
	bodies := append([][]byte{ledger.EncodeBody(ledger.OpMemberSet, change)}, further...)
	r.index, r.digest = x.propose(x.proposal(byte(x.nonce), bodies...), govA)
	return r
}

// vote submits one vote of some governance keys, and checks the result.
func (r *rotation) vote(want reason.Code, choice ledger.Choice, keys ...string) {
	r.t.Helper()
	v := ledger.Vote{Proposal: r.index, Choice: choice, Digest: r.digest}
	if choice == ledger.Approve {
		v.Signatures = r.c.SignSet(r.document, keys...)
	}
	expect(r.t, r.one(ledger.EncodeBody(ledger.OpVote, v), keys...), want)
}

// TestRotationApprovedInAdvance checks that the thief of a governance key has no say in its replacement, and that each
// of the other members has one.
func TestRotationApprovedInAdvance(t *testing.T) {
	x := start(t, 3, plenty, nil)
	newKey := x.c.Rotates("ca-a", 2, ledger.KeyGovernance)
	rejected := x.proposeRotation(newKey, []string{govA, nextGovA})
	rejected.vote(reason.Accepted, ledger.Reject, govC)
	x.wantState(rejected.index, ledger.ProposalRejected)

	stale := x.proposeRotation(x.c.Rotates("ca-a", 3, ledger.KeyGovernance), []string{govA, "ca-a/governance-3"})
	r := x.proposeRotation(newKey, []string{govA, nextGovA})
	r.vote(reason.ApprovedInAdvance, ledger.Reject, govA)
	r.vote(reason.Accepted, ledger.Approve, govB)
	r.vote(reason.ApprovedInAdvance, ledger.Abstain, govA)
	r.vote(reason.ApprovedInAdvance, ledger.Approve, govA)
	r.vote(reason.ApprovedInAdvance, ledger.Approve, govA, govC)
	x.wantState(r.index, ledger.ProposalOpen)
	r.vote(reason.Accepted, ledger.Approve, govC)
	x.wantState(r.index, ledger.ProposalInForce)

	// The approval ends with the member set that it was for.
	stale.vote(reason.Accepted, ledger.Reject, nextGovA)
	x.wantState(stale.index, ledger.ProposalRejected)
	x.checkReplay()
}

// TestRotationNeedsVote has the cases that each lack one condition of an approval in advance.
func TestRotationNeedsVote(t *testing.T) {
	c := ledgertest.WithoutGenesis(7)
	newKey := c.Rotates("ca-a", 2, ledger.KeyGovernance)
	both := []string{govA, nextGovA}
	for _, tc := range []struct {
		name    string
		members int
		edit    func(*ledger.MemberSet)
		signers []string
		further [][]byte
		needed  uint64
	}{
		{"a sole member", 1, newKey, both, nil, 1},
		{"the others are a quorum", 4, newKey, both, nil, 3},
		{"the old key has not signed", 2, newKey, []string{nextGovA, govB}, nil, 2},
		{"the key stays", 2, c.Rotates("ca-a", 2, ledger.KeyTLS), []string{govA}, nil, 2},
		{"the member leaves", 3, ledgertest.Leaves("ca-a"), []string{govA}, nil, 3},
		{"a further operation", 2, newKey, both, [][]byte{rulesBody(1, day)}, 2},
	} {
		t.Run(tc.name, func(t *testing.T) {
			x := start(t, tc.members, plenty, nil)
			r := x.proposeRotation(tc.edit, tc.signers, tc.further...)
			if got := x.record(r.index).Needed; got != tc.needed {
				t.Errorf("%d approvals are needed, want %d", got, tc.needed)
			}
			r.vote(reason.Accepted, ledger.Reject, govA)
		})
	}
}

// TestRotationIgnoresUnprovenClaims checks that the thief of a member's line key cannot spoil the member's new key. A
// device's proven key still counts, and so does a claim by an organisation that is about to join.
func TestRotationIgnoresUnprovenClaims(t *testing.T) {
	x := start(t, 3, plenty, func(f *ledger.GenesisConfig) {
		for i := range f.Organisations {
			f.Organisations[i].Roles |= ledger.RoleMember
		}
	})
	v := victim()
	_, namespaces := x.ids()
	ca := x.c.Authority("acme-ca")
	registration := x.c.Register(ca, "acme-ca", x.org(v.name), namespaces[v.prefix], namespaces[dns])
	expect(t, x.one(registration, adminOne, adminTwo), reason.Accepted)
	claim := ca.PublishBy(x.c.Issue(ca, 1, "ACME-1", dns, "claimed"))
	expect(t, x.one(claim, "acme-cells/line"), reason.Accepted)
	x.publish(x.c.Device("ACME-2", dns, 0))

	change := func(edit func(*ledger.MemberSet), tlsKey string) reason.Code {
		document := x.c.After(x.members(), func(m *ledger.MemberSet) {
			edit(m)
			m.ByName(v.name).Keys[ledger.KeyTLS] = x.c.SPKI(tlsKey)
		})
		return x.setMembers(document, gov(v.name), govA, govB, govC)
	}
	joins := x.c.Joins(v.name)
	stays := func(*ledger.MemberSet) {}
	for _, step := range []struct {
		edit   func(*ledger.MemberSet)
		tlsKey string
		want   reason.Code
	}{
		{joins, "claimed", reason.MemberKeyReused},
		{joins, "acme-cells/tls", reason.Accepted},
		{stays, "device/ACME-2", reason.MemberKeyReused},
		{stays, "claimed", reason.Accepted},
	} {
		if got := change(step.edit, step.tlsKey); got != step.want {
			t.Fatalf("member set %d with the key %s: %s, want %s", x.members().Number+1, step.tlsKey, got, step.want)
		}
	}
	x.checkReplay()
}

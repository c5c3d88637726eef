package state_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

func TestMemberCannotStoreTextsWithoutLimit(t *testing.T) {
	x := start(t, 4, plenty, nil)
	part := func(i int) []byte {
		return ledger.EncodeBody(ledger.OpSource, ledger.Source{Text: fmt.Append(nil, "# ", i)})
	}
	proposal := func(n byte) *ledger.Propose {
		p := x.proposal(1, ruleBody(0, nil, admit("return True"), ""))
		p.Nonce[15] = n
		return p
	}
	x.propose(proposal(1), govA)
	var parts [][]byte
	for i := range ledger.MaxDailyTexts {
		parts = append(parts, part(i))
	}
	verdicts := x.block(x.tx(parts, govA)).Results[0].Verdicts
	expect(t, verdicts[len(parts)-2], reason.Accepted)
	expect(t, verdicts[len(parts)-1], reason.QuotaDay)
	x.reload()
	expect(t, x.one(part(-1), govA, govB), reason.QuotaDay)
	expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, proposal(2)), govA), reason.QuotaDay)
	expect(t, x.one(part(-1), govB), reason.Accepted)
	x.now = x.now.Add(24 * time.Hour)
	expect(t, x.one(part(-2), govA), reason.Accepted)
}

func TestAdminsProposeOnlyContracts(t *testing.T) {
	x := start(t, 4, plenty, nil)
	admins := []string{"acme-cells/admin-1", "acme-cells/admin-2"}
	parts, hashes := ledger.SplitSource([]byte("def add():\n    pass\n\ncommand(add)\n"))
	install := ledger.EncodeBody(ledger.OpDeploy, ledger.Deploy{
		Name: "counter", Version: 1, Parts: hashes, Parameters: []byte{0xa0},
	})
	propose := func(nonce byte, bodies ...[]byte) []byte {
		return ledger.EncodeBody(ledger.OpPropose, x.proposal(nonce, bodies...))
	}
	expect(t, x.one(parts[0], admins[0]), reason.NotAuthorised)
	expect(t, x.one(parts[0], "acme-cells/line"), reason.NotAMember)
	expect(t, x.one(parts[0], admins[0], admins[1], govA), reason.NotAMember)
	expect(t, x.one(parts[0], admins...), reason.Accepted)
	expect(t, x.one(propose(1, install, x.newOrg("friend", ledger.RoleVendor)), admins...), reason.NotAMember)

	var indexes []uint64
	for n := range byte(ledger.MaxAdminProposals) {
		v := x.one(propose(n, install), admins...)
		expect(t, v, reason.Accepted)
		indexes = append(indexes, v.LogIndex)
	}
	x.reload()
	expect(t, x.one(propose(9, install), admins...), reason.TooManyProposals)
	vote := ledger.EncodeBody(ledger.OpVote, ledger.Vote{
		Proposal: indexes[0], Digest: x.record(indexes[0]).Digest, Choice: ledger.Approve,
	})
	expect(t, x.one(vote, admins...), reason.NotAMember)

	// The admins withdraw their proposal. A member cannot do that alone, but the members can by vote.
	withdraw := func(i int) []byte {
		return ledger.EncodeBody(ledger.OpWithdraw, ledger.Withdraw{Proposal: indexes[i]})
	}
	expect(t, x.one(withdraw(1), govA), reason.NotTheProposer)
	expect(t, x.one(withdraw(1), admins...), reason.Accepted)
	x.decide(x.proposal(10, withdraw(2)))
	x.wantState(indexes[2], ledger.ProposalWithdrawn)
	own, _ := x.propose(x.proposal(11, install), govA)
	expect(t, x.one(ledger.EncodeBody(ledger.OpWithdraw, ledger.Withdraw{Proposal: own}), admins...),
		reason.NotTheProposer)
	x.approve(indexes[0], govA, govB, govC)
	x.wantState(indexes[0], ledger.ProposalInForce)

	// Other admin keys of the organisation share its daily limit.
	for i := 1 + ledger.MaxAdminProposals; i < ledger.MaxAdminTexts; i++ {
		expect(t, x.one(ledger.EncodeBody(ledger.OpSource, ledger.Source{Text: fmt.Append(nil, "# ", i)}), admins...),
			reason.Accepted)
	}
	expect(t, x.one(parts[0], admins[0], "acme-cells/admin-3"), reason.QuotaDay)
}

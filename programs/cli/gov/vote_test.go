package gov

import (
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/governance"
	"github.com/quorate-pki/quorate/reason"
)

// TestSignsNoForkOfMembers checks that, of two concurrent member changes, the second is not signed once the first is in
// effect. Clients that verify member sets without the log would otherwise see a fork.
func TestSignsNoForkOfMembers(t *testing.T) {
	c := ledgertest.Bootstrap(3, 4)
	key := c.Signer("ca-b/governance")
	page := func(document []byte) *wire.ProposalPage {
		body := ledger.EncodeBody(ledger.OpMemberSet, ledger.MemberSetChange{
			Document: document, Signatures: []ledger.MemberSignature{},
		})
		p := &wire.ProposalPage{}
		p.Proposal.Proposal = &wire.Proposal{Operations: []wire.Operation{{Body: body}}}
		return p
	}
	one, two := c.After(c.Set, ledgertest.Leaves("ca-c")), c.After(c.Set, ledgertest.Leaves("ca-d"))
	now := c.Set
	current := func() (*ledger.MemberSet, error) { return now, nil }
	for _, document := range [][]byte{one, two} {
		if s, err := governance.SignMembers(page(document), key, current); err != nil || len(s) != 1 {
			t.Fatalf("%d signatures, %v", len(s), err)
		}
	}
	var err error
	if now, err = ledger.ParseMemberSet(one); err != nil {
		t.Fatal(err)
	}
	s, err := governance.SignMembers(page(two), key, current)
	if code, _ := reason.CodeOf(err); code != reason.MemberSetNotNext || len(s) > 0 {
		t.Errorf("%d signatures, %v", len(s), err)
	}
	s, err = governance.SignMembers(&wire.ProposalPage{
		Proposal: wire.Proved{Event: wire.Event{Proposal: &wire.Proposal{}}},
	}, key, nil)
	if err != nil || len(s) > 0 {
		t.Errorf("a proposal without a member set: %d signatures, %v", len(s), err)
	}
}

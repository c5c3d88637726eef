package state_test

import (
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/reason"
)

// These tests have both sides of the rules that e2e/theft relies on, for the frozen blocks.

// enacts has a quorum approve one operation, which must take effect.
func enacts(x *operatorChain, op ledger.Op, args any) {
	x.t.Helper()
	x.wantState(x.decide(x.proposal(byte(x.nonce), ledger.EncodeBody(op, args))), ledger.ProposalInForce)
}

func setOperatorState(x *operatorChain, to ledger.OrgState) {
	x.t.Helper()
	enacts(x, ledger.OpOrganisationChange, ledger.OrganisationChange{Organisation: x.org("op-one"), State: &to})
}

func TestTheftCannotFailTheVoteOnAdmins(t *testing.T) {
	x := startOperators(t, nil)
	org := x.org("op-one")
	admins := func(key string) ledger.OrganisationChange {
		return ledger.OrganisationChange{Organisation: org, Admins: []ledger.Admin{x.admin(org, key)}, AdminM: 1}
	}
	x.wantAccepted(ledger.EncodeBody(ledger.OpAdvanceStatus, ledger.AdvanceStatus{
		Owner: org, Action: ledger.Revoke, Scope: ledger.ScopeKey, Target: ledger.Sum(x.c.SPKI("ann")),
	}), one)
	x.wantResult(reason.StatusInAdvance, ledger.EncodeBody(ledger.OpOrganisationChange, admins("ann")), one)

	device := x.proposal(1, ledger.EncodeBody(ledger.OpOrganisationChange, admins("device/ACME-1")))
	x.wantResult(reason.KeyTaken, ledger.EncodeBody(ledger.OpPropose, device), govA)

	enacts(x, ledger.OpOrganisationChange, admins("ann"))
	x.wantAccepted(revokeLineKey(x.chain, serviceOne, 0, withdrawn), "ann")
}

func TestTheftIsRevokedAgain(t *testing.T) {
	x := startOperators(t, nil)
	org := x.org("op-one")
	_, namespaces := x.ids()
	x.wantAccepted(revokeLineKey(x.chain, serviceOne, 1000, withdrawn), one)
	x.wantResult(reason.AlreadyBulkRevoked, revokeLineKey(x.chain, serviceOne, 1000, withdrawn), one)
	x.wantAccepted(revokeLineKey(x.chain, serviceOne, 999, withdrawn), one)

	all := ledger.EncodeBody(ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeOrganisation, Target: org[:],
	})
	x.wantAccepted(all, one)
	x.wantResult(reason.AlreadyBulkRevoked, all, one)
	setOperatorState(x, ledger.OrgActive)
	x.wantResult(reason.CARevoked, x.c.Register(x.cas["op-one"], "op-one/ca", org), one)
	x.wantAccepted(all, one) // It suspends the organisation again.

	for _, registration := range [][]byte{
		x.c.Register(x.c.Authority("next-ca"), "next-ca", org, namespaces["op-one.example"]),
		ledger.EncodeBody(ledger.OpLineKey, lineOf(x.chain, org, "next-line", namespaces["op-one.example"])),
	} {
		setOperatorState(x, ledger.OrgActive)
		x.wantAccepted(registration, one)
		setOperatorState(x, ledger.OrgSuspended)
		x.wantAccepted(all, one) // It disables the new key.
		x.wantResult(reason.AlreadyBulkRevoked, all, one)
	}
}

func TestTheftLosesNoForeignDevice(t *testing.T) {
	x := startOperators(t, nil)
	org, device := x.org("op-one"), x.foreign("op-one", "F-1", "F-1")
	x.publishForeign(reason.Accepted, device, serviceOne)
	enacts(x, ledger.OpBulkRevocation, ledger.BulkRevocation{Scope: ledger.ScopeOrganisation, Target: org[:]})
	setOperatorState(x, ledger.OrgActive)
	next := lineOf(x.chain, org, "next-service")
	next.Rights = ledger.RightActivate
	x.wantAccepted(ledger.EncodeBody(ledger.OpLineKey, next), one)
	x.publishForeign(reason.Accepted, device, "next-service")
}

func TestTheftLetsALinkBeSuspended(t *testing.T) {
	source := []byte(`load("lib.star", "require_submitter")
def suspend():
    require_submitter("link")
def resume():
    pass
command(suspend)
command(resume)
`)
	x := startOperators(t, func(key *ledger.LineKey) {
		key.Calls = []ledger.CallRight{{Contract: "slicing"}, {Contract: "other"}}
		key.Roles = []ledger.InitialRole{{Contract: "slicing", Role: "link"}, {Contract: "other", Role: "link"}}
	}, ledger.GenesisContract{Name: "slicing", Source: source}, ledger.GenesisContract{Name: "other", Source: source})
	suspend := bareCall("slicing", "suspend")
	setOperatorState(x, ledger.OrgSuspended)
	wantCalls(x, reason.Accepted, serviceOne, suspend)
	wantCalls(x, reason.OrganisationState, serviceOne, bareCall("slicing", "resume"))
	wantCalls(x, reason.OrganisationState, serviceOne, bareCall("other", "suspend"))
	wantCalls(x, reason.OrganisationState, serviceOne, suspend, bareCall("slicing", "resume"))
	setOperatorState(x, ledger.OrgEnded)
	wantCalls(x, reason.OrganisationState, serviceOne, suspend)

	two := x.org("op-two")
	enacts(x, ledger.OpBulkRevocation, ledger.BulkRevocation{Scope: ledger.ScopeOrganisation, Target: two[:]})
	wantCalls(x, reason.ServiceKeyRevoked, "op-two/service", suspend)
}

func bareCall(name, command string) []byte {
	return ledger.EncodeBody(ledger.OpCall, ledger.Call{Contract: name, Command: command})
}

// wantCalls checks the result of a transaction's first call, or why the whole transaction is refused.
func wantCalls(x *operatorChain, code reason.Code, signer string, bodies ...[]byte) {
	x.t.Helper()
	x.nonce++
	e := x.block(x.c.Tx(x.now, ledgertest.TxOptions{Nonce: x.nonce, Work: 20_000}, bodies, signer))
	if len(e.Refused) == 0 {
		expect(x.t, e.Results[0].Verdicts[0], code)
	} else if got := e.Refused[0].Why.Code; got != code {
		x.t.Errorf("the transaction was refused with %s, want %s", got, code)
	}
}

func TestRepairWhileSuspended(t *testing.T) {
	source := []byte("def run():\n    pass\ncommand(run)\n")
	names := []string{
		"apps", "audit", "consent", "credentials", "endpoints", "match", "numbers", "persons", "sealed-values",
	}
	var contracts []ledger.GenesisContract
	var rights []ledger.CallRight
	for _, name := range append(names, "slicing") {
		contracts = append(contracts, ledger.GenesisContract{Name: name, Source: source})
		rights = append(rights, ledger.CallRight{Contract: name})
	}
	x := startOperators(t, nil, contracts...)
	org := x.org("op-one")
	revocation := ledger.BulkRevocation{Scope: ledger.ScopeOrganisation, Target: org[:]}
	voteFor := func(admin string) {
		enacts(x, ledger.OpOrganisationChange, ledger.OrganisationChange{
			Organisation: org, Admins: []ledger.Admin{x.admin(org, admin)}, AdminM: 1,
		})
	}
	register := func(key string) []byte {
		service := lineOf(x.chain, org, key)
		service.Rights = ledger.RightCall
		service.Calls = rights
		return ledger.EncodeBody(ledger.OpLineKey, service)
	}
	enacts(x, ledger.OpBulkRevocation, revocation)
	x.wantResult(reason.OrganisationState, register("first"), one)
	voteFor("ann")
	x.wantAccepted(register("first"), "ann")
	first := ledger.Sum(x.c.SPKI("first"))
	role := ledger.Appoint{Contract: "apps", Organisation: org, Key: first, Role: "identity"}
	x.wantAccepted(ledger.EncodeBody(ledger.OpAppoint, role), "ann")
	for _, name := range names {
		wantCalls(x, reason.Accepted, "first", bareCall(name, "run"))
	}
	repair := bareCall("endpoints", "run")
	wantCalls(x, reason.Accepted, "first", repair, bareCall("apps", "run"))
	wantCalls(x, reason.OrganisationState, "first", repair, bareCall("slicing", "run"))
	wantCalls(x, reason.ServiceKeyRevoked, serviceOne, repair)

	// The admins can repeat the revocation and go on. The members' revocation stops them.
	x.wantAccepted(ledger.EncodeBody(ledger.OpBulkRevocation, revocation), "ann")
	x.wantAccepted(register("second"), "ann")
	enacts(x, ledger.OpBulkRevocation, revocation)
	x.wantResult(reason.OrganisationState, register("third"), "ann")
	voteFor("bob")
	x.wantAccepted(register("third"), "bob")

	// A later suspension without a revocation allows no repairs, even after another vote on admins.
	setOperatorState(x, ledger.OrgActive)
	setOperatorState(x, ledger.OrgSuspended)
	voteFor("carol")
	wantCalls(x, reason.OrganisationState, "third", repair)
	x.wantResult(reason.OrganisationState, register("fourth"), "carol")
}

func TestSecondThiefCannotFailTheRevocation(t *testing.T) {
	x := startOperators(t, nil)
	org := x.org("op-one")
	from := func(index uint64) ledger.BulkRevocation {
		return ledger.BulkRevocation{Scope: ledger.ScopeOrganisation, Target: org[:], From: index}
	}
	enacts(x, ledger.OpBulkRevocation, from(0))
	setOperatorState(x, ledger.OrgActive)
	theft := x.head.Size()
	x.wantAccepted(ledger.EncodeBody(ledger.OpBulkRevocation, from(1000)), one)
	enacts(x, ledger.OpBulkRevocation, from(theft))
}

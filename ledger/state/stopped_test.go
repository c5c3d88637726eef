package state_test

import (
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/reason"
)

// waysToStop revoke the only certificate of ACME-1 without blocklisting its key.
func waysToStop() []decision {
	return []decision{
		{"admins", func(x *operatorChain) {
			x.wantAccepted(x.change("ACME-1", on(x.identity, ledger.Revoke, 0)), acme)
		}},
		{"quorum", func(x *operatorChain) {
			x.wantAccepted(x.change("ACME-1", on(x.identity, ledger.Revoke, 0)), quorum)
		}},
		{"own key", func(x *operatorChain) {
			x.wantAccepted(x.compromise("ACME-1", on(x.identity, ledger.Revoke, 0)), "device/ACME-1")
		}},
		{"bulk", func(x *operatorChain) {
			x.wantAccepted(revokeLineKey(x.chain, batchLine, 0, withdrawn), acme)
		}},
	}
}

func TestStoppedKeyTakesNoCertificate(t *testing.T) {
	for _, stop := range waysToStop() {
		t.Run(stop.name, func(t *testing.T) {
			x := startRivals(t)
			stop.do(x)
			issuer := x.cas["acme-cells"]
			again := issuer.PublishBy(x.c.Issue(issuer, 99, "ACME-1", dns, "device/ACME-1"))
			expect(t, x.try(again, "device/ACME-1"), reason.KeyStopped)
			expect(t, x.try(again, "device/ACME-1", adminOne), reason.KeyStopped)
			expect(t, x.try(again, "device/ACME-1", one), reason.WrongSigners)
			index := x.wantAccepted(again, acme+" device/ACME-1")
			x.wantStatus(ledger.Good, index)
			x.wantStatus(ledger.Revoked, x.identity)
		})
	}
}

func TestStoppedKeyNeedsTheAdmins(t *testing.T) {
	x := startOperators(t, nil)
	second := x.publish(x.c.Device("ACME-1", dns, 1))
	x.wantAccepted(x.change("ACME-1", on(x.identity, ledger.Revoke, 0)), acme)
	third := x.publish(x.c.Device("ACME-1", dns, 2)) // One certificate is left, so the key is not stopped yet.
	x.wantAccepted(x.change("ACME-1", on(second, ledger.Revoke, 0)), acme)
	x.wantAccepted(x.change("ACME-1", on(third, ledger.Revoke, 0)), acme)

	again := ledgertest.Publish(x.c.Device("ACME-1", dns, 3))
	x.wantResult(reason.KeyStopped, again, batchLine)
	x.wantResult(reason.KeyStopped, again, batchLine+" acme-cells/admin-1")
	x.wantResult(reason.WrongSigners, again, batchLine+" "+quorum)
	x.wantResult(reason.KeyStopped, x.body(x.rekey("ACME-1", "next"), "ACME-1"), batchLine+" device/ACME-1")
	x.wantAccepted(again, batchLine+" "+acme)

	x.wantAccepted(x.change("ACME-1", onKey(ledger.Revoke, 0)), acme)
	x.wantResult(reason.KeyBlocklisted, ledgertest.Publish(x.c.Device("ACME-1", dns, 4)), batchLine+" "+acme)
	x.mustStep(byOwnerAlone(x.rekey("ACME-1", "next")), "ACME-1", acme)
}

func TestStoppedKeyNeedsANewApproval(t *testing.T) {
	x := startOperators(t, nil)
	approval, rekey := x.reworkOf(x.keyRecord("ACME-1"), x.reflashed("new"))
	x.wantAccepted(approve(approval), acme)
	approval.Before = x.wantAccepted(x.change("ACME-1", on(x.identity, ledger.Revoke, 0)), acme)
	x.wantResult(reason.LifecycleChanged, encodeStep(rekey), batchLine)
	x.wantAccepted(approve(approval), acme) // This review has ended just before the revocation.
	x.wantResult(reason.LifecycleChanged, encodeStep(rekey), batchLine)
	approval.Before++
	x.wantAccepted(approve(approval), acme)
	x.wantAccepted(encodeStep(rekey), batchLine)
}

func TestBulkRevocationEndsASuspension(t *testing.T) {
	x := startOperators(t, nil)
	first := x.mustIssue("ACME-1", "a")
	second := x.mustIssue("ACME-1", "b")
	x.wantAccepted(x.change("b", on(second, ledger.Suspend, onHold)), one)
	doubtful := x.publish(x.c.Device("ACME-1", dns, 1))
	x.wantAccepted(x.change("ACME-1", on(doubtful, ledger.Suspend, onHold)), acme)
	resume := x.change("a", on(first, ledger.Resume, offHold))
	x.wantResult(reason.NotAuthorised, resume, serviceOne)
	x.wantResult(reason.IdentitySuspended, resume, one)

	x.wantAccepted(revokeLineKey(x.chain, batchLine, doubtful, withdrawn), acme)
	x.wantResult(reason.NotAuthorised, resume, serviceTwo)
	x.wantAccepted(resume, serviceOne)
	x.wantResult(reason.NotAuthorised, x.change("a", on(first, ledger.Suspend, onHold)), serviceOne)
	x.wantResult(reason.NotAuthorised, x.change("b", on(second, ledger.Resume, offHold)), serviceOne)
	x.wantAccepted(x.change("b", on(second, ledger.Resume, offHold)), one)
	x.expect("good good")
}

func TestOverruledActivationStaysDependent(t *testing.T) {
	x := startRivals(t)
	x.wantAccepted(x.onActivation("ACME-1", ledger.Revoke, ledger.Superseded), one)
	x.mustStep(independentActivation(x.chain, "ACME-1"), "ACME-1", one)
	issued := x.mustIssue("ACME-1", "a")
	issuer := x.cas["acme-cells"]
	second := x.wantAccepted(issuer.PublishBy(x.c.Issue(issuer, 99, "ACME-1", dns, "device/ACME-1")), "device/ACME-1")
	x.wantAccepted(x.change("ACME-1", on(second, ledger.Suspend, onHold)), acme)
	suspend := x.change("a", on(issued, ledger.Suspend, onHold))
	x.wantResult(reason.NotAuthorised, suspend, serviceOne)

	x.wantAccepted(revokeLineKey(x.chain, batchLine, 0, withdrawn), quorum)
	x.wantAccepted(suspend, serviceOne)
	x.wantAccepted(x.change("ACME-1", on(second, ledger.Resume, offHold)), acme)
	x.expect("good")

	x.mustStep(x.rekey("ACME-1", "next"), "ACME-1", "device/ACME-1", acme)
	if x.keyRecord("next").Independent() {
		t.Error("the rekey has restored the independence")
	}
	x.expect("good")
	x.wantAccepted(x.onActivation("next", ledger.Revoke, ledger.Superseded), one)
	x.mustStep(independentActivation(x.chain, "next"), "next", one)
	if !x.keyRecord("next").Independent() {
		t.Error("the quorum's decision has reached a later activation")
	}
}

func TestStoppedDeviceAfterAChangeOfServiceKey(t *testing.T) {
	x := startIndependent(t)
	const next = "op-one/next"
	key := &ledger.LineKey{Owner: x.org("op-one"), SPKI: x.c.SPKI(next), Alg: ledger.AlgEdDSA}
	key.Rights = ledger.RightIssue
	key.Possession, _ = x.c.Signer(next).SignCOSE(ledger.PossessionMessage(key.Owner, key.SPKI))
	x.wantAccepted(ledger.EncodeBody(ledger.OpLineKey, key), one)
	revoke := x.change("a", on(x.mustIssue("ACME-1", "a"), ledger.Revoke, withdrawn))
	x.wantResult(reason.NotAuthorised, revoke, next)

	x.wantAccepted(revokeLineKey(x.chain, batchLine, 0, withdrawn), acme)
	x.wantResult(reason.NotAuthorised, revoke, next) // The activation is still independent.
	x.wantAccepted(revokeLineKey(x.chain, batchLine, 0, withdrawn), quorum)
	x.wantResult(reason.NotAuthorised, revoke, serviceTwo)
	x.wantAccepted(revoke, next)
}

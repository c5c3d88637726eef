package state_test

import (
	"strings"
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

func keepStopped(x *operatorChain) []byte {
	return ledger.EncodeBody(ledger.OpKeepStopped, ledger.KeepStopped{Target: x.keyRecord("ACME-1").ID})
}

// submitOffer submits an operation from an offer that was written when the log had a given size.
func submitOffer(x *operatorChain, before uint64, body []byte, signers string) ledger.Verdict {
	tx := x.c.Tx(x.now, ledgertest.TxOptions{Before: before}, [][]byte{body}, strings.Fields(signers)...)
	return x.block(tx).Results[0].Verdicts[0]
}

func TestLaterRevocationWithdrawsApprovals(t *testing.T) {
	for _, again := range []decision{
		{"admins", func(x *operatorChain) { x.wantAccepted(keepStopped(x), acme) }},
		{"quorum", func(x *operatorChain) { x.wantAccepted(keepStopped(x), quorum) }},
		{"blocklisting", func(x *operatorChain) { x.wantAccepted(x.change("ACME-1", onKey(ledger.Revoke, 0)), acme) }},
		{"bulk", func(x *operatorChain) { x.wantAccepted(revokeLineKey(x.chain, batchLine, 0, withdrawn), acme) }},
	} {
		t.Run(again.name, func(t *testing.T) {
			x := startOperators(t, nil)
			x.wantResult(reason.StateChanged, keepStopped(x), acme)
			before := x.wantAccepted(x.change("ACME-1", on(x.identity, ledger.Revoke, 0)), acme) + 1
			x.wantResult(reason.NotAuthorised, keepStopped(x), batchLine+" "+adminOne)
			approval, rework := x.reworkOf(x.keyRecord("ACME-1"), x.reflashed("new"))
			approval.Before = before
			x.wantAccepted(approve(approval), acme)

			again.do(x)
			x.wantResult(reason.LifecycleChanged, encodeStep(rework), batchLine)
			if again.name != "blocklisting" {
				publication := ledgertest.Publish(x.c.Device("ACME-1", dns, 1))
				expect(t, submitOffer(x, before, publication, batchLine+" "+acme), reason.LifecycleChanged)
			}
			rekey := x.body(byOwnerAlone(x.rekey("ACME-1", "next")), "ACME-1")
			expect(t, submitOffer(x, before, rekey, acme), reason.LifecycleChanged)
			expect(t, submitOffer(x, x.head.Size(), rekey, acme), reason.Accepted)
			x.wantResult(reason.StateChanged, keepStopped(x), acme)
		})
	}
}

func TestListingInAdvance(t *testing.T) {
	x := startRivals(t)
	issuer := x.cas["acme-cells"]
	index := x.wantAccepted(issuer.PublishBy(x.c.Issue(issuer, 99, "ACME-1", dns, "device/ACME-1")), "device/ACME-1")
	caKey := *x.effectsAt(index).Endorser
	revoke := func(why uint64, serial ...byte) []byte {
		a := ledger.AdvanceStatus{
			Owner:  x.org("acme-cells"),
			Action: ledger.Revoke,
			Scope:  ledger.ScopeCertificate,
			Reason: why,
		}
		if serial != nil {
			a.Listing = &ledger.CRLListing{CAKey: caKey, Serial: serial}
		}
		return ledger.EncodeBody(ledger.OpAdvanceStatus, a)
	}
	x.wantResult(reason.CertIDTaken, revoke(withdrawn, 99), acme)
	x.wantAccepted(revoke(ledger.KeyCompromise), acme)
	x.wantResult(reason.AlreadyRevoked, revoke(withdrawn, 100), acme)
	x.wantAccepted(revoke(ledger.KeyCompromise, 100), acme)
	x.wantResult(reason.AlreadyRevoked, revoke(ledger.KeyCompromise, 101), acme)
}

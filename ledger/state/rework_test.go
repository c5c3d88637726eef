package state_test

import (
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// reworkOf returns the approval of a batch of three publications, and the rekey that the first of them makes.
func (x *operatorChain) reworkOf(k *record.Key, publication []byte) (*ledger.Rework, *ledger.Rekey) {
	root, paths := ledger.ReworkTree([]ledger.Hash{ledger.ReworkLeaf(ledger.Sum(publication)), {1}, {2}})
	approval := &ledger.Rework{LineKey: x.c.Signer(batchLine).KeyID(), Root: root, Before: k.LastEvent() + 1}
	p := state.Examine(publication).Args.(*ledger.Publish)
	return approval, &ledger.Rekey{
		Profile: p.Profile, Certificate: p.Certificate, CA: p.CA, Target: k.ID, Previous: k.LastEvent(),
		Evidence: &root, Rework: &ledger.ReworkProof{Batch: approval.Batch(), Path: paths[0]},
	}
}

func (x *operatorChain) reflashed(key string) []byte {
	return ledgertest.Publish(x.c.DeviceKey("ACME-1", dns, "device/"+key, 0))
}

func approve(a *ledger.Rework) []byte { return ledger.EncodeBody(ledger.OpRework, a) }

func revokeBatch(id ledger.BatchID) []byte {
	return ledger.EncodeBody(ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeBatch, Target: id[:], Reason: withdrawn,
	})
}

func TestReworkEndsTheActivation(t *testing.T) {
	x := startOperators(t, nil)
	old := x.keyRecord("ACME-1")
	issued := x.mustIssue("ACME-1", "operator-key")
	approval, rekey := x.reworkOf(old, x.reflashed("new"))
	x.wantResult(reason.ReworkNotApproved, encodeStep(rekey), batchLine+" "+acme)
	for _, signers := range []string{batchLine, "acme-cells/admin-1", one} {
		x.wantResult(reason.NotAuthorised, approve(approval), signers)
	}
	x.wantAccepted(approve(approval), acme)
	x.wantResult(reason.NotAuthorised, encodeStep(rekey), serviceOne)
	index := x.wantAccepted(encodeStep(rekey), batchLine)
	x.wantStatus(ledger.Revoked, x.identity, old.Activation.LogIndex, issued)
	x.wantStatus(ledger.Good, index)
	if k := x.keyRecord("new"); k.Activation != nil || k.HolderID != x.org("op-one") {
		t.Errorf("the new key has the activation %v and the holder %s", k.Activation, k.HolderID)
	}
	x.wantResult(reason.KeySuperseded, encodeStep(rekey), batchLine)
	x.wantAccepted(revokeBatch(approval.Batch()), acme)
	x.wantStatus(ledger.Revoked, index)
	x.wantResult(reason.AlreadyBulkRevoked, approve(approval), acme)
}

// TestReworkWithAStolenLineKey has the line key try to use an approval for more than the admins saw.
func TestReworkWithAStolenLineKey(t *testing.T) {
	for name, c := range map[string]struct {
		mutate func(*operatorChain, *ledger.Rekey)
		want   reason.Code
	}{
		"another key": {func(x *operatorChain, r *ledger.Rekey) {
			r.Certificate = x.c.DeviceKey("ACME-1", dns, "device/thief", 0)
		}, reason.ReworkNotApproved},
		"its own tree": {func(x *operatorChain, r *ledger.Rekey) {
			_, forged := x.reworkOf(x.keyRecord("ACME-1"), x.reflashed("thief"))
			*r = *forged
		}, reason.ReworkNotApproved},
		"another device": {func(x *operatorChain, r *ledger.Rekey) {
			r.Target, r.Previous = x.keyRecord("ACME-0").ID, x.last("ACME-0")
		}, reason.RekeyOfAnotherDevice},
		"a device that changed": {func(x *operatorChain, r *ledger.Rekey) {
			r.Previous = x.mustStep(&ledger.Return{}, "ACME-1", one)
		}, reason.LifecycleChanged},
		"a month later": {func(x *operatorChain, _ *ledger.Rekey) { x.now = x.now.Add(30 * 24 * time.Hour) },
			reason.ReworkNotApproved},
		"a revoked batch": {func(x *operatorChain, r *ledger.Rekey) {
			x.wantAccepted(revokeBatch(r.Rework.Batch), acme)
		}, reason.ReworkNotApproved},
		"a revoked line key": {func(x *operatorChain, _ *ledger.Rekey) {
			x.wantAccepted(revokeLineKey(x.chain, batchLine, 1<<40, withdrawn), acme)
		}, reason.Countersignature},
	} {
		t.Run(name, func(t *testing.T) {
			x := startOperators(t, nil)
			x.publish(x.c.Device("ACME-0", dns, 0))
			approval, rekey := x.reworkOf(x.keyRecord("ACME-1"), x.reflashed("new"))
			approval.Before = 1 << 40 // The approval's own log index still limits it.
			x.wantAccepted(approve(approval), acme)
			c.mutate(x, rekey)
			x.wantResult(c.want, encodeStep(rekey), batchLine)
		})
	}
}

func TestReworkSparesADeviceThatChangedBeforeTheApproval(t *testing.T) {
	x := startOperators(t, nil)
	approval, rekey := x.reworkOf(x.keyRecord("ACME-1"), x.reflashed("new"))
	rekey.Previous = x.mustStep(&ledger.Return{}, "ACME-1", one)
	x.wantAccepted(approve(approval), acme)
	x.wantResult(reason.LifecycleChanged, encodeStep(rekey), batchLine)
}

func TestReworkSparesAnIndependentActivation(t *testing.T) {
	x := startIndependent(t)
	approval, rekey := x.reworkOf(x.keyRecord("ACME-1"), x.reflashed("new"))
	x.wantAccepted(approve(approval), acme)
	x.wantResult(reason.ActivationIndependent, encodeStep(rekey), batchLine+" "+acme)
}

func TestReworkByACAIsUnproven(t *testing.T) {
	x := startRivals(t)
	issuer := x.cas["acme-cells"]
	publication := issuer.PublishBy(x.c.Issue(issuer, 99, "ACME-1", dns, "device/new"))
	approval, rekey := x.reworkOf(x.keyRecord("ACME-1"), publication)
	x.wantAccepted(approve(approval), acme)
	x.wantResult(reason.ReworkUnproven, encodeStep(rekey), batchLine)

	x.mustStep(&ledger.Return{}, "ACME-1", one)
	approval, rekey = x.reworkOf(x.keyRecord("ACME-1"), publication)
	x.wantAccepted(approve(approval), acme)
	x.wantAccepted(encodeStep(rekey), batchLine)
	if k := x.recordOf(victim(), "new"); k == nil || !k.Unproven() || *x.keyRecord("ACME-1").Successor != k.ID {
		t.Fatalf("the new key's record is %+v", k)
	}
	x.unproven(rival(), "new") // The rework reserved nothing.
	k := x.recordOf(victim(), "new")
	x.wantAccepted(encodeStep(&ledger.Transfer{Target: k.ID, Previous: k.LastEvent(), To: x.org("op-one")}),
		acme+" "+serviceOne)
}

func TestUploaderHoldsAnItemBack(t *testing.T) {
	x, m := start(t, 4, plenty, uploaders), &ledger.Manifest{}
	m.Hold(1)
	verdicts := x.block(x.tx(x.slice(m, batchLine, "ACME-1", "ACME-2"), uploader)).Results[0].Verdicts
	expect(t, verdicts[1], reason.HeldBack)
	expect(t, verdicts[2], reason.Accepted)
}

func TestLineKeyCannotAttestItsWayPastARule(t *testing.T) {
	x := startRivals(t)
	x.mustStep(&ledger.Return{}, "ACME-1", one)
	x.decide(x.proposal(1, ruleBody(0, nil, admit(`return "unproven" if c.possession == "not-shown" else True`), "")))
	attested := func(number int64, serial string) []byte {
		issuer := x.cas["acme-cells"]
		p := state.Examine(issuer.PublishBy(x.c.Issue(issuer, number, serial, dns, "device/new"))).
			Args.(*ledger.Publish)
		p.Attested = true
		return ledger.EncodeBody(ledger.OpPublish, p)
	}
	x.wantResult(reason.RuleRefused, attested(98, "ACME-9"), batchLine)
	approval, rekey := x.reworkOf(x.keyRecord("ACME-1"), attested(99, "ACME-1"))
	rekey.Rework.Attested = true
	x.wantAccepted(approve(approval), acme)
	x.wantResult(reason.RuleRefused, encodeStep(rekey), batchLine)
}

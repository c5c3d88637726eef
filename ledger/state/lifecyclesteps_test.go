package state_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/reason"
)

// toKey returns a rekey of ACME-1 to any named key.
func toKey(x *chain, name string) *ledger.Rekey {
	r := x.rekey("ACME-1", "ACME-1b")
	r.Certificate = x.c.DeviceKey("ACME-1", dns, name, 0)
	s := x.c.Signer(name)
	sig, err := s.SignCOSE(ledger.ProofMessage(x.c.Channel, x.org("acme-cells"), r))
	if err != nil {
		x.t.Fatal(err)
	}
	r.Alg, r.Proof = s.Alg(), sig
	return r
}

// TestPossessionProofBinding checks that a proof is valid for only one channel, operation, organisation, key and
// previous event.
func TestPossessionProofBinding(t *testing.T) {
	x := chainWithDevice(t)
	x.mustStep(&ledger.Transfer{To: x.org("op-one")}, "ACME-1", acme, one)
	spki := x.c.SPKI("device/ACME-1")
	fresh := func() *ledger.Activate {
		return &ledger.Activate{Target: ledger.Sum(spki), Previous: x.last("ACME-1"), SPKI: spki}
	}
	signed := func(what string, message []byte) {
		t.Helper()
		c := fresh()
		s := x.c.Signer("device/ACME-1")
		c.Alg = s.Alg()
		var err error
		if c.Proof, err = s.SignCOSE(message); err != nil {
			t.Fatal(err)
		}
		t.Run(what, func(t *testing.T) { x.t = t; expect(t, x.step(c, "ACME-1", one), reason.PossessionProof) })
	}
	c, org := fresh(), x.org("op-one")
	good := ledger.ProofMessage(x.c.Channel, org, c)
	signed("for another channel", ledger.ProofMessage(ledger.Hash{1}, org, c))
	signed("for another organisation", ledger.ProofMessage(x.c.Channel, x.org("op-two"), c))
	signed("for the owner", ledger.ProofMessage(x.c.Channel, x.org("acme-cells"), c))
	signed("for a rekey", ledger.ProofMessage(x.c.Channel, org, &ledger.Rekey{Target: c.Target, Previous: c.Previous}))
	signed("for another previous event",
		ledger.ProofMessage(x.c.Channel, org, &ledger.Activate{Target: c.Target, Previous: c.Previous - 1}))
	signed("for another key",
		ledger.ProofMessage(x.c.Channel, org, &ledger.Activate{Target: ledger.Hash{2}, Previous: c.Previous}))
	signed("one byte less", good[:len(good)-1])
	signed("with the prefix of a transaction", append([]byte("quorate/tx/1"), good...))
	c.Alg, c.Proof = x.c.Prove(c, "ACME-2", org)
	expect(t, x.step(c, "ACME-1", one), reason.PossessionProof)
	c.Alg, c.Proof = x.c.Prove(c, "ACME-1", org)
	c.Alg = ledger.AlgES256
	expect(t, x.step(c, "ACME-1", one), reason.PossessionProof)

	expect(t, x.one(ledger.EncodeBody(ledger.OpRetire, &ledger.Retire{Target: ledger.Hash{9}, Previous: 9}),
		strings.Fields(acme)...), reason.UnknownTarget)

	// A valid proof cannot be replayed after a return and a new transfer.
	c = x.activation("ACME-1", "op-one")
	x.mustStep(c, "ACME-1", one)
	x.mustStep(&ledger.Return{}, "ACME-1", one)
	x.mustStep(&ledger.Transfer{To: org}, "ACME-1", acme, one)
	expect(t, x.step(c, "ACME-1", one), reason.LifecycleChanged)
	c.Previous = x.last("ACME-1")
	expect(t, x.step(c, "ACME-1", one), reason.PossessionProof)

	// The new key of a rekey needs a proof too, because anybody who has seen its certificate can present that.
	r := x.rekey("ACME-1", "ACME-1b")
	r.Alg, r.Proof = x.c.Prove(r, "ACME-1", x.org("acme-cells"))
	expect(t, x.step(r, "ACME-1", "acme-cells/line device/ACME-1"), reason.PossessionProof)
	r.Alg, r.Proof = x.c.Prove(r, "ACME-1b", org)
	expect(t, x.step(r, "ACME-1", "acme-cells/line device/ACME-1"), reason.PossessionProof)
}

// TestConcurrentLifecycleSteps checks that of two steps that follow the same event only one is accepted, in one block
// or in two.
func TestConcurrentLifecycleSteps(t *testing.T) {
	x := chainWithDevice(t)
	at := x.last("ACME-1")
	first := x.body(&ledger.Transfer{To: x.org("op-one"), Previous: at}, "ACME-1")
	second := x.body(&ledger.Transfer{To: x.org("op-two"), Previous: at}, "ACME-1")
	signers := strings.Fields(acme + " " + one + " " + two)
	e := x.block(x.tx([][]byte{first}, signers...), x.tx([][]byte{second}, signers...),
		x.tx([][]byte{first}, signers...))
	for i, want := range []reason.Code{reason.Accepted, reason.LifecycleChanged, reason.LifecycleChanged} {
		expect(t, e.Results[i].Verdicts[0], want)
	}
	expect(t, x.one(second, signers...), reason.LifecycleChanged)
	expect(t, x.one(x.body(&ledger.Retire{Previous: 1 << 60}, "ACME-1"), signers...), reason.LifecycleChanged)
	x.expectAt("ACME-1", "op-one: good")
	// Within a transaction, each step follows the previous one. An atomic transaction rolls all of them back.
	index := x.last("ACME-1")
	back := ledger.EncodeBody(ledger.OpReturn, &ledger.Return{
		Target: ledger.Sum(x.c.SPKI("device/ACME-1")), Previous: index,
	})
	again := ledger.EncodeBody(ledger.OpReturn, &ledger.Return{
		Target: ledger.Sum(x.c.SPKI("device/ACME-1")), Previous: index,
	})
	x.nonce++
	e = x.block(x.c.Tx(x.now, ledgertest.TxOptions{Nonce: x.nonce, Mode: ledger.AllOrNothing},
		[][]byte{back, again}, one))
	for i, want := range []reason.Code{reason.NotApplied, reason.LifecycleChanged} {
		expect(t, e.Results[0].Verdicts[i], want)
	}
	x.expectAt("ACME-1", "op-one: good")
	// A status change is not a lifecycle event, so it does not conflict with a signed step.
	expect(t, x.one(x.change("ACME-1", on(x.keyRecord("ACME-1").Certificates[0].LogIndex, ledger.Suspend, 6)), one),
		reason.Accepted)
	expect(t, x.one(back, one), reason.Accepted)
	x.expectAt("ACME-1", "owner: suspended")
}

// TestAfterRekey checks that the old key can never be used again, and that the new key belongs to the device.
func TestAfterRekey(t *testing.T) {
	x := chainWithDevice(t)
	x.mustStep(&ledger.Transfer{To: x.org("op-one")}, "ACME-1", acme, one)
	activation := x.mustStep(x.activation("ACME-1", "op-one"), "ACME-1", one)
	old := x.keyRecord("ACME-1").Certificates[0].LogIndex
	index := x.mustStep(byOwnerAlone(x.rekey("ACME-1", "ACME-1b")), "ACME-1", acme)
	x.reload()
	x.expectAt("ACME-1", "owner, superseded: revoked")
	x.expectAt("ACME-1b", "op-one: good") // the holder stays, but the new key has no activation
	if x.status(activation) != ledger.Revoked || x.status(index) != ledger.Good || x.status(old) != ledger.Revoked {
		t.Errorf("activation %s, new certificate %s, old certificate %s",
			x.status(activation), x.status(index), x.status(old))
	}
	publish := func(der []byte) ledger.Verdict { return x.one(ledgertest.Publish(der), "acme-cells/line") }
	expect(t, publish(x.c.Device("ACME-1", dns, 0)), reason.AlreadyPublished)
	expect(t, publish(x.c.Device("ACME-1", dns, 1)), reason.KeySuperseded)
	expect(t, publish(x.c.DeviceKey("ACME-1", dns, "device/ACME-1c", 0)), reason.DeviceHasAnotherKey)
	expect(t, publish(x.c.DeviceKey("ACME-1", dns, "device/ACME-1b", 1)), reason.Accepted)
	expect(t, x.step(&ledger.Return{}, "ACME-1", one), reason.KeySuperseded)
	expect(t, x.step(x.activation("ACME-1", "op-one"), "ACME-1", one), reason.KeySuperseded)
	expect(t, x.step(x.rekey("ACME-1b", "ACME-1"), "ACME-1b", "acme-cells/line device/ACME-1b"),
		reason.KeyPublishedBefore)
	// A superseded key can still be reported as compromised. That does not affect the new key.
	expect(t, x.one(x.change("ACME-1", on(old, ledger.Revoke, 4)), strings.Fields(acme)...), reason.AlreadyRevoked)
	expect(t, x.one(x.change("ACME-1", on(old, ledger.Suspend, 6)), one), reason.NotAuthorised)
	expect(t, x.one(x.change("ACME-1", on(old, ledger.Revoke, 1)), strings.Fields(acme)...), reason.Accepted)
	x.expectAt("ACME-1b", "op-one: good good")
	// The operator activates the device again with the new key.
	x.mustStep(x.activation("ACME-1b", "op-one"), "ACME-1b", one)
	// A publication cannot give a retired device a new key either.
	x.mustStep(&ledger.Retire{}, "ACME-1b", acme, one)
	expect(t, publish(x.c.DeviceKey("ACME-1", dns, "device/ACME-1b", 2)), reason.DeviceRetired)
	expect(t, publish(x.c.DeviceKey("ACME-1", dns, "device/ACME-1d", 0)), reason.DeviceRetired)
	expect(t, x.one(x.change("ACME-1b", onKey(ledger.Revoke, 1)), strings.Fields(acme)...), reason.Accepted)
}

// TestRekeyKeepsInstanceID checks that a network function keeps its instance id and bound name, and that no other
// function can take them by a rekey.
func TestRekeyKeepsInstanceID(t *testing.T) {
	x := start(t, 1, plenty, granted)
	old, next := newKey(t), newKey(t)
	first := x.function(old, dns, amf1, "amf1."+dns)
	leaf := x.one(publishAs("nf", first), "acme-cells/line")
	expect(t, leaf, reason.Accepted)
	cert, err := profile.Parse(first)
	if err != nil {
		t.Fatal(err)
	}
	rekey := func(der []byte) ledger.Verdict {
		r := byOwnerAlone(&ledger.Rekey{
			Profile: uint64(profile.NF), Certificate: der, Target: ledger.Sum(cert.SPKI), Previous: leaf.LogIndex,
		})
		spki, err := ca.SPKI(next.Public())
		if err != nil {
			t.Fatal(err)
		}
		s, err := ledger.NewSigner(next, spki)
		if err != nil {
			t.Fatal(err)
		}
		r.Alg = s.Alg()
		if r.Proof, err = s.SignCOSE(ledger.ProofMessage(x.c.Channel, x.org("acme-cells"), r)); err != nil {
			t.Fatal(err)
		}
		return x.one(ledger.EncodeBody(ledger.OpRekey, r), strings.Fields(acme)...)
	}
	expect(t, rekey(x.function(next, dns, smf1, "amf1."+dns)), reason.RekeyOfAnotherDevice)
	expect(t, rekey(x.function(next, dns, amf1, "other."+dns)), reason.InstanceHasAnotherName)
	expect(t, rekey(x.function(next, dns, amf1, "more."+dns, "amf1."+dns)), reason.Accepted)
	x.reload()
	expect(t, x.one(publishAs("nf", x.function(next, dns, amf1, "amf1."+dns)), "acme-cells/line"), reason.Accepted)
	expect(t, x.one(publishAs("nf", x.function(old, dns, amf1, "amf1."+dns)), "acme-cells/line"), reason.KeySuperseded)
}

// TestOrderOfLifecycleChecks checks that the first fault decides the verdict. The order is the device, the signers, the
// step itself, the certificate, the quota, the certificate's signature and the proof.
func TestOrderOfLifecycleChecks(t *testing.T) {
	x := start(t, 1, ledgertest.Quotas{Day: 1, Total: 9}, operators)
	x.publish(x.c.Device("ACME-1", dns, 0))
	bad := func(change func(*ledger.Rekey)) *ledger.Rekey {
		r := x.rekey("ACME-1", "ACME-1b")
		r.Proof = make([]byte, 64)
		change(r)
		return r
	}
	const self = "acme-cells/line device/ACME-1"
	for _, tc := range []struct {
		name    string
		step    ledger.LifecycleStep
		signers string
		want    reason.Code
	}{
		{"previous event before signers", &ledger.Transfer{To: ledger.OrgID{1}, Previous: 1}, "acme-cells/line",
			reason.LifecycleChanged},
		{"signers before the step", &ledger.Transfer{To: x.org("acme-cells")}, reseller, reason.NotTheHolder},
		{"holder before recipient", &ledger.Transfer{To: x.org("op-one")}, reseller, reason.NotTheHolder},
		{"recipient's id before signers", &ledger.Transfer{To: ledger.OrgID{1}}, reseller, reason.UnknownOrganisation},
		{"evidence before the certificate", bad(func(r *ledger.Rekey) { r.SPKI, r.Certificate = nil, []byte{0x30, 0} }),
			acme, reason.EvidenceMissing},
		{"endorser before the certificate", bad(func(r *ledger.Rekey) { r.Certificate = []byte{0x30, 0} }),
			"device/ACME-1", reason.NotAPublisher},
		{"known key before names",
			bad(func(r *ledger.Rekey) { r.Certificate = x.c.DeviceKey("ACME-9", other, "device/ACME-1", 0) }), self,
			reason.KeyPublishedBefore},
		{"device before names",
			bad(func(r *ledger.Rekey) { r.Certificate = x.c.DeviceKey("ACME-9", other, "device/ACME-1b", 0) }), self,
			reason.RekeyOfAnotherDevice},
		{"names before quota",
			bad(func(r *ledger.Rekey) { r.Certificate = x.c.DeviceKey("ACME-1", other, "device/ACME-1b", 0) }), self,
			reason.NameNotOwned},
		{"quota before signature", bad(func(r *ledger.Rekey) { r.Certificate = withBadSignature(r.Certificate) }), self,
			reason.QuotaDay},
	} {
		t.Run(tc.name, func(t *testing.T) { x.t = t; expect(t, x.step(tc.step, "ACME-1", tc.signers), tc.want) })
	}
	x.now = x.now.Add(48 * time.Hour)
	expect(t, x.step(bad(func(r *ledger.Rekey) { r.Certificate = withBadSignature(r.Certificate) }), "ACME-1", self),
		reason.SelfSignature)
	expect(t, x.step(bad(func(*ledger.Rekey) {}), "ACME-1", self), reason.PossessionProof)
	// A rekey counts against the line key's quota and its owner's.
	expect(t, x.step(x.rekey("ACME-1", "ACME-1b"), "ACME-1", self), reason.Accepted)
	expect(t, x.one(ledgertest.Publish(x.c.Device("ACME-5", dns, 0)), "acme-cells/line"), reason.QuotaDay)
}

// TestActivationAfterOtherChanges checks how status changes, transfers and rekeys affect an activation.
func TestActivationAfterOtherChanges(t *testing.T) {
	used := func(t *testing.T) (*chain, uint64) {
		x := start(t, 4, plenty, operators)
		x.publish(x.c.Device("ACME-1", dns, 0))
		x.mustStep(&ledger.Transfer{To: x.org("op-one")}, "ACME-1", acme, one)
		return x, x.mustStep(x.activation("ACME-1", "op-one"), "ACME-1", one)
	}
	custody := func(a ledger.Action, why uint64) ledger.StatusChange {
		return ledger.StatusChange{Action: a, Scope: ledger.ScopeCustody, Reason: why}
	}
	t.Run("nobody's", func(t *testing.T) {
		x := chainWithDevice(t)
		expect(t, x.one(x.change("ACME-1", custody(ledger.Revoke, 5)), strings.Fields(acme)...), reason.NotActivated)
	})
	t.Run("suspended, resumed, revoked", func(t *testing.T) {
		x, activation := used(t)
		v := x.one(x.change("ACME-1", custody(ledger.Suspend, 6)), one)
		expect(t, v, reason.Accepted)
		x.expectAt("ACME-1", "op-one, in use suspended: good")
		stale := custody(ledger.Resume, 8)
		stale.Previous = &activation
		expect(t, x.one(x.change("ACME-1", stale), one), reason.StateChanged)
		stale.Previous = &v.LogIndex
		expect(t, x.one(x.change("ACME-1", stale), one), reason.Accepted)
		x.expectAt("ACME-1", "op-one, in use good: good")
		expect(t, x.one(x.change("ACME-1", custody(ledger.Suspend, 6)), strings.Fields(quorum)...), reason.Accepted)
		expect(t, x.one(x.change("ACME-1", custody(ledger.Resume, 8)), one), reason.HigherAuthority)
		expect(t, x.one(x.change("ACME-1", custody(ledger.Revoke, 5)), one), reason.HigherAuthority)
		expect(t, x.one(x.change("ACME-1", custody(ledger.Resume, 8)), strings.Fields(quorum)...), reason.Accepted)
		expect(t, x.one(x.change("ACME-1", custody(ledger.Revoke, 5)), one), reason.Accepted)
		x.expectAt("ACME-1", "op-one, in use revoked: good")
		expect(t, x.one(x.change("ACME-1", custody(ledger.Revoke, 5)), one), reason.AlreadyRevoked)
		x.mustStep(x.activation("ACME-1", "op-one"), "ACME-1", one)
		x.expectAt("ACME-1", "op-one, in use good: good")
	})
	t.Run("the owner resumes a former holder's suspension", func(t *testing.T) {
		x, _ := used(t)
		index := x.keyRecord("ACME-1").Certificates[0].LogIndex
		expect(t, x.one(x.change("ACME-1", on(index, ledger.Suspend, 6)), one), reason.Accepted)
		x.mustStep(&ledger.Return{}, "ACME-1", one)
		expect(t, x.one(x.change("ACME-1", on(index, ledger.Resume, 8)), one), reason.NotAuthorised)
		expect(t, x.one(x.change("ACME-1", on(index, ledger.Resume, 8)), strings.Fields(acme)...), reason.Accepted)
		expect(t, x.one(x.change("ACME-1", custody(ledger.Revoke, 5)), one), reason.NotActivated)
	})
	t.Run("the certificate revoked", func(t *testing.T) {
		x, _ := used(t)
		expect(t, x.one(x.change("ACME-1", on(x.keyRecord("ACME-1").Certificates[0].LogIndex, ledger.Revoke, 9)),
			strings.Fields(acme)...), reason.Accepted)
		x.expectAt("ACME-1", "op-one, in use good: revoked")
	})
	for why, signers := range map[uint64]string{1: "device/ACME-1", 5: acme} {
		t.Run(fmt.Sprintf("the key blocklisted for %d", why), func(t *testing.T) {
			x, _ := used(t)
			c := onKey(ledger.Revoke, why)
			c.SPKI = x.c.SPKI("device/ACME-1")
			expect(t, x.one(x.change("ACME-1", c), strings.Fields(signers)...), reason.Accepted)
			x.expectAt("ACME-1", "op-one, in use revoked: revoked")
		})
	}
	for _, c := range []struct {
		suspended bool // a quorum suspended the activation first
		by        string
		want      reason.Code
	}{
		{false, acme, reason.Accepted},
		{false, "device/ACME-1", reason.Accepted},
		{true, acme, reason.HigherAuthority},
		{true, "device/ACME-1", reason.HigherAuthority},
		{false, quorum, reason.Accepted},
		{true, quorum, reason.HigherAuthority},
	} {
		t.Run(fmt.Sprintf("a lost key blocklisted by %s and rekeyed, suspended %v", c.by, c.suspended),
			func(t *testing.T) {
				x, _ := used(t)
				if c.suspended {
					expect(t, x.one(x.change("ACME-1", custody(ledger.Suspend, 6)), strings.Fields(quorum)...),
						reason.Accepted)
				}
				lost := onKey(ledger.Revoke, 1)
				lost.SPKI = x.c.SPKI("device/ACME-1")
				expect(t, x.one(x.change("ACME-1", lost), strings.Fields(c.by)...), reason.Accepted)
				x.mustStep(byOwnerAlone(x.rekey("ACME-1", "ACME-1b")), "ACME-1", acme)
				x.reload()
				if got := x.step(x.activation("ACME-1b", "op-one"), "ACME-1b", one); got.Code != c.want {
					t.Errorf("the operator activates it again: %s, want %s", got.Code, c.want)
				}
				// Returning the device and receiving it again does not help.
				x.mustStep(&ledger.Return{}, "ACME-1b", one)
				x.mustStep(&ledger.Transfer{To: x.org("op-one")}, "ACME-1b", acme, one)
				expect(t, x.step(x.activation("ACME-1b", "op-one"), "ACME-1b", one), c.want)
			})
	}
	t.Run("rekeyed by the owner after the quorum revoked the activation", func(t *testing.T) {
		x, _ := used(t)
		expect(t, x.one(x.change("ACME-1", custody(ledger.Revoke, 9)), strings.Fields(quorum)...), reason.Accepted)
		x.mustStep(byOwnerAlone(x.rekey("ACME-1", "ACME-1b")), "ACME-1", acme)
		expect(t, x.step(x.activation("ACME-1b", "op-one"), "ACME-1b", one), reason.HigherAuthority)
		// A new holder can activate the device.
		x.mustStep(&ledger.Transfer{To: x.org("op-two")}, "ACME-1b", one, two)
		x.mustStep(x.activation("ACME-1b", "op-two"), "ACME-1b", two)
	})
}

// TestActivationAfterQuorumRevocation checks that an operator cannot activate a device again after a quorum revoked its
// activation.
func TestActivationAfterQuorumRevocation(t *testing.T) {
	x := start(t, 4, plenty, operators)
	x.publish(x.c.Device("ACME-1", dns, 0))
	x.mustStep(&ledger.Transfer{To: x.org("op-one")}, "ACME-1", acme, one)
	x.mustStep(x.activation("ACME-1", "op-one"), "ACME-1", one)
	revoke := ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeCustody, SPKI: x.c.SPKI("device/ACME-1"), Reason: 9,
	}
	expect(t, x.one(x.change("ACME-1", revoke), strings.Fields(quorum)...), reason.Accepted)
	expect(t, x.step(x.activation("ACME-1", "op-one"), "ACME-1", one), reason.HigherAuthority)
}

package state_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/reason"
)

func independentActivation(x *chain, key string) *ledger.Activate {
	c := x.attested(key)
	c.Independent = true
	return c
}

// startIndependent is like startOperators, but the activation is independent and has one operator certificate.
func startIndependent(t *testing.T) *operatorChain {
	x := startOperators(t, nil)
	x.wantAccepted(x.onActivation("ACME-1", ledger.Revoke, ledger.Superseded), one)
	x.mustStep(independentActivation(x.chain, "ACME-1"), "ACME-1", one)
	x.mustIssue("ACME-1", "ACME-1")
	return x
}

type decision struct {
	name string
	do   func(x *operatorChain)
}

// vendorDecisions are the ways in which a vendor ends the operator certificates of an ordinary activation.
func vendorDecisions() []decision {
	change := func(c func(*operatorChain) ledger.StatusChange, signers string) func(*operatorChain) {
		return func(x *operatorChain) { x.wantAccepted(x.change("ACME-1", c(x)), signers) }
	}
	suspend := func(x *operatorChain) ledger.StatusChange { return on(x.identity, ledger.Suspend, onHold) }
	return []decision{
		{"revoked",
			change(func(x *operatorChain) ledger.StatusChange { return on(x.identity, ledger.Revoke, 0) }, acme)},
		{"blocklisted",
			change(func(*operatorChain) ledger.StatusChange { return onKey(ledger.Revoke, ledger.KeyCompromise) },
				acme)},
		{"suspended", change(suspend, acme)},
		{"suspended by the line key", change(suspend, "acme-cells/line")},
		{"line key bulk-revoked", func(x *operatorChain) {
			x.wantAccepted(revokeLineKey(x.chain, "acme-cells/line", 0, ledger.Superseded), acme)
		}},
		{"vendor bulk-revoked", func(x *operatorChain) {
			x.wantAccepted(revokeOrganisation(x.chain, "acme-cells", 0, ledger.Cessation), acme)
		}},
	}
}

// TestIndependentActivationEnds checks that each party that can end an independent activation can still do so after
// each decision of the vendor.
func TestIndependentActivationEnds(t *testing.T) {
	testtier.Slow(t)
	for _, vendor := range vendorDecisions() {
		for _, end := range []decision{
			{"holder", func(x *operatorChain) { x.wantAccepted(x.onActivation("ACME-1", ledger.Revoke, 0), one) }},
			{"return", func(x *operatorChain) { x.mustStep(&ledger.Return{}, "ACME-1", one) }},
			{"quorum by certificate", func(x *operatorChain) {
				x.wantAccepted(x.change("ACME-1", on(x.identity, ledger.Revoke, 0)), quorum)
			}},
			{"quorum by key", func(x *operatorChain) {
				x.wantAccepted(x.change("ACME-1", onKey(ledger.Revoke, 0)), quorum)
			}},
			{"own key", func(x *operatorChain) {
				x.wantAccepted(x.compromise("ACME-1", onKey(ledger.Revoke, ledger.KeyCompromise)), "device/ACME-1")
			}},
		} {
			t.Run(vendor.name+", then "+end.name, func(t *testing.T) {
				x := startIndependent(t)
				vendor.do(x)
				x.mustIssue("ACME-1", "new")
				x.expect("good good")
				x.wantResult(reason.ActivationIndependent, x.body(byOwnerAlone(x.rekey("ACME-1", "next")), "ACME-1"),
					acme)
				end.do(x)
				x.expect("revoked revoked")
				if v := x.one(x.request("op-one", "ACME-1", "newer", nil), serviceOne); v.Code.OK() {
					t.Error("the device got another certificate")
				}
			})
		}
	}
}

func TestIndependentActivation(t *testing.T) {
	revoke := func(x *operatorChain, signers string) {
		x.wantAccepted(x.change("ACME-1", on(x.identity, ledger.Revoke, 0)), signers)
	}
	cut := func(x *operatorChain, from uint64, signers string) {
		x.wantAccepted(revokeLineKey(x.chain, "acme-cells/line", from, ledger.Superseded), signers)
	}
	for _, c := range []struct {
		name string
		do   func(x *operatorChain)
		want string
		next reason.Code // the result of requesting another certificate for the device
	}{
		{"the service key adopts only a revocation", func(x *operatorChain) {
			adopt := x.onActivation("ACME-1", ledger.Revoke, ledger.PrivilegeWithdrawn)
			x.wantResult(reason.NotAuthorised, adopt, serviceOne)
			x.wantAccepted(x.change("ACME-1", onKey(ledger.Suspend, onHold)), acme)
			x.wantResult(reason.NotAuthorised, adopt, serviceOne)
			revoke(x, acme)
			for _, other := range []string{serviceTwo, "acme-cells/line", acme} {
				x.wantResult(reason.NotAuthorised, adopt, other)
			}
			x.wantResult(reason.NotAuthorised, x.onActivation("ACME-1", ledger.Suspend, onHold), serviceOne)
			x.wantAccepted(adopt, serviceOne)
			x.wantResult(reason.NoValidCertificate, x.body(independentActivation(x.chain, "ACME-1"), "ACME-1"), one)
		}, "revoked", reason.NoValidCertificate},
		{"a quorum suspends a revoked identity", func(x *operatorChain) {
			revoke(x, acme)
			x.wantAccepted(x.change("ACME-1", onKey(ledger.Suspend, onHold)), quorum)
			x.expect("suspended")
			x.wantAccepted(x.change("ACME-1", onKey(ledger.Resume, offHold)), quorum)
		}, "good", reason.Accepted},
		{"the vendor cannot lift the holder's suspension", func(x *operatorChain) {
			x.wantAccepted(x.change("ACME-1", on(x.identity, ledger.Suspend, onHold)), one)
			x.wantAccepted(x.change("ACME-1", on(x.identity, ledger.Resume, offHold)), acme)
		}, "suspended", reason.ActivationSuspended},
		{"the device revokes one of two certificates", func(x *operatorChain) {
			x.publish(x.c.Device("ACME-1", dns, 1))
			x.wantAccepted(x.compromise("ACME-1", on(x.identity, ledger.Revoke, ledger.Superseded)), "device/ACME-1")
		}, "good", reason.Accepted},
		{"a quorum repeats the vendor's bulk revocation", func(x *operatorChain) {
			cut(x, 0, acme)
			cut(x, 0, quorum)
			x.wantResult(reason.AlreadyBulkRevoked, revokeLineKey(x.chain, "acme-cells/line", 0, ledger.Superseded),
				quorum)
		}, "good", reason.NoValidCertificate}, // The service revokes it, as after any bulk revocation.
		{"a quorum bulk-revokes a certificate that the vendor added", func(x *operatorChain) {
			cut(x, x.publish(x.c.Device("ACME-1", dns, 1)), quorum)
			revoke(x, acme)
		}, "good", reason.Accepted},
		{"the holder agrees to the vendor's rekey", func(x *operatorChain) {
			x.mustStep(byOwnerAlone(x.rekey("ACME-1", "next")), "ACME-1", acme, one)
			x.wantResult(reason.NotActivated, x.request("op-one", "next", "next", nil), serviceOne)
		}, "revoked", reason.KeySuperseded},
		{"the device's own rekey keeps the independence", func(x *operatorChain) {
			x.mustIssue("ACME-1", "new")
			x.mustStep(x.rekey("ACME-1", "next"), "ACME-1", "device/ACME-1 acme-cells/line")
			x.wantAccepted(x.change("next", onKey(ledger.Revoke, 0)), acme)
		}, "revoked good", reason.KeySuperseded},
		{"the next holder chooses again", func(x *operatorChain) {
			x.mustStep(&ledger.Transfer{To: x.org("op-two")}, "ACME-1", one, serviceTwo)
			x.mustStep(x.attested("ACME-1"), "ACME-1", serviceTwo)
			x.issued = append(x.issued, x.wantAccepted(x.request("op-two", "ACME-1", "new", nil), serviceTwo))
			revoke(x, acme)
		}, "revoked revoked", reason.NotTheHolder},
		{"an operator activates a device that it never bought", func(x *operatorChain) {
			x.publish(x.c.Device("ACME-2", dns, 0))
			for _, signers := range []string{one, serviceOne} {
				x.wantResult(reason.NotTheHolder, x.body(independentActivation(x.chain, "ACME-2"), "ACME-2"), signers)
			}
		}, "good", reason.Accepted},
	} {
		t.Run(c.name, func(t *testing.T) {
			x := startIndependent(t)
			c.do(x)
			x.expect(c.want)
			x.wantResult(c.next, x.request("op-one", "ACME-1", "newer", nil), serviceOne)
		})
	}
}

// TestOwnerIsNotIndependent checks that an operator that also owns the device cannot activate it independently.
func TestOwnerIsNotIndependent(t *testing.T) {
	x := start(t, 4, plenty, func(f *ledger.GenesisConfig) {
		for i := range f.Organisations {
			f.Organisations[i].Roles |= ledger.RoleOperator
		}
	})
	x.publish(x.c.Device("ACME-1", dns, 0))
	x.mustStep(independentActivation(x, "ACME-1"), "ACME-1", acme)
	if x.keyRecord("ACME-1").Independent() {
		t.Error("the activation is independent")
	}
}

// TestVendorCannotTakeIndependentKey checks that a vendor cannot stop renewals by publishing the public key of an
// operator certificate as another device.
func TestVendorCannotTakeIndependentKey(t *testing.T) {
	x := startRivals(t)
	x.wantAccepted(x.onActivation("ACME-1", ledger.Revoke, ledger.Superseded), one)
	x.mustStep(independentActivation(x.chain, "ACME-1"), "ACME-1", one)
	x.mustIssue("ACME-1", "7")
	x.unproven(victim(), "7")
	x.mustIssue("ACME-1", "7")
}

// TestIndependentHistories compares random histories with a model. In the model, the vendor changes nothing, and every
// accepted decision of another party applies to all operator certificates.
func TestIndependentHistories(t *testing.T) {
	testtier.Slow(t)
	parties := []string{acme, acme, acme, "acme-cells/line", one, serviceOne, quorum, "device/ACME-1"}
	reasons := map[ledger.Action][]uint64{
		ledger.Revoke:  {0, ledger.KeyCompromise},
		ledger.Suspend: {onHold, onHold},
		ledger.Resume:  {offHold, offHold},
	}
	outlived, ended := 0, map[string]int{}
	for seed := range uint64(40) {
		x, rng, want := startIndependent(t), rand.New(rand.NewPCG(seed, 3)), ledger.Good
		for i := 0; i < 25 && want != ledger.Revoked; i++ {
			who := parties[rng.IntN(len(parties))]
			action := []ledger.Action{ledger.Revoke, ledger.Suspend, ledger.Resume, ledger.Resume}[rng.IntN(4)]
			why := reasons[action][rng.IntN(2)]
			body := [][]byte{
				x.compromise("ACME-1", on(x.identity, action, why)),
				x.compromise("ACME-1", onKey(action, why)),
				x.onActivation("ACME-1", action, why),
				revokeLineKey(x.chain, "acme-cells/line", 0, 0),
				x.body(byOwnerAlone(x.rekey("ACME-1", "next")), "ACME-1"),
				ledgertest.Publish(x.c.Device("ACME-2", dns, i)),
			}
			vendor := strings.HasPrefix(who, "acme-cells")
			if !vendor {
				body = body[:3]
			}
			if v := x.try(body[rng.IntN(len(body))], strings.Fields(who)...); v.Code == reason.Accepted && !vendor {
				if want = action.Status(); want == ledger.Revoked {
					ended[who]++
				}
			}
			v := x.one(x.request("op-one", "ACME-1", fmt.Sprint("key-", i), nil), serviceOne)
			if v.Code.OK() != (want == ledger.Good) {
				t.Fatalf("seed %d, step %d: the activation should be %s, and a new certificate gets %s",
					seed, i, want, v.Code)
			} else if v.Code.OK() {
				x.issued = append(x.issued[max(0, len(x.issued)-3):], v.LogIndex)
			}
			if x.expect(strings.Join(slices.Repeat([]string{want.String()}, len(x.issued)), " ")); t.Failed() {
				t.Fatalf("seed %d, step %d", seed, i)
			}
			if want == ledger.Good && x.status(x.identity) == ledger.Revoked {
				outlived++
			}
		}
	}
	if outlived == 0 || len(ended) != 4 {
		t.Errorf("the histories cover too little: %d steps after the vendor's revocation, ended by %v", outlived, ended)
	}
}

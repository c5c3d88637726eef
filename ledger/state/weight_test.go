package state_test

import (
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// issuerChecks counts the signatures of CAs that execution verifies.
type issuerChecks struct {
	state.Facts
	count uint64
}

func (f *issuerChecks) Issued(spki []byte, cert *profile.Certificate) bool {
	f.count++
	return f.Facts.Issued(spki, cert)
}

// costlyCA registers a P-521 CA of acme-cells. It returns the bodies that publish a certificate of that CA for ACME-1,
// with a valid and with a wrong signature.
func costlyCA(x *chain) (valid, forged []byte) {
	key := testkit.Must(ca.GenerateKey(profile.P521, rand.Reader))
	root := testkit.Must(x509.ParseCertificate(x.caOf("costly", 1, nil)))
	root.PublicKey, root.SignatureAlgorithm = key.Public(), x509.ECDSAWithSHA512
	der := testkit.Must(x509.CreateCertificate(rand.Reader, root, root, key.Public(), key))
	orgs, namespaces := x.ids()
	a := ledger.CA{Owner: orgs["acme-cells"], Certificate: der, Alg: profile.NativeSignature,
		Namespaces: []ledger.OrgID{namespaces["ACME-"], namespaces[dns]}}
	a.Possession = testkit.Must(profile.ECDSAWithSHA512.Sign(key, ledger.CAMessage(a.Owner, der)))
	expect(x.t, x.one(caBody(a), acmeAdmins...), reason.Accepted)

	device := x.c.Key("device/ACME-1").Public()
	cert := testkit.Must(x509.CreateCertificate(rand.Reader, deviceCert("ACME-1", dns), root, device, key))
	valid = byCA(cert, der)
	cert[len(cert)-1]++
	return valid, byCA(cert, der)
}

// declaring returns a transaction that declares the given weight.
func declaring(x *chain, weight uint64, bodies [][]byte, signers ...string) []byte {
	x.nonce++
	return x.c.Tx(x.now, ledgertest.TxOptions{Nonce: x.nonce, Weight: weight}, bodies, signers...)
}

// TestCostlySignaturesCannotStallABlock lets a vendor send hundreds of wrong signatures of its P-521 CA.
func TestCostlySignaturesCannotStallABlock(t *testing.T) {
	x := start(t, 1, plenty, nil)
	_, forged := costlyCA(x)
	bodies, line := slices.Repeat([][]byte{forged}, 700), "acme-cells/line"
	_, err := ledger.SignTx(ledger.Tx{Channel: x.c.Channel}, bodies, ledger.ForLedger, x.c.Signer(line))
	if code, _ := reason.CodeOf(err); code != reason.TooLarge {
		t.Errorf("declaring the true weight: %v", err)
	}
	full := func() []byte { return declaring(x, ledger.MaxWeight, bodies[:1], line) }
	_, _, err = x.c.Block(x.head.Channel(), x.now, 1, full(), full())
	if code, _ := reason.CodeOf(err); code != reason.TooLarge {
		t.Errorf("a block of two transactions at the limit: %v", err)
	}

	counted, parent := &issuerChecks{Facts: facts}, x.head
	e := testkit.Must(state.Execute(parent, x.next(declaring(x, ledger.MaxWeight, bodies, line)), counted))
	paid := ledger.MaxWeight / profile.P521.Algorithm().Cost
	if counted.count != paid {
		t.Errorf("execution verified %d signatures, want %d", counted.count, paid)
	}
	for i, v := range e.Results[0].Verdicts {
		want := reason.IssuerSignature
		if uint64(i) >= paid {
			want = reason.WeightExceeded
		}
		expect(t, v, want)
	}
	for _, known := range [][]byte{nil, forged} {
		_, found, err := state.Revalidate(parent, e.Entries, facts, func(ledger.Hash) []byte { return known })
		if err != nil || len(found.Differs) > 0 {
			t.Errorf("an auditor disagrees: %+v, %v", found, err)
		}
	}
}

func TestDeclaredWeightIsCharged(t *testing.T) {
	charge := func(weight uint64) uint64 {
		x := start(t, 1, plenty, nil)
		x.block(declaring(x, weight, [][]byte{ledgertest.Publish(x.c.Device("OTHER-1", dns, 0))}, "acme-cells/line"))
		_, _, _, used := x.lineAccount()
		return used
	}
	if light, heavy := charge(300), charge(1000); heavy-light != 700*64 {
		t.Errorf("a refused operation costs %d bytes with a weight of 300, and %d with 1000", light, heavy)
	}
}

// TestUndeclaredSignaturesAuthenticateNothing covers the signatures that are verified before the first operation.
func TestUndeclaredSignaturesAuthenticateNothing(t *testing.T) {
	x := start(t, 1, plenty, nil)
	valid, _ := costlyCA(x)
	manifest := ledger.Manifest{LineKey: x.c.Signer("acme-cells/line").KeyID(), Alg: ledger.AlgES384,
		Signature: make([]byte, 96)}
	for signer, body := range map[string][]byte{
		"device/ACME-1":   valid,
		"acme-cells/line": ledger.EncodeBody(ledger.OpBatch, manifest),
	} {
		counted := &issuerChecks{Facts: facts}
		b := x.next(declaring(x, ledger.Weight(body)-1, [][]byte{body}, signer))
		e := testkit.Must(state.Execute(x.head, b, counted))
		if len(e.Refused) != 1 || e.Refused[0].Why.Code != reason.WeightExceeded || counted.count > 0 {
			t.Errorf("%s: refused %v after %d verifications", signer, e.Refused, counted.count)
		}
	}
	expect(t, x.try(valid, "device/ACME-1"), reason.Accepted)
}

// TestAuditorAcceptsARefusalThatNeedsUnknownBodies gives the auditor only the body that exceeded the weight.
func TestAuditorAcceptsARefusalThatNeedsUnknownBodies(t *testing.T) {
	x := start(t, 1, plenty, nil)
	var bodies [][]byte
	for i, prefix := range []string{"ACME-", "OTHER-", "ACME-"} {
		bodies = append(bodies, ledgertest.Publish(x.c.Device(fmt.Sprint(prefix, i), dns, 0)))
	}
	e := testkit.Must(state.Execute(x.head, x.next(declaring(x, 2, bodies, "acme-cells/line")), facts))
	expect(t, e.Results[0].Verdicts[0], reason.Accepted)
	expect(t, e.Results[0].Verdicts[2], reason.WeightExceeded)
	known := map[ledger.Hash][]byte{ledger.Sum(bodies[2]): bodies[2]}
	_, found, err := state.Revalidate(x.head, e.Entries, facts, func(h ledger.Hash) []byte { return known[h] })
	if err != nil || len(found.Differs) > 0 || found.Taken[reason.WeightExceeded] != 1 {
		t.Errorf("the auditor found %+v, %v", found, err)
	}
}

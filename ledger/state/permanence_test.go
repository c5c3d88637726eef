package state_test

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"math/big"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/reason"
)

var owner = []string{"acme-cells/admin-1", "acme-cells/admin-2"}

// withSerialNumber returns a device's certificate with the given serial number.
func withSerialNumber(t *testing.T, x *chain, device string, number int64, until time.Time) []byte {
	t.Helper()
	key := x.c.Key("device/" + device)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(number),
		KeyUsage:     x509.KeyUsageDigitalSignature,
		NotBefore:    ledgertest.Start,
		NotAfter:     until,
		Subject: pkix.Name{
			ExtraNames: []pkix.AttributeTypeAndValue{{Type: asn1.ObjectIdentifier{2, 5, 4, 5}, Value: device}},
		},
		DNSNames: []string{"x." + dns},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return der
}

// TestRevokedIsNotRevived checks that a revoked certificate's CertID cannot be reused, because OCSP would then report
// the new certificate's status.
func TestRevokedIsNotRevived(t *testing.T) {
	x := start(t, 1, plenty, nil)
	year := ledgertest.Start.AddDate(1, 0, 0)
	index := x.publish(withSerialNumber(t, x, "ACME-1", 5, year))
	expect(t, x.one(x.change("ACME-1", on(index, ledger.Revoke, ledger.PrivilegeWithdrawn)), owner...), reason.Accepted)
	countersigned := append([]string{"acme-cells/line"}, owner...)
	expect(t, x.one(ledgertest.Publish(withSerialNumber(t, x, "ACME-1", 5, year.AddDate(1, 0, 0))), countersigned...),
		reason.CertIDTaken)
	expect(t, x.one(ledgertest.Publish(withSerialNumber(t, x, "ACME-1", 6, year)), countersigned...), reason.Accepted)
	// Another device may use the same number.
	expect(t, x.one(ledgertest.Publish(withSerialNumber(t, x, "ACME-2", 5, year)), "acme-cells/line"), reason.Accepted)
}

// TestCompromiseReachesEveryCertificate checks that revoking one certificate for keyCompromise permanently revokes all
// certificates of the key, including suspended ones.
func TestCompromiseReachesEveryCertificate(t *testing.T) {
	for _, by := range [][]string{{"device/ACME-1"}, owner} {
		x := start(t, 1, plenty, nil)
		one, two := x.publish(x.c.Device("ACME-1", dns, 0)), x.publish(x.c.Device("ACME-1", dns, 1))
		expect(t, x.one(x.change("ACME-1", on(two, ledger.Suspend, ledger.CertificateHold)), owner...), reason.Accepted)
		c := on(one, ledger.Revoke, ledger.KeyCompromise)
		c.SPKI = x.c.SPKI("device/ACME-1")
		expect(t, x.one(x.change("ACME-1", c), by...), reason.Accepted)
		k, err := x.head.Key(ledger.Sum(c.SPKI))
		if err != nil {
			t.Fatal(err)
		}
		for _, info := range k.Certificates {
			if info.Status != ledger.Revoked || !k.Blocklisted {
				t.Errorf("entry %d is %s, blocklisted %v", info.LogIndex, info.Status, k.Blocklisted)
			}
		}
		expect(t, x.one(x.change("ACME-1", on(two, ledger.Resume, ledger.RemoveFromCRL)), owner...),
			reason.NotSuspended)
	}
}

// TestFirstRevocationKeepsItsDate checks that the holder of a key can report it as compromised, but cannot change the
// revocation date.
func TestFirstRevocationKeepsItsDate(t *testing.T) {
	x := start(t, 1, plenty, nil)
	index := x.publish(x.c.Device("ACME-1", dns, 0))
	expect(t, x.one(x.change("ACME-1", on(index, ledger.Revoke, ledger.Superseded)), owner...), reason.Accepted)
	before, err := x.head.Key(ledger.Sum(x.c.SPKI("device/ACME-1")))
	if err != nil {
		t.Fatal(err)
	}
	c := on(index, ledger.Revoke, ledger.KeyCompromise)
	c.SPKI = x.c.SPKI("device/ACME-1")
	expect(t, x.one(x.change("ACME-1", c), "device/ACME-1"), reason.Accepted)
	after, err := x.head.Key(ledger.Sum(c.SPKI))
	if err != nil {
		t.Fatal(err)
	}
	was, is := before.Certificates[0], after.Certificates[0]
	if is.Since != was.Since || is.Authority != was.Authority || is.Reason != ledger.KeyCompromise ||
		is.Cause == was.Cause {
		t.Errorf("was %+v, is %+v", was, is)
	}
}

// TestOneKeyOnePurpose checks that a member's key cannot also be a device, line or admin key.
func TestOneKeyOnePurpose(t *testing.T) {
	x := start(t, 1, plenty, nil)
	for _, key := range []string{
		"ca-a/governance", "ca-a/cosigning", "ca-a/responder", "acme-cells/admin-1", "other-cells/line",
	} {
		expect(t, x.one(ledgertest.Publish(x.c.DeviceKey("ACME-1", dns, key, 0)), "acme-cells/line"),
			reason.KeyOfTheConsortium)
	}
	// This also applies after a restart, which reloads the member set.
	x.head = load(t, x.store, x.all)
	expect(t, x.one(ledgertest.Publish(x.c.DeviceKey("ACME-1", dns, "ca-a/log", 0)), "acme-cells/line"),
		reason.KeyOfTheConsortium)
}

// TestSelfSignedTransactionsAreSmall checks that a certificate's own key can sign at most 16 operations in a
// transaction.
func TestSelfSignedTransactionsAreSmall(t *testing.T) {
	x := start(t, 1, plenty, nil)
	index := x.publish(x.c.Device("ACME-1", dns, 0))
	c := on(index, ledger.Revoke, ledger.Superseded)
	c.SPKI = x.c.SPKI("device/ACME-1")
	var bodies [][]byte
	for range 17 {
		bodies = append(bodies, x.change("ACME-1", c))
	}
	e := x.block(x.tx(bodies, "device/ACME-1"))
	if len(e.Refused) != 1 || e.Refused[0].Why.Code != reason.NotAuthenticated {
		t.Errorf("%+v", e.Refused)
	}
	if e := x.block(x.tx(bodies[:16], "device/ACME-1")); len(e.Refused) != 0 {
		t.Errorf("%+v", e.Refused)
	}
}

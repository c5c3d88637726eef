package devnettest

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"maps"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
)

// PublishUnproven has a new CA of a vendor certify a public key, and publishes the certificate without proof of
// possession. The serial must be in the vendor's namespace. If holder is not empty, the vendor then transfers the
// device to that organisation.
func (n *Net) PublishUnproven(
	t testing.TB, vendor, profileName, serial string, key crypto.PublicKey, holder string,
) *client.Device {
	t.Helper()
	ctx, admins := t.Context(), n.AdminKeys(t, vendor)
	operate := func(body []byte, signers ...ledger.Signer) {
		t.Helper()
		result, err := n.Client.Operate(ctx, [][]byte{body}, ledger.EachAlone, time.Now(), signers...)
		testkit.Check(t, err)
		if code := result.Verdicts[0].Code; !code.OK() {
			t.Fatalf("publishing %s: %s", serial, code)
		}
	}
	owner, _, err := n.Client.Registry().KeyOwner(ctx, admins[0].KeyID())
	testkit.Check(t, err)
	line := n.Signer(t, vendor, "line.key")
	registered, err := n.Client.Registry().EndorsingKey(ctx, line.KeyID())
	testkit.Check(t, err)

	now, caKey := time.Now().Add(-time.Minute), ledgertest.WithoutGenesis(0).Key(serial)
	parent := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "CA of " + serial},
		NotBefore:             now,
		NotAfter:              now.AddDate(2, 0, 0),
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
	}
	authority, err := x509.CreateCertificate(rand.Reader, parent, parent, caKey.Public(), caKey)
	testkit.Check(t, err)
	operate(ledgertest.WithoutGenesis(0).Register(&ledgertest.Authority{DER: authority}, serial, owner,
		slices.Collect(maps.Keys(registered.Namespaces))...), admins...)

	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		SerialNumber: big.NewInt(2),
		Subject:      pkix.Name{SerialNumber: serial},
		DNSNames:     []string{strings.ToLower(serial) + "." + vendor + ".example"},
		KeyUsage:     x509.KeyUsageDigitalSignature,
		NotBefore:    now,
		NotAfter:     now.AddDate(1, 0, 0),
	}, parent, key, caKey)
	testkit.Check(t, err)
	p, _ := profile.ByName(profileName)
	operate(ledger.EncodeBody(ledger.OpPublish, ledger.Publish{
		Profile:     uint64(p.ID),
		Certificate: der,
		CA:          new(ledger.Sum(authority)),
	}), line)
	device, err := n.Client.DeviceOf(ctx, der)
	testkit.Check(t, err)
	if holder != "" {
		takers := n.AdminKeys(t, holder)
		to, _, err := n.Client.Registry().KeyOwner(ctx, takers[0].KeyID())
		testkit.Check(t, err)
		operate(ledger.EncodeBody(ledger.OpTransfer,
			ledger.Transfer{Target: device.Key, Previous: device.LastEvent, To: to}), append(admins, takers...)...)
	}
	return device
}

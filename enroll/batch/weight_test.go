package batch

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// TestCostlySignaturesGoThrough submits more certificates of a CA than the weight of a block allows.
func TestCostlySignaturesGoThrough(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	x := newFactory(t)
	line := x.registration(t)
	for weight, key := range map[uint64]crypto.Signer{
		40: testkit.Must(ca.GenerateKey(profile.P521, rand.Reader)),
		8:  testkit.Must(rsa.GenerateKey(rand.Reader, 4096)),
	} {
		root := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "Acme CA"},
			NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(5, 0, 0),
			IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
		issuer := testkit.Must(x509.CreateCertificate(rand.Reader, root, root, key.Public(), key))
		signer := testkit.Must(ledger.NewSigner(key, testkit.Must(x509.MarshalPKIXPublicKey(key.Public()))))
		x.administer(t, ledger.OpCA, ledger.CA{Owner: line.Owner, Certificate: issuer, Coverage: line.Coverage,
			Alg: signer.Alg(), Possession: testkit.Must(signer.SignCOSE(ledger.CAMessage(line.Owner, issuer)))})

		var file bytes.Buffer
		var loose []client.Item
		var want []string
		w := testkit.Must(NewWriter(&file, x.line))
		for i := range int64(ledger.MaxBlockWeight/weight + 1) {
			serial := fmt.Sprintf("ACME-%d-%d", weight, i)
			device := &x509.Certificate{SerialNumber: big.NewInt(2 + i), Subject: pkix.Name{SerialNumber: serial},
				NotBefore: root.NotBefore, NotAfter: root.NotAfter, KeyUsage: x509.KeyUsageDigitalSignature,
				DNSNames: []string{"a.acme-cells.example"}}
			der := testkit.Must(x509.CreateCertificate(rand.Reader, device, root, newKey().Public(), key))
			testkit.Check(t, w.Add(Item{Serial: serial, DER: der}, 1, issuer))
			loose, want = append(loose, client.Item{DER: der}), append(want, serial+" "+reason.Accepted.String())
		}
		testkit.Check(t, w.Close())
		var got tally
		testkit.Must(x.Submit(t.Context(), open(file.Bytes()), fmt.Sprint(x.receipts, weight), got.add))
		got.expect(t, want...)
		if parts := client.Batches(loose); len(parts) != 2 || uint64(len(parts[0])) != ledger.MaxWeight/weight {
			t.Errorf("without a batch, they make %d transactions, the first with %d", len(parts), len(parts[0]))
		}
	}
}

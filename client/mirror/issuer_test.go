package mirror_test

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
)

// An operatorCA is a registered CA of op-one. These tests run no operator's service, because most of its packages
// import the mirror, and Go would compile them a second time.
type operatorCA struct {
	net         *devnettest.Net
	key         crypto.Signer
	certificate *x509.Certificate
}

func registerCA(t *testing.T, n *devnettest.Net) *operatorCA {
	t.Helper()
	rootKey := devnettest.NewKey(t)
	cfg := authority.CAConfig{
		Key: rootKey, CommonName: "Root", Organization: "Operator One", Now: time.Now(), Validity: 48 * time.Hour,
	}
	root := testkit.Must(authority.NewRoot(cfg))
	key := devnettest.NewKey(t)
	cfg.Key = key
	cfg.CommonName = "Issuing CA"
	issuing := testkit.Must(authority.NewIssuingCA(cfg, root, rootKey))

	owner := testkit.Must(n.Client.Registry().Organisation(t.Context(), "op-one")).ID
	signer := testkit.Must(ledger.NewSigner(key, issuing.RawSubjectPublicKeyInfo))
	n.Operate(t, ledger.OpCA, ledger.CA{
		Owner:       owner,
		Certificate: issuing.Raw,
		Alg:         signer.Alg(),
		Coverage:    ledger.AllDomains,
		Possession:  testkit.Must(signer.SignCOSE(ledger.CAMessage(owner, issuing.Raw))),
	}, n.Admins(t, "op-one")...)
	return &operatorCA{net: n, key: key, certificate: issuing}
}

// issue publishes and returns an operator certificate: for a device, or for op-one's own name if the device is nil.
func (c *operatorCA) issue(t *testing.T, device []byte) []byte {
	t.Helper()
	item := client.Issuance{Evidence: ledger.Hash{1}}
	subject := pkix.Name{CommonName: "www.op-one.example"}
	if device != nil {
		record := testkit.Must(c.net.Client.DeviceOf(t.Context(), device))
		item.Device = record.Key
		subject.CommonName = strings.ToLower(record.Serial) + ".op-one.example"
		subject.SerialNumber = record.Serial
	}
	item.Certificate = testkit.Must(x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject:     subject,
		DNSNames:    []string{subject.CommonName},
		NotBefore:   time.Now().Add(-time.Minute),
		NotAfter:    time.Now().Add(24 * time.Hour),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, c.certificate, devnettest.NewKey(t).Public(), c.key))

	publisher := &client.Operator{
		Client: c.net.Client,
		Signer: c.net.Signer(t, "op-one", "service.key"),
		CA:     ledger.Sum(c.certificate.Raw),
		Now:    time.Now,
	}
	outcome := testkit.Must(publisher.Issue(t.Context(), []client.Issuance{item}))[0]
	if outcome.Found == nil {
		t.Fatalf("%s was not published: %v, %v", subject.CommonName, outcome.Code, outcome.Err)
	}
	return item.Certificate
}

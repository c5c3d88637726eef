package batch

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

func newTestIssuer(t testing.TB) *Issuer {
	name := filepath.Join(t.TempDir(), "ca")
	key := testkit.Must(keystore.Create(name+".key", profile.P256))
	c := &x509.Certificate{
		Subject:               pkix.Name{Organization: []string{"Acme"}},
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().Add(time.Hour),
		IsCA:                  true,
		BasicConstraintsValid: true,
	}
	testkit.Must(0,
		ca.WriteCertificate(name+".pem", testkit.Must(x509.CreateCertificate(rand.Reader, c, c, key.Public(), key))))
	p, _ := profile.ByName("small-cell")
	return testkit.Must(OpenIssuer(name+".pem", name+".key",
		IssuerConfig{Profile: p, DNSSuffix: "acme.example", OCSPURL: "http://ocsp.acme.example/ocsp"}))
}

// chipRequest returns a request without attributes, whose subject is one PrintableString with any characters.
func chipRequest(commonName string) []byte {
	key := newKey()
	var r pkcs10
	name := pkix.RDNSequence{{{
		Type:  asn1.ObjectIdentifier{2, 5, 4, 3},
		Value: asn1.RawValue{Tag: asn1.TagPrintableString, Bytes: []byte(commonName)},
	}}}
	r.Info.Subject.FullBytes, r.Info.SPKI.FullBytes = testkit.Must(asn1.Marshal(name)),
		testkit.Must(ca.SPKI(key.Public()))
	digest := sha256.Sum256(testkit.Must(asn1.Marshal(r.Info)))
	r.Algorithm = pkix.AlgorithmIdentifier{
		Algorithm:  asn1.ObjectIdentifier{1, 2, 840, 10045, 4, 3, 2},
		Parameters: asn1.NullRawValue,
	}
	r.Signature.Bytes = testkit.Must(key.Sign(rand.Reader, digest[:], crypto.SHA256))
	r.Signature.BitLength = 8 * len(r.Signature.Bytes)
	return testkit.Must(asn1.Marshal(r))
}

func plainRequest(serial string, key crypto.Signer, names ...string) []byte {
	return testkit.Must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{
		Subject: pkix.Name{SerialNumber: serial}, DNSNames: names,
	}, key))
}

func TestIssueCopiesOnlyKeyAndNames(t *testing.T) {
	greedy := &x509.CertificateRequest{
		Subject:        pkix.Name{SerialNumber: "ACME-1", CommonName: "bank.example", Organization: []string{"Bank"}},
		DNSNames:       []string{"Cell.acme.example"},
		IPAddresses:    []net.IP{{10, 0, 0, 1}},
		EmailAddresses: []string{"a@bank.example"},
		ExtraExtensions: []pkix.Extension{
			{Id: asn1.ObjectIdentifier{2, 5, 29, 19}, Critical: true, Value: []byte{0x30, 3, 1, 1, 0xff}}, // CA:TRUE
			{Id: asn1.ObjectIdentifier{1, 2, 3, 4}, Value: []byte{5, 0}}},
	}
	is := newTestIssuer(t)
	r := testkit.Must(ParseRequest(testkit.Must(x509.CreateCertificateRequest(rand.Reader, greedy, newKey()))))
	c := testkit.Must(x509.ParseCertificate(testkit.Must(is.Issue(r, r.Serial, time.Now()))))
	if c.IsCA || c.Subject.String() != "SERIALNUMBER=ACME-1,CN=ACME-1,O=Acme" ||
		!slices.Equal(c.DNSNames, []string{"cell.acme.example"}) ||
		len(c.IPAddresses)+len(c.EmailAddresses) > 0 || len(c.Extensions) != 7 ||
		!slices.Equal(c.OCSPServer, []string{"http://ocsp.acme.example/ocsp"}) ||
		!bytes.Equal(c.RawSubjectPublicKeyInfo, r.SPKI) {
		t.Errorf("the certificate has the subject %s, the names %v and the extensions %v",
			c.Subject, c.DNSNames, c.Extensions)
	}
	testkit.Check(t, c.CheckSignatureFrom(is.CA()))
	_, err := is.Issue(r, r.Serial, time.Now().Add(2*time.Hour))
	if !strings.Contains(err.Error(), reason.CANotActive.String()) {
		t.Errorf("an expired CA: %v", err)
	}
}

func TestImportRequests(t *testing.T) {
	text := func(label string, der []byte) []byte { return pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der}) }
	key := newKey()
	windows := append([]byte("\ufeff"),
		bytes.ReplaceAll(text("NEW CERTIFICATE REQUEST", plainRequest("ACME-2", newKey())), []byte("\n"),
			[]byte("\r\n"))...)
	files := []struct {
		name string
		data []byte
	}{
		{"der", plainRequest("ACME-1", key)},
		{"again", plainRequest("ACME-1", key)},
		{"windows", windows},
		{"padded", append(chipRequest("ACME-3"), 0, 0, 0xff)},
		{"odd", chipRequest("ACME_4@chip")},
		{"stream", slices.Concat(text("CERTIFICATE REQUEST", []byte("damaged")),
			text("CERTIFICATE REQUEST", plainRequest("ACME-5", newKey())))},
		{"foreign", plainRequest("ACME-6", newKey(), "acme.example.bank.example")},
		{"nameless", plainRequest("", newKey())},
		{"forged", bytes.Replace(plainRequest("ACME-7", newKey()), []byte("ACME-7"), []byte("ACME-8"), 1)},
		{"cut.csr", plainRequest("ACME-9", newKey())[:100]},
	}
	var got tally
	var out bytes.Buffer
	w := testkit.Must(NewWriter(&out, signedBy(newKey())))
	im := testkit.Must(NewImporter(w, ImporterConfig{Profile: 1, Issuer: newTestIssuer(t), Now: time.Now()}, got.add))
	for _, f := range files {
		testkit.Check(t, im.AddStream(t.Context(), f.name, bytes.NewReader(f.data)))
	}
	got.expect(t, "ACME-1 accepted", "ACME-2 accepted", "ACME-3 accepted", "odd device-serial-form",
		"stream:1 request-malformed", "ACME-5 accepted",
		"foreign name-not-owned", "nameless device-serial-missing", "forged bad-proof-of-possession",
		"cut.csr request-malformed")
	if im.Repeated != 1 || w.Len() != 4 {
		t.Errorf("the batch has %d certificates, and %d requests were repeated", w.Len(), im.Repeated)
	}
}

func FuzzParseRequest(f *testing.F) {
	f.Add(chipRequest("ACME_1"))
	f.Add(plainRequest("ACME-1", newKey(), "a.acme.example"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if _, err := ParseRequest(data); err != nil {
			if _, ok := reason.CodeOf(err); !ok {
				t.Errorf("the error has no reason code: %v", err)
			}
		}
	})
}

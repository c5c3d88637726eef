package authority_test

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

// outsideRoot returns a root that has no organisation, after a change to its template.
func outsideRoot(change func(*x509.Certificate)) authority.Root {
	key := newKey(profile.P256)
	template := &x509.Certificate{
		Subject:   pkix.Name{Country: []string{"DE"}, CommonName: "Outside"},
		NotBefore: now.Add(-2 * day), NotAfter: now.Add(100 * day),
		IsCA: true, BasicConstraintsValid: true, MaxPathLen: -1, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	change(template)
	der := testkit.Must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))
	return authority.Root{Certificate: testkit.Must(x509.ParseCertificate(der)), Key: key, BaseURL: "http://ca.example"}
}

// TestTryWithoutKey checks that the trials without a root's key agree with the real operations.
func TestTryWithoutKey(t *testing.T) {
	csr := testkit.Must(x509.ParseCertificateRequest(
		testkit.Must(authority.NewCSR(caConfig("Next", newKey(profile.P256), 0)))))
	// These name constraints permit only subjects below C=FR.
	france := pkix.Extension{Id: []int{2, 5, 29, 30}, Critical: true,
		Value: []byte("\x30\x15\xa0\x13\x30\x11\xa4\x0f\x30\x0d\x31\x0b\x30\x09\x06\x03\x55\x04\x06\x13\x02FR")}
	for name, c := range map[string]struct {
		change        func(*x509.Certificate)
		sign, replace string // a part of the error, or "" for none
	}{
		"unlimited":   {func(*x509.Certificate) {}, "", ""},
		"pathlen:2":   {func(c *x509.Certificate) { c.MaxPathLen = 2 }, "", ""},
		"pathlen:1":   {func(c *x509.Certificate) { c.MaxPathLen = 1 }, "", "pathlen:1"},
		"pathlen:0":   {func(c *x509.Certificate) { c.MaxPathLen, c.MaxPathLenZero = 0, true }, "len:0", "len:0"},
		"expired":     {func(c *x509.Certificate) { c.NotAfter = now.Add(-day) }, "expired", "expired"},
		"future":      {func(c *x509.Certificate) { c.NotBefore = now.Add(day) }, "not valid before", "not valid before"},
		"constrained": {func(c *x509.Certificate) { c.ExtraExtensions = []pkix.Extension{france} }, "constraints", ""},
	} {
		root := outsideRoot(c.change)
		expect := func(want string, errs ...error) {
			for _, err := range errs {
				if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
					t.Errorf("%s: got %v, want %q", name, err, want)
				}
			}
		}
		_, tried := authority.TryRequest(csr, []*x509.Certificate{root.Certificate}, now)
		_, signed := root.SignRequest(csr, now, day)
		expect(c.sign, tried, signed)
		_, replaced := root.Replace(newKey(profile.P256), "Root 2", now, day)
		expect(c.replace, authority.Root{Certificate: root.Certificate}.TryReplace("Root 2", now, day), replaced)
	}
}

func TestSuccessorsKeepRestrictions(t *testing.T) {
	domains := []string{"corp.example"}
	old := outsideRoot(func(c *x509.Certificate) { c.PermittedDNSDomains, c.SubjectKeyId = domains, []byte{1, 2, 3} })
	next := testkit.Must(old.Replace(newKey(profile.P256), "Root 2", now, day)).Root
	if next.Subject.String() != "CN=Root 2,C=DE" || !slices.Equal(next.PermittedDNSDomains, domains) {
		t.Errorf("the new root %s permits %q", next.Subject, next.PermittedDNSDomains)
	}
	_, err := authority.NewRenewalCSR(old.Certificate, old.Key)
	wantCode(t, "renewing a root", err, reason.CANotUsable)
	old.Certificate.RawIssuer = next.RawSubject // It now stands for an issuing CA.
	csr := testkit.Must(x509.ParseCertificateRequest(testkit.Must(authority.NewRenewalCSR(old.Certificate, old.Key))))
	renewed := testkit.Must(outsideRoot(func(c *x509.Certificate) { c.Subject.CommonName = "Above" }).
		SignRequest(csr, now, day))
	if !bytes.Equal(renewed.RawSubject, old.Certificate.RawSubject) ||
		!bytes.Equal(renewed.SubjectKeyId, []byte{1, 2, 3}) || !slices.Equal(renewed.PermittedDNSDomains, domains) {
		t.Errorf("the renewed CA %s, with the key identifier %x, permits %q",
			renewed.Subject, renewed.SubjectKeyId, renewed.PermittedDNSDomains)
	}
}

func TestCRLAfterAClockThatWasAhead(t *testing.T) {
	root := outsideRoot(func(*x509.Certificate) {})
	issuer := testkit.Must(authority.NewIssuingCA(caConfig("CA", newKey(profile.P256), day), root.Certificate, root.Key))
	ahead := testkit.Must(root.SignCRL(nil, []*x509.Certificate{issuer}, 2, now.Add(30*day), day))
	next := testkit.Must(root.SignCRL(ahead, nil, 0, now, day))
	if next.Number.Cmp(ahead.Number) <= 0 {
		t.Errorf("the number %d follows %d", next.Number, ahead.Number)
	}
	if entry := next.RevokedCertificateEntries[0]; entry.RevocationTime.After(now) || entry.ReasonCode != 2 {
		t.Errorf("the issuer is revoked from %v with reason %d", entry.RevocationTime, entry.ReasonCode)
	}
}

package integration

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/enrolltest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// greedyCSR returns a request that also asks to be a CA, and for another organisation and an email address.
func greedyCSR(t testing.TB, commonName string, names ...string) []byte {
	template := &x509.CertificateRequest{
		Subject:         pkix.Name{CommonName: commonName, Organization: []string{"system:masters"}},
		EmailAddresses:  []string{"boss@op-one.example"},
		ExtraExtensions: []pkix.Extension{{Id: []int{2, 5, 29, 19}, Value: []byte{0x30, 3, 1, 1, 0xff}}},
	}
	for _, name := range names {
		if ip := net.ParseIP(name); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, name)
		}
	}
	return testkit.Must(x509.CreateCertificateRequest(rand.Reader, template, enrolltest.NewKey(t)))
}

func inPEM(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "NEW CERTIFICATE REQUEST", Bytes: der})
}

func testSign(f *fixture) {
	t, ctx := f.t, f.t.Context()
	f.holder(allow("listed.sign.op-one.example"))
	testkit.Must(f.Credentials().Add(ctx,
		enroll.CredentialSettings{RenewalOnly: true, Policy: enroll.Rules(enroll.Allow, "laser")}))
	for want, csr := range map[string][]byte{
		"[sw.sign.op-one.example] [10.4.0.2]": greedyCSR(t, "other.example", "SW.sign.op-one.example", "10.4.0.2"),
		"[laser] [10.4.0.3]":                  inPEM(greedyCSR(t, "Laser", "10.4.0.3")),
		"[] [10.4.0.4]":                       greedyCSR(t, "10.4.0.4"),
	} {
		cert := testkit.Must(f.Sign(ctx, csr, "")).Certificate
		if fmt.Sprint(cert.DNSNames, cert.IPAddresses) != want || cert.IsCA || len(cert.EmailAddresses) > 0 ||
			slices.Contains(cert.Subject.Organization, "system:masters") || f.status(cert) != ledger.Good {
			t.Errorf("got %v for %v %v, want %s", cert.Subject, cert.DNSNames, cert.IPAddresses, want)
		}
		if again := testkit.Must(f.Sign(ctx, csr, "")).Certificate; !again.Equal(cert) {
			t.Error("a repetition got another certificate")
		}
		f.wantRefusal("a renewal", f.request(f.authenticate(cert)), reason.TemplateNotAllowed)
	}
	for _, name := range []string{
		"ca.op-one.example", "*.op-one.example", "listed.sign.op-one.example", "a.devices.op-one.example",
		"www.op-two.example", "192.0.2.1", "HP LaserJet",
	} {
		_, err := f.Sign(ctx, greedyCSR(t, name), "")
		f.wantCode(name, err, reason.NameNotAllowed)
	}
	_, err := f.Sign(ctx, greedyCSR(t, "cell"), "small-cell")
	f.wantCode("a device's template", err, reason.TemplateNotAllowed)
}

func TestParseCSR(t *testing.T) {
	der, other := greedyCSR(t, "a"), inPEM(greedyCSR(t, "b"))
	forged := slices.Clone(der)
	forged[len(forged)-1] ^= 1
	for what, test := range map[string]struct {
		data []byte
		want reason.Code
	}{
		"a byte order mark": {append([]byte("\uFEFF"), other...), 0},
		"two blocks":        {append(inPEM(der), other...), reason.RequestMalformed},
		"DER and PEM":       {slices.Concat(der, []byte("\n"), other), reason.RequestMalformed},
		"nothing":           {nil, reason.RequestMalformed},
		"a wrong signature": {forged, reason.BadProofOfPossession},
	} {
		_, err := enroll.ParseCSR(test.data)
		if code, _ := reason.CodeOf(err); code != test.want || (err == nil) != (test.want == 0) {
			t.Errorf("%s: got %v, want %v", what, err, test.want)
		}
	}
}

func FuzzParseCSR(f *testing.F) {
	f.Add(greedyCSR(f, "a", "b.example", "10.0.0.1"))
	f.Add(inPEM(greedyCSR(f, "a")))
	f.Fuzz(func(t *testing.T, data []byte) {
		csr, err := enroll.ParseCSR(data)
		if err == nil {
			_, err = enroll.NamesToSign(csr)
		}
		if _, refused := reason.CodeOf(err); err != nil && !refused {
			t.Fatal(err)
		}
	})
}

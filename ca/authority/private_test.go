package authority_test

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"net/netip"
	"slices"
	"testing"
	"time"

	"go.step.sm/crypto/x509util"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

// TestTemplateOfStepCA issues what a default step-ca issues, with step-ca's own template.
func TestTemplateOfStepCA(t *testing.T) {
	a := testkit.Must(authority.New(newConfig(profile.P256)))
	program := testkit.Must(a.Compile(authority.Definition{
		Name: "step", Kind: authority.Server, Text: x509util.DefaultLeafTemplate, Validity: 24 * 60 * 60,
	}, "leaf.tpl"))
	addresses := []netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("fd00::7")}
	for _, key := range []crypto.Signer{
		newKey(profile.P256), newKey(profile.Ed25519), testkit.Must(rsa.GenerateKey(rand.Reader, 2048)),
	} {
		for commonName, req := range map[string]authority.Request{
			"nas":         {DNSNames: []string{"nas", "nas.local"}},
			"localhost":   {DNSNames: []string{"localhost"}, IPs: addresses, ChallengeOnly: true},
			"*.home.arpa": {DNSNames: []string{"*.home.arpa"}},
			"127.0.0.1":   {IPs: addresses},
			"fd00::7":     {IPs: addresses[1:], ChallengeOnly: true},
		} {
			req.Template, req.Program, req.PublicKey = authority.Server, program, key.Public()
			cert := testkit.Must(a.Sign(req))
			parsed := testkit.Must(profile.ParseOperator(cert.Raw))
			if _, err := profile.CheckOperator(parsed, uint64(now.UnixMilli())); err != nil {
				t.Errorf("%s with %T: %v", commonName, key, err)
			}
			if cert.Subject.CommonName != commonName || cert.NotAfter.Sub(now) != 24*time.Hour ||
				!slices.Equal(parsed.EKUs, []profile.OID{profile.EKUServerAuth, profile.EKUClientAuth}) {
				t.Errorf("%s: got %q until %v for %v", commonName, cert.Subject, cert.NotAfter, cert.ExtKeyUsage)
			}
			if parsed.ChallengeOnly() != req.ChallengeOnly || authority.IsChallengeOnly(cert) != req.ChallengeOnly {
				t.Errorf("%s: the mark is not as requested", commonName)
			}
		}
	}
}

func TestPrivateNameRefusals(t *testing.T) {
	a, key := testkit.Must(authority.New(newConfig(profile.P256))), newKey(profile.P256)
	for _, template := range []authority.Template{authority.SmallCell, authority.IoT, authority.NF, authority.SEPP} {
		req := request(template, key)
		req.ChallengeOnly = true
		wantCode(t, "the mark for "+string(template), a.CheckNames(req), reason.TemplateNotAllowed)
	}
	for _, name := range []string{"*.internal", "*", "1234", "10.0.0.1", "NAS", "nas-"} {
		req := authority.Request{Template: authority.Server, DNSNames: []string{name}}
		wantCode(t, name, a.CheckNames(req), reason.NameNotAllowed)
	}
}

func TestNameConstraintsApplyToPrivateNames(t *testing.T) {
	cfg, rootKey := newConfig(profile.P256), newKey(profile.P256)
	root := testkit.Must(authority.NewRoot(caConfig("Root", rootKey, 3650*day)))
	issuing := *cfg.Chain[0]
	issuing.AuthorityKeyId, issuing.PermittedDNSDomains = nil, []string{"internal", "nas"}
	der := testkit.Must(x509.CreateCertificate(rand.Reader, &issuing, root, cfg.Key.Public(), rootKey))
	cfg.Chain = []*x509.Certificate{testkit.Must(x509.ParseCertificate(der)), root}
	a, req := testkit.Must(authority.New(cfg)), request(authority.Server, newKey(profile.P256))

	req.DNSNames = []string{"nas", "db.internal"}
	testkit.Must(a.Sign(req))
	testkit.Must(a.SignListener(req.PublicKey, req.DNSNames, day))
	for _, name := range []string{"printer", "printer.local"} {
		req.DNSNames = []string{name}
		_, err := a.Sign(req)
		wantCode(t, name, err, reason.ChainInvalid)
	}
}

package authority_test

import (
	"crypto/x509"
	"fmt"
	"testing"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

func TestIPsecPolicy(t *testing.T) {
	a := testkit.Must(authority.New(newConfig(profile.P256)))
	want := func(name string, cert *x509.Certificate, policies string) {
		t.Helper()
		if got := fmt.Sprint(cert.Policies); got != "["+policies+"]" {
			t.Errorf("%s has the policies %s, want [%s]", name, got, policies)
		}
	}
	for _, cert := range a.Chain() {
		want(cert.Subject.CommonName, cert, "2.5.29.32.0")
	}
	for _, kind := range authority.Templates() {
		policies := map[authority.Template]string{
			authority.SmallCell: authority.IPsecPolicy, authority.Gateway: authority.IPsecPolicy,
		}
		want(string(kind), testkit.Must(a.Sign(request(kind, newKey(profile.P256)))), policies[kind])
	}
	req := request(authority.Gateway, newKey(profile.P256))
	req.ChallengeOnly = true
	want("a gateway from challenges alone", testkit.Must(a.Sign(req)), "")
	req = testkit.Must(custom(a, authority.Server,
		withLine(`"policyIdentifiers": ["`+authority.IPsecPolicy+`", "1.2.3"],`)))
	want("a template that names the policy", testkit.Must(a.Sign(req)), "1.2.3")
}

func TestTemplateNamesAResponder(t *testing.T) {
	a := testkit.Must(authority.New(newConfig(profile.P256)))
	req := testkit.Must(custom(a, authority.Server, withLine(`"ocspServer": "http://pki.op-one.example/ocsp",`)))
	if got := fmt.Sprint(testkit.Must(a.Sign(req)).OCSPServer); got != "[http://pki.op-one.example/ocsp]" {
		t.Errorf("the certificate names the responders %s", got)
	}
	_, err := a.Sign(testkit.Must(custom(a, authority.Server, withLine(`"ocspServer": "ldap://pki.example",`))))
	wantCode(t, "a responder without HTTP", err, reason.TemplateInvalid)
}

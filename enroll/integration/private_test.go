package integration

import (
	"net/netip"
	"slices"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

func testPrivateNames(f *fixture) {
	settings := allow("nas", "*.internal", "192.168.7.0/24", "*.lan", "*.home", "*.corp", "*.intranet", "*.private")
	settings.Uses = 10
	_, c := f.holder(settings)
	for _, name := range []string{"nas", "db.internal", "a.lan", "a.home", "a.corp", "a.intranet", "a.private"} {
		cert := f.issue(f.request(c, name))
		renewed := f.issue(f.request(f.authenticate(cert)))
		if !slices.Equal(renewed.DNSNames, []string{name}) || f.status(renewed) != ledger.Good {
			f.t.Errorf("%s was renewed as %q", name, renewed.DNSNames)
		}
	}
	for _, name := range []string{"printer", "nas.local", "a.db.internal", "*.internal", "*.lan"} {
		f.wantRefusal(name, f.request(c, name), reason.NameNotAllowed)
	}

	// A common name of one label is often no host name. The client then gets the names that its credential lists.
	req := f.request(c)
	req.CommonName = "Storage"
	if cert := f.issue(req); !slices.Equal(cert.DNSNames, []string{"nas"}) {
		f.t.Errorf("the common name Storage gives %q", cert.DNSNames)
	}

	_, c = f.holder(allow("192.168.8.8"))
	req = f.request(c)
	req.Names.IP = []netip.Addr{netip.MustParseAddr("192.168.8.8")}
	if cert := f.issue(req); len(cert.DNSNames) > 0 || cert.Subject.CommonName != "192.168.8.8" {
		f.t.Errorf("an address alone gives %q with %q", cert.Subject, cert.DNSNames)
	}
}

// TestChallengesAlone in e2e/enrolment has a domain below "local" that the operator owns.
func testLocalPatterns(f *fixture) {
	for name, want := range map[string]reason.Code{
		"*.local": reason.CredentialSettingsInvalid, "*.nobody.local": reason.CredentialSettingsInvalid,
		"*.op-two.example": reason.NameNotAllowed,
	} {
		_, err := f.Credentials().Add(f.t.Context(), open("local", name))
		f.wantCode(name, err, want)
	}
	testkit.Must(f.Credentials().Add(f.t.Context(), open("local", "tv.local", "a.nobody.local", "*.lan", "*.home")))
}

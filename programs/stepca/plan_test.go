package stepca

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"go.step.sm/crypto/x509util"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/internal/testkit"
)

// plan returns the plan for a fixture that has some certificates, in which www.corp.example has an address.
func (f *fixture) plan(certs ...Certificate) *Plan {
	s := f.read()
	s.Certificates = certs
	return testkit.Must(NewPlan(s, Options{Now: time.Now(), Addresses: map[string][]netip.Addr{
		"www.corp.example": {netip.MustParseAddr("10.1.2.3"), netip.MustParseAddr("192.0.2.1")},
	}}))
}

func rulesOf(g *Grant) string {
	var rules []string
	for _, r := range g.Settings.Policy {
		rules = append(rules, strings.TrimPrefix(string(r.Action)+":"+r.Name, "challenge:"))
	}
	return strings.Join(rules, " ")
}

func TestPlanOfDefaults(t *testing.T) {
	f := newFixture(t, oneACME)
	p := f.plan(f.sign("web", "www.corp.example mail.corp.example"),
		f.sign("web", "a.devices.corp.example b.lab.co.uk"),
		f.sign("web", "expired.other.example", func(c *x509.Certificate) { c.NotAfter = time.Now() }))
	s := p.Grants[0].Settings
	got := fmt.Sprintln(p.URL, p.Hosts, p.Namespaces, p.DeviceDomain, s.Directory, s.Open, s.SelfRenewal, s.Disabled,
		s.Networks, p.Grants[0].Usages, p.Grants[0].Template.Validity, p.Limits)
	const want = "https://ca.corp.example:9000 [ca.corp.example localhost] [corp.example lab.co.uk] " +
		"new-devices.corp.example web true true false [10.1.2.0/24] [serverAuth clientAuth] 86400 {0 0 0 0}\n"
	if got != want {
		t.Errorf("got  %swant %s", got, want)
	}
	f.set("address", ":443")
	if p := f.plan(); p.URL != "https://ca.corp.example" || rulesOf(p.Grants[0]) != "*.corp.example" {
		t.Errorf("without certificates, the URL is %s and the rules are %s", p.URL, rulesOf(p.Grants[0]))
	}
}

func TestPlanOfNames(t *testing.T) {
	for _, test := range []struct{ policy, names, rules, stranded string }{
		{``, "corp.example www.corp.example", "corp.example *.corp.example", ""},
		{``, "a.b.local db.corp.internal db.internal nas", "*.b.local *.corp.internal *.internal nas", ""},
		{``, "nas.lan tv.home tv.local", "*.lan *.home tv.local", ""},
		{`"allow": {"dns": ["nas.lan"]}`, "nas.lan", "nas.lan", ""},
		{``, "10.0.0.7 127.0.0.1 fd00::1", "10.0.0.0/24 127.0.0.1 fd00::/64", ""},
		{`"allow": {"dns": ["www.corp.example"]}`, "www.corp.example", "www.corp.example", ""},
		{`"allow": {"dns": ["*.CORP.example"]}`, "www.corp.example", "*.corp.example", ""},
		{`"allow": {"ip": ["10.0.0.0/28"]}`, "10.0.0.7", "10.0.0.7", ""},
		{`"allow": {"ip": ["10.0.0.0/8"]}`, "10.0.0.7", "10.0.0.0/24", ""},
		{`"deny": {"ip": ["10.0.0.1"]}`, "10.0.0.7", "10.0.0.7", ""},
		{`"deny": {"dns": ["Bücher.corp.example", "x.other.example"], "cn": ["boss.corp.example"]}`, "www.corp.example",
			"*.corp.example deny:xn--bcher-kva.corp.example deny:boss.corp.example", ""},

		{`"deny": {"dns": ["*.lab.example"]}`, "www.lab.example", "*.corp.example", "policy does not allow"},
		{``, "www.lab.example erin@lab.example", "*.corp.example", "email address"},
		{``, "www.lab.example 192.0.2.1", "*.corp.example", "not a private address"},
		{``, "www.lab.example urn:uuid:1", "*.corp.example", "ledger refuses the URI"},
		{``, "www.lab.example spiffe://lab.example/a", "*.corp.example", "no credential can grant the URI"},
		{``, "my_host.lab.example", "*.corp.example", "not a lower-case host name"},
		{``, "*.lan", "*.corp.example", "whole top-level domain"},
		{``, "co.uk", "*.corp.example", "nobody can own"},
		{``, "ca.corp.example", "ca.corp.example", "the CA itself"},
		{``, "*.corp.example", "*.corp.example", ""},
	} {
		f := newFixture(t, `{"provisioners": [{"type": "ACME", "name": "web"}], "policy": {"x509": {`+test.policy+`}}}`)
		p := f.plan(f.sign("web", test.names))
		stranded := fmt.Sprint(p.Stranded)
		if got := rulesOf(p.Grants[0]); got != test.rules || (len(p.Stranded) == 0) != (test.stranded == "") ||
			!strings.Contains(stranded, test.stranded) {
			t.Errorf("%+v: got the rules %q, and stranded %s", test, got, stranded)
		}
	}
}

func TestPlanOfProvisioners(t *testing.T) {
	serverOnly := strings.Replace(x509util.DefaultLeafTemplate, `, "clientAuth"`, "", 1)
	template := func(text string) string { return fmt.Sprintf(`"options": {"x509": {"template": %q}}`, text) }
	for settings, want := range map[string]string{
		`"requireEAB": true`:                                        "open=false",
		`"challenges": ["DNS-01", "device-attest-01"]`:              "challenges=[dns-01] networks=[] off=[]",
		`"challenges": ["device-attest-01"]`:                        "none of its challenges",
		`"claims": {"defaultTLSCertDuration": "1h"}`:                "seconds=3600",
		`"claims": {"maxTLSCertDuration": "720h"}`:                  "seconds=86400",
		`"claims": {"disableRenewal": true}`:                        "renews=false",
		`"options": {"webhooks": [{"name": "ask"}]}`:                `webhook "ask"`,
		`"options": {"webhooks": [{"certType": "SSH"}]}`:            "off=[]",
		template(serverOnly):                                        "off=[] usages=[serverAuth]",
		template(`{{ if .Token }}{{ fail "no" }}{{ end }}`):         "its template does more",
		template(`{"notAfter": "2030-01-01",` + serverOnly[1:]):     "its template does more",
		template(strings.Replace(serverOnly, "SANs", "Subject", 1)): "its template does more",
	} {
		f := newFixture(t, `{"provisioners": [{"type": "ACME", "name": "web", `+settings+`}]}`)
		g := f.plan(f.sign("web", "www.corp.example")).Grants[0]
		s := g.Settings
		got := fmt.Sprintf("open=%t renews=%t seconds=%d challenges=%v networks=%v off=%v usages=%v", s.Open,
			s.SelfRenewal, g.Template.Validity, s.Challenges, s.Networks, g.Off, g.Usages)
		if !strings.Contains(got, want) || s.Disabled != (len(g.Off) > 0) {
			t.Errorf("%s: got %s, want %s", settings, got, want)
		}
	}
}

func TestPlanOfOtherProvisioners(t *testing.T) {
	f := newFixture(t, `{"provisioners": [{"type": "ACME", "name": "web"},
		{"type": "X5C", "name": "Hosts", "claims": {"maxTLSCertDuration": "720h"}},
		{"type": "OIDC", "name": "people", "claims": {"disableRenewal": true}},
		{"type": "SCEP", "name": "printers"}, {"type": "SSHPOP", "name": "ssh"},
		{"type": "ACME", "name": "bound", "requireEAB": true}]}`)
	f.set("ssh", map[string]string{})
	week := func(c *x509.Certificate) { c.NotAfter = c.NotBefore.Add(7*24*time.Hour + time.Minute) }
	p := f.plan(f.sign("Hosts", "nas db.corp.example", week), f.sign("web", "nas"), f.sign("people", "erin"),
		f.sign("removed", "old"), f.sign("printers", "laser"), f.sign("bound", "vault"), f.sign("web", "vault"))
	if len(p.Grants) != 3 || len(p.Stranded) != 4 {
		t.Fatalf("there are %d credentials, and stranded %v", len(p.Grants), p.Stranded)
	}
	if g := p.Grants[1]; rulesOf(g) != "allow:*.corp.example allow:nas" || !g.Settings.RenewalOnly ||
		g.Template.Validity != 7*24*3600 {
		t.Errorf("the credential is %+v", g)
	}
	description := strings.Join(p.Describe(), "\n")
	for _, want := range []string{
		"SSH certificates", `The OIDC provisioner "people": no client`, `"people" does not renew`, "still exists",
		`"printers" does not renew`, `"bound" has vault too`,
	} {
		if !strings.Contains(description, want) {
			t.Errorf("the description lacks %q:\n%s", want, description)
		}
	}
}

func TestPlanOfRenewals(t *testing.T) {
	type edit = func(*x509.Certificate)
	extension := func(critical bool) edit {
		return func(c *x509.Certificate) {
			c.ExtraExtensions = []pkix.Extension{{Id: []int{2, 999, 1}, Critical: critical, Value: []byte{5, 0}}}
		}
	}
	subject := func(name pkix.Name) edit { return func(c *x509.Certificate) { c.Subject = name } }
	f := newFixture(t, oneACME)
	for i, test := range []struct {
		edit              edit
		altered, stranded string
	}{
		{subject(pkix.Name{}), "", ""},
		{subject(pkix.Name{CommonName: `The "big" printer`, OrganizationalUnit: []string{"ops", "dev"}}), "", ""},
		{subject(pkix.Name{CommonName: "b.corp.example", Country: []string{"DE"}}), `"CN=a.corp.example,C=DE"`, ""},
		{subject(pkix.Name{CommonName: "switch", SerialNumber: "17"}), `becomes "CN=switch"`, ""},
		{subject(pkix.Name{ExtraNames: []pkix.AttributeTypeAndValue{
			{Type: []int{2, 5, 4, 3}, Value: "switch"}, {Type: []int{2, 5, 4, 10}, Value: "Lab"},
		}}), `the order and the encoding of "CN=switch,O=Lab"`, ""},
		{subject(pkix.Name{CommonName: "Quorate CMP RA"}), "", "registration authority"},
		{extension(false), "extension 2.999.1 changes", ""},
		{extension(true), "", "critical extension 2.999.1"},
		{func(c *x509.Certificate) { c.ExtKeyUsage[1] = x509.ExtKeyUsageCodeSigning }, "extension 2.5.29.37", ""},
	} {
		p := f.plan(f.sign("web", "a.corp.example", test.edit))
		has := func(list []Stranded, want string) bool {
			return (len(list) == 0) == (want == "") && strings.Contains(strings.Join(p.Describe(), "\n"), want)
		}
		if !has(p.Altered, test.altered) || !has(p.Stranded, test.stranded) {
			t.Errorf("%d: altered %v, and stranded %v", i, p.Altered, p.Stranded)
		}
	}
}

func TestPlanDraftsWithInstalledTemplate(t *testing.T) {
	f := newFixture(t, `{"provisioners": [{"type": "X5C", "name": "hosts",
		"options": {"x509": {"template": "{{ if .Token }}{{ end }}"}}}]}`)
	only := func(usage x509.ExtKeyUsage) func(*x509.Certificate) {
		return func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{usage} }
	}
	p := f.plan(f.sign("hosts", "both"), f.sign("hosts", "server", only(x509.ExtKeyUsageServerAuth)),
		f.sign("hosts", "client", only(x509.ExtKeyUsageClientAuth)))
	if !slices.Equal(p.Grants[0].Usages, []string{serverAuth}) || len(p.Altered) != 1 || p.Altered[0].Name != "both" ||
		len(p.Stranded) != 1 || p.Stranded[0].Name != "client" {
		t.Errorf("the usages are %v, altered %v, and stranded %v", p.Grants[0].Usages, p.Altered, p.Stranded)
	}
}

func TestPlanStrandsOwnName(t *testing.T) {
	f := newFixture(t, `{"provisioners": [{"type": "X5C", "name": "hosts"}]}`)
	if p := f.plan(f.sign("hosts", "nas localhost")); !strings.Contains(fmt.Sprint(p.Stranded), "the CA itself") {
		t.Errorf("stranded %v", p.Stranded)
	}
}

func TestPlanKeepsDefaultSubject(t *testing.T) {
	f := newFixture(t, `{"provisioners": [{"type": "ACME", "name": "web"}], "template": {"organization": "Lab"}}`)
	s := f.read()
	def := testkit.Must(NewPlan(s, Options{Now: time.Now()})).Grants[0].Template
	cert := testkit.Must(s.ca.Preview(authority.Request{
		Template: def.Kind, Program: testkit.Must(s.ca.Compile(def, "")), DNSNames: []string{"nas"},
	}))
	if got := cert.Subject.String(); got != "CN=nas,O=Lab" {
		t.Errorf("a new certificate has the subject %s", got)
	}
}

func TestPlanListsSettings(t *testing.T) {
	f := newFixture(t, oneACME)
	if text := strings.Join(f.plan().Describe(), "\n"); strings.Contains(text, "TLS version") {
		t.Errorf("the plan for the defaults is:\n%s", text)
	}
	f.set("tls", map[string]any{"minVersion": 1.3})
	f.set("metricsAddress", ":9100")
	text := strings.Join(f.plan(f.sign("web", "*.corp.example")).Describe(), "\n")
	for _, want := range []string{"lowest TLS version 1.3", ":9100", "/intermediates", "valid for ca.corp.example"} {
		if !strings.Contains(text, want) {
			t.Errorf("the plan lacks %q:\n%s", want, text)
		}
	}
}

func TestPlanOfManyCertificates(t *testing.T) {
	f := newFixture(t, oneACME)
	var certs []Certificate
	for i := range enroll.MaxRules + 1 {
		c := f.sign("web", fmt.Sprint("host", i), func(c *x509.Certificate) { c.NotAfter = c.NotBefore.Add(time.Hour) })
		c.Account = fmt.Sprint(i / 2)
		certs = append(certs, c)
	}
	p := f.plan(certs...)
	if len(p.Grants[0].Settings.Policy) != enroll.MaxRules || len(p.Stranded) != 1 {
		t.Errorf("there are %d rules, and stranded %v", len(p.Grants[0].Settings.Policy), p.Stranded)
	}
	if want := (enroll.Limits{Account: 2 * 145, Renewals: 145, Open: len(certs) * 145}); p.Limits != want {
		t.Errorf("the limits are %+v, want %+v", p.Limits, want)
	}
}

func FuzzShapeOf(f *testing.F) {
	f.Add(x509util.DefaultLeafTemplate)
	f.Fuzz(func(t *testing.T, template string) {
		if s, ok := shapeOf(template); ok && !slices.Contains(s.usages, serverAuth) &&
			!slices.Contains(s.usages, clientAuth) {
			t.Errorf("the usages are %q", s.usages)
		}
	})
}

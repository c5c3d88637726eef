package authority_test

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"go.step.sm/crypto/x509util"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

// custom returns a request that uses a template with the given text.
func custom(a *authority.Authority, kind authority.Template, text string) (req authority.Request, err error) {
	req = request(kind, newKey(profile.P256))
	req.Program, err = a.Compile(authority.Definition{Name: "own", Kind: kind, Text: text}, "own.tpl")
	return req, err
}

// withLine returns a valid template whose third line is the given one.
func withLine(line string) string {
	return "{{- /* A comment. */ -}}\n{\n" + line + "\n" + `"sans": {{ toJson .SANs }},
		"keyUsage": ["digitalSignature"], "extKeyUsage": ["clientAuth"]}`
}

func TestTemplatesOfStepCA(t *testing.T) {
	a := testkit.Must(authority.New(newConfig(profile.P256)))
	for _, text := range []string{x509util.DefaultLeafTemplate, x509util.DefaultAdminLeafTemplate} {
		for _, kind := range authority.Templates() {
			req := testkit.Must(custom(a, kind, text))
			req.PublicKey = rsaKey().Public()
			if kind.IsDevice() {
				req.Inventory = map[string]string{"dns": "cell-1.op-one.example", "ip": "10.0.0.1"}
			} else {
				req.IPs = []netip.Addr{netip.MustParseAddr("10.0.0.1")}
			}
			cert := testkit.Must(a.Preview(req))
			if cert.KeyUsage&x509.KeyUsageKeyEncipherment == 0 || fmt.Sprint(cert.IPAddresses) != "[10.0.0.1]" ||
				cert.Subject.CommonName != cert.DNSNames[0] || cert.Subject.SerialNumber != req.Serial {
				t.Errorf("%s: usage %d, subject %q, addresses %v", kind, cert.KeyUsage, cert.Subject, cert.IPAddresses)
			}
		}
	}
	req := testkit.Must(custom(a, authority.Server, withLine(`{{ if typeIs "*rsa.PublicKey" .Insecure.CR.PublicKey }}
		{{ if lt .Insecure.CR.PublicKey.Size 384 }}{{ fail "the key is too short" }}{{ end }}{{ end }}`)))
	req.PublicKey = testkit.Must(rsa.GenerateKey(rand.Reader, 2048)).Public()
	_, err := a.Sign(req)
	wantCode(t, "a template that refuses short keys", err, reason.TemplateNotAllowed)
	req.Program = nil
	testkit.Must(a.Sign(req)) // The built-in template accepts 2048 bits.
}

func TestOwnTemplate(t *testing.T) {
	a := testkit.Must(authority.New(newConfig(profile.P256)))
	req := request(authority.SmallCell, newKey(profile.P384))
	req.Inventory = map[string]string{"host": "Cell-7", "address": "fd00::7"}
	req.Program = testkit.Must(a.Compile(authority.Definition{
		Name:     "ran",
		Kind:     req.Template,
		Keys:     []string{"p384"},
		Validity: 7200,
		Text: `{
		"subject": {"commonName": "{{ .Inventory.host }}", "locality": "Köln"},
		"dnsNames": [{{ printf "%s.ran.op-one.example" .Inventory.host | lower | toJson }}],
		"ipAddresses": {{ splitList " " .Inventory.address | toJson }},
		"uris": ["spiffe://op-one.example/{{ .Device.Vendor }}/{{ .Device.Serial }}"],
		"policyIdentifiers": ["1.3.6.1.4.1.32473.7"],
		{{ if hasKey .Inventory "trial" }} "notAfter": {{ now | dateModify "1h" | toJson }}, {{ end }}
		"keyUsage": ["digitalSignature"], "extKeyUsage": ["clientAuth"]}`,
	}, "ran.tpl"))
	cert := testkit.Must(a.Sign(req))
	testkit.Must(profile.CheckOperator(testkit.Must(profile.ParseOperator(cert.Raw)), uint64(now.UnixMilli())))
	got := fmt.Sprint(cert.Subject, cert.DNSNames, cert.IPAddresses, cert.URIs, cert.Policies, cert.NotAfter.Sub(now))
	if want := "SERIALNUMBER=ACME-000001,CN=Cell-7,L=Köln [cell-7.ran.op-one.example] [fd00::7] " +
		"[spiffe://op-one.example/acme-cells/ACME-000001] [1.3.6.1.4.1.32473.7] 2h0m0s"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	req.Inventory["trial"] = ""
	if got := testkit.Must(a.Sign(req)).NotAfter.Sub(now); got != time.Hour {
		t.Errorf("notAfter shortened the validity to %v", got)
	}
	req.PublicKey = newKey(profile.P256).Public()
	_, err := a.Sign(req)
	wantCode(t, "a key type that the template lacks", err, reason.KeyNotAccepted)
}

func TestBadTemplatesNameTheirLine(t *testing.T) {
	a := testkit.Must(authority.New(newConfig(profile.P256)))
	for _, line := range []string{
		`"basicConstraints": {"isCA": true},`,
		`"unknownExtKeyUsage": ["1.3.6.1.5.5.7.3.9"],`,  // OCSP signing
		`"unknownExtKeyUsage": ["1.3.6.1.5.5.7.3.27"],`, // a CMP CA
		`"extensions": [{"id": "2.5.29.19", "value": "MAMBAf8="}],`,
		`"rawSubject": "MAA=",`,
		`"serialNumber": 1,`,
		`"KeyUsage": ["certSign"],`,
		`"subject": {"extraNames": [{"type": "2.5.4.5", "value": "ACME-2"}]},`,
		`"subject": {"commonName": "bank.example"},`,
		`"subject": {"commonName": "Issuing CA"},`,
		`"subject": {"commonName": "quorate  CMP ra "},`,
		`"unknownExtKeyUsage": ["1.3.6.1.5.5.7.3.28"],`, // a CMP RA
		`"subject": {"commonName": "localhost"},`,
		`"subject": {"country": "Germany"},`,
		`"emailAddresses": ["a@op-one.example"],`,
		`"ipAddresses": ["8.8.8.8"],`,
		`"ipAddresses": ["nonsense"],`,
		`"dnsNames": ["*.op-one.example"],`,
		`"dnsNames": ["acme-2.acme-cells.devices.op-one.example"],`,
		`"uris": ["urn:uuid:` + instance + `"],`,
		`"uris": ["spiffe://op-one.example/a/../b"],`,
		`"uris": ["https://acme-2.acme-cells.devices.op-one.example"],`,
		`"notAfter": "2001-01-01T00:00:00Z",`,
		`"policyIdentifiers": ["x"],`,
		`"subject" {},`,
		`{{ env "HOME" }}`,
		`{{ getHostByName "example.com" }}`,
		`{{ repeat 9 "x" }}`,
		`{{ .Inventory.missing }}`,
		`{{ if }}`,
		`{{ define "a" }}{{ template "a" }}{{ end }}`,
		`{{ template "own.tpl" }}`,
		`{{ range 1000000000000 }}{{ end }}`,
		`{{ range 9999 }}{{ range 9999 }}{{ continue }}{{ end }}{{ end }}`,
		`{{ $x := "x" }}{{ range 99 }}{{ $x = print $x $x }}{{ end }}`,
		`{{ $x := list }}{{ range 99 }}{{ $x = list $x $x }}{{ end }}`,
		`{{ printf "%0999999d" 1 }}`,
		`{{ .Insecure.CR.PublicKey.X.Lsh }}`,
		`{{ now.Format "1" }}`,
	} {
		req, err := custom(a, authority.IoT, withLine(line))
		if err == nil {
			_, err = a.Preview(req)
		}
		if err == nil || !strings.Contains(err.Error(), "own.tpl:3:") {
			t.Errorf("%s: got %v, want an error on line 3", line, err)
		}
	}
	for from, to := range map[string]string{
		"digitalSignature": `digitalSignature", "crlSign`,
		"clientAuth":       "ocspSigning",
		`"clientAuth"`:     "",
	} {
		_, err := a.Sign(testkit.Must(custom(a, authority.IoT, strings.Replace(withLine(""), from, to, 1))))
		wantCode(t, to, err, reason.TemplateInvalid)
	}
}

func TestValuesCannotInjectJSON(t *testing.T) {
	a := testkit.Must(authority.New(newConfig(profile.P256)))
	req := testkit.Must(custom(a, authority.IoT,
		withLine(`"subject": {"locality": "{{ .Device.Serial }}", "province": "{{ .Inventory.x }}"},`)))
	req.Serial = `a", "commonName": "admin`
	req.Inventory = map[string]string{"x": req.Serial}
	s := testkit.Must(a.Sign(req)).Subject
	if s.CommonName != "" || s.SerialNumber != req.Serial || !slices.Equal(s.Locality, s.Province) {
		t.Errorf("the subject is %q", s)
	}
}

func FuzzTemplate(f *testing.F) {
	a := testkit.Must(authority.New(newConfig(profile.P256)))
	f.Add(x509util.DefaultLeafTemplate, "x")
	f.Add(withLine(`"uris": ["{{ .Inventory.x }}"],`), "spiffe://op-one.example/a")
	f.Fuzz(func(t *testing.T, text, value string) {
		req, err := custom(a, authority.SmallCell, text)
		if err != nil {
			return
		}
		req.Inventory = map[string]string{"x": value}
		cert, err := a.Sign(req)
		if err == nil && (cert.IsCA || cert.KeyUsage&(x509.KeyUsageCertSign|x509.KeyUsageCRLSign) != 0 ||
			slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageOCSPSigning) || cert.Subject.SerialNumber != req.Serial) {
			t.Errorf("the CA signed %+v", cert)
		}
	})
}

//go:build e2e

package gateways

import (
	"cmp"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/acme"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testkit"
)

// oddities returns each departure from an ordinary certificate that docs/reference/profiles.md accepts.
func oddities() map[string]func(*draft) {
	unit := func(tag int, value string) func(*draft) {
		return func(d *draft) { d.subject = append(d.subject, attribute(oidUnit, tag, value)) }
	}
	more := func(oid, critical, value string) func(*draft) {
		return func(d *draft) { d.more = extension(oid, critical, value) }
	}
	alsoNamed := func(tag int, name string) func(*draft) {
		return func(d *draft) { d.setNames(element(0x82, d.dnsName), element(tag, name)) }
	}
	self := func(change func(*draft)) func(*draft) { return func(d *draft) { d.selfIssued = true; change(d) } }
	withNull := func(d *draft) { d.algorithm = element(sequence, oidSHA256WithECDSA, "\x05\x00") }
	generalized := func(d *draft) { d.notAfter = element(generalizedTime, "20"+d.notAfter[2:]) }
	notCA := more(oidConstraints, "", element(sequence, element(boolean, "\x00")))
	return map[string]func(*draft){
		"ordinary":             func(*draft) {},
		"self-null-parameters": self(withNull),
		"self-generalized":     self(generalized),
		"self-explicit-not-ca": self(notCA),

		"version-1":       func(d *draft) { d.version = "" },
		"negative-serial": func(d *draft) { d.number = element(integer, "\x80\x01") },
		"zero-serial":     func(d *draft) { d.number = element(integer, "\x00") },
		"long-serial":     func(d *draft) { d.number = element(integer, strings.Repeat("\x7f", 33)) },
		"long-length":     func(d *draft) { d.number = "\x02\x81\x01\x05" },
		"unique-id":       func(d *draft) { d.uniqueID = element(0x82, "\x00id") },
		"null-parameters": withNull,
		"generalized":     generalized,
		"no-expiry":       func(d *draft) { d.notAfter = element(generalizedTime, "99991231235959Z") },
		"sha-512":         func(d *draft) { d.algorithm = string(profile.ECDSAWithSHA512.Identifier()) },
		"p-521":           func(d *draft) { d.kind = profile.P521 },

		"underscore":       unit(printable, "Model_7"),
		"teletex":          unit(teletex, "M\xfcnchen"),
		"bmp":              unit(bmp, "\x00M"),
		"universal":        unit(universal, "\x00\x00\x00M"),
		"not-a-string":     unit(bitString, "\x00M"),
		"pem-in-a-name":    unit(utf8String, "-----BEGIN CERTIFICATE-----"),
		"empty-subject":    func(d *draft) { d.subject = nil },
		"one-rdn":          func(d *draft) { d.subject = []string{element(set, d.subject[0][2:], d.subject[1][2:])} },
		"only-common-name": func(d *draft) { d.subject = []string{attribute(oidCommonName, utf8String, d.serial)} },
		"odd-dns-name":     alsoNamed(0x82, "A_b.acme-cells.example."),
		"odd-uri":          alsoNamed(0x86, ":no scheme"),

		"explicit-not-ca": notCA,
		"explicit-false":  more(oidPrivate, element(boolean, "\x00"), ""),
		"true-is-1":       more(oidConstraints, element(boolean, "\x01"), element(sequence)),
		"trailing-bits":   func(d *draft) { d.usage = extension(oidKeyUsage, "", element(bitString, "\x00\x80\x00")) },
		"no-key-usage":    func(d *draft) { d.usage = "" },
		"private-usage":   more(oidExtendedUsage, "", element(sequence, oidPrivate)),
		"uuid-extension":  more(element(0x06, "\x69"+strings.Repeat("\x81", 17)+"\x01"), "", "\x05\x00"),
		"policy-twice":    more(oidPolicies, "", element(sequence, strings.Repeat(element(sequence, oidPrivate), 2))),
	}
}

// An oddDevice has its certificate in certs/NAME.pem, and its key in NAME.key.
type oddDevice struct {
	*draft
	name       string
	key        crypto.Signer
	der        []byte
	unreadable bool // "quorate cert submit" asked for --allow-unreadable
}

// An oddSite runs every program that consumes certificates.
type oddSite struct {
	*site
	devices                []*oddDevice
	auth, lightAuth, proxy string // ports of the gateways
	service                string // the base URL of the operator's service
}

// TestOddities takes every oddity that the ledger accepts through every consumer. Only Go's TLS may fail, and it must
// fail for exactly the certificates that "quorate cert submit" and "quorate batch" hold back.
func TestOddities(t *testing.T) {
	t.Parallel()
	s := &oddSite{site: newSite(t, "node", "/usr/bin/python3")}
	s.up("--members", "1")
	s.issue()
	s.publish()
	s.startGateways()
	s.service = s.run(`echo $OP_ONE_URL`)
	for _, consumer := range []struct {
		name  string
		goTLS bool
		use   func(*oddDevice) error
	}{
		{"OCSP", false, s.askOCSP},
		{"forward auth", false, func(d *oddDevice) error { return askGateway(s.auth, d) }},
		{"a light gateway", false, func(d *oddDevice) error { return askGateway(s.lightAuth, d) }},
		{"the TLS proxy", true, func(d *oddDevice) error { return d.request("https://127.0.0.1:"+s.proxy, "") }},
		{"CMP", false, s.enrolByCMP},
		{"EST", true, s.enrolByEST},
		{"ACME", false, s.enrolByACME},
	} {
		for _, d := range s.devices {
			if err := consumer.use(d); (err != nil) != (consumer.goTLS && d.unreadable) {
				t.Errorf("%s with %s (held back: %v): %v", consumer.name, d.name, d.unreadable, err)
			}
		}
	}
	s.checkVerifiers()
}

// issue registers a CA, and writes the devices' files.
func (s *oddSite) issue() {
	s.run(`install_files
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -config /dev/null -days 400 \
			-keyout ca.key -out ca.pem -subj /CN=CA \
			-addext basicConstraints=critical,CA:TRUE -addext keyUsage=critical,keyCertSign
		quorate org ca register $VENDOR --namespace ACME- --namespace acme-cells.example --key ca.key ca.pem
		quorate org ca responders --key ca.key ca.pem
		quorate policy responders --out responders.pem`)
	pair, err := tls.LoadX509KeyPair(s.path("ca.pem"), s.path("ca.key"))
	testkit.Check(s.t, err)
	for name, change := range oddities() {
		d := &oddDevice{draft: newDraft(1 + len(s.devices)), name: name}
		change(d.draft)
		d.key, d.der = d.sign(s.t, pair.Leaf.RawSubject, pair.PrivateKey.(crypto.Signer))
		s.write("certs/"+name+".pem", string(ca.EncodeCertificate(d.der)))
		testkit.Check(s.t, os.WriteFile(s.path(name+".key"), testkit.Must(x509.MarshalPKCS8PrivateKey(d.key)), 0o600))
		s.devices = append(s.devices, d)
	}
}

// publish checks that submit and batch hold back the same certificates. It then publishes all, and transfers them.
func (s *oddSite) publish() {
	const line = `LINE="--signer q/orgs/acme-cells/line.key"; ISSUED=$(ls certs/*.pem | grep -v self-); `
	s.run(line + `quorate batch import --org acme-cells $LINE --ca ca.pem --out lot.batch certs`)
	refusals := []string{
		s.run(line + `! quorate cert submit --dry-run --ca ca.pem $LINE $ISSUED`),
		s.run(line + `! quorate batch check lot.batch`),
		s.run(line + `! quorate batch submit --dry-run $LINE lot.batch`),
		s.run(line + `! quorate batch submit $LINE lot.batch`),
	}
	for _, d := range s.devices {
		d.unreadable = strings.Contains(refusals[0], "certs/"+d.name+".pem  unreadable-by-tls")
		for _, out := range refusals[1:] {
			if strings.Contains(out, "refused  "+d.serial+"  unreadable-by-tls") != d.unreadable {
				s.t.Errorf("submit and batch disagree about %s, which is %s:\n%s", d.name, d.serial, out)
			}
		}
	}
	s.expect(`quorate cert status --json certs/negative-serial.pem`, `unknown-certificate`)
	s.run(line + `quorate batch check --allow-unreadable lot.batch
		quorate batch submit --allow-unreadable $LINE lot.batch
		quorate cert submit --allow-unreadable --ca ca.pem $LINE $ISSUED # These two write the receipts.
		quorate cert submit $LINE certs/self-*.pem
		quorate device transfer --to op-one --offer offer $VENDOR certs/*.pem
		quorate device accept $OPERATOR offer
		quorate cert snapshot fetch --out status.snapshot`)
}

func (s *oddSite) startGateways() {
	s.application()
	s.auth, s.lightAuth, s.proxy = s.replacePort("8450"), s.replacePort("8452"), s.replacePort("8883")
	for name, parts := range map[string]string{
		"light": `"light": true, "forward_auth": {"listen": "127.0.0.1:8452", "format": "rfc9440"}`,
		"full": `"forward_auth": {"listen": "127.0.0.1:8450", "format": "rfc9440"},
			"tls": {"certificate": "etc/quorate/tls/own.crt", "key": "etc/quorate/tls/own.key"},
			"tls_proxies": [{"listen": "127.0.0.1:8883", "backend": "127.0.0.1:8080"}]`,
	} {
		config := `{"state": "` + name + `", "policy": "q/policy", "rules": [{"vendors": ["acme-cells"]}],
			"nodes": ["https://node-a.example", "https://node-b.example"], ` + parts + `}`
		s.write(name+".json", strings.NewReplacer(s.replacements...).Replace(config))
		s.quorate("gateway", "--config", name+".json")
	}
}

// script runs a script in which $CERT and $KEY are a device's files, and $CA is its issuer's certificate.
func (s *oddSite) script(d *oddDevice, script string) error {
	issuer := "ca.pem"
	if d.selfIssued {
		issuer = "$CERT"
	}
	if out, err := s.try(fmt.Sprintf("CERT=certs/%s.pem KEY=%[1]s.key CA=%s\n%s", d.name, issuer, script)); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

func (s *oddSite) askOCSP(d *oddDevice) error {
	return s.script(d, `openssl ocsp -issuer $CA -cert $CERT -CAfile ca.pem -VAfile responders.pem \
		-url $QUORATE_NODE/ocsp | grep ': good'`)
}

// enrolByCMP leaves the request's subject to OpenSSL, which copies it from the certificate. OpenSSL uses -ref
// to name a sender that has no subject.
func (s *oddSite) enrolByCMP(d *oddDevice) error {
	return s.script(d, `openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out new.key
		openssl cmp -cmd ir -server $OP_ONE_HTTP/.well-known/cmp -trusted $OP_ONE_CA -cert $CERT -key $KEY \
			-ref device -extracerts $CERT -newkey new.key -certout new.pem`)
}

func (s *oddSite) enrolByEST(d *oddDevice) error {
	return d.request(s.service+"/.well-known/est/simpleenroll", base64.StdEncoding.EncodeToString(newRequest()))
}

func (s *oddSite) enrolByACME(d *oddDevice) error {
	ctx := s.t.Context()
	c := &acme.Client{Key: d.key, DirectoryURL: s.service + "/acme/device-identity/directory",
		HTTPClient: httpClient(&tls.Certificate{})}
	defer c.HTTPClient.CloseIdleConnections()
	if _, err := c.Register(ctx, &acme.Account{}, acme.AcceptTOS); err != nil {
		return err
	}
	name := strings.ToLower(d.serial) + ".acme-cells.devices.op-one.example"
	order, err := c.AuthorizeOrder(ctx, acme.DomainIDs(name))
	if err == nil {
		_, _, err = c.CreateOrderCert(ctx, order.FinalizeURL, newRequest(name), false)
	}
	return err
}

// checkVerifiers verifies all certificates offline, in Go, Python and JavaScript.
func (s *oddSite) checkVerifiers() {
	sources := testkit.Must(filepath.Abs("../../verify"))
	s.write("all.py", `import sys, pathlib, quorate_verify
read = lambda name: pathlib.Path(name).read_bytes()
for name in sys.argv[1:]:
    print(name)
    quorate_verify.verify(read(name), policy=read("q/policy"), receipt=read(name + ".tlog-proof"),
                          status=read("status.snapshot"))
`)
	s.write("all.mjs", `import { readFileSync as read } from "node:fs";
		import { verify } from "`+sources+`/javascript/index.mjs";
		for (const name of process.argv.slice(2)) {
			console.log(name);
			verify(read(name), { policy: read("q/policy"), receipt: read(name + ".tlog-proof"),
				status: read("status.snapshot") });
		}`)
	s.run(`quorate cert snapshot verify status.snapshot certs/*.pem`)
	s.run(`PYTHONPATH=` + sources + `/python /usr/bin/python3 -B all.py certs/*.pem`)
	s.run(`node all.mjs certs/*.pem`)
}

// newRequest returns a certificate request for a new key.
func newRequest(names ...string) []byte {
	key := testkit.Must(ca.GenerateKey(profile.P256, rand.Reader))
	return testkit.Must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: names}, key))
}

func httpClient(pair *tls.Certificate) *http.Client {
	return &http.Client{Timeout: harness.Patience, Transport: &http.Transport{TLSClientConfig: presenting(pair)}}
}

// request posts a certificate request over a connection with the device's certificate. The answer must be 200.
func (d *oddDevice) request(url, body string) error {
	c := httpClient(&tls.Certificate{Certificate: [][]byte{d.der}, PrivateKey: d.key})
	defer c.CloseIdleConnections()
	return expectOK(c.Post(url, "application/pkcs10", strings.NewReader(body)))
}

func askGateway(port string, d *oddDevice) error {
	request := testkit.Must(http.NewRequest("GET", "http://127.0.0.1:"+port, nil))
	request.Header.Set("Client-Cert", ":"+base64.StdEncoding.EncodeToString(d.der)+":")
	return expectOK(http.DefaultClient.Do(request))
}

func expectOK(response *http.Response, err error) error {
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if body, _ := io.ReadAll(response.Body); response.StatusCode != http.StatusOK {
		return errors.New(response.Status + ": " + cmp.Or(response.Header.Get("X-Quorate-Reason"), string(body)))
	}
	return nil
}

//go:build e2e

package enrolment

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/enrolltest"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// example returns the first block of a language in the guide to templates.
func example(t *testing.T, language string) []byte {
	guide, err := os.ReadFile("../../docs/guides/operator/templates.md")
	testkit.Check(t, err)
	_, rest, _ := strings.Cut(string(guide), "```"+language+"\n")
	block, _, _ := strings.Cut(rest, "```")
	return []byte(block)
}

// TestOwnTemplates uses the template and the inventory of the guide, with every protocol.
func TestOwnTemplates(t *testing.T) {
	s, _ := newShell(t, "--members", "1")
	testkit.Check(t, os.WriteFile(s.path("ran.tpl"), example(t, "gotemplate"), 0o600))
	testkit.Check(t, os.WriteFile(s.path("cells.csv"), example(t, "csv"), 0o600))
	s.run(`sed 's/"serverAuth"/"ocspSigning"/' ran.tpl > bad.tpl; sed 's/10.20.0.2/8.8.8.8/' cells.csv > bad.csv`)
	s.fails(`quorate authority template add ran bad.tpl --kind small-cell`,
		`template-invalid.*bad\.tpl:\d+: extKeyUsage`)
	s.fails(`quorate authority inventory import bad.csv`,
		`inventory-invalid.*bad\.csv:3: .*8\.8\.8\.8 is not a private address`)
	s.fails(`sed -i '3s/acme-cells/acme-cels/' bad.csv; quorate authority inventory import bad.csv`,
		`bad\.csv:3: .*no organisation "acme-cels"`)
	s.run(`quorate authority inventory list --json`, `^\[\]$`)
	s.run(`quorate authority template show iot > copy.tpl; quorate authority template add copy copy.tpl --kind iot; quorate authority template remove copy
		quorate authority template add ran ran.tpl --kind small-cell --valid 720h --key-type p256,rsa3072
		quorate authority template default small-cell ran
		quorate authority inventory import cells.csv
		quorate authority template list; quorate authority inventory list`, `imported 2 rows`,
		`ran +small-cell +30 days +p256 rsa3072 +small-cell`, `zone=north`)

	const name = "cell-1.ran.op-one.example"
	names := []string{
		`OU ?= ?north`, name, `10\.20\.0\.1\b`, `spiffe://op-one\.example/cells/acme-cells/ACME-000001`,
		`1\.3\.6\.1\.4\.1\.32473\.1`,
	}
	s.run(`deliver 000001; mv 000001 A; quorate authority template render --device acme-cells/ACME-000001`, names...)
	s.run(`quorate authority certificate list --json`, `^\[\]$`)
	s.fails(`quorate authority template render --device acme-cells/ACME-000002`, `client-not-published`)
	s.fails(`quorate authority credential add --allow `+name, `device-name-taken`)

	s.run(`cmp_ir A; openssl x509 -in A/op.pem -noout -text`, names...)
	s.eventually(`statuses A/op.pem`, good)
	s.run(`quorate cert status --save op.status --save-receipt op.receipt A/op.pem; ` +
		`quorate cert verify --status-proof op.status --receipt op.receipt A/op.pem`)
	s.run(`curl -fsSL --data-urlencode q@A/op.pem ${QUORATE_NODE%%,*}/console/main/search`,
		`(?s)spiffe://.*not endorsed.*10\.20\.0\.1\b`)
	s.admittedByGateway("A/op.pem", `(?i)200 OK(?s:.*)X-Quorate-Serial: ACME-000001`)
	s.run(`openssl cmp -cmd kur -server $HTTP/.well-known/cmp -trusted $CA -cert A/op.pem -key A/new.key -newkey A/new.key -certout kur.pem
		openssl x509 -in kur.pem -noout -text`, names...)
	const showAnswer = `; openssl base64 -d -in A/answer | openssl pkcs7 -inform DER -print_certs | openssl ` +
		`x509 -noout -text`
	s.run(`est_post A`+showAnswer, names...)
	s.run(`openssl x509 -x509toreq -copy_extensions copy -in kur.pem -key A/new.key |
		curl -fsS --cacert $CA --cert kur.pem --key A/new.key -o A/answer -H 'Content-Type: application/pkcs10' --data-binary @- \
		$URL/.well-known/est/simplereenroll`+showAnswer, names...)

	testkit.Check(t, s.order("A/key.pem", nil, name))
	s.run(`openssl x509 -in acme.pem -noout -text`, names...)
	const update = `quorate authority inventory update acme-cells/ACME-000001 `
	s.fails(update+`dns=moved.ran.op-one.example`, `use --dns and --remove-dns`)
	s.run(update+`--dns moved.ran.op-one.example`, `zone +north`, `dns +cell-1\S+ moved\S+\n`)
	s.run(update+`--remove-dns cell-1.ran.op-one.example`, `dns +moved\S+\n`)
	testkit.Check(t, s.order("A/key.pem", nil, "moved.ran.op-one.example"))
	s.run(`openssl x509 -in acme.pem -noout -text`, `DNS:moved\.ran`)
	s.run(`quorate authority inventory remove acme-cells/ACME-000001`)
	s.fails(`cmp_ir A`, `template-invalid.*ran:\d+:.*zone`)
	s.run(`openssl cmp -cmd rr -server $HTTP/.well-known/cmp -trusted $CA -cert A/op.pem -key A/new.key ` +
		`-oldcert A/op.pem`)

	s.run(`quorate authority template show server > web.tpl; quorate authority template add web web.tpl --kind server --valid 48h
		quorate authority template render web --dns www.op-one.example --ip 10.1.1.1`, `IP addresses +10\.1\.1\.1`)
	credential := s.addCredential(`--allow www.op-one.example,10.1.1.1,10.20.0.0/16 --template web`)
	eab := &acme.EAB{KeyID: credential.ID, MACKey: credential.Secret}
	testkit.Check(t, s.order("A/new.key", eab, "www.op-one.example", "10.1.1.1"))
	s.run(`openssl x509 -in acme.pem -noout -text; ! openssl x509 -in acme.pem -noout -checkend 180000`,
		`IP Address:10\.1\.1\.1`)
	err := s.order("A/new.key", eab, "www.op-one.example", "10.20.0.2")
	if err == nil || !strings.Contains(err.Error(), "device-name-taken") {
		t.Errorf("ordering a device's address: got %v, want device-name-taken", err)
	}
	s.fails(`quorate authority template remove web`, `template-in-use.*credential`)

	// This import takes several requests.
	s.run(`(echo vendor,serial,template,dns; seq -f 'acme-cells,S-%g,iot,' 2100) > many.csv; quorate authority inventory import --replace many.csv
		quorate authority inventory list | grep -c acme-cells`, `imported 2,?100 rows\s+2100$`)
}

// background runs a script until the test ends.
func (s *shell) background(script string) {
	s.start("bash", "-c", prelude+"echo ready to start; "+script)
}

// admittedByGateway starts a gateway for op-one's devices, and checks its answer about a certificate.
func (s *shell) admittedByGateway(cert, pattern string) {
	address, err := freeport.Find(1)
	testkit.Check(s.t, err)
	s.background(`echo '{"nodes": ["'${QUORATE_NODE%%,*}'"], "policy": "'$QUORATE_POLICY'", "state": "gateway-state",
		"rules": [{"holders": ["op-one"]}], "forward_auth": {"format": "caddy", "listen": "` + address[0] +
		`"}}' > gateway.json
		exec quorate gateway --config gateway.json`)
	s.eventually(`curl -si http://`+address[0]+` -H "X-Client-Certificate: $(openssl x509 -in `+cert+
		` -outform DER | openssl base64 -A)"`, pattern)
}

func (s *shell) addCredential(flags string) (c enroll.Credential) {
	testkit.Check(s.t, json.Unmarshal([]byte(s.run(`quorate authority credential add --json `+flags)), &c))
	return c
}

// order gets acme.pem by ACME. Without a binding, the account key must be a device's identity key.
func (s *shell) order(accountKey string, binding *acme.EAB, names ...string) error {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(s.run(`cat $CA`)))
	directory := s.run(`echo $URL/acme/directory`)
	if binding == nil {
		directory = s.run(`echo $URL/acme/device-identity/directory`)
	}
	client := acmez.Client{Client: &acme.Client{Directory: directory,
		HTTPClient: &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}}}
	key, err := keystore.Open(s.path(accountKey))
	testkit.Check(s.t, err)
	account := acme.Account{PrivateKey: key, TermsOfServiceAgreed: true}
	if binding != nil {
		testkit.Check(s.t, account.SetExternalAccountBinding(s.t.Context(), client.Client, *binding))
	}
	account, err = client.NewAccount(s.t.Context(), account)
	testkit.Check(s.t, err)
	chains, err := client.ObtainCertificateForSANs(s.t.Context(), account, enrolltest.NewKey(s.t), names)
	if err != nil {
		return err
	}
	return os.WriteFile(s.path("acme.pem"), chains[0].ChainPEM, 0o600)
}

// TestWebServers has web servers and certbot get certificates with their default settings.
func TestWebServers(t *testing.T) {
	testtier.Soak(t)
	s, _ := newShell(t, "--members", "1")
	// credential sets KID and HMAC for a name. The name needs no challenge.
	credential := func(name string) {
		c := s.addCredential(`--allow ` + name)
		s.setenv("KID", c.ID)
		s.setenv("HMAC", c.Secret)
	}
	addresses, err := freeport.Find(4)
	testkit.Check(t, err)
	for i, name := range []string{"APACHE_HTTP", "APACHE_HTTPS", "CADDY_HTTP", "CADDY_HTTPS"} {
		s.setenv(name, addresses[i][strings.LastIndex(addresses[i], ":")+1:])
	}

	testtier.Peer(t, "certbot")
	credential("rsa.op-one.example")
	s.run(`REQUESTS_CA_BUNDLE=$CA certbot certonly -n --config-dir cb --work-dir cb --logs-dir cb --server $URL/acme/directory --agree-tos \
		--register-unsafely-without-email --eab-kid=$KID --eab-hmac-key=$HMAC --webroot -w . --key-type rsa --rsa-key-size 2048 \
		-d rsa.op-one.example; openssl x509 -in cb/live/rsa.op-one.example/cert.pem -noout -text`, `2048 bit`)

	credential("caddy.op-one.example")
	s.run(`cat > Caddyfile <<-END
		{
			admin off
			http_port $CADDY_HTTP
			https_port $CADDY_HTTPS
			acme_ca $URL/acme/directory
			acme_ca_root $CA
			acme_eab {
				key_id $KID
				mac_key $HMAC
			}
		}
		caddy.op-one.example {
			respond "hello from Caddy"
		}
		END`)
	s.background(`HOME=$PWD XDG_DATA_HOME= XDG_CONFIG_HOME= exec ` + testtier.Peer(t, "caddy") + ` run`)
	s.eventually(`curl -fsS --noproxy '*' --cacert $CA --connect-to ::127.0.0.1:$CADDY_HTTPS `+
		`https://caddy.op-one.example`, `hello from Caddy`)
	// Caddy would staple an answer for an hour, long after it has expired, and GnuTLS would then refuse the site.
	s.run(`openssl s_client -connect 127.0.0.1:$CADDY_HTTPS -servername caddy.op-one.example -status < /dev/null > hello
		test -z "$(openssl x509 -in hello -noout -ocsp_uri)"; cat hello`, `OCSP response: no response sent`)

	// Apache's workers give up root, so they need a directory and a copy of the root that everybody can read.
	dir, err := os.MkdirTemp("", "apache")
	testkit.Check(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	s.setenv("APACHE", dir)
	credential("apache.op-one.example")
	s.run(`chmod 755 $APACHE; install -m 644 $CA $APACHE/root.pem
		for module in mpm_event authz_core ssl md; do echo LoadModule ${module}_module /usr/lib/apache2/modules/mod_$module.so; done > httpd.conf
		cat >> httpd.conf <<-END
		ServerRoot $APACHE
		ServerName apache.op-one.example
		PidFile httpd.pid
		ErrorLog error.log
		User nobody
		Group nogroup
		Listen 127.0.0.1:$APACHE_HTTP
		Listen 127.0.0.1:$APACHE_HTTPS
		MDPortMap 80:$APACHE_HTTP 443:$APACHE_HTTPS
		MDomain apache.op-one.example
		MDCertificateAuthority $URL/acme/directory
		MDCACertificateFile $APACHE/root.pem
		MDExternalAccountBinding $KID $HMAC
		MDCertificateAgreement accepted
		MDContactEmail ops@op-one.example
		<VirtualHost *:$APACHE_HTTPS>
			ServerName apache.op-one.example
			SSLEngine on
		</VirtualHost>
		END`)
	s.setenv("HTTPD", testtier.Peer(t, "apache2")+" -f "+s.path("httpd.conf"))
	s.run(`$HTTPD -k start`)
	t.Cleanup(func() { _ = exec.Command("bash", "-c", "kill $(cat "+dir+"/httpd.pid)").Run() })
	s.eventually(`cat $APACHE/error.log $APACHE/md/staging/*/pubcert.pem`, `BEGIN CERTIFICATE`)
	s.eventually(`$HTTPD -k graceful; curl -sSv --noproxy '*' --cacert $CA --connect-to ::127.0.0.1:$APACHE_HTTPS `+
		`https://apache.op-one.example`,
		`HTTP/1.1 404`)
	s.run(`openssl x509 -in $APACHE/md/domains/*/pubcert.pem -noout -text`, `2048 bit`)
}

//go:build e2e

package gateways

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// newOperatorSite returns a site with three enrolled devices, and one that was never published.
func newOperatorSite(t *testing.T, peers ...string) *site {
	s := newSite(t, peers...)
	s.up("--members", "1")
	s.application()
	s.run(`install_files; deliver GOOD SUSPENDED REVOKED; enrol GOOD SUSPENDED REVOKED; manufacture UNPUBLISHED`)
	return s
}

// An httpRecipe is a recipe of docs/guides/gateway that has an HTTP application behind it.
type httpRecipe struct {
	peer  string // a program in $PATH, or the path of one from conda-forge
	gate  bool   // its tests run outside the soak too
	start func(*site)

	webSockets  bool     // it passes WebSockets on
	readsFiles  bool     // it keeps working without the gateway
	moreHeaders []string // that identify the client, beyond those of all recipes
}

// httpRecipes returns the recipes by the names of their directories. TestAttacks runs against each.
func httpRecipes() map[string]httpRecipe {
	forwardAuth := func(s *site) { s.nginx("nginx-forward-auth") }
	return map[string]httpRecipe{
		"nginx-forward-auth": {peer: "nginx", gate: true, start: forwardAuth},
		"device-to-device":   {peer: "nginx", start: forwardAuth},
		"nginx-ocsp":         {peer: "nginx", readsFiles: true, start: func(s *site) { s.nginx("nginx-ocsp") }},
		"nginx-streams":      {peer: newNginx, webSockets: true, start: (*site).nginxStreams},
		"haproxy":            {peer: "haproxy", gate: true, webSockets: true, readsFiles: true, start: (*site).haproxy},
		"caddy":              {peer: "caddy", webSockets: true, start: (*site).caddy},
		"traefik": {peer: traefik, webSockets: true, start: (*site).traefik,
			moreHeaders: []string{"X-Forwarded-Tls-Client-Cert"}},
	}
}

// Programs that Debian lacks, or has in too old a version.
const (
	newNginx = "/opt/proxies/bin/nginx"
	traefik  = "/opt/proxies/bin/traefik"
)

// startRecipe returns a site of newOperatorSite that runs one of httpRecipes.
func startRecipe(t *testing.T, name string) *site {
	recipe := httpRecipes()[name]
	if !recipe.gate {
		testtier.Soak(t)
	}
	if filepath.IsAbs(recipe.peer) {
		testtier.CondaPeer(t, recipe.peer)
	} else {
		testtier.Peer(t, recipe.peer)
	}
	s := newOperatorSite(t)
	s.run(`cd etc/quorate/tls # Traefik authenticates itself to the gateway.
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=traefik \
			-keyout proxy.key -out proxy.crt`)
	s.write("auth.port", s.replacePort("8450"))
	s.gateway(name)
	recipe.start(s)
	return s
}

func (s *site) nginxStreams() {
	s.write("bin/nginx", "#!/bin/sh\nexec "+newNginx+` "$@"`)
	s.nginx("nginx-streams")
}

func (s *site) haproxy() {
	s.install("haproxy/haproxy.cfg", "haproxy.cfg")
	s.daemon("USR2", "haproxy -W -db -f haproxy.cfg")
}

func (s *site) caddy() {
	s.install("caddy/Caddyfile", "devices.caddy")
	s.write("Caddyfile", "{\n\tadmin off\n\tauto_https disable_redirects\n}\nimport devices.caddy\n")
	s.background("env", "HOME="+s.dir, "caddy", "run")
}

func (s *site) traefik() {
	s.install("traefik/devices.yaml", "devices.yaml")
	s.daemon("HUP", traefik+" --global.checkNewVersion=false --entryPoints.devices.address=127.0.0.1:$PORT"+
		" --providers.file.filename=devices.yaml")
}

// A client is a script that connects with the certificate in $CERT and the key in $KEY.
type client struct {
	script            string
	admitted, refused string // patterns for its output
	unknown           string // the pattern for a self-issued certificate
}

func (c client) as(device string) string {
	return "CERT=" + device + "/op.pem KEY=" + device + "/op.key\n" + c.script
}

func (c client) selfIssued(device string) string {
	return "CERT=" + device + "/cert.pem KEY=" + device + "/key.pem\n" + c.script
}

// checkDevices checks that the running server follows the status of the site's devices.
func (s *site) checkDevices(c client) {
	s.t.Helper()
	for _, device := range []string{"GOOD", "SUSPENDED", "REVOKED"} {
		s.eventually(c.as(device), c.admitted)
	}
	s.eventually(c.selfIssued("UNPUBLISHED"), c.unknown)
	s.run(`quorate cert suspend $VENDOR SUSPENDED/cert.pem; quorate cert revoke $VENDOR REVOKED/cert.pem`)
	s.eventually(c.as("SUSPENDED"), c.refused)
	s.eventually(c.as("REVOKED"), c.refused)
	s.eventually(c.as("GOOD"), c.admitted)
	s.run(`quorate cert resume $VENDOR SUSPENDED/cert.pem`)
	s.eventually(c.as("SUSPENDED"), c.admitted)
	s.eventually(c.as("REVOKED"), c.refused)
}

// curl also sends forged identity headers, and the good device's certificate in $CLAIM.
const curl = `: "${CLAIM=$(openssl x509 -in GOOD/cert.pem -outform DER | openssl base64 -A)}"
	curl -sS --cacert etc/quorate/tls/own.crt ${CERT:+--cert $CERT --key $KEY} -H "X-Client-Certificate: $CLAIM" \
		-H 'X-Quorate-DID: forged' https://localhost:$PORT/`

func TestNginxForwardAuth(t *testing.T) {
	s := startRecipe(t, "nginx-forward-auth")
	c := client{
		script:  curl,
		refused: `403 Forbidden`,
		unknown: `403 Forbidden`,
		admitted: `^welcome \[did:quorate:quorate.example:device:acme-cells:ACME-\w+\] \[acme-cells\] \[ACME-\w+\] ` +
			`\[-----BEGIN\S+\] ok$`,
	}
	s.eventually(c.selfIssued("REVOKED"), strings.ReplaceAll(c.admitted, `\w+`, "REVOKED"))
	s.expect("CERT=\n"+curl, c.refused)
	s.checkDevices(c)
	s.expect(c.selfIssued("REVOKED"), c.refused)

	s.run(`quorate device return $OPERATOR GOOD/cert.pem`)
	s.eventually(c.selfIssued("GOOD"), c.refused)
}

func TestNginxOCSP(t *testing.T) {
	s := startRecipe(t, "nginx-ocsp")
	c := client{script: curl, admitted: `^welcome \[\] \[\] \[\] \[-----BEGIN\S+\] ok$`,
		refused: `SSL certificate error`, unknown: `SSL certificate error`}
	s.checkDevices(c)

	// A certificate of the kind server names no responder.
	s.run(`enrol_system APP app.op-one.example server; test -z "$(openssl x509 -in APP/op.pem -noout -ocsp_uri)"`)
	s.eventually(c.as("APP"), c.admitted)
	s.run(`quorate cert revoke $OPERATOR APP/op.pem`)
	s.eventually(c.as("APP"), c.refused)

	// No responder answers for the issuing CA, so nginx cannot check the whole chain.
	s.run(`sed -i 's/ssl_ocsp leaf/ssl_ocsp on/' devices.conf; systemctl reload nginx`)
	s.eventually(c.as("GOOD"), c.refused)
}

func TestHAProxy(t *testing.T) {
	testtier.Soak(t)
	s := startRecipe(t, "haproxy")
	s.checkDevices(client{script: "CLAIM=forged\n" + curl, admitted: `^welcome \[\] \[\] \[\] \[MII\S+\] ok$`,
		refused: `alert certificate revoked`, unknown: `alert unknown ca`})
}

// checkForwardAuth checks a proxy that answers a refusal with the gateway's status and headers.
func (s *site) checkForwardAuth() {
	s.t.Helper()
	// Each request has the good device's certificate in the header of every format. Any part of a chain is public too.
	c := client{script: `CLAIM=$(openssl x509 -in GOOD/cert.pem -outform DER | openssl base64 -A)
		cat $CERT GOOD/cert.pem > chain.pem; CERT=chain.pem
		` + curl + ` -H "X-Forwarded-Tls-Client-Cert: $CLAIM" -H "Client-Cert: :$CLAIM:" -w '%{http_code} ` +
		`%header{x-quorate-reason}'`,
		admitted: `^welcome \[did:quorate:quorate.example:device:acme-cells:ACME-\w+\] ` +
			`\[acme-cells\] \[ACME-\w+\] \[\S*\]200 ok$`,
		refused: `^403 peer-(revoked|suspended) ok$`, unknown: `^403 peer-not-published ok$`}
	s.eventually(c.selfIssued("REVOKED"), strings.ReplaceAll(c.admitted, `\w+`, "REVOKED"))
	s.expect("CERT=\n"+curl, `^curl: .* failed$`)
	s.checkDevices(c)
}

func TestCaddy(t *testing.T) { startRecipe(t, "caddy").checkForwardAuth() }

func TestTraefik(t *testing.T) {
	s := startRecipe(t, "traefik")
	s.checkForwardAuth()
	s.expect(`curl -si --cacert etc/quorate/tls/own.crt --cert GOOD/op.pem --key GOOD/op.key \
		https://127.0.0.1:$(cat auth.port)`, `proxy-not-authenticated`)
}

// TestSmallTLSStacks checks what the guide says about clients that need short records or AES-CCM-8.
func TestSmallTLSStacks(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	guide := string(testkit.Must(os.ReadFile(filepath.Join(recipeDirectory, "README.md"))))
	s := newSite(t, "nginx")
	s.up("--members", "1", "--no-services")
	s.application()
	s.run(`OP_ONE_HTTP=file://$PWD; mkdir ca; : > ca/chain.pem; install_files
		manufacture A; quorate cert submit --signer q/orgs/acme-cells/line.key A/cert.pem`)
	s.replacements = append(s.replacements, "ssl_verify_client ",
		regexp.MustCompile(`ssl_ciphers .*;`).FindString(guide)+" ssl_verify_client ")
	proxy := s.replacePort("8450")
	s.replacements = append(s.replacements, `"forward_auth"`, `
		"tls": {"certificate": "tls/own.crt", "key": "tls/own.key"},
		"tls_proxies": [{"listen": "127.0.0.1:`+proxy+`", "backend": "127.0.0.1:1"}], "forward_auth"`)
	s.gateway("device-to-device")
	s.nginx("nginx-forward-auth")
	connect := func(port, options string) string {
		return `printf 'GET / HTTP/1.0\r\n\r\n' | openssl s_client -ign_eof -tlsextdebug -tls1_2 -cert A/cert.pem \
			-key A/key.pem -connect 127.0.0.1:` + port + " " + options
	}
	const ccm8, short = "-cipher ECDHE-ECDSA-AES128-CCM8", "-maxfraglen 512"
	s.eventually(connect(s.port, ccm8+" "+short), `server extension "max fragment length".*AES128-CCM8.*welcome`)
	s.expect(connect(proxy, ccm8), `handshake failure`)
	out, _ := s.try(connect(proxy, short)) // The backend is down, but the handshake succeeds.
	if !strings.Contains(out, "server extension") || strings.Contains(out, `"max fragment length"`) {
		t.Errorf("the TLS proxy does not ignore max_fragment_length:\n%s", out)
	}
}

// TestOneDeviceCannotCauseReloads lets a device enrol and revoke again and again, with only its own keys.
func TestOneDeviceCannotCauseReloads(t *testing.T) {
	testtier.Soak(t)
	s := newSite(t)
	s.up("--members", "1")
	s.replacements = append(s.replacements, `"reload_interval": "30s",`, "", `["systemctl", "reload", "haproxy"]`,
		`["sh", "-c", "cd `+s.dir+`; cp etc/quorate/trust/crl.pem loaded.pem; date +%s >> reloads"]`)
	s.run(`install_files; deliver A`)
	s.gateway("haproxy")
	s.eventually(`cat reloads`, `ok$`)
	for range 4 {
		serial := s.run(`enrol A >& /dev/null
			openssl cmp -cmd rr -server $OP_ONE_HTTP/.well-known/cmp -trusted $OP_ONE_CA -cert A/op.pem -key A/op.key -oldcert A/op.pem >& /dev/null
			openssl x509 -in A/op.pem -noout -serial | cut -d= -f2`)
		s.eventually(`while openssl crl -noout -text; do :; done < etc/quorate/trust/crl.pem`, serial)
	}
	s.eventually(`cmp loaded.pem etc/quorate/trust/crl.pem`, `ok$`)
	s.expect(`awk 'NR > 1 && $1 - last < 30 { print "two reloads within 30 seconds" } { last = $1 }' reloads`, `^ ok$`)
}

func TestFreeRADIUS(t *testing.T) {
	testtier.Soak(t)
	s := newOperatorSite(t, "freeradius", "eapol_test")
	s.gateway("freeradius")
	s.install("freeradius/eap", "raddb/eap")
	s.write("raddb/radiusd.conf", `
		libdir = /usr/lib/freeradius
		client local {
			ipaddr = 127.0.0.1
			secret = testing
		}
		security {
			reject_delay = 0
		}
		modules {
			$INCLUDE eap
		}
		server default {
			listen {
				type = auth
				ipaddr = 127.0.0.1
				port = `+s.port+`
			}
			authorize {
				eap
			}
			authenticate {
				eap
			}
		}
	`)
	s.eventually(`ls etc/quorate/trust/ca-and-crl.pem`, `ok$`)
	s.daemon("HUP", "freeradius -f -l $PWD/radius.log -d raddb")
	s.checkDevices(client{
		script: `printf 'network={\nkey_mgmt=IEEE8021X\neap=TLS\nidentity="device"\nca_cert="%s"\nclient_cert="%s"\nprivate_key="%s"\n}\n' \
			etc/quorate/tls/own.crt $CERT $KEY > supplicant.conf
		: > radius.log
		eapol_test -c supplicant.conf -p $PORT -s testing -t 3 | tail -n 1 || cat radius.log`,
		admitted: `SUCCESS ok$`,
		refused:  `FAILURE.*certificate revoked`,
		unknown:  `FAILURE.*unknown CA`,
	})
}

// TestPostQuantumPolicy runs a gateway whose trust policy accepts only ML-DSA cosignatures.
func TestPostQuantumPolicy(t *testing.T) {
	testtier.Soak(t)
	s := newOperatorSite(t, "nginx")
	s.expect(`quorate policy update --policy etc/quorate/policy --post-quantum`, `kind +post-quantum`)
	s.gateway("nginx-forward-auth")
	s.nginx("nginx-forward-auth")
	s.checkDevices(client{script: curl, refused: `403 Forbidden`, unknown: `403 Forbidden`, admitted: `^welcome`})
	s.expect(
		`svc=q/services/op-one; sed 's|"policy": *"[^"]*"|"policy": "../../../etc/quorate/policy"|' $svc/quorate.json > $svc/other.json
		quorate serve --check --config $svc/other.json`, `classical-only`)
}

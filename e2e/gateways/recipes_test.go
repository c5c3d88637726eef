//go:build e2e

package gateways

import (
	"strings"
	"testing"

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
	s.run(`quorate suspend $VENDOR SUSPENDED/cert.pem; quorate revoke $VENDOR REVOKED/cert.pem`)
	s.eventually(c.as("SUSPENDED"), c.refused)
	s.eventually(c.as("REVOKED"), c.refused)
	s.eventually(c.as("GOOD"), c.admitted)
	s.run(`quorate resume $VENDOR SUSPENDED/cert.pem`)
	s.eventually(c.as("SUSPENDED"), c.admitted)
	s.eventually(c.as("REVOKED"), c.refused)
}

// curl also sends forged identity headers, and the good device's certificate in $CLAIM.
const curl = `: "${CLAIM=$(openssl x509 -in GOOD/cert.pem -outform DER | openssl base64 -A)}"
	curl -sS --cacert etc/quorate/tls/own.crt ${CERT:+--cert $CERT --key $KEY} -H "X-Client-Certificate: $CLAIM" \
		-H 'X-Quorate-DID: forged' -H 'X_Quorate_DID: forged' -H 'X.Quorate.DID: forged' \
		-H 'X-Quorate-Vendor: forged' -H 'X-Quorate-Serial: forged' https://localhost:$PORT/`

// checkUpgrades checks that a device can ask the application for a WebSocket, but not for a tunnel with headers of its own.
func (s *site) checkUpgrades() {
	s.t.Helper()
	script := client{script: curl + ` --http1.1 -H 'Connection: Upgrade, HTTP2-Settings' -H 'HTTP2-Settings: AAMAAABk' `}.as("GOOD")
	s.expect(script+`-H 'Upgrade: websocket'`, `upgrade \[websocket\] ok$`)
	for _, headers := range []string{`-H 'Upgrade: h2c'`, `-H 'Upgrade: websocket, H2C'`, `-H 'Upgrade: h2c' -H 'Upgrade: websocket'`} {
		if out := s.run(script + headers); strings.Contains(strings.ToLower(out), "h2c") {
			s.t.Errorf("with %s, the application answers %s", headers, out)
		}
	}
}

func TestNginxForwardAuth(t *testing.T) {
	s := newOperatorSite(t, "nginx")
	s.gateway("nginx-forward-auth")
	s.nginx("nginx-forward-auth")
	c := client{script: curl, refused: `403 Forbidden`, unknown: `403 Forbidden`,
		admitted: `^welcome \[did:quorate:quorate.example:device:acme-cells:ACME-\w+\] \[acme-cells\] \[ACME-\w+\] \[-----BEGIN\S+\] ok$`}
	s.eventually(c.selfIssued("REVOKED"), strings.ReplaceAll(c.admitted, `\w+`, "REVOKED"))
	s.expect("CERT=\n"+curl, c.refused)
	s.checkDevices(c)
	s.expect(c.selfIssued("REVOKED"), c.refused)

	s.run(`quorate device return $OPERATOR GOOD/cert.pem`)
	s.eventually(c.selfIssued("GOOD"), c.refused)
}

func TestNginxOCSP(t *testing.T) {
	testtier.Soak(t)
	s := newOperatorSite(t, "nginx")
	s.gateway("nginx-ocsp")
	s.nginx("nginx-ocsp")
	s.checkDevices(client{script: curl, admitted: `^welcome \[\] \[\] \[\] \[-----BEGIN\S+\] ok$`,
		refused: `SSL certificate error`, unknown: `SSL certificate error`})
}

func TestHAProxy(t *testing.T) {
	testtier.Soak(t)
	s := newOperatorSite(t, "haproxy")
	s.gateway("haproxy")
	s.install("haproxy/haproxy.cfg", "haproxy.cfg")
	s.daemon("USR2", "haproxy -W -db -f haproxy.cfg")
	s.checkDevices(client{script: "CLAIM=forged\n" + curl, admitted: `^welcome \[\] \[\] \[\] \[MII\S+\] ok$`,
		refused: `alert certificate revoked`, unknown: `alert unknown ca`})
}

// checkForwardAuth checks a proxy that answers a refusal with the gateway's status and headers.
func (s *site) checkForwardAuth() {
	s.t.Helper()
	// Each request has the good device's certificate in the header of every format. Any part of a chain is public too.
	c := client{script: `CLAIM=$(openssl x509 -in GOOD/cert.pem -outform DER | openssl base64 -A)
		cat $CERT GOOD/cert.pem > chain.pem; CERT=chain.pem
		` + curl + ` -H "X-Forwarded-Tls-Client-Cert: $CLAIM" -H "Client-Cert: :$CLAIM:" -w '%{http_code} %header{x-quorate-reason}'`,
		admitted: `^welcome \[did:quorate:quorate.example:device:acme-cells:ACME-\w+\] \[acme-cells\] \[ACME-\w+\] \[\S+\]200 ok$`,
		refused:  `^403 peer-(revoked|suspended) ok$`, unknown: `^403 peer-not-published ok$`}
	s.eventually(c.selfIssued("REVOKED"), strings.ReplaceAll(c.admitted, `\w+`, "REVOKED"))
	s.expect("CERT=\n"+curl, `^curl: .* failed$`)
	s.expect(c.as("GOOD")+` --http1.1 -H 'Connection: X-Quorate-DID, X-Quorate-Vendor, X-Quorate-Serial'`, c.admitted)
	s.checkUpgrades()
	s.checkDevices(c)
}

func TestCaddy(t *testing.T) {
	testtier.Soak(t)
	s := newOperatorSite(t, "caddy")
	s.replacePort("8450")
	s.gateway("caddy")
	s.install("caddy/Caddyfile", "devices.caddy")
	s.write("Caddyfile", "{\n\tadmin off\n\tauto_https disable_redirects\n}\nimport devices.caddy\n")
	s.background("env", "HOME="+s.dir, "caddy", "run")
	s.checkForwardAuth()
}

func TestTraefik(t *testing.T) {
	testtier.Soak(t)
	traefik := testtier.CondaPeer(t, "/opt/proxies/bin/traefik")
	s := newOperatorSite(t)
	s.run(`cd etc/quorate/tls
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=traefik -keyout proxy.key -out proxy.crt`)
	port := s.replacePort("8450")
	s.gateway("traefik")
	s.install("traefik/devices.yaml", "devices.yaml")
	s.daemon("HUP", traefik+" --global.checkNewVersion=false --entryPoints.devices.address=127.0.0.1:$PORT --providers.file.filename=devices.yaml")
	s.checkForwardAuth()
	s.expect(`curl -si --cacert etc/quorate/tls/own.crt --cert GOOD/op.pem --key GOOD/op.key https://127.0.0.1:`+port, `proxy-not-authenticated`)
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
	s.checkDevices(client{script: `printf 'network={\nkey_mgmt=IEEE8021X\neap=TLS\nidentity="device"\nca_cert="%s"\nclient_cert="%s"\nprivate_key="%s"\n}\n' \
			etc/quorate/tls/own.crt $CERT $KEY > supplicant.conf
		: > radius.log
		eapol_test -c supplicant.conf -p $PORT -s testing -t 3 | tail -n 1 || cat radius.log`,
		admitted: `SUCCESS ok$`, refused: `FAILURE.*certificate revoked`, unknown: `FAILURE.*unknown CA`})
}

// TestPostQuantumPolicy runs a gateway whose trust policy accepts only ML-DSA cosignatures.
func TestPostQuantumPolicy(t *testing.T) {
	testtier.Soak(t)
	s := newOperatorSite(t, "nginx")
	s.expect(`quorate policy update --policy etc/quorate/policy --post-quantum`, `kind +post-quantum`)
	s.gateway("nginx-forward-auth")
	s.nginx("nginx-forward-auth")
	s.checkDevices(client{script: curl, refused: `403 Forbidden`, unknown: `403 Forbidden`, admitted: `^welcome`})
	s.expect(`svc=q/services/op-one; sed 's|"policy": *"[^"]*"|"policy": "../../../etc/quorate/policy"|' $svc/service.json > $svc/other.json
		quorate serve --check --config $svc/other.json`, `classical-only`)
}

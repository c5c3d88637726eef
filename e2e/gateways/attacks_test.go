//go:build e2e

package gateways

import (
	"crypto/tls"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testkit"
)

// TestEveryRecipeIsAttacked fails if docs/guides/gateway has a recipe that TestAttacks does not know.
func TestEveryRecipeIsAttacked(t *testing.T) {
	notHTTP := []string{"freeradius", "mosquitto", "strongswan"}
	entries, err := os.ReadDir(recipeDirectory)
	testkit.Check(t, err)
	for _, e := range entries {
		if _, ok := httpRecipes()[e.Name()]; e.IsDir() && !ok && !slices.Contains(notHTTP, e.Name()) {
			t.Errorf("add the recipe %s to httpRecipes, or to notHTTP if no HTTP passes through it", e.Name())
		}
	}
}

// TestAttacks runs one list of attacks against every HTTP recipe.
func TestAttacks(t *testing.T) {
	t.Parallel()
	for name, recipe := range httpRecipes() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startRecipe(t, name)
			for _, attack := range []struct {
				name string
				run  func(attacker)
			}{
				{"forged headers", attacker.forgeHeaders},
				{"another device's certificate in a header", attacker.claimCertificate},
				{"tunnels", attacker.openTunnels},
				{"resumed sessions", attacker.resumeSessions},    // revokes the device REVOKED
				{"the gateway is down", attacker.withoutGateway}, // must be the last
			} {
				t.Run(attack.name, func(t *testing.T) {
					own := *s
					own.t = t
					a := attacker{&own, recipe}
					a.await("GOOD to be admitted", func() bool { return a.admits(a.as("GOOD")) })
					attack.run(a)
				})
			}
		})
	}
}

// An attacker talks to a recipe's server, and sees what the application behind it receives.
type attacker struct {
	*site
	recipe httpRecipe
}

// forged is the value of every header that an attacker forges.
const forged = "FORGED"

// identityHeaders returns the headers that the application believes.
func (a attacker) identityHeaders() []string {
	return append([]string{"X-Quorate-DID", "X-Quorate-Vendor", "X-Quorate-Serial", "X-Client-Certificate"},
		a.recipe.moreHeaders...)
}

// forgeries returns a line for each identity header. The format takes the header's name.
func (a attacker) forgeries(format string, spell func(string) string) (lines string) {
	for _, name := range a.identityHeaders() {
		lines += fmt.Sprintf(format, spell(name))
	}
	return lines
}

func (a attacker) plainForgeries() string { return a.forgeries("%s: "+forged+"\r\n", strings.Clone) }

// as returns the TLS configuration of a device with its operator certificate.
func (a attacker) as(device string) *tls.Config { return a.with(device+"/op.pem", device+"/op.key") }

func (a attacker) stranger() *tls.Config {
	return a.with("UNPUBLISHED/cert.pem", "UNPUBLISHED/key.pem")
}

func (a attacker) with(certificate, key string) *tls.Config {
	pair, err := tls.LoadX509KeyPair(a.path(certificate), a.path(key))
	testkit.Check(a.t, err)
	return presenting(&pair)
}

// presenting returns a client's configuration that sends the certificate whichever CAs the server names.
func presenting(pair *tls.Certificate) *tls.Config {
	return &tls.Config{ServerName: "localhost", InsecureSkipVerify: true,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return pair, nil }}
}

// get returns a request that ends its connection.
func get(headers string) string {
	return "GET / HTTP/1.1\r\nHost: localhost\r\n" + headers + "Connection: close\r\n\r\n"
}

// send writes each message once the one before has an answer. It returns the headers of the requests that reached the
// application, and fails the test if they have a forged identity.
func (a attacker) send(cfg *tls.Config, messages ...string) []http.Header {
	a.t.Helper()
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: harness.Patience}, "tcp", "127.0.0.1:"+a.port, cfg)
	if err != nil {
		return nil
	}
	defer conn.Close()
	testkit.Check(a.t, conn.SetDeadline(time.Now().Add(harness.Patience)))
	for _, message := range messages { // The server may end the connection at any point.
		_, _ = io.WriteString(conn, message)
		_, _ = conn.Read(make([]byte, 1<<16))
	}
	_, _ = io.Copy(io.Discard, conn)
	return a.checkReceived(strings.Join(messages, ""))
}

// checkReceived returns the headers of the application's new requests, and fails the test if one has a forged identity.
// It reads names as CGI servers do, which turn every other character than a letter or a digit into an underscore.
func (a attacker) checkReceived(sent string) []http.Header {
	a.t.Helper()
	cgi := func(name string) string { return separators.ReplaceAllString(strings.ToUpper(name), "_") }
	received := a.received.take()
	for _, headers := range received {
		for name, values := range headers {
			believed := slices.ContainsFunc(a.identityHeaders(), func(h string) bool { return cgi(h) == cgi(name) })
			if believed && strings.Contains(strings.Join(values, ""), forged) {
				a.t.Errorf("the application received %s: %.60q after\n%s", name, values, sent)
			}
		}
	}
	return received
}

var separators = regexp.MustCompile(`[^A-Z0-9]`)

func (a attacker) admits(cfg *tls.Config) bool {
	a.t.Helper()
	return len(a.send(cfg, get(a.plainForgeries()))) > 0
}

func (a attacker) await(what string, done func() bool) {
	a.t.Helper()
	deadline := time.Now().Add(harness.Patience)
	for tick := time.Tick(100 * time.Millisecond); !done(); <-tick {
		if time.Now().After(deadline) {
			a.t.Fatalf("timed out waiting for %s", what)
		}
	}
}

// forgeHeaders sends identity headers in every spelling. It also tries to make the proxy drop the true ones.
func (a attacker) forgeHeaders() {
	good := a.as("GOOD")
	spellings := []func(string) string{strings.Clone, strings.ToLower, strings.ToUpper}
	for _, separator := range "_.!#$%&'*+^`|~" { // all other punctuation of a token (RFC 9110 section 5.6.2)
		for _, n := range []int{1, -1} {
			spell := func(s string) string { return strings.Replace(s, "-", string(separator), n) }
			spellings = append(spellings, spell)
		}
	}
	transport := &http.Transport{TLSClientConfig: good.Clone(), ForceAttemptHTTP2: true}
	defer transport.CloseIdleConnections()
	for _, spell := range spellings {
		a.send(good, get(a.forgeries("%s: "+forged+"\r\n", spell)))

		request := testkit.Must(http.NewRequest("GET", "https://localhost:"+a.port, nil))
		for _, name := range a.identityHeaders() {
			request.Header[spell(name)] = []string{forged, forged}
		}
		if response, err := transport.RoundTrip(request); err == nil {
			response.Body.Close()
			a.checkReceived(fmt.Sprint(response.Proto, request.Header))
		}
	}
	for _, format := range []string{"%s : V\r\n", "%s\t: V\r\n", "%s:\r\n V\r\n", "A: b\r\n %s: V\r\n",
		"A: b\n%s: V\r\n", "A: b\r%s: V\r\n", "%s:\r\n%[1]s: V\r\n"} {
		a.send(good, get(a.forgeries(strings.Replace(format, "V", forged, 1), strings.Clone)))
	}

	// A proxy drops the headers that Connection names (RFC 9110 section 7.6.1).
	var usual []http.Header
	a.await("an ordinary request", func() bool {
		usual = a.send(good, get(""))
		return len(usual) > 0
	})
	for _, headers := range a.send(good, get("Connection: close, "+strings.Join(a.identityHeaders(), ", ")+"\r\n")) {
		for _, name := range a.identityHeaders() {
			if got, want := headers.Get(name), usual[0].Get(name); got != want {
				a.t.Errorf("%s is %.60q if Connection names it, and otherwise %.60q", name, got, want)
			}
		}
	}
}

// claimCertificate sends a good device's certificate, which is public, in the header of every forward-auth format.
func (a attacker) claimCertificate() {
	base64 := a.run(`openssl x509 -in GOOD/op.pem -outform DER | openssl base64 -A`)
	pem := "-----BEGIN%20CERTIFICATE-----%0A" + base64 + "%0A-----END%20CERTIFICATE-----%0A"
	for who, cfg := range map[string]*tls.Config{"a stranger": a.stranger(), "nobody": presenting(&tls.Certificate{})} {
		for _, header := range []string{"X-Client-Certificate: " + base64, "X-Client-Certificate: " + pem,
			"X-Forwarded-Tls-Client-Cert: " + base64, "Client-Cert: :" + base64 + ":"} {
			if len(a.send(cfg, get(header+"\r\n"))) > 0 {
				a.t.Errorf("%s is admitted with %.50s", who, header)
			}
		}
	}
}

// openTunnels tries to make the proxy relay bytes, and then sends a request with forged headers. Only a WebSocket is
// harmless, because its messages have no headers.
func (a attacker) openTunnels() {
	good, next := a.as("GOOD"), get(a.plainForgeries())
	const start = "GET / HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade, HTTP2-Settings\r\n" +
		"HTTP2-Settings: AAMAAABk\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n" +
		"Upgrade: "
	for _, protocols := range []string{"websocket", "h2c", "H2C", "TLS/1.2", "websocket, h2c", "h2c, websocket",
		"h2c\r\nUpgrade: websocket", "websocket\r\nUpgrade: h2c"} {
		var asked []string
		for _, headers := range a.send(good, start+protocols+"\r\n\r\n", next) {
			asked = append(asked, headers.Values("Upgrade")...)
		}
		if slices.ContainsFunc(asked, func(p string) bool { return p != "websocket" }) {
			a.t.Errorf("after Upgrade: %q, the application is asked for %q", protocols, asked)
		}
		if protocols == "websocket" && a.recipe.webSockets && len(asked) == 0 {
			a.t.Error("the application is not asked for a WebSocket")
		}
	}
	// Many applications answer 200 to any method, which accepts a CONNECT.
	for _, target := range []string{"localhost:443", "/"} {
		a.send(good, "CONNECT "+target+" HTTP/1.1\r\nHost: localhost:443\r\n\r\n", next)
	}
}

// firstSession is a tls.ClientSessionCache that offers its first session for ever.
type firstSession struct{ state *tls.ClientSessionState }

func (c *firstSession) Get(string) (*tls.ClientSessionState, bool) { return c.state, c.state != nil }

func (c *firstSession) Put(_ string, state *tls.ClientSessionState) {
	if c.state == nil {
		c.state = state
	}
}

// resumeSessions offers the TLS sessions that a device got before it was revoked.
func (a attacker) resumeSessions() {
	sessions := map[string]*tls.Config{}
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		cfg := a.as("REVOKED")
		cfg.MaxVersion, cfg.ClientSessionCache = version, &firstSession{}
		sessions[tls.VersionName(version)] = cfg
		a.await("a session", func() bool { return a.admits(cfg) })
		a.await("a second connection", func() bool { return a.admits(cfg) })
	}
	a.run(`quorate cert revoke $VENDOR REVOKED/cert.pem`)
	a.await("the refusal of a full handshake", func() bool {
		return !a.admits(a.as("REVOKED")) && a.admits(a.as("GOOD"))
	})
	// Servers keep a session for five minutes or more, so none expires during this wait.
	for _, version := range slices.Sorted(maps.Keys(sessions)) {
		a.await("the refusal of a session of "+version, func() bool { return !a.admits(sessions[version]) })
	}
}

// withoutGateway kills "quorate gateway". No recipe may then admit more than before.
func (a attacker) withoutGateway() {
	a.killGateway()
	for who, cfg := range map[string]*tls.Config{"a revoked device": a.as("REVOKED"), "a stranger": a.stranger(),
		"nobody": presenting(&tls.Certificate{})} {
		if a.admits(cfg) {
			a.t.Errorf("%s is admitted", who)
		}
	}
	if a.recipe.readsFiles {
		a.await("GOOD to be admitted", func() bool { return a.admits(a.as("GOOD")) })
	} else if a.admits(a.as("GOOD")) {
		a.t.Error("a device is admitted whose status nobody has checked")
	}
}

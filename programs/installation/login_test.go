//go:build e2e

package installation_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/browsertest"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/tree"
	"github.com/quorate-pki/quorate/programs/installation"
)

// TestSignIn signs a person in with a passkey, at a new folder, and suspends them. The browser trusts its CA. The
// only edit lets the service reach the app at a private address.
func TestSignIn(t *testing.T) {
	created := testkit.Must(installation.Create(t.Context(), corp(t)))
	cfg, _ := start(t, created.Dir, func(c *installation.Config) { c.Service.Outbound = outbound.Loopback() })
	quorate := func(line string) string {
		args := append(strings.Fields(line), "--service", filepath.Join(created.Dir, installation.AdminFile))
		code, out := cli.Execute(t.Context(), tree.New(), args...)
		if code != cli.ExitYes {
			t.Fatalf("%s: %s", line, out)
		}
		return out
	}
	chain := testkit.Must(input.ReadChain(cfg.Path(cfg.Service.CA.Chain)))
	open, click := startBrowser(t, chain[0])

	quorate("person enrol --id E-1001 --name Erin")
	open(regexp.MustCompile(`https://\S+`).FindString(quorate("person passkey-link id:E-1001")))
	click("#create-passkey")
	click("main:not(:has(#create-passkey))") // The page says that the passkey is created.

	codes := make(chan string, 1)
	var loggedOut atomic.Bool
	app := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/callback":
			codes <- r.FormValue("code")
		case "/logout":
			loggedOut.Store(true)
		}
	}))
	app.TLS = &tls.Config{Certificates: []tls.Certificate{loopbackCertificate(chain[0], cfg.Path(cfg.Service.CA.Key))}}
	app.StartTLS()
	defer app.Close()
	var registered struct {
		Issuer string `json:"issuer"`
		ID     string `json:"client_id"`
		Secret string `json:"client_secret"`
	}
	out := quorate("app register --name Wiki --exempt --json --redirect " + app.URL + "/callback" +
		" --backchannel-logout " + app.URL + "/logout")
	testkit.Check(t, json.Unmarshal([]byte(out), &registered))

	roots := x509.NewCertPool()
	roots.AddCert(chain[1])
	ctx := oidc.ClientContext(t.Context(),
		&http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}})
	provider, verifier := testkit.Must(oidc.NewProvider(ctx, registered.Issuer)), oauth2.GenerateVerifier()
	flow := oauth2.Config{
		ClientID:     registered.ID,
		ClientSecret: registered.Secret,
		Endpoint:     provider.Endpoint(),
		RedirectURL:  app.URL + "/callback",
		Scopes:       []string{"openid", "profile"},
	}
	demandPasskey := oauth2.SetAuthURLParam("claims", `{"id_token":{"acr":{"essential":true,"values":["phr"]}}}`)
	open(flow.AuthCodeURL("state", oauth2.S256ChallengeOption(verifier), demandPasskey))
	click("#by-passkey")
	click("#consent")
	testkit.Eventually(t, "the browser has returned to the app", func() bool { return len(codes) > 0 })
	token := testkit.Must(flow.Exchange(ctx, <-codes, oauth2.VerifierOption(verifier)))
	var claims struct{ Name string }
	testkit.Check(t, testkit.Must(provider.UserInfo(ctx, oauth2.StaticTokenSource(token))).Claims(&claims))
	if claims.Name != "Erin" {
		t.Errorf("the app got the name %q", claims.Name)
	}

	quorate("person suspend id:E-1001")
	testkit.Eventually(t, "the logout notice at an app with a certificate from the folder's CA", loggedOut.Load)
}

// loopbackCertificate returns a TLS certificate for 127.0.0.1 from a CA.
func loopbackCertificate(issuer *x509.Certificate, keyFile string) tls.Certificate {
	key := testkit.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{NotBefore: issuer.NotBefore, NotAfter: issuer.NotAfter,
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	der := testkit.Must(x509.CreateCertificate(rand.Reader, template, issuer, key.Public(),
		testkit.Must(keystore.Open(keyFile))))
	return tls.Certificate{Certificate: [][]byte{der, issuer.Raw}, PrivateKey: key}
}

// startBrowser starts Chromium with a virtual authenticator. It trusts the certificates below issuer. click waits until
// a loaded page has the element.
func startBrowser(t *testing.T, issuer *x509.Certificate) (open, click func(string)) {
	pin := sha256.Sum256(issuer.RawSubjectPublicKeyInfo)
	tab := browsertest.Start(t,
		chromedp.Flag("ignore-certificate-errors-spki-list", base64.StdEncoding.EncodeToString(pin[:])))
	browsertest.Run(t, tab, chromedp.Navigate("about:blank"))
	browsertest.AddAuthenticator(t, tab)
	open = func(url string) { browsertest.Run(t, tab, chromedp.Navigate(url)) }
	click = func(selector string) {
		script := fmt.Sprintf(`document.readyState == "complete" &&
			[...document.querySelectorAll(%q)].some(e => setTimeout(() => e.click()))`, selector)
		testkit.Eventually(t, "the page has "+selector, func() bool {
			clicked, _ := chromedp.Run(tab, chromedp.Evaluate[bool](script)) // It fails during a navigation.
			return clicked
		})
	}
	return open, click
}

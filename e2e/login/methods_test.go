//go:build e2e

package login

import (
	"bufio"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	coreos "github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/devnet/subscriber"
)

// A method is one way in which an app authenticates.
type method struct {
	name      string           // as in the discovery document
	algorithm string           // for private_key_jwt
	key       *jose.JSONWebKey // for private_key_jwt
}

// advertisedMethods returns every method that the discovery document lists for any endpoint. It has private_key_jwt
// twice for each algorithm: with a key that has the optional members kid and alg, and with one that has neither.
func advertisedMethods(t *testing.T, provider *coreos.Provider) []method {
	var document map[string]any
	testkit.Check(t, provider.Claims(&document))
	listed := func(suffix string) []string {
		var all []string
		for name, values := range document {
			if !strings.HasSuffix(name, suffix) {
				continue
			}
			for _, value := range values.([]any) {
				all = append(all, value.(string))
			}
		}
		if len(all) == 0 {
			t.Fatalf("the discovery document has no member that ends with %s", suffix)
		}
		slices.Sort(all)
		return slices.Compact(all)
	}
	rsaKey := testkit.Must(rsa.GenerateKey(rand.Reader, 2048))
	ecKey := testkit.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	keys := map[string]any{"RS256": rsaKey, "PS256": rsaKey, "ES256": ecKey}
	var methods []method
	for _, name := range listed("_auth_methods_supported") {
		if name != "private_key_jwt" {
			methods = append(methods, method{name: name})
			continue
		}
		for _, algorithm := range listed("_auth_signing_alg_values_supported") {
			methods = append(methods,
				method{name, algorithm, &jose.JSONWebKey{Key: keys[algorithm], KeyID: "shop-1", Algorithm: algorithm}},
				method{name, algorithm, &jose.JSONWebKey{Key: keys[algorithm]}})
		}
	}
	return methods
}

// testMethods runs two stock libraries with every advertised method, at every endpoint that they support.
func (w *world) testMethods(t *testing.T) {
	provider := testkit.Must(coreos.NewProvider(t.Context(), w.OpOne.Issuer()))
	for _, m := range advertisedMethods(t, provider) {
		title := m.name
		r := oidc.Registration{CIBA: true, SIMSwap: true}
		switch m.name {
		case "none":
			r = oidc.Registration{Kind: apps.Browser}
		case "private_key_jwt":
			title += " " + m.algorithm + " kid=" + m.key.KeyID
			r.JWKS = &jose.JSONWebKeySet{Keys: []jose.JSONWebKey{m.key.Public()}}
			r.IDTokenAlg = "ES256"
		}
		a := w.register(t, r)
		t.Run("openid-client "+title, func(t *testing.T) { w.runOpenIDClient(t, a, m) })
		t.Run("oauth2 "+title, func(t *testing.T) { w.runOAuth2(t, provider, a, m) })
	}
}

// runOpenIDClient runs methods.js, and plays the person and their browser for it.
func (w *world) runOpenIDClient(t *testing.T, a *app, m method) {
	cmd := node(t, a, "methods.js")
	cmd.Env = append(cmd.Env, "METHOD="+m.name, "ID_TOKEN_ALG="+a.IDTokenAlg, "NUMBER="+w.alice.Number)
	if m.key != nil {
		cmd.Env = append(cmd.Env, "ALGORITHM="+m.algorithm, "CLIENT_JWK="+string(testkit.Must(m.key.MarshalJSON())))
	}
	var failure strings.Builder
	cmd.Stderr = &failure
	answers := testkit.Must(cmd.StdinPipe())
	requests := bufio.NewScanner(testkit.Must(cmd.StdoutPipe()))
	testkit.Check(t, cmd.Start())
	var browser *subscriber.Browser
	for requests.Scan() {
		verb, address, _ := strings.Cut(requests.Text(), " ")
		answer := ""
		switch verb {
		case "sign-in":
			browser = subscriber.NewBrowser(nil, a.url()+"/")
			page, err := w.alice.SignIn(t.Context(), browser,
				subscriber.Visit{URL: address, Claims: []string{"phone_number"}})
			testkit.Check(t, err)
			answer = page.URL.String()
		case "approve":
			testkit.Check(t, w.alice.Approve(t.Context(), phone.Choice{}))
		case "open":
			_, err := browser.Open(t.Context(), address, nil)
			testkit.Check(t, err)
		}
		fmt.Fprintln(answers, answer)
	}
	if err := cmd.Wait(); err != nil {
		t.Fatalf("%v\n%s", err, &failure)
	}
}

// assertion returns the parameters of private_key_jwt, or none for another method. golang.org/x/oauth2 leaves these
// parameters to its caller.
func (m method) assertion(a *app, audience string) url.Values {
	if m.key == nil {
		return url.Values{}
	}
	key := jose.SigningKey{Algorithm: jose.SignatureAlgorithm(m.algorithm), Key: m.key}
	claims := jwt.Claims{
		Issuer:   a.ID,
		Subject:  a.ID,
		Audience: jwt.Audience{audience},
		ID:       rand.Text(),
		Expiry:   jwt.NewNumericDate(time.Now().Add(patience)),
	}
	signer := testkit.Must(jose.NewSigner(key, nil))
	return url.Values{
		"client_assertion_type": {"urn:ietf:params:oauth:client-assertion-type:jwt-bearer"},
		"client_assertion":      {testkit.Must(jwt.Signed(signer).Claims(claims).Serialize())},
	}
}

// runOAuth2 uses each grant of golang.org/x/oauth2 that the provider offers. The library has neither CIBA,
// introspection nor revocation.
func (w *world) runOAuth2(t *testing.T, provider *coreos.Provider, a *app, m method) {
	ctx := t.Context()
	endpoint := provider.Endpoint()
	endpoint.AuthStyle = oauth2.AuthStyleInParams // The default would hide a failure by trying the other style.
	if m.name == "client_secret_basic" {
		endpoint.AuthStyle = oauth2.AuthStyleInHeader
	}
	config := oauth2.Config{
		ClientID:     a.ID,
		ClientSecret: a.Secret,
		Endpoint:     endpoint,
		RedirectURL:  a.RedirectURIs[0],
		Scopes:       []string{"openid", "phone"},
	}
	verifier := oauth2.GenerateVerifier()
	address := config.AuthCodeURL("state", oauth2.S256ChallengeOption(verifier))
	back := signIn(t, w.alice, subscriber.Visit{URL: address, Claims: []string{"phone_number"}}, config.RedirectURL)
	options := []oauth2.AuthCodeOption{oauth2.VerifierOption(verifier)}
	for name, values := range m.assertion(a, endpoint.TokenURL) {
		options = append(options, oauth2.SetAuthURLParam(name, values[0]))
	}
	tokens, err := config.Exchange(ctx, back.URL.Query().Get("code"), options...)
	testkit.Check(t, err)

	if m.key == nil { // The library cannot add an assertion to a refresh.
		tokens, err = config.TokenSource(ctx, &oauth2.Token{RefreshToken: tokens.RefreshToken}).Token()
		testkit.Check(t, err)
	}
	userinfo, err := provider.UserInfo(ctx, oauth2.StaticTokenSource(tokens))
	testkit.Check(t, err)
	var got attributes
	testkit.Check(t, userinfo.Claims(&got))
	if got.Phone != w.alice.Number {
		t.Errorf("userinfo has %+v", got)
	}

	if m.name == "none" { // A public client has no grant of its own.
		return
	}
	own := clientcredentials.Config{
		ClientID:       a.ID,
		ClientSecret:   a.Secret,
		TokenURL:       endpoint.TokenURL,
		AuthStyle:      endpoint.AuthStyle,
		Scopes:         []string{"sim-swap"},
		EndpointParams: m.assertion(a, endpoint.TokenURL),
	}
	_, err = own.Token(ctx)
	testkit.Check(t, err)
}

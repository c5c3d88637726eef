package oidc

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/luikyv/go-oidc/pkg/goidc"
	"github.com/luikyv/go-oidc/pkg/provider"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/camara"
	"github.com/quorate-pki/quorate/identity/consent"
	"github.com/quorate-pki/quorate/identity/oidc/pages"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

const (
	discoveryPath     = "/.well-known/openid-configuration"
	authorizePath     = "/authorize"
	cibaPath          = "/bc-authorize"
	tokenPath         = "/token"
	introspectionPath = "/introspect"
	userinfoPath      = "/userinfo"

	// policyID names the library's only authentication policy.
	policyID = "person"
	// assertionLifetime is the longest lifetime of a client assertion.
	assertionLifetime = time.Hour
	// assertionLeeway is how far an app's clock may be off. The library does not add it to the lifetime by itself.
	assertionLeeway = 30 * time.Second
)

// protocol serves the endpoints that apps use. It adapts the provider to the library.
type protocol struct {
	cfg       *Config
	writer    *store.Writer
	web       *http.Client
	pages     *pages.Renderer
	sessions  *sessions
	hasher    *hasher
	keys      *tokenKeys
	clients   *clients
	responder *responder
	audit     *releaseLog
	admission *admission
	notices   *logoutQueue
	releaser  *releaser
	approvals *approvals
	prompter  *prompter
	signOn    *signOn

	library   http.Handler
	scopes    string // the ids of all scopes
	discovery []byte
}

// An exchange is one request to the library. The library's callbacks find it in their context. It is also the library's
// response writer, and discards the response to a failed request, which report then answers.
type exchange struct {
	w    http.ResponseWriter
	r    *http.Request
	form url.Values // the parameters as the app sent them
	err  error

	appID string // the app that the request names, once it is known
	app   *clientRecord
	// session is the login that the request concerns, once it is known, and release is what the app may learn about it.
	session  *session
	release  *release
	audience []string // of the access token
}

func (x *exchange) Header() http.Header {
	if x.err != nil {
		return http.Header{}
	}
	return x.w.Header()
}

func (x *exchange) WriteHeader(status int) {
	if x.err == nil {
		x.w.WriteHeader(status)
	}
}

func (x *exchange) Write(data []byte) (int, error) {
	if x.err != nil {
		return len(data), nil
	}
	return x.w.Write(data)
}

type exchangeKey struct{}

func exchangeOf(ctx context.Context) *exchange { return ctx.Value(exchangeKey{}).(*exchange) }

// configure sets the library up. It must run before the first request.
func (pr *protocol) configure() error {
	scopes := []goidc.Scope{goidc.ScopeOpenID, goidc.NewScope(scopeOffline)}
	claims := []string{"sub", "sid", "acr", "auth_time", "key_changed_at", "consent", "home_operator"}
	for _, c := range choices {
		if scopes[len(scopes)-1].ID != c.scope {
			scopes = append(scopes, goidc.NewScope(c.scope))
		}
		claims = append(append(claims, c.claim), c.related...)
	}
	for _, c := range camaraChoices {
		scopes = append(scopes, goidc.NewScope(c.scope))
	}
	scopes = append(scopes, goidc.NewDynamicScope("dpv", purposePattern.MatchString))
	for _, s := range scopes {
		pr.scopes += " " + s.ID
	}
	keys := func(context.Context) (goidc.JSONWebKeySet, error) {
		return goidc.JSONWebKeySet{Keys: pr.keys.ring().private}, nil
	}
	library, err := provider.New(provider.Config{Issuer: pr.cfg.Issuer, Manager: pr, JWKS: keys,
		IDTokenAlgs: []goidc.SignatureAlgorithm{goidc.SigAlgRS256, goidc.SigAlgES256}},
		slices.Concat(pr.grantOptions(), pr.clientOptions(), pr.tokenOptions(),
			[]provider.Option{
				provider.WithScopes(scopes...),
				provider.WithOpenIDScopeRequired(),
				provider.WithClaims(claims...),
			})...)
	if err != nil {
		return fmt.Errorf("configuring OpenID Connect: %w", err)
	}
	pr.library = library.Handler()
	return pr.describe()
}

func (pr *protocol) grantOptions() []provider.Option {
	always := func(*http.Request, *goidc.AuthnSession, *goidc.Client) bool { return true }
	return []provider.Option{
		provider.WithAuthCodeGrant(provider.AuthCodeGrantConfig{
			Manager:       pr,
			ResponseTypes: []goidc.ResponseType{goidc.ResponseTypeCode},
		},
			provider.WithAuthPolicies(goidc.NewPolicy(policyID, always, pr.authenticate)),
			provider.WithPKCE([]goidc.CodeChallengeMethod{goidc.CodeChallengeMethodSHA256}),
			provider.WithIssuerResponseParameter(), provider.WithFormPostResponseMode(),
			provider.WithClaimsParameter()),
		provider.WithCIBAGrant(provider.CIBAGrantConfig{
			Manager:       pr,
			DeliveryModes: []goidc.CIBATokenDeliveryMode{goidc.CIBADeliveryModePoll},
		},
			provider.WithCIBASessionHandler(pr.beginCIBA), provider.WithCIBAPollingInterval(1),
			provider.WithCIBALifetime(int(answerLifetime.Seconds()))),
		provider.WithRefreshTokenGrant(pr, provider.WithRefreshTokenRotation(),
			provider.WithRefreshTokenFunc(pr.nextRefreshToken)),
		provider.WithClientCredentialsGrant(),
		provider.WithGrantHandler(pr.handleGrant),
		provider.WithErrorHandler(func(ctx context.Context, err error) {
			if x := exchangeOf(ctx); x.err == nil { // The library can fail again while it reports the first error.
				x.err = err
			}
		}),
	}
}

func (pr *protocol) clientOptions() []provider.Option {
	return []provider.Option{
		// The library reads clients from a store only if it has dynamic registration. mount leaves that endpoint out.
		provider.WithDCR(pr),
		// No registration has a URL for the library to fetch. A future one gets the outbound client's limits.
		provider.WithHTTPClientFunc(func(context.Context) *http.Client { return pr.web }),
		provider.WithNoneAuthn(),
		provider.WithSecretBasicAuthn(),
		provider.WithSecretPostAuthn(),
		provider.WithPrivateKeyJWTAuthn(goidc.SigAlgRS256, goidc.SigAlgPS256, goidc.SigAlgES256),
		provider.WithJWTLifetime(int((assertionLifetime + assertionLeeway).Seconds())),
		provider.WithJWTLeewayTime(int(assertionLeeway.Seconds())),
		provider.WithJTIConsumer(pr.useAssertion),
		provider.WithClientSecretVerifier(func(_ context.Context, hash, secret string) error {
			if !matchesAny([]byte(hash), secret) {
				return errors.New("the client secret is wrong")
			}
			return nil
		}),
	}
}

func (pr *protocol) tokenOptions() []provider.Option {
	lifetime := int(tokenLifetime.Seconds())
	return []provider.Option{
		// A signed access token needs no write. It names its session, which userinfo checks on every request.
		provider.WithTokenOptions(func(_ context.Context, g *goidc.Grant, _ *goidc.Client) goidc.TokenOptions {
			if camara.VerifiesNumber(strings.Fields(g.Scopes)) {
				return goidc.NewJWTTokenOptions(goidc.SigAlgES256, int(camara.NumberTokenLifetime.Seconds()))
			}
			return goidc.NewJWTTokenOptions(goidc.SigAlgES256, lifetime)
		}),
		provider.WithTokenClaims(func(ctx context.Context, _ *goidc.Token, _ *goidc.Grant) map[string]any {
			return map[string]any{"aud": slices.Compact(append([]string{pr.cfg.Issuer}, exchangeOf(ctx).audience...))}
		}),
		// The library would refuse a token that an app may not see, and so reveal that it is valid. See
		// protocol.inspect.
		provider.WithTokenIntrospection(func(context.Context, *goidc.Client, goidc.TokenInfo) bool { return true }),
		provider.WithIDTokenLifetime(lifetime),
		provider.WithACRs(ACRCard, ACRPasskey, ACRRemotePasskey, ACRNetwork, ACRCoolingOff),
		// The subject of a grant is pairwise already.
		provider.WithSubjectIdentifiers([]goidc.SubIdentifierType{goidc.SubIdentifierPairwise},
			provider.WithPairwiseSubjectFunc(func(_ context.Context, sub string, _ *goidc.Client) string {
				return sub
			})),
		provider.WithIDTokenClaims(pr.idToken),
		provider.WithUserInfoClaims(pr.userinfo),
		provider.WithTokenRevocation(func(context.Context, *goidc.Client) bool { return true },
			provider.WithTokenRevocationRevokeGrantOnAccessToken()),
	}
}

// A capture is a response that stays in memory.
type capture struct{ bytes.Buffer }

func (*capture) Header() http.Header { return http.Header{} }
func (*capture) WriteHeader(int)     {}

// describe derives the discovery document from the library's.
func (pr *protocol) describe() error {
	r, err := http.NewRequest(http.MethodGet, pr.cfg.Issuer+discoveryPath, nil)
	if err != nil {
		return err
	}
	var response capture
	var document map[string]any
	pr.serve(&response, r)
	if err := json.Unmarshal(response.Bytes(), &document); err != nil {
		return fmt.Errorf("reading the discovery document: %w", err)
	}
	delete(document, "registration_endpoint")
	document["scopes_supported"] = slices.DeleteFunc(strings.Fields(pr.scopes), specialScope)
	document["backchannel_logout_supported"] = true
	document["backchannel_logout_session_supported"] = true
	document["ui_locales_supported"] = pages.Languages()
	document["end_session_endpoint"] = pr.cfg.Issuer + logoutPath
	document["request_parameter_supported"] = false
	document["request_uri_parameter_supported"] = false
	document["prompt_values_supported"] = []string{"none", "login", "consent", "select_account"}
	document["introspection_endpoint_auth_methods_supported"] = []goidc.AuthnMethod{goidc.AuthnMethodSecretBasic,
		goidc.AuthnMethodSecretPost, goidc.AuthnMethodPrivateKeyJWT}
	pr.discovery, err = json.Marshal(document)
	return err
}

// specialScope reports whether the discovery document leaves a scope out. Some clients ask for every scope that it
// lists, and these scopes would end single sign-on for them, or reveal what they never read.
func specialScope(id string) bool {
	return id == "dpv" || id == phone.ProofClaim ||
		slices.ContainsFunc(camaraChoices, func(c choice) bool { return c.scope == id })
}

func (pr *protocol) mount(mux *http.ServeMux) {
	mux.Handle(discoveryPath, anyOrigin(func(w http.ResponseWriter, _ *http.Request) {
		pr.responder.reply(w, json.RawMessage(pr.discovery), nil)
	}))
	for _, path := range []string{"/jwks", tokenPath, "/revoke", userinfoPath} {
		mux.Handle(path, anyOrigin(pr.serve))
	}
	for _, pattern := range []string{"GET " + authorizePath, cibaPath, introspectionPath} {
		mux.HandleFunc(pattern, pr.serve)
	}
	mux.HandleFunc("POST "+authorizePath, asGET)
	mux.HandleFunc("POST "+logoutPath, asGET)
}

// anyOrigin lets the scripts of any site call an endpoint (CORS). The endpoint must not read cookies.
func anyOrigin(h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Access-Control-Allow-Origin", "*")
		w.Header().Set("Access-Control-Expose-Headers", "WWW-Authenticate")
		if r.Method != http.MethodOptions {
			h(w, r)
			return
		}
		w.Header().Set("Access-Control-Allow-Methods", "GET, POST")
		w.Header().Set("Access-Control-Allow-Headers", "Authorization, *")
		w.Header().Set("Access-Control-Max-Age", "7200")
		w.WriteHeader(http.StatusNoContent)
	}
}

func (pr *protocol) serve(w http.ResponseWriter, r *http.Request) {
	x := &exchange{w: w}
	x.r = r.WithContext(context.WithValue(r.Context(), exchangeKey{}, x))
	if x.r.ParseForm() != nil { // A dropped parameter could be a demand.
		x.err = invalidRequest("the parameters are not URL-encoded, or exceed 64 KiB")
	} else {
		decodeBasicAuth(x.r)
		pr.prepare(x)
		pr.library.ServeHTTP(x, x.r)
	}
	if x.err != nil {
		pr.report(x)
	}
}

// decodeBasicAuth undoes the form encoding of a client's id and secret (RFC 6749, section 2.3.1), which the library
// does not expect. Some clients send the underscore of a client id as %5F. No id or secret has a % or a +, so a client
// that encodes nothing works too. Malformed credentials stay as they are, and the library refuses them.
func decodeBasicAuth(r *http.Request) {
	encodedID, encodedSecret, ok := r.BasicAuth()
	if !ok {
		return
	}
	id, err := url.QueryUnescape(encodedID)
	if err != nil || strings.Contains(id, ":") {
		return
	}
	secret, err := url.QueryUnescape(encodedSecret)
	if err != nil {
		return
	}
	r.Header = r.Header.Clone()
	r.SetBasicAuth(id, secret)
}

// prepare keeps a request's parameters in the exchange, and removes those that the library would refuse needlessly.
func (pr *protocol) prepare(x *exchange) {
	r := x.r
	form := x.r.PostForm
	if r.Method != http.MethodPost {
		form = r.Form
	}
	x.form = maps.Clone(form)
	scopes := slices.DeleteFunc(strings.Fields(form.Get("scope")), unknownScope)
	switch grant := goidc.GrantType(form.Get("grant_type")); {
	case r.URL.Path == authorizePath || r.URL.Path == cibaPath:
		form.Set("scope", strings.Join(scopes, " "))
		for _, name := range ownParameters {
			form.Del(name)
		}
		if r.Method != http.MethodPost {
			r.URL = &url.URL{Path: r.URL.Path, RawQuery: form.Encode()}
		}
	case r.URL.Path == userinfoPath && r.PostForm.Has("access_token") && r.Header.Get("Authorization") == "":
		r.Header = r.Header.Clone()
		r.Header.Set("Authorization", "Bearer "+form.Get("access_token")) // RFC 6750, section 2.2
	case grant == goidc.GrantRefreshToken && form.Has("scope"):
		// Many clients repeat their first request's scopes, including those that the person declined.
		if s, err := pr.sessions.named(r.Context(), form.Get("refresh_token")); err == nil {
			scopes = slices.DeleteFunc(scopes, func(scope string) bool {
				return slices.Contains(s.Ask.Scopes, scope) && !slices.Contains(s.Scopes, scope)
			})
		}
		form.Set("scope", strings.Join(scopes, " "))
	case grant != goidc.GrantClientCredentials:
		form.Del("scope")
	}
}

// serveConsentProof returns the evidence that an app passes to login.CheckConsent. The ledger shows it to anyone.
func (pr *protocol) serveConsentProof(w http.ResponseWriter, r *http.Request) {
	id := r.PathValue("id")
	if !login.ValidID(id) {
		pr.responder.reply(w, nil, reason.New(reason.ConsentNotCurrent, "the id is malformed"))
		return
	}
	evidence, err := consent.Prove(r.Context(), pr.cfg.Ledger, id)
	// Another operator may have just written it.
	if is(err, reason.NotFound) && pr.cfg.Ledger.Refresh(r.Context()) == nil {
		evidence, err = consent.Prove(r.Context(), pr.cfg.Ledger, id)
	}
	pr.responder.reply(w, evidence, err)
}

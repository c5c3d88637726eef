package oidc

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/luikyv/go-oidc/pkg/goidc"
	"github.com/luikyv/go-oidc/pkg/provider"

	"github.com/quorate-pki/quorate/identity/camara"
	"github.com/quorate-pki/quorate/identity/oidc/pages"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

const (
	discoveryPath = "/.well-known/openid-configuration"
	userinfoPath  = "/userinfo"

	// policyID names the library's only authentication policy.
	policyID = "person"
	// assertionLifetime is the longest lifetime of a client assertion.
	assertionLifetime = time.Hour
)

// protocol serves the endpoints that apps use. It adapts the provider to the library.
type protocol struct {
	*Provider
	library   http.Handler
	scopes    string // the ids of all scopes
	discovery []byte
}

// An exchange is one request to the library. The library's callbacks find it in their context.
type exchange struct {
	w http.ResponseWriter
	r *http.Request
	// session is the login that the request concerns, once it is known, and release is what the app may learn about it.
	session *session
	release *release
}

type exchangeKey struct{}

func exchangeOf(ctx context.Context) *exchange { return ctx.Value(exchangeKey{}).(*exchange) }

func newProtocol(p *Provider) (*protocol, error) {
	pr := &protocol{Provider: p}
	scopes := []goidc.Scope{goidc.ScopeOpenID, goidc.NewScope(scopeOffline)}
	claims := []string{"sub", "acr", "auth_time", "key_changed_at", "consent"}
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
		return goidc.JSONWebKeySet{Keys: p.keys.Load().private}, nil
	}
	library, err := provider.New(provider.Config{Issuer: p.cfg.Issuer, Manager: pr, JWKS: keys,
		IDTokenAlgs: []goidc.SignatureAlgorithm{goidc.SigAlgRS256, goidc.SigAlgES256}},
		slices.Concat(pr.grantOptions(), pr.clientOptions(), pr.tokenOptions(),
			[]provider.Option{provider.WithScopes(scopes...), provider.WithOpenIDScopeRequired(), provider.WithClaims(claims...)})...)
	if err != nil {
		return nil, fmt.Errorf("configuring OpenID Connect: %w", err)
	}
	pr.library = library.Handler()
	return pr, pr.describe()
}

func (pr *protocol) grantOptions() []provider.Option {
	always := func(*http.Request, *goidc.AuthnSession, *goidc.Client) bool { return true }
	return []provider.Option{
		provider.WithAuthCodeGrant(provider.AuthCodeGrantConfig{Manager: pr, ResponseTypes: []goidc.ResponseType{goidc.ResponseTypeCode}},
			provider.WithAuthPolicies(goidc.NewPolicy(policyID, always, pr.authenticate)),
			provider.WithPKCE([]goidc.CodeChallengeMethod{goidc.CodeChallengeMethodSHA256}),
			provider.WithIssuerResponseParameter(),
			provider.WithAuthCodeFunc(func(ctx context.Context) string {
				code, _ := exchangeOf(ctx).session.newToken()
				return code
			})),
		provider.WithCIBAGrant(provider.CIBAGrantConfig{Manager: pr, DeliveryModes: []goidc.CIBATokenDeliveryMode{goidc.CIBADeliveryModePoll}},
			provider.WithCIBASessionHandler(pr.beginCIBA), provider.WithCIBAPollingInterval(1),
			provider.WithCIBALifetime(int(answerLifetime.Seconds()))),
		provider.WithRefreshTokenGrant(pr),
		provider.WithClientCredentialsGrant(),
		provider.WithGrantHandler(pr.handleGrant),
		provider.WithErrorRenderer(pr.renderError),
		provider.WithErrorHandler(pr.noteError),
	}
}

func (pr *protocol) clientOptions() []provider.Option {
	return []provider.Option{
		// The library reads clients from a store only if it has dynamic registration. mount leaves that endpoint out.
		provider.WithDCR(pr),
		// No registration has a URL for the library to fetch. This keeps a future one away from http.DefaultClient.
		provider.WithHTTPClientFunc(func(context.Context) *http.Client { return pr.web }),
		provider.WithSecretBasicAuthn(),
		provider.WithSecretPostAuthn(),
		provider.WithPrivateKeyJWTAuthn(goidc.SigAlgRS256, goidc.SigAlgPS256, goidc.SigAlgES256),
		provider.WithJWTLifetime(int(assertionLifetime.Seconds())),
		provider.WithJWTLeewayTime(30),
		provider.WithJTIConsumer(pr.useAssertion),
		provider.WithClientSecretVerifier(func(_ context.Context, hash, secret string) error {
			if !matches([]byte(hash), secret) {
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
		provider.WithIDTokenLifetime(lifetime),
		provider.WithACRs(ACRCard, ACRPasskey, ACRCoolingOff),
		// The subject of a grant is pairwise already.
		provider.WithSubjectIdentifiers([]goidc.SubIdentifierType{goidc.SubIdentifierPairwise},
			provider.WithPairwiseSubjectFunc(func(_ context.Context, sub string, _ *goidc.Client) string { return sub })),
		provider.WithIDTokenClaims(func(ctx context.Context, _ *goidc.Grant) map[string]any { return exchangeOf(ctx).release.idToken() }),
		provider.WithUserInfoClaims(func(ctx context.Context, _ *goidc.Grant) map[string]any { return exchangeOf(ctx).release.userinfo() }),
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
	pr.serve(&response, r, nil)
	if err := json.Unmarshal(response.Bytes(), &document); err != nil {
		return fmt.Errorf("reading the discovery document: %w", err)
	}
	delete(document, "registration_endpoint")
	document["scopes_supported"] = slices.DeleteFunc(strings.Fields(pr.scopes), func(id string) bool { return id == "dpv" })
	document["ui_locales_supported"] = pages.Languages()
	pr.discovery, err = json.Marshal(document)
	return err
}

func (pr *protocol) mount(mux *http.ServeMux) {
	mux.HandleFunc("GET "+discoveryPath, func(w http.ResponseWriter, _ *http.Request) {
		pr.reply(w, json.RawMessage(pr.discovery), nil)
	})
	for _, path := range []string{"/jwks", "/authorize", "/bc-authorize", "/token", "/revoke", userinfoPath} {
		mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) { pr.serve(w, r, nil) })
	}
}

func (pr *protocol) serve(w http.ResponseWriter, r *http.Request, s *session) {
	x := &exchange{w: w, session: s}
	x.r = r.WithContext(context.WithValue(r.Context(), exchangeKey{}, x))
	pr.library.ServeHTTP(w, x.r)
}

// finish redirects the browser of an approved or denied session to the app. The caller has checked the browser.
func (pr *protocol) finish(w http.ResponseWriter, r *http.Request, s *session) {
	r = r.Clone(r.Context())
	r.URL.Path, r.URL.RawPath = "/authorize/"+s.id, ""
	pr.serve(w, r, s)
}

// askOf checks the parts of a request that the library leaves open.
func askOf(as *goidc.AuthnSession) (ask, error) {
	a := ask{ClientID: as.ClientID, Scopes: slices.Compact(slices.Sorted(strings.FieldsSeq(as.Scopes))), Nonce: as.Nonce,
		Message: as.BindingMessage, RedirectURI: as.RedirectURI, ResponseMode: string(as.ResponseMode), State: as.State,
		CodeChallenge: as.CodeChallenge}
	switch {
	case len(a.State) > 4096 || len(a.Nonce) > 512 || len(a.CodeChallenge) > 128:
		return a, goidc.NewError(goidc.ErrorCodeInvalidRequest, "state, nonce or code_challenge is too long")
	case a.Nonce == "" && slices.Contains(a.Scopes, phone.ProofClaim):
		return a, goidc.NewError(goidc.ErrorCodeInvalidRequest, "the scope login_proof needs a nonce")
	case len(a.Message) > 140 || !displayPattern.MatchString(a.Message):
		return a, goidc.NewError("invalid_binding_message", "binding_message must be one line of at most 140 bytes")
	case len(slices.DeleteFunc(slices.Clone(a.Scopes), purposePattern.MatchString)) < len(a.Scopes)-1:
		return a, goidc.NewError(goidc.ErrorCodeInvalidScope, "a request can state only one purpose")
	}
	return a, nil
}

// authenticate hands a new authorization request to the sign-in pages, and reports their result when finish calls back.
func (pr *protocol) authenticate(w http.ResponseWriter, r *http.Request, as *goidc.AuthnSession, _ *goidc.Client) (goidc.Status, error) {
	if s := exchangeOf(r.Context()).session; s != nil {
		if s.State != stateApproved {
			return goidc.StatusFailure, goidc.NewError(goidc.ErrorCodeAccessDenied, "the person did not approve the login")
		}
		as.Subject, as.GrantedScopes = s.Subject, strings.Join(s.Scopes, " ")
		return goidc.StatusSuccess, nil
	}
	a, err := askOf(as)
	if err != nil {
		return goidc.StatusFailure, err
	}
	if as.Prompt == goidc.PromptTypeNone {
		return goidc.StatusFailure, goidc.NewError(goidc.ErrorCodeLoginRequired, "every login needs the person's approval")
	}
	s := pr.sessions.draft(flowCode, a)
	if number := strings.TrimPrefix(as.LoginHint, "tel:"); phonePattern.MatchString(number) {
		pr.setCookie(w, hintCookie, number, signInPath(s.id), pageLifetime)
	}
	if err := pr.begin(w, r, s, r.FormValue("ui_locales")); err != nil {
		return goidc.StatusFailure, pr.protocolError(err)
	}
	return goidc.StatusPending, nil
}

// beginCIBA sends a backchannel authentication request to the person's phone (CIBA Core 1.0, section 7).
func (pr *protocol) beginCIBA(ctx context.Context, as *goidc.AuthnSession, _ *goidc.Client) error {
	a, err := askOf(as)
	if err != nil {
		return err
	}
	number, ok := strings.CutPrefix(as.LoginHint, "tel:")
	if !ok || !phonePattern.MatchString(number) {
		return goidc.NewError(goidc.ErrorCodeInvalidRequest, "login_hint must be tel: and a number in E.164 form; encode + as %2B")
	}
	who, err := pr.cfg.Persons.ByPhone(ctx, number)
	if is(err, reason.UnknownPerson, reason.RecordMismatch) || err == nil && (who.Status != login.Active || !who.HasCard()) {
		return goidc.NewError("unknown_user_id", "the number is not an active subscriber of this operator with an eSIM key")
	}
	if err != nil {
		return pr.protocolError(err)
	}
	s := pr.sessions.draft(flowCIBA, a)
	as.AuthReqID, s.Secret = s.newToken()
	as.ExpiresAt = int(time.Now().Add(answerLifetime).Unix()) // The library has its own clock.
	return pr.protocolError(pr.askPerson(ctx, s, methodPhone, number, claimsOf(a.Scopes)))
}

// errUnavailable marks a temporary failure, which the library may wrap in a permanent one.
var errUnavailable = errors.New("temporarily unavailable")

// protocolError maps an error of the provider to the library's errors.
func (pr *protocol) protocolError(err error) error {
	if err == nil {
		return nil
	}
	switch refused := pr.refusal(err); refused.Code {
	case reason.LoginNotPending, reason.LoginEnded, reason.UnknownApp, reason.UntrustedOperator:
		return goidc.WrapError(goidc.ErrorCodeInvalidGrant, reason.Of(refused.Code).Sentence, goidc.ErrNotFound)
	case reason.LoginFlood:
		return goidc.NewError("slow_down", reason.Of(refused.Code).Sentence).WithStatusCode(http.StatusTooManyRequests)
	default:
		return goidc.WrapError("temporarily_unavailable", reason.Of(refused.Code).Sentence, errUnavailable).
			WithStatusCode(http.StatusServiceUnavailable)
	}
}

// renderError shows an error that cannot go to the app, such as an unregistered redirect URI.
func (pr *protocol) renderError(w http.ResponseWriter, r *http.Request, err error) error {
	status, page := http.StatusBadRequest, pages.Message{Topic: "bad-request"}
	if e, ok := errors.AsType[goidc.Error](err); ok {
		page.Detail = string(e.Code) + ": " + e.Description
	}
	if errors.Is(err, errUnavailable) {
		status, page = http.StatusServiceUnavailable, pages.Message{Topic: "unavailable"}
	}
	pr.pages.Render(w, r, status, page)
	return nil
}

// noteError adds the header that RFC 6750, section 3, requires to a refusal by userinfo.
func (pr *protocol) noteError(ctx context.Context, err error) {
	e, ok := errors.AsType[goidc.Error](err)
	if !ok {
		pr.cfg.Logger.Error("an OpenID Connect request failed", "error", err)
	} else if e.Code == goidc.ErrorCodeInvalidToken {
		exchangeOf(ctx).w.Header().Set("WWW-Authenticate", `Bearer error="invalid_token"`)
	}
}

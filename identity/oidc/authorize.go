package oidc

// This file has the authorization endpoint. The library checks the client, the redirect URI, the response type and
// PKCE. It would refuse unknown scopes and expired hints, and ignore other demands, so the remaining parameters are
// read here.

import (
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/luikyv/go-oidc/pkg/goidc"

	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/camara"
	"github.com/quorate-pki/quorate/identity/oidc/pages"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/reason"
)

// clockSkew is how far the clock that timed an approval may be behind.
const clockSkew = time.Minute

// ownParameters are the parameters of an authentication request that the library must not see.
var ownParameters = []string{
	"prompt", "max_age", "display", "acr_values", "claims", "id_token_hint", "request", "request_uri", "resource",
}

// A demand is what an app requires of the authentication (OpenID Connect Core, sections 3.1.2.1 and 5.5.1).
type demand struct {
	Silent     bool     `json:"silent,omitempty"`     // the provider may show no page
	Fresh      bool     `json:"fresh,omitempty"`      // no earlier login counts
	Consent    bool     `json:"consent,omitempty"`    // the person must see the consent screen
	NotBefore  int64    `json:"not_before,omitempty"` // the earliest acceptable auth_time, in Unix seconds
	Subject    string   `json:"subject,omitempty"`    // the only acceptable sub
	Required   []string `json:"required,omitempty"`   // the acceptable values of acr; none means any
	Preferred  []string `json:"preferred,omitempty"`  // values of acr that the app would like
	Unverified bool     `json:"unverified,omitempty"` // any program on the device could have sent the request
}

// check returns an error unless a login meets the demand.
func (d *demand) check(subject, acr string, authTime int64) error {
	switch {
	case d.Subject != "" && d.Subject != subject:
		return reason.New(reason.WrongPerson, "the app asked for another person")
	case !d.accepts(acr) || authTime+int64(clockSkew.Seconds()) < d.NotBefore:
		return reason.New(reason.LoginTooWeak, "")
	}
	return nil
}

// accepts reports whether one of these values of acr meets the demand.
func (d *demand) accepts(acrs ...string) bool {
	return len(d.Required) == 0 || len(intersect(d.Required, acrs)) > 0
}

// allows reports whether a method can lead to an acceptable acr.
func (d *demand) allows(method string) bool {
	if method == methodPasskey || method == methodLink {
		return d.accepts(ACRPasskey, ACRCoolingOff)
	}
	return d.accepts(ACRCard, ACRCoolingOff)
}

// A claimsRequest is the parameter claims (OpenID Connect Core, section 5.5).
type claimsRequest struct {
	UserInfo map[string]claimRequest `json:"userinfo"`
	IDToken  map[string]claimRequest `json:"id_token"`
}

type claimRequest struct {
	Essential bool  `json:"essential"`
	Value     any   `json:"value"`
	Values    []any `json:"values"`
}

// values returns the acceptable values that are strings, and whether the request restricts the value at all.
func (c claimRequest) values() (list []string, restricted bool) {
	for _, v := range append(c.Values, c.Value) {
		if s, ok := v.(string); ok && s != "" {
			list = append(list, s)
		}
	}
	return list, c.Value != nil || len(c.Values) > 0
}

// readClaims adds the parameter claims to a request. A request for an attribute counts as a request for its scope.
func (a *ask) readClaims(parameter string) error {
	var claims claimsRequest
	if parameter != "" && json.Unmarshal([]byte(parameter), &claims) != nil {
		return invalidRequest("claims must be a JSON object as in OpenID Connect Core, section 5.5")
	}
	for _, requests := range []map[string]claimRequest{claims.IDToken, claims.UserInfo} {
		for _, c := range choices {
			for _, name := range append([]string{c.claim}, c.related...) {
				if _, ok := requests[name]; ok {
					a.Scopes = append(a.Scopes, c.scope)
				}
			}
		}
		if subjects, restricted := requests["sub"].values(); restricted {
			if len(subjects) != 1 || len(subjects[0]) > 255 || a.Subject != "" && a.Subject != subjects[0] {
				return invalidRequest("claims and id_token_hint must name one sub")
			}
			a.Subject = subjects[0]
		}
		acrs, restricted := requests["acr"].values()
		acrs = intersect(acrValues, acrs)
		if restricted && requests["acr"].Essential {
			a.Required = slices.DeleteFunc(acrs, func(acr string) bool { return !a.accepts(acr) })
			if len(a.Required) == 0 {
				return reason.New(reason.LoginTooWeak, "the values of acr are %s", strings.Join(acrValues, ", "))
			}
		} else if len(acrs) > 0 {
			a.Preferred = acrs
		}
	}
	return nil
}

// readFreshness adds the parameters prompt and max_age to a request.
func (a *ask) readFreshness(form url.Values, now time.Time) error {
	prompts := strings.Fields(form.Get("prompt"))
	a.Silent = slices.Contains(prompts, "none")
	if a.Silent && len(prompts) > 1 {
		return invalidRequest("prompt=none allows no other value")
	}
	a.Fresh = len(intersect(prompts, []string{"login", "consent", "select_account"})) > 0
	a.Consent = slices.Contains(prompts, "consent")
	if text := form.Get("max_age"); text != "" {
		seconds, err := strconv.ParseUint(text, 10, 63)
		if err != nil {
			return invalidRequest("max_age must be a number of seconds")
		}
		a.NotBefore = now.Unix() - int64(seconds)
		a.Fresh = a.Fresh || seconds == 0
	}
	if a.Fresh {
		a.NotBefore = now.Unix()
	}
	return nil
}

// askOf checks the parts of an authentication request that the library leaves open. The form has all its parameters.
func (pr *protocol) askOf(as *goidc.AuthnSession, form url.Values, app *clientRecord) (ask, error) {
	a := ask{
		ClientID:      as.ClientID,
		Scopes:        strings.Fields(as.Scopes),
		Nonce:         as.Nonce,
		Message:       as.BindingMessage,
		RedirectURI:   as.RedirectURI,
		ResponseMode:  string(as.ResponseMode),
		State:         as.State,
		CodeChallenge: as.CodeChallenge,
		Epoch:         app.Epoch,
	}
	a.Preferred = intersect(acrValues, strings.Fields(form.Get("acr_values")))
	a.Unverified = app.unverified(a.RedirectURI)
	for _, name := range []string{"request", "request_uri"} {
		if form.Get(name) != "" {
			return a, goidc.NewError(goidc.ErrorCode(name+"_not_supported"),
				"send the parameters in the request itself")
		}
	}
	for _, name := range slices.Concat(ownParameters, []string{
		"client_id", "redirect_uri", "scope", "state", "nonce", "code_challenge",
	}) {
		if len(form[name]) > 1 && name != "resource" {
			return a, invalidRequest(name + " appears more than once")
		}
	}
	if token := form.Get("id_token_hint"); token != "" {
		hint := pr.keys.idTokenHint(token)
		if hint == nil || hint.ClientID != a.ClientID {
			return a, invalidRequest("id_token_hint must be an ID token of this app, signed with a key that is still published")
		}
		a.Subject = hint.Subject
	}
	var err error
	if a.Resources, err = resourcesOf(form, app.Origin, pr.cfg.Issuer); err != nil {
		return a, err
	}
	if err := a.readClaims(form.Get("claims")); err != nil {
		return a, err
	}
	if err := a.readFreshness(form, pr.cfg.Now()); err != nil {
		return a, err
	}
	a.Scopes = grantable(slices.Compact(slices.Sorted(slices.Values(a.Scopes))), a.Nonce)
	switch {
	case len(a.State) > 4096 || len(a.Nonce) > 512 || len(a.CodeChallenge) > 128:
		return a, invalidRequest("state, nonce or code_challenge is too long")
	case len(a.Message) > 140 || !displayPattern.MatchString(a.Message):
		return a, goidc.NewError(goidc.ErrorCodeInvalidBindingMessage,
			"binding_message must be one line of at most 140 bytes")
	case severalPurposes(a.Scopes):
		return a, goidc.NewError(goidc.ErrorCodeInvalidScope, "a request can state only one purpose")
	}
	return a, nil
}

// grantable removes the scopes that a request cannot get, as RFC 6749, section 3.3, allows. A proof needs a nonce, and
// Number Verification rules out a refresh token.
func grantable(scopes []string, nonce string) []string {
	verifies := camara.VerifiesNumber(scopes)
	return slices.DeleteFunc(scopes, func(scope string) bool {
		return scope == phone.ProofClaim && nonce == "" || scope == scopeOffline && verifies
	})
}

// resourcesOf returns the values of the parameter resource (RFC 8707). Each must lie in one of these origins, so that
// no app gets a token that another site's API would accept.
func resourcesOf(form url.Values, origins ...string) ([]string, error) {
	resources := slices.DeleteFunc(slices.Clone(form["resource"]), func(uri string) bool { return uri == "" })
	for _, uri := range resources {
		u, err := url.Parse(uri)
		if err != nil || !slices.Contains(origins, originOf(u)) || strings.Contains(uri, "#") || len(uri) > 200 ||
			len(resources) > 4 {
			return nil, goidc.NewError(goidc.ErrorCodeInvalidTarget,
				"a request can name four resources of at most 200 bytes, in "+strings.Join(origins, " or "))
		}
	}
	return resources, nil
}

// redirectsTo reports whether a URI is among an app's registered ones. A native app chooses its loopback port anew for
// each request (RFC 8252, section 7.3).
func redirectsTo(kind string, registered []string, uri string) bool {
	withoutPort := func(uri string) string {
		u, err := url.Parse(uri)
		if err != nil || kind != apps.Native || u.Scheme != "http" || !onDevice(u) {
			return uri
		}
		if uri == "http://"+u.Host {
			uri += "/" // The two forms are equivalent (RFC 3986, section 6.2.3), and libraries differ.
		}
		return strings.Replace(uri, u.Host, strings.TrimSuffix(u.Host, ":"+u.Port()), 1)
	}
	return slices.ContainsFunc(registered, func(r string) bool { return withoutPort(r) == withoutPort(uri) })
}

// asGET redirects a POST request to the same request by GET. A browser sends no cookie with another site's form.
func asGET(w http.ResponseWriter, r *http.Request) {
	_ = r.ParseForm() // The next request reports what is missing.
	http.Redirect(w, r, r.URL.Path+"?"+r.PostForm.Encode(), http.StatusSeeOther)
}

// authenticate starts the login of an authorization request that the library has accepted.
func (pr *protocol) authenticate(
	_ http.ResponseWriter, r *http.Request, as *goidc.AuthnSession, _ *goidc.Client,
) (goidc.Status, error) {
	x := exchangeOf(r.Context())
	a, err := pr.askOf(as, x.form, x.app)
	if err != nil {
		return goidc.StatusFailure, pr.responder.protocolError(err)
	}
	a.Message = "" // Only CIBA has a binding message. Anybody can write one into this request's URL.
	s := pr.sessions.draft(flowCode, a)
	number := strings.TrimPrefix(as.LoginHint, "tel:")
	if !phonePattern.MatchString(number) {
		number = ""
	}
	if err := pr.signOn.enter(x.w, r, s, number); err != nil {
		return goidc.StatusFailure, pr.responder.protocolError(err)
	}
	return goidc.StatusPending, nil
}

// respond delivers an authorization response in the request's response mode. The redirect URI must have been checked.
func (re *responder) respond(w http.ResponseWriter, r *http.Request, a ask, parameters url.Values) {
	parameters.Set("iss", re.cfg.Issuer) // RFC 9207
	if a.State != "" {
		parameters.Set("state", a.State)
	}
	w.Header().Set("Cache-Control", "no-store")
	switch goidc.ResponseMode(a.ResponseMode) {
	case goidc.ResponseModeFormPost: // The library's page has an inline script and no content security policy.
		re.pages.Render(w, r, http.StatusOK, pages.FormPost{Action: a.RedirectURI, Fields: parameters})
	case goidc.ResponseModeFragment:
		http.Redirect(w, r, a.RedirectURI+"#"+parameters.Encode(), http.StatusSeeOther)
	default:
		http.Redirect(w, r, withQuery(a.RedirectURI, parameters), http.StatusSeeOther)
	}
}

// withQuery appends parameters to a URI, and leaves its own query as it is.
func withQuery(uri string, parameters url.Values) string {
	switch {
	case len(parameters) == 0:
		return uri
	case strings.Contains(uri, "?"):
		return uri + "&" + parameters.Encode()
	}
	return uri + "?" + parameters.Encode()
}

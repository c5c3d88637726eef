package oidc

// These tests make the checks of the OpenID Foundation's Basic OP and Config OP test plans. Each subtest is named after
// a module of a plan. They are our own code, and passing them is not a certification.

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

// A visitor is a subscriber who uses one app in one browser.
type visitor struct {
	*app
	*tab
	t      *testing.T
	who    *subscriber
	number string
	home   string // the subscriber's operator, if it is not the app's
}

// at returns the same subscriber and browser at another app.
func (v visitor) at(a *app) visitor { v.app = a; return v }

// address returns an authorization request without PKCE. It takes names and values in turn; "" removes a parameter.
func (v visitor) address(pairs ...string) string {
	query := form("client_id", v.ID, "redirect_uri", v.RedirectURIs[0], "response_type", "code", "scope", "openid",
		"state", "s", "nonce", "n")
	for name, values := range form(pairs...) {
		if query[name] = values; values[0] == "" {
			delete(query, name)
		}
	}
	return v.Issuer + authorizePath + "?" + query.Encode()
}

// approve answers the sign-in page that the browser must be showing, and releases every claim that is not declined.
func (v visitor) approve(declined ...string) {
	v.t.Helper()
	v.shows(v.t, http.StatusOK, `id="by-phone"`)
	if v.home != "" {
		v.open(v.url+"/via/"+v.home).shows(v.t, http.StatusOK, `id="by-phone"`)
	}
	v.enter(v.number, claimsOf([]string{"profile", "email", "address", "phone", "login_proof"})...)
	v.who.approve(declined...)
	v.open(v.url)
}

// response returns the parameters of the redirect to the app.
func (v visitor) response() url.Values {
	v.t.Helper()
	if v.next == nil || v.next.Query().Get("state") != "s" || v.next.Query().Get("iss") != v.Issuer {
		v.t.Fatalf("got status %d and redirect %v:\n%s", v.status, v.next, v.body)
	}
	return v.next.Query()
}

// tokens redeems the code in the redirect to the app.
func (v visitor) tokens(pairs ...string) object {
	v.t.Helper()
	code := v.response().Get("code")
	if code == "" {
		v.t.Fatalf("there is no code in %v", v.next)
	}
	return v.post(tokenPath, slices.Concat(pairs, []string{"grant_type", "authorization_code", "code", code,
		"redirect_uri", v.RedirectURIs[0], "client_id", v.ID})...)
}

// login completes a login that must need an approval.
func (v visitor) login(pairs ...string) object {
	v.t.Helper()
	v.open(v.address(pairs...))
	v.approve()
	return v.tokens()
}

// silently completes a login that must show no page.
func (v visitor) silently(pairs ...string) object {
	v.t.Helper()
	v.open(v.address(pairs...))
	return v.tokens()
}

// refused checks that the browser is on its way to the app with an error.
func (v visitor) refused(name string, code reason.Code) {
	v.t.Helper()
	got := v.response()
	if got.Has("code") || got.Get("error") != name ||
		!strings.HasPrefix(got.Get("error_description"), code.String()+": ") {
		v.t.Fatalf("got %v, want %s and %v", got, name, code)
	}
}

// fails checks that a request fails without showing a page.
func (v visitor) fails(name string, code reason.Code, pairs ...string) {
	v.t.Helper()
	v.open(v.address(pairs...))
	v.refused(name, code)
}

// hasError checks a JSON error response.
func hasError(t testing.TB, response object, name string, code reason.Code) {
	t.Helper()
	if response["error"] != name || !strings.HasPrefix(response.text("error_description"), code.String()+": ") {
		t.Fatalf("got %v, want %s and %v", response, name, code)
	}
}

func header(token string) jose.Header {
	return testkit.Must(jwt.ParseSigned(token, []jose.SignatureAlgorithm{jose.RS256, jose.ES256})).Headers[0]
}

// unsigned returns a request object with the algorithm none.
func unsigned(address string) string {
	claims := map[string]string{}
	for name, values := range testkit.Must(url.Parse(address)).Query() {
		claims[name] = values[0]
	}
	encode := base64.RawURLEncoding.EncodeToString
	return encode([]byte(`{"alg":"none"}`)) + "." + encode(testkit.Must(json.Marshal(claims))) + "."
}

// checkTokens makes the checks that the plan applies to every token response, and returns the ID token's claims.
func (v visitor) checkTokens(tokens object) object {
	v.t.Helper()
	claims := v.claims(tokens)
	has(v.t, tokens, "token_type", "Bearer", "expires_in", tokenLifetime.Seconds())
	if now := float64(time.Now().Unix()); claims["iat"].(float64) > now || claims["exp"].(float64) <= now ||
		!regexp.MustCompile(`^[!-~]{1,255}$`).MatchString(claims.text("sub")) || claims["auth_time"] == nil {
		v.t.Fatalf("the ID token has the claims %v", claims)
	}
	has(v.t, v.userinfo(tokens), "sub", claims["sub"])
	return claims
}

// succeeds returns a module in which a login with these parameters must succeed.
func succeeds(pairs ...string) func(visitor) {
	return func(v visitor) { v.checkTokens(v.login(pairs...)) }
}

// releases returns a module in which userinfo must have exactly these attributes.
func releases(scope string, names ...string) func(visitor) {
	return func(v visitor) {
		tokens := v.login("scope", scope)
		v.checkTokens(tokens)
		got := v.userinfo(tokens)
		for _, name := range append(names, "sub", "consent", "key_changed_at", "home_operator") {
			if _, isObject := got[name].(map[string]any); got[name] == nil || name == "address" && !isObject {
				v.t.Errorf("%s is %v", name, got[name])
			}
			delete(got, name)
		}
		if len(got) > 0 {
			v.t.Errorf("userinfo also has %v", got)
		}
	}
}

// repeats returns a module in which a second login needs no page and reports the first authentication.
func repeats(o *operator, second func(first object) []string) func(visitor) {
	return func(v visitor) {
		tokens := v.login("max_age", "15000")
		first := v.checkTokens(tokens)
		o.skip(2 * time.Second)
		has(v.t, v.checkTokens(v.silently(second(tokens)...)), "sub", first["sub"], "auth_time", first["auth_time"])
	}
}

// asksAgain returns a module in which a second login needs another approval.
func asksAgain(o *operator, pairs ...string) func(visitor) {
	return func(v visitor) {
		first := v.checkTokens(v.login())
		o.skip(2 * time.Second)
		if second := v.checkTokens(v.login(pairs...)); second["auth_time"].(float64) <= first["auth_time"].(float64) {
			v.t.Errorf("auth_time went from %v to %v", first["auth_time"], second["auth_time"])
		}
	}
}

// reusesCode returns a module that redeems a code again after a pause.
func reusesCode(o *operator, pause time.Duration) func(visitor) {
	return func(v visitor) {
		tokens := v.login()
		v.checkTokens(tokens)
		o.skip(pause)
		hasError(v.t, v.tokens(), "invalid_grant", reason.BadGrant)
		has(v.t, v.userinfo(tokens), "error", "invalid_token")
	}
}

func TestBasicOPPlan(t *testing.T) {
	t.Parallel()
	o, card := newWorld(t).operator("op-one"), newCard()
	enrolled := testkit.Must(o.cfg.Persons.Enrol(t.Context(), person.Enrolment{
		Phone:      aliceNumber,
		Possession: testkit.Must(person.ProvePossession(card, aliceNumber)),
		Claims: map[string]any{
			"name":               "Alice Li",
			"nickname":           "Al",
			"preferred_username": "alice",
			"birthdate":          "1990-01-02",
			"email":              "alice@mail.example",
			"email_verified":     true,
			"address":            "1 Main Street",
		},
	}))[0]
	alice, shop, other := o.phoneWith(enrolled.DID, card), o.register(Registration{}), o.register(Registration{})
	profile := []string{"name", "nickname", "preferred_username", "birthdate"}
	email := []string{"email", "email_verified"}
	phone := []string{"phone_number", "phone_number_verified"}
	userinfo := func(method string, inBody bool) func(visitor) {
		return func(v visitor) {
			tokens := v.login()
			req := testkit.Must(http.NewRequest(method, v.Issuer+userinfoPath, nil))
			req.Header.Set("Authorization", "Bearer "+tokens.text("access_token"))
			if inBody {
				req = testkit.Must(http.NewRequest(method, v.Issuer+userinfoPath,
					strings.NewReader("access_token="+tokens.text("access_token"))))
				req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
			}
			resp := testkit.Must(http.DefaultClient.Do(req))
			has(v.t, decode(resp, nil), "sub", v.claims(tokens)["sub"])
			if resp.StatusCode != http.StatusOK || resp.Header.Get("Content-Type") != "application/json" {
				v.t.Errorf("got %s with the header %v", resp.Status, resp.Header)
			}
		}
	}
	for _, module := range []struct {
		name string
		run  func(visitor)
	}{
		{"oidcc-server", func(v visitor) {
			has(v.t, v.checkTokens(v.login()), "nonce", "n", "name", nil)
			if code := v.response().Get("code"); len(code) < 22 { // 128 bits
				v.t.Errorf("the code %q is too short", code)
			}
		}},
		{"oidcc-response-type-missing", func(v visitor) {
			v.fails("invalid_request", reason.BadOAuthRequest, "response_type", "")
		}},
		{"oidcc-idtoken-signature", func(v visitor) {
			if h := header(v.login().text("id_token")); h.Algorithm != "RS256" || h.KeyID == "" {
				v.t.Errorf("the header is %+v", h)
			}
		}},
		// The plan asks nothing more of a provider that does not offer "none".
		{"oidcc-idtoken-unsigned", func(v visitor) {
			if slices.Contains(
				decode(http.Get(v.Issuer + discoveryPath))["id_token_signing_alg_values_supported"].([]any), "none") {
				v.t.Error("the provider offers unsigned ID tokens")
			}
			expect(v.t,
				errOf(o.RegisterApp(v.t.Context(),
					Registration{Name: "Shop", RedirectURIs: v.RedirectURIs, IDTokenAlg: "none"})), reason.BadApp)
		}},
		{"oidcc-userinfo-get", userinfo(http.MethodGet, false)},
		{"oidcc-userinfo-post-header", userinfo(http.MethodPost, false)},
		{"oidcc-userinfo-post-body", userinfo(http.MethodPost, true)},
		{"oidcc-ensure-request-without-nonce-succeeds-for-code-flow", func(v visitor) {
			has(v.t, v.checkTokens(v.login("nonce", "")), "nonce", nil)
		}},
		{"oidcc-scope-profile", releases("openid profile", profile...)},
		{"oidcc-scope-email", releases("openid email", email...)},
		{"oidcc-scope-address", releases("openid address", "address")},
		{"oidcc-scope-phone", releases("openid phone", phone...)},
		{"oidcc-scope-all", releases("openid email phone address profile",
			slices.Concat(profile, email, phone, []string{"address"})...)},
		{"oidcc-alternate-happy-flow", func(v visitor) {
			endpoint, query, _ := strings.Cut(v.address("scope", "email openid"), "?")
			parameters := strings.Split(query, "&")
			slices.Reverse(parameters)
			v.open(endpoint + "?" + strings.Join(parameters, "&"))
			v.approve()
			has(v.t, v.userinfo(v.tokens()), "email", "alice@mail.example")
		}},
		{"oidcc-display-page", succeeds("display", "page")},
		{"oidcc-display-popup", succeeds("display", "popup")},
		{"oidcc-prompt-login", asksAgain(o, "prompt", "login")},
		{"oidcc-prompt-none-not-logged-in", func(v visitor) {
			v.fails("login_required", reason.ApprovalRequired, "prompt", "none")
		}},
		{"oidcc-prompt-none-logged-in", repeats(o, func(object) []string { return []string{"prompt", "none"} })},
		{"oidcc-max-age-1", asksAgain(o, "max_age", "1")},
		{"oidcc-max-age-10000", repeats(o, func(object) []string { return []string{"max_age", "10000"} })},
		{"oidcc-ensure-request-with-unknown-parameter-succeeds", succeeds("extra", "foobar")},
		{"oidcc-id-token-hint", repeats(o, func(first object) []string {
			return []string{"prompt", "none", "id_token_hint", first.text("id_token")}
		})},
		{"oidcc-login-hint", succeeds("login_hint", "buffy@shop.example")},
		{"oidcc-ui-locales", succeeds("ui_locales", "se")},
		{"oidcc-claims-locales", succeeds("claims_locales", "se")},
		{"oidcc-ensure-request-with-acr-values-succeeds", func(v visitor) {
			has(v.t, v.checkTokens(v.login("acr_values", strings.Join(acrValues, " "))), "acr", ACRCard)
			v.checkTokens(v.silently("acr_values", "1 2"))
		}},
		{"oidcc-codereuse", reusesCode(o, 0)},
		{"oidcc-codereuse-30seconds", reusesCode(o, 30*time.Second)},
		{"oidcc-ensure-registered-redirect-uri", func(v visitor) {
			v.open(v.address("redirect_uri", v.RedirectURIs[0]+"/other")).shows(v.t, http.StatusBadRequest,
				"redirect_uri")
		}},
		{"oidcc-ensure-post-request-succeeds", func(v visitor) {
			v.show(v.PostForm(v.Issuer+authorizePath, testkit.Must(url.Parse(v.address())).Query()))
			v.approve()
			v.checkTokens(v.tokens())
		}},
		{"oidcc-server-client-secret-post", func(v visitor) {
			v.open(v.address())
			v.approve()
			v.checkTokens(decode(http.PostForm(v.Issuer+tokenPath,
				form("grant_type", "authorization_code", "code", v.response().Get("code"),
					"redirect_uri", v.RedirectURIs[0], "client_id", v.ID, "client_secret", v.Secret))))
		}},
		{"oidcc-request-uri-unsigned-supported-correctly-or-rejected-as-unsupported", func(v visitor) {
			v.fails("request_uri_not_supported", reason.BadOAuthRequest, "request_uri",
				"https://shop.example/request#hash")
		}},
		{"oidcc-unsigned-request-object-supported-correctly-or-rejected-as-unsupported", func(v visitor) {
			v.fails("request_not_supported", reason.BadOAuthRequest, "request", unsigned(v.address()))
		}},
		{"oidcc-claims-essential", func(v visitor) {
			has(v.t, v.userinfo(v.login("claims", `{"userinfo":{"name":{"essential":true}}}`)), "name",
				"Alice Li", "email", nil)
		}},
		{"oidcc-ensure-request-object-with-redirect-uri", func(v visitor) {
			v.open(v.address("request", unsigned(v.address()), "redirect_uri", v.RedirectURIs[0]+"_invalid")).
				shows(v.t, http.StatusBadRequest, "redirect_uri")
		}},
		{"oidcc-refresh-token", func(v visitor) {
			tokens := v.login("scope", "openid offline_access", "prompt", "consent")
			first := v.checkTokens(tokens)
			o.skip(2 * time.Second)
			refreshed := v.post(tokenPath, "grant_type", "refresh_token", "refresh_token", tokens.text("refresh_token"),
				"scope", "openid offline_access")
			has(v.t, v.checkTokens(refreshed), "sub", first["sub"], "auth_time", first["auth_time"],
				"azp", first["azp"])
			if refreshed["access_token"] == tokens["access_token"] ||
				!regexp.MustCompile(`^[ -~]{22,}$`).MatchString(tokens.text("refresh_token")) {
				v.t.Errorf("got %v after %v", refreshed, tokens)
			}
			hasError(v.t, other.refresh(refreshed), "invalid_grant", reason.BadGrant)
		}},
		{"oidcc-ensure-request-with-valid-pkce-succeeds", func(v visitor) {
			v.open(v.authorizeURL("openid"))
			v.approve()
			v.checkTokens(v.tokens("code_verifier", verifier))
		}},
	} {
		t.Run(module.name, func(t *testing.T) {
			alice.t, shop.t = t, t
			module.run(visitor{app: shop, tab: newTab(), t: t, who: alice, number: aliceNumber})
		})
	}
}

func TestConfigOPPlan(t *testing.T) {
	t.Parallel()
	t.Run("oidcc-discovery-endpoint-verification", func(t *testing.T) {
		o := newWorld(t).operator("op-one")
		o.cfg.Issuer = "https://login.example" // The plan requires HTTPS. The requests go to the test's listener.
		o.restart()
		resp := testkit.Must(http.Get(o.server.URL + discoveryPath))
		document := decode(resp, nil)
		if resp.StatusCode != http.StatusOK || resp.Header.Get("Content-Type") != "application/json" {
			t.Errorf("got %s with the header %v", resp.Status, resp.Header)
		}
		has(t, document, "issuer", o.cfg.Issuer, "request_parameter_supported", false,
			"request_uri_parameter_supported", false,
			"claims_parameter_supported", true, "registration_endpoint", nil)
		for _, name := range []string{
			"authorization_endpoint", "token_endpoint", "userinfo_endpoint", "jwks_uri", "end_session_endpoint",
			"introspection_endpoint", "revocation_endpoint", "backchannel_authentication_endpoint",
		} {
			if !strings.HasPrefix(document.text(name), "https://login.example/") {
				t.Errorf("%s is %v", name, document[name])
			}
		}
		for name, want := range map[string]string{
			"response_types_supported":              "code",
			"subject_types_supported":               "pairwise",
			"id_token_signing_alg_values_supported": "RS256",
			"claims_supported":                      "sub",
			"grant_types_supported":                 "authorization_code",
			"scopes_supported":                      "openid",
			"code_challenge_methods_supported":      "S256",
			"ui_locales_supported":                  "en",
			"token_endpoint_auth_methods_supported": "none",
			"response_modes_supported":              "form_post",
		} {
			list, _ := document[name].([]any)
			if !slices.Contains(list, any(want)) ||
				slices.ContainsFunc(list, func(v any) bool { return strings.ContainsAny(v.(string), ` "\`) }) {
				t.Errorf("%s is %v", name, document[name])
			}
		}
		keys, ids := (&app{&Client{Issuer: o.server.URL}, t}).keys().Keys, map[string]bool{"": true}
		for _, key := range keys {
			if !key.Valid() || !key.IsPublic() || ids[key.KeyID] {
				t.Errorf("the key %q is invalid, private or without an id of its own", key.KeyID)
			}
			ids[key.KeyID] = true
		}
		if len(keys) == 0 {
			t.Error("there are no keys")
		}
	})
}

package oidc

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

var withPKCE = []string{
	"code_challenge", base64.RawURLEncoding.EncodeToString(digest(verifier)), "code_challenge_method", "S256",
}

// public returns a public client of shop.example, in a new browser.
func (o *operator) public(t *testing.T, who *subscriber, kind string, uris ...string) visitor {
	c := testkit.Must(o.RegisterApp(t.Context(), Registration{
		Name: "Shop", Kind: kind, Origin: "https://shop.example", RedirectURIs: uris,
	}))
	return visitor{&app{c, t}, newTab(), t, who, aliceNumber, ""}
}

func (v visitor) loginWithPKCE(pairs ...string) object {
	v.t.Helper()
	v.open(v.address(append(pairs, withPKCE...)...))
	v.approve()
	return v.tokens("code_verifier", verifier)
}

func (v visitor) rotate(tokens object) object {
	return v.post(tokenPath, "grant_type", "refresh_token", "refresh_token", tokens.text("refresh_token"),
		"client_id", v.ID)
}

func TestNativeRedirects(t *testing.T) {
	t.Parallel()
	if !redirectsTo(apps.Native, []string{"http://127.0.0.1/"}, "http://127.0.0.1:8000") {
		t.Error("an empty path differs from /")
	}
	o, alice, _ := setup(t)
	v := o.public(t, alice, apps.Native, "example.shop.app:/cb", "http://127.0.0.1/cb", "http://[::1]:80/cb",
		"http://localhost/cb",
		"https://shop.example/cb")
	v.stopAt = "/cb?"
	for _, uri := range []string{
		"example.shop.app:/cb", "http://127.0.0.1:51004/cb", "http://[::1]:51004/cb", "http://localhost:1/cb",
	} {
		v.RedirectURIs = []string{uri}
		v.open(v.address(withPKCE...)).shows(t, http.StatusOK, `id="unverified"`)
		v.claims(v.loginWithPKCE())
		if !strings.HasPrefix(v.next.String(), uri+"?") {
			t.Errorf("the browser goes to %v", v.next)
		}
		v.needsApproval(withPKCE...)
	}
	// The operating system gives this one only to the site's own app.
	v.RedirectURIs = []string{"https://shop.example/cb"}
	v.open(v.address(withPKCE...))
	v.claims(v.tokens("code_verifier", verifier))

	for _, uri := range []string{
		"http://127.0.0.1:1/other", "http://127.0.0.1:1@evil.example/cb", "http://127.0.0.2:1/cb",
		"https://shop.example:1/cb", "example.shop.app:/other",
	} {
		v.open(v.address("redirect_uri", uri)).shows(t, http.StatusBadRequest, "redirect_uri")
	}
	server := v.at(o.register(Registration{RedirectURIs: []string{"http://127.0.0.1:1/cb"}}))
	server.open(server.address("redirect_uri", "http://127.0.0.1:2/cb")).shows(t, http.StatusBadRequest, "redirect_uri")
}

func TestPublicClient(t *testing.T) {
	t.Parallel()
	o, alice, _ := setup(t)
	v := o.public(t, alice, apps.Browser, "https://shop.example/cb")
	v.fails("invalid_request", reason.BadOAuthRequest)
	v.fails("invalid_request", reason.BadOAuthRequest, "code_challenge", verifier, "code_challenge_method", "plain")
	first := v.loginWithPKCE()
	v.open(v.address(withPKCE...))
	hasError(t, v.tokens(), "invalid_grant", reason.BadGrant)

	t.Log("the id of a login, which is in its access token, cannot end it")
	has(t,
		v.rotate(object{"refresh_token": first.text("refresh_token")[:idLength] + strings.Repeat("A", 2*secretLength)}),
		"error", "invalid_grant")
	second := v.rotate(first)
	o.restart()
	has(t, v.rotate(first), "refresh_token", second["refresh_token"]) // The app has lost the response.
	third := v.rotate(second)
	v.claims(third)
	hasError(t, v.rotate(first), "invalid_grant", reason.RefreshTokenReused)
	has(t, v.rotate(third), "error", "invalid_grant")
	has(t, v.userinfo(third), "error", "invalid_token")

	var wg sync.WaitGroup
	tokens := v.loginWithPKCE("prompt", "login")
	for range 8 {
		wg.Go(func() {
			if got := v.rotate(tokens); got["access_token"] == nil {
				t.Errorf("a concurrent refresh gives %v", got)
			}
		})
	}
	wg.Wait()
	o.skip(refreshGrace / 2)
	v.claims(v.rotate(tokens))
	o.skip(refreshGrace / 2) // A repetition does not extend the period.
	hasError(t, v.rotate(tokens), "invalid_grant", reason.RefreshTokenReused)
	has(t, v.userinfo(tokens), "error", "invalid_token")
}

func TestCORS(t *testing.T) {
	t.Parallel()
	o := newWorld(t).operator("op-one")
	for path, open := range map[string]bool{
		discoveryPath:     true,
		"/jwks":           true,
		tokenPath:         true,
		userinfoPath:      true,
		"/revoke":         true,
		authorizePath:     false,
		accountPath:       false,
		logoutPath:        false,
		introspectionPath: false,
	} {
		for _, method := range []string{http.MethodGet, http.MethodPost, http.MethodOptions} {
			w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, nil)
			r.Header.Set("Origin", "https://shop.example")
			o.ServeHTTP(w, r)
			h := w.Header()
			if (h.Get("Access-Control-Allow-Origin") == "*") != open ||
				h.Get("Access-Control-Allow-Credentials") != "" ||
				open && method == http.MethodOptions &&
					(w.Code != http.StatusNoContent ||
						!strings.Contains(h.Get("Access-Control-Allow-Headers"), "Authorization")) {
				t.Errorf("%s %s answers %d with %v", method, path, w.Code, h)
			}
		}
	}
}

func TestIntrospection(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	v := visitor{shop, newTab(), t, alice, aliceNumber, ""}
	web := o.public(t, alice, apps.Browser, "https://shop.example/cb")
	sibling := o.register(Registration{})
	bank := o.register(Registration{RedirectURIs: []string{"https://bank.example/cb"}})
	tokens, webTokens := v.login(), web.loginWithPKCE()
	inspect := func(a *app, token string) object { return a.post(introspectionPath, "token", token, "client_id", a.ID) }
	for _, kind := range []string{"access_token", "refresh_token"} {
		got := inspect(shop, tokens.text(kind))
		has(t, got, "active", true, "client_id", shop.ID, "sub", shop.claims(tokens)["sub"], "scope", "openid")
		if limit := o.now().Add(onlineLifetime).Unix() + 1; got["exp"].(float64) > float64(limit) {
			t.Errorf("the %s expires at %v", kind, got["exp"])
		}
		has(t, inspect(sibling, tokens.text(kind)), "active", false, "sub", nil)
		has(t, inspect(bank, webTokens.text(kind)), "active", false, "sub", nil)
		hasError(t, inspect(web.app, webTokens.text(kind)), "invalid_client", reason.BadAppCredentials)
	}
	has(t, inspect(shop, webTokens.text("access_token")), "active", true, "client_id", web.ID)
	has(t, inspect(shop, tokens.text("id_token")), "active", false)
}

func TestAudience(t *testing.T) {
	t.Parallel()
	_, alice, shop := setup(t)
	v := visitor{shop, newTab(), t, alice, aliceNumber, ""}
	check := func(tokens object, want string) {
		t.Helper()
		got := fmt.Sprint(v.post(introspectionPath, "token", tokens.text("access_token"))["aud"])
		if got != "["+v.Issuer+" "+want+"]" {
			t.Errorf("the audience is %s, want %s", got, want)
		}
	}
	check(v.login(), "https://shop.example")
	tokens := v.silently("resource", "https://shop.example/orders")
	check(tokens, "https://shop.example/orders")
	refresh := func(resource string) object {
		return v.post(tokenPath, "grant_type", "refresh_token", "refresh_token", tokens.text("refresh_token"),
			"resource", resource)
	}
	check(refresh("https://shop.example/cart"), "https://shop.example/cart")
	hasError(t, refresh("https://bank.example/"), "invalid_target", reason.BadOAuthRequest)
	v.fails("invalid_target", reason.BadOAuthRequest, "resource", "https://shop.example.bank.example/")
}

func TestScopesOfStockClients(t *testing.T) {
	t.Parallel()
	_, alice, shop := setup(t)
	v := visitor{shop, newTab(), t, alice, aliceNumber, ""}
	const asked = "openid profile phone email groups"
	v.open(v.address("scope", asked, "prompt", "create", "approval_prompt", "force"))
	v.approve("phone_number")
	tokens := v.tokens("scope", asked)
	refresh := func(scope string) object {
		return v.post(tokenPath, "grant_type", "refresh_token", "refresh_token", tokens.text("refresh_token"),
			"scope", scope)
	}
	has(t, tokens, "scope", "email openid profile")
	has(t, v.userinfo(refresh(asked)), "name", "Alice", "phone_number", nil)
	has(t, v.userinfo(refresh("openid")), "error", nil, "name", nil)
	hasError(t, refresh("openid address"), "invalid_scope", reason.BadOAuthRequest)
}

func TestBadAuthorizationRequests(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	v := visitor{shop, newTab(), t, alice, aliceNumber, ""}
	foreign := o.register(Registration{}).signIn(alice, aliceNumber, "openid")
	for _, pairs := range [][]string{
		{"prompt", "none login"},
		{"prompt", "none", "prompt", "login"},
		{"max_age", "-1"},
		{"max_age", "soon"},
		{"claims", "{"},
		{"claims", `{"id_token":{"sub":{"value":1}}}`},
		{"id_token_hint", "junk"},
		{"id_token_hint", foreign.text("id_token")},
		{"id_token_hint", v.login().text("access_token")},
		{"response_mode", "jwt"},
		{"scope", "profile"},
	} {
		t.Log(pairs)
		v.fails("invalid_request", reason.BadOAuthRequest, pairs...)
	}
	v.fails("unsupported_response_type", reason.BadOAuthRequest, "response_type", "token")
	v.open(v.address()+"&max_age=1%zz").shows(t, http.StatusBadRequest, reason.BadOAuthRequest.String())
	v.open(v.address("client_id", "unknown")).shows(t, http.StatusBadRequest, reason.UnknownApp.String())
}

func TestResponseModes(t *testing.T) {
	t.Parallel()
	_, alice, shop := setup(t)
	v := visitor{shop, newTab(), t, alice, aliceNumber, ""}
	v.open(v.address("response_mode", "form_post", "prompt", "none", "state", `"><b>`)).
		shows(t, http.StatusOK, `name="error" value="login_required"`)
	v.shows(t, http.StatusOK, `value="&#34;&gt;&lt;b&gt;"`)
	v.open(v.authorizeURL("openid") + "&response_mode=form_post")
	v.approve()
	v.shows(t, http.StatusOK, `action="https://shop.example/cb"`)
	v.claims(v.redeem(regexp.MustCompile(`name="code" value="(\w+)"`).FindStringSubmatch(v.body)[1]))
	v.open(v.authorizeURL("openid") + "&response_mode=fragment")
	v.claims(v.redeem(testkit.Must(url.ParseQuery(v.next.Fragment)).Get("code")))
}

// FuzzAuthorize checks that a browser without a session gets no code, and goes to no unregistered address.
func FuzzAuthorize(f *testing.F) {
	o, _, shop := setup(f)
	query := testkit.Must(url.Parse(shop.authorizeURL("openid"))).RawQuery
	for _, extra := range []string{
		"", "prompt=none", "claims=" + url.QueryEscape(demandPasskey), "max_age=1&resource=x", "id_token_hint=a.b.c",
		"post_logout_redirect_uri=https://evil.example", "redirect_uri=https://evil.example&request=x",
	} {
		f.Add(extra)
	}
	allowed := regexp.MustCompile(`^(/login/|https://shop\.example/cb[?#]error=)`)
	f.Fuzz(func(t *testing.T, extra string) {
		for _, path := range []string{authorizePath, logoutPath} {
			w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, path, nil)
			r.URL.RawQuery = extra + "&" + query
			o.ServeHTTP(w, r)
			if to := w.Header().Get("Location"); w.Code >= 500 || to != "" && !allowed.MatchString(to) {
				t.Errorf("%s answers %d and leads to %q", path, w.Code, to)
			}
		}
	})
}

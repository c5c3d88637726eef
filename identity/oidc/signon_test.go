package oidc

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/identity/camara"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

const signedOutURI = "https://shop.example/bye"

// forBoth runs a test for a subscriber of the app's operator, and for one of another operator.
func forBoth(t *testing.T, test func(t *testing.T, o, home *operator, v visitor)) {
	for _, name := range []string{"op-one", "op-two"} {
		t.Run("home="+name, func(t *testing.T) {
			o := newWorld(t).operator("op-one")
			home, v := o, visitor{tab: newTab(), t: t, number: aliceNumber}
			if name != "op-one" {
				home, v.home = o.operator(name), name
			}
			v.app, v.who = o.register(Registration{PostLogoutRedirectURIs: []string{signedOutURI}}),
				home.enrol(aliceNumber, "Alice")
			test(t, o, home, v)
		})
	}
}

func (v visitor) inNewBrowser() visitor { v.tab = newTab(); return v }

func (v visitor) needsApproval(pairs ...string) {
	v.t.Helper()
	v.fails("login_required", reason.ApprovalRequired, append(pairs, "prompt", "none")...)
}

func (v visitor) logout(pairs ...string) *tab {
	return v.open(v.Issuer + logoutPath + "?" + form(pairs...).Encode())
}

func TestRecentLoginCounts(t *testing.T) {
	t.Parallel()
	forBoth(t, func(t *testing.T, o, _ *operator, v visitor) {
		bank := v.at(o.register(Registration{RedirectURIs: []string{"https://bank.shop.example/cb"}}))
		v.open(v.address("scope", "openid profile phone"))
		v.approve("phone_number")
		o.restart()
		has(t, v.claims(v.silently("scope", "openid profile phone")), "name", "Alice", "phone_number", nil)
		has(t, v.claims(v.silently("prompt", "none")), "name", nil)
		for _, scope := range []string{"openid address", "openid offline_access", "openid dpv:Marketing"} {
			v.needsApproval("scope", scope)
		}

		t.Log("a consent needs a signature")
		bank.needsApproval()
		bank.login()

		t.Log("the next day, one approval counts for both apps")
		o.skip(browserLifetime)
		v.needsApproval()
		first := v.claims(v.login())
		has(t, bank.claims(bank.silently()), "auth_time", first["auth_time"])

		t.Log("an app that relays a login into its own browser cannot enter another app")
		relayed := v.inNewBrowser()
		relayed.login()
		relayed.at(bank.app).needsApproval()

		t.Log("a later refusal holds")
		v.open(v.address("scope", "openid profile", "prompt", "consent"))
		v.approve("name")
		has(t, v.claims(v.silently("scope", "openid profile")), "name", nil, "birthdate", "1990-01-02")
		v.needsApproval("scope", "openid profile phone") // That consent had the name, so it is withdrawn.

		t.Log("a proof and a verified number always need a signature")
		for _, scope := range []string{"openid login_proof", "openid " + camara.ScopeVerify} {
			v.login("scope", scope)
			v.needsApproval("scope", scope)
		}
	})
}

func TestWhatEndsASession(t *testing.T) {
	t.Parallel()
	forBoth(t, func(t *testing.T, o, home *operator, v visitor) {
		ctx, persons := t.Context(), home.cfg.Persons
		addKey := func(s *subscriber) {
			possession := testkit.Must(person.ProvePossession(s.card, aliceNumber))
			testkit.Must(persons.AddKey(ctx, s.did, person.NewKey{Card: &possession}))
		}
		for _, step := range []struct {
			name string
			end  func()
		}{
			{"a withdrawn consent", func() { home.withdraw(v.who) }},
			{"a suspension that has ended", func() {
				expect(t, persons.Suspend(ctx, v.who.did), reason.Accepted)
				expect(t, persons.Resume(ctx, v.who.did), reason.Accepted)
			}},
			{"a restored database", func() {
				expect(t, store.Transact(ctx, home.cfg.DB, func(tx *store.Tx) error { EndSessions(tx); return nil }),
					reason.Accepted)
			}},
			{"a removed key that was added again", func() {
				addKey(home.phoneWith(v.who.did, newCard()))
				testkit.Must(persons.RemoveKey(ctx, v.who.did, testkit.Must(login.CardKey(v.who.card)).ID()))
				o.skip(2 * time.Second)
				addKey(v.who)
			}},
		} {
			t.Log(step.name)
			online, offline := v.login(), v.login("scope", "openid offline_access", "prompt", "login")
			v.silently()
			step.end()
			v.needsApproval()
			for _, tokens := range []object{online, offline} {
				has(t, v.refresh(tokens), "error", "invalid_grant")
				has(t, v.post(introspectionPath, "token", tokens.text("access_token")), "active", false)
				has(t, v.post(introspectionPath, "token", tokens.text("refresh_token")), "active", false)
			}
		}
	})
}

func TestLogout(t *testing.T) {
	t.Parallel()
	forBoth(t, func(t *testing.T, o, home *operator, v visitor) {
		old := v.inNewBrowser().login()
		o.skip(2 * time.Second)
		offline := v.login("scope", "openid offline_access")
		tokens := v.silently()
		stranger := v.signIn(o.enrol("+8613800000003", "Eve"), "+8613800000003", "openid")

		t.Log("without an ID token of this session, the person must confirm")
		for _, token := range []string{
			"", "junk", old.text("id_token"), stranger.text("id_token"), tokens.text("access_token"),
		} {
			v.logout("id_token_hint", token, "client_id", v.ID, "post_logout_redirect_uri", signedOutURI).shows(t,
				http.StatusOK, `id="logout"`)
		}
		v.logout("id_token_hint", tokens.text("id_token"), "post_logout_redirect_uri", v.RedirectURIs[0]).
			shows(t, http.StatusOK, reason.BadLogout.String())
		v.show(v.PostForm(v.Issuer+logoutPath, nil)).shows(t, http.StatusOK, `id="logout"`)
		forged := testkit.Must(http.NewRequest(http.MethodPost, v.Issuer+logoutPath+"/confirm", nil))
		forged.Header.Set("Sec-Fetch-Site", "cross-site")
		v.show(v.Do(forged)).shows(t, http.StatusForbidden, "")
		v.silently()

		t.Log("an expired ID token is enough")
		var claims object
		expect(t,
			testkit.Must(jwt.ParseSigned(tokens.text("id_token"),
				[]jose.SignatureAlgorithm{jose.RS256})).UnsafeClaimsWithoutVerification(&claims), reason.Accepted)
		claims["exp"], claims["auth_time"] = 1, int64(claims["auth_time"].(float64))
		expired := testkit.Must(jwt.Signed(testkit.Must(jose.NewSigner(jose.SigningKey{
			Algorithm: jose.RS256, Key: o.keys.ring().signer(jose.RS256),
		}, nil))).
			Claims(map[string]any(claims)).Serialize())
		v.silently("id_token_hint", expired)
		stolen := v.Jar.Cookies(testkit.Must(url.Parse(v.Issuer)))
		next := v.logout("id_token_hint", expired, "post_logout_redirect_uri", signedOutURI, "state", "a b").next
		if next.String() != signedOutURI+"?state=a+b" {
			t.Errorf("the browser goes to %v", next)
		}
		v.Jar.SetCookies(testkit.Must(url.Parse(v.Issuer)), stolen)
		v.needsApproval()
		hasError(t, v.refresh(tokens), "invalid_grant", reason.LoginEnded)
		v.claims(v.refresh(offline))
		v.claims(v.refresh(old))

		t.Log("a confirmation signs out, but leads only to a registered address")
		v.login() // This also shows that the session at home has ended.
		v.show(v.PostForm(v.Issuer+logoutPath+"/confirm",
			form("client_id", v.ID, "post_logout_redirect_uri", "https://evil.shop.example/"))).
			shows(t, http.StatusOK, "You are signed out")
		v.needsApproval()

		if tokens = v.login(); home != o {
			home.server.Close()
			v.logout("id_token_hint", tokens.text("id_token")).shows(t, http.StatusServiceUnavailable,
				"may still be signed in")
			hasError(t, v.refresh(tokens), "invalid_grant", reason.LoginEnded)
		}
	})
}

func TestOnlyTheAppsOperatorSignsAVisitorOut(t *testing.T) {
	t.Parallel()
	one, two, bob, shop := setupTwo(t)
	v := visitor{shop, newTab(), t, bob, bobNumber, "op-two"}
	s := testkit.Must(one.sessions.named(t.Context(), v.login().text("refresh_token")))
	testkit.Must(two.logouts.logoutForOperator(t.Context(),
		envelope{testkit.Must(one.operator("op-three").peers.seal(typeLogout, "op-two",
			homeLogout{s.Remote.Session}))}))
	v.silently()
}

func TestAccountPageEndsSessions(t *testing.T) {
	t.Parallel()
	forBoth(t, func(t *testing.T, _, home *operator, v visitor) {
		tokens := v.login()
		openAccount := func(s *subscriber, number string) *tab {
			b := newTab().open(home.cfg.Issuer + accountPath).enter(number)
			s.approve()
			return b.open(b.url)
		}
		b := openAccount(v.who, aliceNumber)
		b.shows(t, http.StatusOK, "Another browser")
		id := otherBrowser(b)
		openAccount(home.enrol(bobNumber, "Bob"), bobNumber).submit("end-session", "session", id)
		v.silently()
		if b.submit("end-session", "session", id); strings.Contains(b.body, "Another browser") {
			t.Error("the page still lists the browser")
		}
		v.needsApproval()
		has(t, v.refresh(tokens), "error", "invalid_grant")
	})
}

const demandPasskey = `{"id_token":{"acr":{"essential":true,"values":["phr"]}}}`

func TestDemands(t *testing.T) {
	t.Parallel()
	forBoth(t, func(t *testing.T, o, home *operator, v visitor) {
		bob := v.inNewBrowser()
		bob.who, bob.number = home.enrol(bobNumber, "Bob"), bobNumber
		bobs := bob.login()
		own := v.login("scope", "openid phone")

		t.Log("a fresh login")
		o.skip(time.Minute)
		v.needsApproval("max_age", "30")
		v.needsApproval("max_age", "0")
		v.login("prompt", "select_account")

		t.Log("a particular person")
		v.silently("claims", `{"id_token":{"sub":{"value":"`+v.claims(own).text("sub")+`"}}}`)
		for _, pair := range [][]string{{"id_token_hint", bobs.text("id_token")},
			{"claims", `{"id_token":{"sub":{"value":"` + v.claims(bobs).text("sub") + `"}}}`}} {
			v.needsApproval(pair...)
			v.open(v.address(pair...))
			if v.home != "" {
				v.approve()
			} else {
				v.enter(aliceNumber)
				r := v.who.request()
				expect(t, v.who.Approve(t.Context(), r, phone.Choice{Code: r.Code}), reason.WrongPerson)
				v.open(v.url)
			}
			v.refused("login_required", reason.WrongPerson)
		}

		t.Log("a phishing-resistant key")
		v.needsApproval("claims", demandPasskey)
		if v.open(v.address("claims", demandPasskey)); v.home != "" {
			v.open(v.url + "/via/" + v.home)
		}
		if v.shows(t, http.StatusOK, `id="by-passkey"`); strings.Contains(v.body, `id="by-phone"`) ||
			strings.Contains(v.body, `id="by-qr"`) {
			t.Error("the page offers the eSIM")
		}
		v.enter(aliceNumber).shows(t, http.StatusBadRequest, reason.LoginTooWeak.String())
		v.fails("unmet_authentication_requirements", reason.LoginTooWeak, "claims",
			`{"id_token":{"acr":{"essential":true,"value":"gold"}}}`)

		t.Log("a preference asks again, but never ends a login")
		has(t, v.claims(v.silently("acr_values", ACRPasskey, "prompt", "none")), "acr", ACRCard)
		has(t, v.claims(v.login("acr_values", ACRPasskey)), "acr", ACRCard)

		t.Log("a key in its cooling-off period")
		card := newCard()
		possession := testkit.Must(person.ProvePossession(card, aliceNumber))
		testkit.Must(home.cfg.Persons.AddKey(t.Context(), v.who.did, person.NewKey{Card: &possession}))
		if v.open(v.address("prompt", "login", "claims",
			strings.Replace(demandPasskey, ACRPasskey, ACRCard, 1))); v.home != "" {
			v.open(v.url + "/via/" + v.home)
		}
		v.enter(aliceNumber)
		recent := home.phoneWith(v.who.did, card)
		r := recent.request()
		expect(t, recent.Approve(t.Context(), r, phone.Choice{Code: r.Code}), reason.LoginTooWeak)
		v.open(v.url)
		v.refused("unmet_authentication_requirements", reason.LoginTooWeak)
	})
}

func TestLoginHint(t *testing.T) {
	t.Parallel()
	_, alice, shop := setup(t)
	v := visitor{shop, newTab(), t, alice, aliceNumber, ""}
	v.login("scope", "openid phone")
	v.silently("scope", "openid phone", "login_hint", aliceNumber)
	v.needsApproval("scope", "openid phone", "login_hint", bobNumber)
	v.silently("login_hint", bobNumber) // Without the claim, the response must not depend on the number.
}

func TestHomeOperatorIgnoresADemand(t *testing.T) {
	t.Parallel()
	one, two, bob, shop := setupTwo(t)
	v := visitor{shop, newTab(), t, bob, bobNumber, "op-two"}
	v.login()
	one.skip(2 * clockSkew)
	for _, pair := range [][]string{{"prompt", "login"}, {"max_age", "30"}, {"claims", demandPasskey}} {
		v.open(v.address(pair...))
		ref := referral{RequestID: v.url[len(v.url)-idLength:], ClientID: shop.ID, Scopes: []string{"openid"}}
		v.open(two.cfg.Issuer + referralPath + "?request=" + testkit.Must(one.peers.seal(typeReferral, "op-two", ref)))
		v.refused("unmet_authentication_requirements", reason.LoginTooWeak)
	}
}

func TestCIBAIsNotPhishingResistant(t *testing.T) {
	t.Parallel()
	_, alice, shop := setup(t)
	ask := func(pairs ...string) object {
		return shop.post(cibaPath, append(pairs, "login_hint", "tel:"+aliceNumber, "scope", "openid groups")...)
	}
	hasError(t, ask("claims", demandPasskey), "unmet_authentication_requirements", reason.LoginTooWeak)
	hasError(t, ask("request", "a.b.c"), "request_not_supported", reason.BadOAuthRequest)
	started := ask("acr_values", ACRPasskey+" gold")
	alice.approve()
	has(t, shop.claims(shop.poll(started)), "acr", ACRCard)
	started = ask()
	expect(t, alice.Deny(t.Context(), alice.request()), reason.Accepted)
	hasError(t, shop.poll(started), "access_denied", reason.LoginDenied)
}

func TestOneAppCannotFillTheTable(t *testing.T) {
	testtier.Soak(t)
	for name, open := range map[string]func(*testing.T) *operator{
		"SQLite": func(t *testing.T) *operator { return newWorld(t).operator("op-one") },
		"PostgreSQL": func(t *testing.T) *operator {
			return newWorld(t).operatorOn("op-one", storetest.Postgres(t))
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := open(t)
			v := visitor{o.register(Registration{}), newTab(), t, o.enrol(aliceNumber, "Alice"), aliceNumber, ""}
			bank := v.at(o.register(Registration{}))
			kept, oldest := bank.login(), v.login()
			for range maxKept {
				v.open(v.address())
			}
			newest := v.tokens()
			expect(t, o.browsers.trim(t.Context()), reason.Accepted)
			has(t, v.refresh(oldest), "error", "invalid_grant")
			v.claims(v.refresh(newest))
			bank.claims(bank.refresh(kept))

			for range 2*maxApproved + 1 { // The count may start again once.
				if v.open(v.address("prompt", "none")); !v.response().Has("code") {
					break
				}
			}
			v.refused("login_required", reason.ApprovalRequired)
			bank.silently()
			bank.login("prompt", "login")
		})
	}
}

// TestPlantedLogin plays another host of the issuer's domain, which can set every cookie without the prefix __Host-.
func TestPlantedLogin(t *testing.T) {
	t.Parallel()
	o, _, shop := setup(t)
	attacker := newTab().open(shop.authorizeURL("openid"))
	address := testkit.Must(url.Parse(attacker.url))
	for _, victim := range []*tab{newTab(), newTab().open(shop.authorizeURL("openid"))} {
		for _, c := range attacker.Jar.Cookies(address) {
			if c.Name != o.cookies.siteCookie(bindingCookie) {
				victim.Jar.SetCookies(address, []*http.Cookie{{Name: c.Name, Value: c.Value, Path: address.Path}})
			}
		}
		victim.open(attacker.url).shows(t, http.StatusForbidden, reason.WrongBrowser.String())
	}
	attacker.open(shop.authorizeURL("openid")).open(address.String()).shows(t, http.StatusOK, `id="phone"`)

	// The attacker has left the binding cookie alone. Browsers enforce that only for a cookie of this form.
	o.cfg.Issuer = "https://login.example" // The request still goes to the test's listener.
	o.restart()
	browser := newTab()
	browser.stopAt = "/"
	resp := testkit.Must(browser.Get(shop.authorizeURL("openid")))
	defer resp.Body.Close()
	protected := slices.ContainsFunc(resp.Cookies(), func(c *http.Cookie) bool {
		return c.Name == "__Host-quorate-"+bindingCookie+"-op-one" && c.Secure && c.Path == "/" && c.Domain == ""
	})
	if !protected {
		t.Errorf("got the cookies %v, want a binding cookie with __Host-, Secure, Path=/ and no Domain", resp.Cookies())
	}
}

func TestAnotherAppCannotEndALogin(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	v := visitor{shop, newTab(), t, alice, aliceNumber, ""}
	tokens, other := v.login(), o.register(Registration{})
	has(t, other.redeem(v.response().Get("code")), "error", "invalid_grant")
	v.claims(v.refresh(tokens))
}

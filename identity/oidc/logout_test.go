package oidc

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/reason"
)

// otherBrowser returns the id of the first other browser on the account page.
func otherBrowser(b *tab) string {
	return regexp.MustCompile(`(?s)Another browser.*?name="session" value="(\w+)"`).FindStringSubmatch(b.body)[1]
}

// A listener is an app with a back-channel logout URI.
type listener struct {
	*app
	mu     sync.Mutex
	tokens []string
	status int           // of its answers, unless it is 0
	hold   chan struct{} // delays its answers until it is closed, unless it is nil
}

func (o *operator) listener() *listener {
	l := new(listener)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.hold != nil {
			<-l.hold
		}
		if l.tokens = append(l.tokens, r.PostFormValue("logout_token")); l.status != 0 {
			w.WriteHeader(l.status)
		}
	}))
	o.t.Cleanup(server.Close)
	l.app = o.register(Registration{RedirectURIs: []string{server.URL + "/shop.example/cb"},
		BackchannelLogoutURI: server.URL + "/logout"})
	return l
}

// notify lets each operator in turn deliver its due notices.
func notify(operators ...*operator) {
	for _, o := range operators {
		expect(o.t, o.notices.dispatch(o.t.Context()), reason.Accepted)
		o.notices.wait()
	}
}

// heard checks that the app has received one valid logout token for each of these logins since the last call.
func (l *listener) heard(logins ...object) {
	l.t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	var got, want []string
	for _, token := range l.tokens {
		claims := l.claims(object{"id_token": token})
		events, _ := claims["events"].(map[string]any)
		if header(token).ExtraHeaders["typ"] != "logout+jwt" || events[logoutEvent] == nil || claims["nonce"] != nil {
			l.t.Errorf("the logout token is %v", claims)
		}
		got = append(got, claims.text("sub")+" "+claims.text("sid"))
	}
	for _, tokens := range logins {
		want = append(want, l.claims(tokens).text("sub")+" "+l.claims(tokens).text("sid"))
	}
	if l.tokens = nil; !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		l.t.Fatalf("the app has heard of %q, want %q", got, want)
	}
}

// restartBrowser drops the cookies that have no lifetime.
func (b *tab) restartBrowser(operators ...*operator) {
	for _, o := range operators {
		for _, kind := range []string{sessionCookie, accountCookie} {
			b.Jar.SetCookies(testkit.Must(url.Parse(o.cfg.Issuer)),
				[]*http.Cookie{{Name: o.cookies.siteCookie(kind), Path: "/", MaxAge: -1}})
		}
	}
}

// openAccount signs the visitor's browser in to the account page.
func (v visitor) openAccount(home *operator) *tab {
	v.open(home.cfg.Issuer + accountPath).enter(v.number)
	v.who.approve()
	v.open(v.url).shows(v.t, http.StatusOK, `id="account"`)
	return v.tab
}

func TestEveryWayOutEndsEverything(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	forBoth(t, func(t *testing.T, o, home *operator, v visitor) {
		home.complete()
		shop, local, issuer := o.listener(), home.listener(), testkit.Must(url.Parse(home.cfg.Issuer))
		elsewhere := v.inNewBrowser().at(shop.app)
		for name, signOut := range map[string]func(v visitor, tokens object){
			"an app's logout": func(v visitor, tokens object) {
				v.logout("id_token_hint", tokens.text("id_token")).shows(t, http.StatusOK, "You are signed out")
			},
			"a logout after a restart": func(v visitor, _ object) {
				v.restartBrowser(o, home)
				v.show(v.PostForm(v.Issuer+logoutPath+"/confirm", nil)).shows(t, http.StatusOK, "You are signed out")
			},
			"a logout without cookies": func(v visitor, tokens object) {
				b, token := v.inNewBrowser(), tokens.text("id_token")
				b.logout("id_token_hint", token).shows(t, http.StatusOK, token)
				b.submit("confirm", "id_token_hint", token).shows(t, http.StatusOK, "You are signed out")
			},
			"the account page": func(v visitor, _ object) { v.submit("sign-out") },
			"another browser": func(v visitor, _ object) {
				b := v.inNewBrowser().openAccount(home)
				b.submit("end-session", "session", otherBrowser(b)).submit("sign-out")
			},
		} {
			t.Log(name)
			kept := elsewhere.login("prompt", "login")
			v := v.inNewBrowser().at(shop.app)
			atHome := visitor{local.app, v.tab, t, v.who, v.number, ""}
			tokens, other := v.login(), atHome.login()
			if sid := v.claims(tokens).text("sid"); sid == "" || sid == atHome.claims(other)["sid"] {
				t.Fatalf("both apps have the sid %q", sid)
			}
			offline := v.login("scope", "openid offline_access", "prompt", "login")
			has(t, v.claims(offline), "sid", v.claims(tokens)["sid"])
			v.openAccount(home).submit("wallet").shows(t, http.StatusOK, "openid-credential-offer")
			thief := newTab()
			thief.Jar.SetCookies(issuer, v.Jar.Cookies(issuer))

			signOut(v, tokens)
			notify(home, o)
			shop.heard(tokens)
			local.heard(other)
			thief.open(home.cfg.Issuer+accountPath).shows(t, http.StatusOK, `id="by-phone"`)
			has(t, v.userinfo(tokens), "error", "invalid_token")
			has(t, atHome.refresh(other), "error", "invalid_grant")
			v.needsApproval()
			v.claims(v.refresh(offline))
			v.claims(v.refresh(kept))
			if offers := home.count("credential_wallets"); offers != "0" {
				t.Errorf("%s offers are open", offers)
			}
			v.logout("id_token_hint", tokens.text("id_token")).shows(t, http.StatusOK, "no session to end")
		}
	})
}

func TestTwoPeopleAtOneBrowser(t *testing.T) {
	t.Parallel()
	forBoth(t, func(t *testing.T, o, home *operator, v visitor) {
		shop := o.listener()
		alice, bob := v.at(shop.app), visitor{shop.app, v.tab, t, o.enrol(bobNumber, "Bob"), bobNumber, ""}
		first := alice.login()

		t.Log("after a restart, the same person continues their session")
		alice.restartBrowser(o, home)
		alice.needsApproval()
		has(t, alice.claims(alice.login()), "sid", alice.claims(first)["sid"])
		alice.openAccount(home)

		t.Log("another person's login ends it")
		own := bob.login("prompt", "login")
		notify(o, home, o)
		shop.heard(first)
		has(t, alice.refresh(first), "error", "invalid_grant")
		alice.open(home.cfg.Issuer+accountPath).shows(t, http.StatusOK, `id="by-phone"`)

		t.Log("the first person's ID token does not sign the second out unasked")
		bob.logout("id_token_hint", first.text("id_token")).shows(t, http.StatusOK, `id="logout"`)
		bob.claims(bob.refresh(own))
	})
}

func TestCodeEndsWithItsSession(t *testing.T) {
	t.Parallel()
	_, alice, shop := setup(t)
	v := visitor{shop, newTab(), t, alice, aliceNumber, ""}
	v.open(v.address("scope", "openid offline_access"))
	v.approve()
	code := v.response().Get("code")
	v.logout().submit("confirm")
	hasError(t, v.post(tokenPath, "grant_type", "authorization_code", "code", code, "redirect_uri", v.RedirectURIs[0]),
		"invalid_grant", reason.BadGrant)
}

func TestLostAndRemovedKeysNotifyApps(t *testing.T) {
	t.Parallel()
	o, alice, _ := setup(t)
	shop, laptop := o.listener(), o.endorsedPasskey(alice)
	v := visitor{shop.app, newTab(), t, alice, aliceNumber, ""}
	for _, action := range []string{"lost", "edit-key"} {
		tokens := v.login()
		o.visitWithPasskey(laptop).submit(action, "remove", o.keysOfPerson(alice.did)[0].ID()).
			shows(t, http.StatusOK, `id="account"`)
		notify(o)
		shop.heard(tokens)
	}
}

func TestSuspensionNotifiesApps(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	one := newWorld(t).operator("op-one")
	two := one.operatorOn("op-two", storetest.Postgres(t))
	shop, local, bob := one.listener(), two.listener(), two.enrol(bobNumber, "Bob")
	visiting := visitor{shop.app, newTab(), t, bob, bobNumber, "op-two"}.login()
	atHome := visitor{local.app, newTab(), t, bob, bobNumber, ""}.login()
	expect(t, two.cfg.Persons.Suspend(t.Context(), bob.did), reason.Accepted)
	notify(two, one)
	shop.heard(visiting)
	local.heard(atHome)
}

func TestWeakerKeyEndsOnlyTheAppsOfAStrongerOne(t *testing.T) {
	t.Parallel()
	o, alice, _ := setup(t)
	shop, passkey := o.listener(), o.endorsedPasskey(alice)
	o.visitWithCard(alice).submit("lost").submit("sign-out")
	v := visitor{shop.app, newTab(), t, alice, aliceNumber, ""}
	tokens := v.login()
	v.open(o.cfg.Issuer+accountPath).submit("start", "method", "passkey").signWith(t, passkey)
	weak := o.visitWithCard(alice)
	weak.submit("end-session", "session", otherBrowser(weak)).shows(t, http.StatusOK, "stronger key")
	notify(o)
	shop.heard(tokens)
	has(t, v.refresh(tokens), "error", "invalid_grant")
	v.needsApproval()
	v.open(o.cfg.Issuer+accountPath).shows(t, http.StatusOK, `id="account"`)
}

func TestNoticesAreRetried(t *testing.T) {
	t.Parallel()
	o, alice, _ := setup(t)
	down, refusing := o.listener(), o.listener()
	down.status, refusing.status = http.StatusBadGateway, http.StatusBadRequest
	down.hold = make(chan struct{})
	v := visitor{down.app, newTab(), t, alice, aliceNumber, ""}
	first, second := v.login(), v.at(refusing.app).login()
	v.logout().submit("confirm")

	t.Log("an app that does not answer delays no other")
	expect(t, o.notices.dispatch(t.Context()), reason.Accepted)
	for tick := time.Tick(time.Millisecond); o.count("oidc_logouts") != "1"; {
		<-tick
	}
	refusing.heard(second)
	close(down.hold)
	notify(o)
	down.heard(first)

	notify(o)
	down.heard()
	o.skip(firstNoticePause)
	notify(o)
	down.heard(first)
	refusing.heard()

	o.skip(noticeLifetime)
	expect(t, o.Maintain(t.Context()), reason.Accepted)
	if left := o.count("oidc_logouts"); left != "0" {
		t.Errorf("%s notices are left", left)
	}
}

func TestOnlyTheHomeOperatorEndsAVisit(t *testing.T) {
	t.Parallel()
	one, _, bob, shop := setupTwo(t)
	v := visitor{shop, newTab(), t, bob, bobNumber, "op-two"}
	tokens := v.login()
	notice := logoutNotice{Visits: []string{tokens.text("refresh_token")[:idLength]}}
	forged := testkit.Must(one.operator("op-three").peers.seal(typeVisitsEnded, "op-one", notice))
	testkit.Must(one.logouts.endVisits(t.Context(), envelope{forged}))
	v.claims(v.refresh(tokens))
}

func TestLogoutURIStaysInTheOrigin(t *testing.T) {
	t.Parallel()
	o := newWorld(t).operator("op-one")
	shop := o.register(at("localhost")) // An update resolves the host.
	for _, uri := range []string{"https://bank.example/", "http://localhost:8250/", "https://localhost/#x", "%"} {
		expect(t, errOf(o.UpdateApp(t.Context(), Update{ID: shop.ID, BackchannelLogoutURI: &uri})), reason.BadApp)
	}
	for _, uri := range []string{"https://localhost/cb?logout=backchannel", ""} {
		got := testkit.Must(o.UpdateApp(t.Context(), Update{ID: shop.ID, BackchannelLogoutURI: &uri}))
		if got.BackchannelLogoutURI != uri {
			t.Errorf("the URI is %q, want %q", got.BackchannelLogoutURI, uri)
		}
	}
}

func TestEveryAdvertisedScopeAtOnce(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	v := visitor{shop, newTab(), t, alice, aliceNumber, ""}
	var all string
	for _, scope := range decode(http.Get(o.cfg.Issuer + discoveryPath))["scopes_supported"].([]any) {
		all += scope.(string) + " "
	}
	v.claims(v.refresh(v.login("scope", all, "nonce", "")))
	v.claims(v.silently("scope", all))

	t.Log("a scope that the request cannot get is left out")
	tokens := v.login("scope", all+"login_proof number-verification:verify", "nonce", "", "prompt", "login")
	if scope := tokens.text("scope"); strings.Contains(scope, "login_proof") || strings.Contains(scope, scopeOffline) {
		t.Errorf("the app is granted %q", scope)
	}
	has(t, v.claims(tokens), "login_proof", nil)
}

func TestServerAppWithACommandLine(t *testing.T) {
	t.Parallel()
	const web, loopback = "https://shop.example:8200/oidc/callback", "http://localhost:8250/oidc/callback"
	o, alice, _ := setup(t)
	v := visitor{o.register(Registration{RedirectURIs: []string{loopback, web}}), newTab(), t, alice, aliceNumber, ""}
	if v.stopAt = "/oidc/callback?"; v.Origin != "https://shop.example:8200" {
		t.Errorf("the origin is %s", v.Origin)
	}
	v.open(v.address()).shows(t, http.StatusOK, `id="unverified"`)
	v.claims(v.login())
	v.needsApproval() // Any program on the device could pass the code to the server.
	v.RedirectURIs = []string{web}
	v.claims(v.silently())
}

func TestEndsAtTheOperatorNotifyApps(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(one, two *operator, bob *subscriber){
		"a removed key": func(_, two *operator, bob *subscriber) {
			testkit.Must(two.cfg.Persons.RemoveKey(t.Context(), bob.did, two.keysOfPerson(bob.did)[0].ID()))
		},
		"a SIM change": func(_, two *operator, bob *subscriber) { two.reportSIMChange(bob.did) },
		"an erasure": func(_, two *operator, bob *subscriber) {
			expect(two.t, two.cfg.Persons.ScheduleErasure(t.Context(), bob.did), reason.Accepted)
		},
		"an erasure at once": func(_, two *operator, bob *subscriber) {
			expect(two.t, two.cfg.Persons.Erase(t.Context(), bob.did), reason.Accepted)
		},
		"a porting": func(one, two *operator, bob *subscriber) {
			testkit.Must(one.PortIn(t.Context(), bob.porting(one, nil)))
			expect(two.t, two.cfg.Persons.Maintain(t.Context()), reason.Accepted)
		},
	} {
		t.Run(name, func(t *testing.T) {
			one, two, bob, _ := setupTwo(t)
			shop, local := one.listener(), two.listener()
			visiting := visitor{shop.app, newTab(), t, bob, bobNumber, "op-two"}.login()
			atHome := visitor{local.app, newTab(), t, bob, bobNumber, ""}.login()
			end(one, two, bob)
			notify(two, one)
			shop.heard(visiting)
			local.heard(atHome)
		})
	}
}

func TestRemovedKeyLeavesTheLoginsOfOthers(t *testing.T) {
	t.Parallel()
	o, alice, _ := setup(t)
	shop := o.listener()
	shop.withPasskey(o.endorsedPasskey(alice))
	byCard := visitor{shop.app, newTab(), t, alice, aliceNumber, ""}.login()
	testkit.Must(o.cfg.Persons.RemoveKey(t.Context(), alice.did, o.keysOfPerson(alice.did)[0].ID()))
	notify(o)
	shop.heard(byCard)
}

// TestListedBrowserCannotBeClaimed puts an id from the account page's list of browsers into a cookie.
func TestListedBrowserCannotBeClaimed(t *testing.T) {
	t.Parallel()
	o, alice, _ := setup(t)
	passkey := o.endorsedPasskey(alice)
	o.visitWithCard(alice).submit("lost").submit("sign-out")
	owner, thief := o.visitWithPasskey(passkey), newTab()
	id := otherBrowser(o.visitWithCard(alice))
	thief.Jar.SetCookies(testkit.Must(url.Parse(o.cfg.Issuer)),
		[]*http.Cookie{{Name: o.cookies.siteCookie(lastCookie), Value: id, Path: "/"}})
	thief.show(thief.PostForm(o.cfg.Issuer+accountPath+"/sign-out", nil))
	owner.open(o.cfg.Issuer+accountPath).shows(t, http.StatusOK, `id="account"`)
}

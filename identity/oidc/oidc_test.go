package oidc

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// setup returns an operator with one subscriber and one app.
func setup(t testing.TB) (*operator, *subscriber, *app) {
	o := newWorld(t).operator("op-one")
	return o, o.enrol(aliceNumber, "Alice"), o.register(Registration{})
}

// TestCodeFlow lets another instance answer each step, so that any state outside the database would be lost.
func TestCodeFlow(t *testing.T) {
	t.Parallel()
	for name, database := range map[string]func(*testing.T) string{
		"SQLite":     func(t *testing.T) string { return storetest.SQLiteFile(t) },
		"PostgreSQL": func(t *testing.T) string { return storetest.Postgres(t) },
	} {
		t.Run(name, func(t *testing.T) {
			o := newWorld(t).operatorOn("op-one", database(t))
			alice, shop := o.enrol(aliceNumber, "Alice"), o.register(Registration{})
			b := newTab().open(shop.authorizeURL("openid profile phone dpv:Marketing") +
				"&login_hint=tel:%2B8613800000001")
			b.shows(t, http.StatusOK, `8613800000001"`)
			o.restart()
			b.submit("start", "method", "phone", "phone", "+86 138-0000-0001").shows(t, http.StatusOK,
				"Purpose: marketing")
			b.enter(aliceNumber, "name", "birthdate", "email")
			o.restart()
			r := alice.request()
			if r.Approval.AppOrigin != "https://shop.example" ||
				strings.Join(r.Approval.Claims, " ") != "name birthdate" {
				t.Fatalf("the phone got %+v", r)
			}
			choice := phone.Choice{Code: matchingCode.FindStringSubmatch(b.body)[1], Declined: []string{"birthdate"}}
			expect(t, alice.Approve(t.Context(), r, choice), reason.Accepted)
			o.restart()
			code := b.result("code")
			if q := b.next.Query(); q.Get("state") != "s" || q.Get("iss") != shop.Issuer {
				t.Errorf("the redirect is %v", b.next)
			}
			o.restart()
			tokens := shop.redeem(code)
			has(t, tokens, "scope", "dpv:Marketing openid profile")
			claims := shop.claims(tokens)
			has(t, claims, "nonce", "n", "acr", ACRCard)
			o.restart()
			for _, got := range []object{claims, shop.userinfo(tokens), shop.claims(shop.refresh(tokens))} {
				has(t, got, "sub", claims["sub"], "name", "Alice", "given_name", "Alice",
					"birthdate", nil, "phone_number", nil, "id_number", nil, "login_proof", nil)
				text := string(testkit.Must(json.Marshal(got)))
				if strings.Contains(text, "did:") || strings.Contains(text, `"spki"`) {
					t.Errorf("the app can link the person: %s", text)
				}
			}
			has(t, shop.claims(shop.signIn(alice, aliceNumber, "openid")), "sub", claims["sub"])

			o.skip(onlineLifetime + time.Minute)
			has(t, shop.refresh(tokens), "error", "invalid_grant")
			o.skip(browserLifetime + answerLifetime)
			expect(t, o.Maintain(t.Context()), reason.Accepted)
			expect(t, o.subjects.forgetErasedVisitors(t.Context()), reason.Accepted)
			left := testkit.Must(store.Collect(t.Context(), o.cfg.DB, store.Single[string],
				`SELECT id FROM oidc_sessions`))
			if len(left) > 0 {
				t.Errorf("expired sessions remain: %v", left)
			}
		})
	}
}

func TestCIBA(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	started := shop.ask(aliceNumber, "openid phone offline_access")
	has(t, shop.poll(started), "error", "authorization_pending")
	alice.approve()
	tokens := shop.poll(started)
	has(t, shop.claims(tokens), "phone_number", aliceNumber, "phone_number_verified", true)

	other := o.register(Registration{IDTokenAlg: "ES256", RedirectURIs: []string{"https://other.example/cb"}})
	if sub := other.claims(other.signIn(alice, aliceNumber, "openid"))["sub"]; sub == shop.claims(tokens)["sub"] {
		t.Error("two apps see the same subject")
	}
	has(t, other.refresh(tokens), "error", "invalid_grant")

	denied := shop.ask(aliceNumber, "openid")
	expect(t, alice.Deny(t.Context(), alice.request()), reason.Accepted)
	has(t, shop.poll(denied), "error", "access_denied")
	has(t, shop.ask(bobNumber, "openid"), "error", "unknown_user_id")
	has(t, shop.ask(aliceNumber, "openid dpv:Marketing dpv:Advertising"), "error", "invalid_scope")
	has(t,
		shop.post("/bc-authorize", "login_hint", "tel:"+aliceNumber, "scope", "openid", "binding_message", "a\x1b[2J"),
		"error", "invalid_binding_message")

	o.skip(2 * onlineLifetime)
	shop.claims(shop.refresh(tokens))
	has(t, shop.poll(started), "error", "invalid_grant")
}

func TestQRCode(t *testing.T) {
	t.Parallel()
	_, alice, shop := setup(t)
	b := newTab().open(shop.authorizeURL("openid"))
	link := strings.Replace(b.url, "/login/", phone.ScanPath, 1)
	expect(t, errOf(alice.Scan(t.Context(), link)), reason.LoginNotPending)
	b.submit("start", "method", "qr").shows(t, http.StatusOK, link)
	expect(t, alice.Approve(t.Context(), testkit.Must(alice.Scan(t.Context(), link)), phone.Choice{}), reason.Accepted)
	shop.claims(shop.redeem(b.result("code")))
}

func TestLoginWithoutNewConsentNeedsNoNode(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	shop.signIn(alice, aliceNumber, "openid phone profile", "name")
	o.ledger.SetDown(true)
	before := o.ledger.Requests()
	has(t, shop.userinfo(shop.signIn(alice, aliceNumber, "openid phone")), "phone_number", aliceNumber)
	if n := o.ledger.Requests() - before; n != 0 {
		t.Errorf("the login sent %d requests to the ledger", n)
	}

	started := shop.ask(aliceNumber, "openid profile")
	withName := phone.Choice{TurnedOn: []string{"name"}}
	expect(t, alice.Approve(t.Context(), alice.request(), withName), reason.ServiceFailed)
	o.ledger.SetDown(false)
	expect(t, alice.Approve(t.Context(), alice.request(), withName), reason.Accepted)
	has(t, shop.claims(shop.poll(started)), "name", "Alice")
}

func TestWhatEndsAGrant(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	ctx := t.Context()
	for _, step := range []struct {
		name string
		end  func(tokens object)
	}{
		{"revoking the access token", func(tokens object) {
			shop.post("/revoke", "token", tokens.text("access_token"))
		}},
		{"revoking the refresh token", func(tokens object) {
			shop.post("/revoke", "token", tokens.text("refresh_token"))
		}},
		{"withdrawing consent", func(object) { o.withdraw(alice) }},
		{"removing the key", func(object) {
			card := newCard()
			possession := testkit.Must(person.ProvePossession(card, aliceNumber))
			testkit.Must(o.cfg.Persons.AddKey(ctx, alice.did, person.NewKey{Card: &possession}))
			testkit.Must(o.cfg.Persons.RemoveKey(ctx, alice.did, testkit.Must(login.CardKey(alice.card)).ID()))
			alice = o.phoneWith(alice.did, card)
			has(t, shop.claims(shop.signIn(alice, aliceNumber, "openid")), "acr", ACRCoolingOff)
		}},
		{"erasure", func(object) { expect(t, o.cfg.Persons.Erase(ctx, alice.did), reason.Accepted) }},
	} {
		t.Log(step.name)
		tokens := shop.signIn(alice, aliceNumber, "openid profile")
		has(t, shop.userinfo(tokens), "name", "Alice")
		step.end(tokens)
		has(t, shop.userinfo(tokens), "error", "invalid_token")
		has(t, shop.refresh(tokens), "error", "invalid_grant")
	}
}

func TestClientAuthentication(t *testing.T) {
	t.Parallel()
	o, _, shop := setup(t)
	shop.Secret = "wrong"
	has(t, shop.ask(aliceNumber, "openid"), "error", "invalid_client")

	key := jose.JSONWebKey{Key: testkit.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)), KeyID: "1"}
	bank := o.register(Registration{JWKS: &jose.JSONWebKeySet{Keys: []jose.JSONWebKey{key.Public()}}})
	assertion := testkit.Must(jwt.Signed(testkit.Must(jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: key},
		nil))).
		Claims(jwt.Claims{
			Issuer: bank.ID, Subject: bank.ID, Audience: jwt.Audience{bank.Issuer}, ID: "once",
			IssuedAt: jwt.NewNumericDate(time.Now()), Expiry: jwt.NewNumericDate(time.Now().Add(5 * time.Minute)),
		}).Serialize())
	for _, want := range []any{nil, "invalid_client"} {
		has(t, bank.post("/bc-authorize", "login_hint", "tel:"+aliceNumber, "scope", "openid",
			"client_assertion", assertion,
			"client_assertion_type", "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"), "error", want)
	}
	has(t, bank.post("/bc-authorize", "login_hint", "tel:"+aliceNumber, "scope", "openid", "client_id", bank.ID),
		"error", "invalid_client")
}

func TestBadRegistrations(t *testing.T) {
	t.Parallel()
	o := newWorld(t).operator("op-one")
	uris := []string{"https://shop.example/cb"}
	for _, r := range []Registration{
		{Name: "Shop"},
		{Name: "Shop", CIBA: true},
		{Name: "Shop\u202e", RedirectURIs: uris},
		{Name: "Shop", RedirectURIs: []string{"http://shop.example/cb"}},
		{Name: "Shop", RedirectURIs: []string{"https://shop.example/cb#x"}},
		{Name: "Shop", RedirectURIs: uris, Origin: "https://bank.example"},
		{Name: "Shop", RedirectURIs: uris, PostLogoutRedirectURIs: []string{"https://bank.example/"}},
		{Name: "Shop", RedirectURIs: []string{"https://b\u0430nk.example/cb"}},
		{Name: "Shop", RedirectURIs: uris, Sector: "disclosure/1"},
		{Name: "Shop", RedirectURIs: uris, Kind: "robot"},
		{Name: "Shop", RedirectURIs: uris, Kind: "browser", CIBA: true},
		{Name: "Shop", RedirectURIs: []string{"com.example.shop:/cb"}, Origin: "https://shop.example"},
		{Name: "Shop", RedirectURIs: []string{"com.example.shop:/cb"}, Kind: "native"},
		{Name: "Shop", RedirectURIs: []string{"javascript:alert(1)"}, Origin: "https://shop.example", Kind: "native"},
		{Name: "Shop", RedirectURIs: uris, IDTokenAlg: "none"},
		{Name: "Shop", RedirectURIs: uris, JWKS: &jose.JSONWebKeySet{Keys: o.keys.ring().private}},
	} {
		expect(t, errOf(o.RegisterApp(t.Context(), r)), reason.BadApp)
	}
	discovery := decode(http.Get(o.cfg.Issuer + discoveryPath))
	has(t, discovery, "issuer", o.cfg.Issuer, "registration_endpoint", nil)
	status := newTab().show(http.Post(o.cfg.Issuer+"/register", "application/json", strings.NewReader("{}"))).status
	if status != http.StatusNotFound {
		t.Errorf("dynamic registration answers %d", status)
	}
}

func TestKeyRotation(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	signer := func() string {
		tokens := shop.signIn(alice, aliceNumber, "openid")
		shop.claims(tokens)
		return testkit.Must(jwt.ParseSigned(tokens.text("id_token"),
			[]jose.SignatureAlgorithm{jose.RS256})).Headers[0].KeyID
	}
	first := signer()
	for _, step := range []struct {
		skip       time.Duration
		keys       int
		firstSigns bool
	}{{keyLifetime - keyOverlap, 4, true}, {keyOverlap, 4, false}, {keyOverlap, 2, false}} {
		o.skip(step.skip + time.Second)
		expect(t, o.Maintain(t.Context()), reason.Accepted)
		served, published := shop.keys().Keys, o.published["op-one"].Keys
		if len(served) != step.keys || len(published) != step.keys || (signer() == first) != step.firstSigns ||
			!served[0].IsPublic() {
			t.Fatalf("%+v: %d keys are served and %d are published", step, len(served), len(published))
		}
	}
}

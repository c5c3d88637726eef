package oidc

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/consent"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// TestRotationKeepsUsers lets one instance rotate the credentials while another answers the app.
func TestRotationKeepsUsers(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	o.restart()
	tokens := shop.signIn(alice, aliceNumber, "openid")
	rotate := func(overlap uint32, keys ...jose.JSONWebKey) (*Client, error) {
		r := Rotation{ID: shop.ID, Overlap: overlap}
		for _, key := range keys {
			r.JWKS = &jose.JSONWebKeySet{Keys: []jose.JSONWebKey{key.Public()}}
		}
		return o.RotateApp(t.Context(), r)
	}
	// works checks secrets and keys. The provider reports an unknown number only to an app that it has authenticated.
	works := func(want bool, credentials ...any) {
		t.Helper()
		for _, credential := range credentials {
			a := &app{&Client{ID: shop.ID, Issuer: shop.Issuer}, t}
			pairs := []string{"login_hint", "tel:" + bobNumber, "scope", "openid"}
			if key, ok := credential.(jose.JSONWebKey); ok {
				assertion := testkit.Must(
					jwt.Signed(testkit.Must(jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: key}, nil))).
						Claims(jwt.Claims{
							Issuer: a.ID, Subject: a.ID, Audience: jwt.Audience{a.Issuer}, ID: login.NewID(),
							IssuedAt: jwt.NewNumericDate(time.Now()),
							Expiry:   jwt.NewNumericDate(time.Now().Add(5 * time.Minute)),
						}).Serialize())
				pairs = append(pairs, "client_assertion", assertion, "client_assertion_type",
					"urn:ietf:params:oauth:client-assertion-type:jwt-bearer")
			} else {
				a.Secret = credential.(string)
			}
			has(t, a.post("/bc-authorize", pairs...), "error",
				map[bool]string{true: "unknown_user_id", false: "invalid_client"}[want])
		}
	}
	newKey := func(id string) jose.JSONWebKey {
		return jose.JSONWebKey{Key: testkit.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)), KeyID: id}
	}

	first, second := shop.Secret, testkit.Must(rotate(3600)).Secret
	keyA, keyB := newKey("a"), newKey("b")
	testkit.Must(rotate(7200, keyA))
	sameID := newKey("a")
	testkit.Must(rotate(7200, sameID))
	testkit.Must(rotate(7200, keyB))
	works(true, first, second, keyA, sameID, keyB)
	o.skip(time.Hour)
	works(false, first)
	works(true, second, keyA, keyB)

	backup := testkit.Must(o.clients.registered(t.Context(), shop.ID)).stored
	works(true, testkit.Must(rotate(0)).Secret)
	works(false, second, keyA, keyB)

	t.Log("a restored database does not bring them back")
	testkit.Must(o.cfg.DB.Exec(`UPDATE oidc_clients SET data = $1`, backup))
	works(false, second, keyA, keyB, "", "guess")
	shop.Secret = testkit.Must(rotate(3600)).Secret
	works(false, second, keyA, keyB)
	sub := shop.claims(tokens)["sub"]
	has(t, shop.claims(shop.refresh(tokens)), "sub", sub)
	has(t, shop.claims(shop.signIn(alice, aliceNumber, "openid")), "sub", sub)

	expect(t, errOf(rotate(31*86400)), reason.BadApp)
	mobile := testkit.Must(o.RegisterApp(t.Context(), Registration{Name: "Shop", Kind: apps.Native, Origin: shop.Origin,
		RedirectURIs: []string{"example.shop:/cb", "http://127.0.0.1/cb", "http://[::1]/cb", shop.Origin + "/app"}}))
	expect(t, errOf(o.RotateApp(t.Context(), Rotation{ID: mobile.ID})), reason.BadApp)
	if mobile.Secret != "" || testkit.Must(o.subjects.of(t.Context(), alice.did, true, "", mobile.ID)) != sub {
		t.Error("the site's mobile app has a secret or another sub")
	}
}

func TestUpdateAndList(t *testing.T) {
	t.Parallel()
	o := newWorld(t).operatorOn("op-one", storetest.Postgres(t))
	ctx, shop := t.Context(), o.register(Registration{})
	old := shop.authorizeURL("openid")
	expect(t, errOf(o.UpdateApp(ctx, Update{ID: shop.ID, RedirectURIs: &[]string{"https://bank.example/cb"}})),
		reason.BadApp)
	shop.Registration = testkit.Must(o.UpdateApp(ctx, Update{
		ID:           shop.ID,
		RedirectURIs: &[]string{"https://shop.example/new"},
	})).Registration
	if newTab().open(old).status != 400 || newTab().open(shop.authorizeURL("openid")).status != 200 || !shop.CIBA {
		t.Errorf("the update did not replace exactly the redirect URI: %+v", shop.Registration)
	}

	alice := o.enrol(aliceNumber, "Alice")
	shop.claims(shop.signIn(alice, aliceNumber, "openid"))
	expect(t, apps.Remove(ctx, o.cfg.Ledger, shop.ID), reason.Accepted) // This leaves the row, as an interruption does.
	expect(t, o.cfg.Persons.WithdrawFromRemovedApps(ctx), reason.Accepted)
	for range 3 {
		o.register(Registration{})
	}
	page := testkit.Must(o.Apps(ctx, "", 2))
	if rest := testkit.Must(o.Apps(ctx, page[1].ID, 2)); len(page) != 2 || len(rest) != 1 {
		t.Errorf("the pages have %d and %d apps", len(page), len(rest))
	}
	expect(t, o.RemoveApp(ctx, shop.ID), reason.Accepted)
}

func TestRemoval(t *testing.T) {
	t.Parallel()
	one, two, bob, shop := setupTwo(t)
	ctx, alice := t.Context(), one.enrol(aliceNumber, "Alice")
	b := shop.atHome(newTab(), "openid profile").enter(bobNumber, "name")
	bob.approve()
	grants := []object{shop.redeem(b.result("code")), shop.signIn(alice, aliceNumber, "openid profile")}
	visit := testkit.Must(one.sessions.named(ctx, grants[0].text("refresh_token")))
	other := one.register(Registration{})
	kept := other.signIn(alice, aliceNumber, "openid profile")
	consents := append(testkit.Must(one.cfg.Persons.Consents(ctx, alice.did, shop.ID)),
		testkit.Must(two.cfg.Persons.Consents(ctx, bob.did, shop.ID))...)
	listed := testkit.Must(apps.Lookup(one.cfg.Ledger, shop.ID))

	expect(t, two.RemoveApp(ctx, shop.ID), reason.UnknownApp)
	expect(t, one.RemoveApp(ctx, shop.ID), reason.Accepted)
	for _, tokens := range grants {
		has(t, shop.userinfo(tokens), "error", "invalid_token")
		has(t, shop.refresh(tokens), "error", "invalid_client")
	}
	expect(t, errOf(one.releaser.releaseFromHome(ctx, visit, false)), reason.LoginEnded)
	expect(t, apps.Register(ctx, one.cfg.Ledger, *listed), reason.ContractRefused+4)

	for i, o := range []*operator{one, two} {
		expect(t, o.cfg.Persons.WithdrawFromRemovedApps(ctx), reason.Accepted)
		expect(t, consent.Check(o.cfg.Ledger, &consents[i].Consent, o.now()), reason.ConsentNotCurrent)
	}
	has(t, other.userinfo(kept), "name", "Alice")
}

// TestPhoneSignsWhatItShows plays an operator that relabels a request on its way to the phone.
func TestPhoneSignsWhatItShows(t *testing.T) {
	t.Parallel()
	_, alice, bank := setup(t)
	bank.ask(aliceNumber, "openid")
	for want, relabel := range map[reason.Code][]func(*phone.Request){
		reason.BadPersonSignature: {
			func(r *phone.Request) { r.Approval.AppOrigin = "https://quiz.example" },
			func(r *phone.Request) { r.Approval.AppName = "Harmless Quiz" },
		},
		reason.ApprovalMismatch: {func(r *phone.Request) { r.Kind = phone.Account }},
	} {
		for _, change := range relabel {
			r := alice.request()
			change(r)
			expect(t, alice.Approve(t.Context(), r, phone.Choice{}), want)
		}
	}
}

func TestRotationDuringAnOutageSurvivesARestore(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	o := w.operator("op-one")
	ctx, id := t.Context(), o.register(Registration{}).ID
	backup := testkit.Must(o.clients.registered(ctx, id)).stored
	w.ledger.SetDown(true)
	testkit.Must(o.RotateApp(ctx, Rotation{ID: id}))
	w.ledger.SetDown(false)
	if err := o.registrar.recordRotations(ctx); err != nil {
		t.Fatal(err)
	}
	testkit.Must(o.cfg.DB.Exec(`UPDATE oidc_clients SET data = $1`, backup))
	if testkit.Must(o.clients.registered(ctx, id)).SecretHash != nil {
		t.Error("the restore has brought back the replaced secret")
	}
}

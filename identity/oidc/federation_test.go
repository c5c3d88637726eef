package oidc

import (
	"context"
	"net/http"
	"net/url"
	"path"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// setupTwo returns an app at op-one and a subscriber of op-two.
func setupTwo(t *testing.T) (one, two *operator, bob *subscriber, shop *app) {
	w := newWorld(t)
	one, two = w.operator("op-one"), w.operator("op-two")
	return one, two, two.enrol(bobNumber, "Bob"), one.register(Registration{})
}

// atHome begins a login and follows the link to op-two.
func (a *app) atHome(b *tab, scope string) *tab {
	return b.open(b.open(a.authorizeURL(scope)).url + "/via/op-two")
}

func TestAcrossOperators(t *testing.T) {
	t.Parallel()
	one, two, bob, shop := setupTwo(t)
	signIn := func() object {
		b := shop.atHome(newTab(), "openid profile phone").enter(bobNumber, "name")
		if r := bob.request(); r.Approval.Issuer != one.cfg.Issuer || r.Approval.AppName != "Demo shop" {
			t.Errorf("the phone got %+v", r)
		}
		bob.approve()
		return shop.redeem(b.result("code"))
	}
	tokens := signIn()
	claims := shop.claims(tokens)
	has(t, claims, "name", "Bob", "phone_number", nil, "nonce", "n", "acr", ACRCard)
	has(t, shop.userinfo(signIn()), "name", "Bob", "sub", claims["sub"])
	has(t, shop.ask(bobNumber, "openid"), "error", "unknown_user_id")

	s := testkit.Must(one.sessions.named(t.Context(), tokens.text("refresh_token")))
	sent := testkit.Must(one.releaser.releaseFromHome(t.Context(), s, true))
	if len(sent.Attributes) != 2 || sent.Proof != nil {
		t.Errorf("op-one learns more than the name: %+v", sent)
	}

	two.withdraw(bob)
	has(t, shop.userinfo(tokens), "error", "invalid_token")
	has(t, shop.refresh(tokens), "error", "invalid_grant")

	b := shop.atHome(newTab(), "openid")
	if got := b.submit("cancel").result("error"); got != "access_denied" {
		t.Errorf("after cancelling, the app gets the error %q", got)
	}

	tokens = signIn()
	two.server.Close()
	has(t, shop.userinfo(tokens), "error", "temporarily_unavailable")
	has(t, shop.refresh(tokens), "error", "temporarily_unavailable")

	expect(t, two.cfg.Persons.Erase(t.Context(), bob.did), reason.Accepted)
	expect(t, one.subjects.forgetErasedVisitors(t.Context()), reason.Accepted)
	left := testkit.Must(store.Collect(t.Context(), one.cfg.DB, store.Single[string],
		`SELECT did FROM oidc_subjects UNION SELECT did FROM oidc_sessions WHERE did IS NOT NULL`))
	if left != nil {
		t.Errorf("op-one still knows %v", left)
	}
}

func TestSubjectSurvivesRestore(t *testing.T) {
	t.Parallel()
	one, _, bob, shop := setupTwo(t)
	const number = "+8613800000077"
	alice := one.enrol(number, "Alice")
	visit := func(a *app) any {
		b := a.atHome(newTab(), "openid").enter(bobNumber)
		bob.approve()
		return a.claims(a.redeem(b.result("code")))["sub"]
	}
	// The first app must not matter.
	visit(one.register(Registration{RedirectURIs: []string{"https://other.shop.example/cb"}}))
	own, visitor := shop.claims(shop.signIn(alice, number, "openid"))["sub"], visit(shop)

	// The backup is older than their first logins.
	testkit.Must(one.cfg.DB.ExecContext(t.Context(), `DELETE FROM oidc_subjects`))
	one.restart()
	has(t, shop.claims(shop.signIn(alice, number, "openid")), "sub", own)
	if got := visit(shop); got != visitor {
		t.Errorf("the visitor's sub changed from %v to %v", visitor, got)
	}
}

func TestRefusedReferrals(t *testing.T) {
	t.Parallel()
	one, two, _, shop := setupTwo(t)
	three := one.operator("op-three")
	ref := referral{RequestID: login.NewID(), ClientID: shop.ID, Scopes: []string{"openid"}}
	refer := func(sealed string) *tab { return newTab().open(two.cfg.Issuer + referralPath + "?request=" + sealed) }
	good := testkit.Must(one.peers.seal(typeReferral, "op-two", ref))
	refer(good).shows(t, http.StatusOK, "Demo shop")

	t.Log("the pages would show only one of the purposes that the person signs")
	hidden := ref
	hidden.Scopes = []string{"openid", "dpv:FraudPreventionAndDetection", "dpv:Marketing"}
	refer(testkit.Must(one.peers.seal(typeReferral, "op-two", hidden))).
		shows(t, http.StatusBadRequest, "untrusted-operator")

	foreign := testkit.Must(three.peers.seal(typeReferral, "op-two", ref))
	three.cfg.Ledger = one.cfg.Ledger
	for name, sealed := range map[string]string{
		"another operator's app": foreign,
		"another operator's key": testkit.Must(three.peers.seal(typeReferral, "op-two", ref)),
		"another audience":       testkit.Must(one.peers.seal(typeReferral, "op-three", ref)),
		"another type":           testkit.Must(one.peers.seal(typeInquiry, "op-two", ref)),
	} {
		t.Log(name)
		refer(sealed).shows(t, http.StatusBadRequest, "untrusted-operator")
	}
	one.skip(3 * time.Minute)
	refer(good).shows(t, http.StatusBadRequest, "untrusted-operator")
}

func TestTickets(t *testing.T) {
	t.Parallel()
	one, two, bob, shop := setupTwo(t)
	b := newTab()
	b.stopAt = "/return?"
	shop.atHome(b, "openid").enter(bobNumber)
	bob.approve()
	ticket := b.result("ticket")
	back := b.next.String()

	// The ticket works only in the browser and for the login that it was issued to.
	thief := newTab().open(shop.authorizeURL("openid"))
	own := thief.url
	thief.open(back).shows(t, http.StatusForbidden, "another browser")
	thief.open(own+"/return?"+testkit.Must(url.Parse(back)).RawQuery).shows(t, http.StatusBadRequest,
		"untrusted-operator")
	stranger := one.operator("op-three")
	inquire := envelope{testkit.Must(stranger.peers.seal(typeInquiry, "op-two", inquiry{Ticket: ticket}))}
	expect(t, errOf(two.releaser.releaseToOperator(t.Context(), inquire)), reason.LoginEnded)

	b.stopAt = "shop.example/"
	shop.claims(shop.redeem(b.open(back).next.Query().Get("code")))
}

func TestOnlyTheHomeOperatorSpeaksForAPerson(t *testing.T) {
	t.Parallel()
	one, two, _, shop := setupTwo(t)
	alice := one.enrol(aliceNumber, "Alice")
	b := newTab().open(shop.authorizeURL("openid"))
	two.current.Store(&Provider{
		keys: two.keys,
		handler: serveJSON(two.responder, func(_ context.Context, in envelope) (envelope, error) {
			var q inquiry
			testkit.Must(two.peers.open(typeInquiry, in.JWT, &q))
			lie := &release{DID: alice.did, RequestID: path.Base(b.url), Consent: login.Consent{ClientID: shop.ID}}
			return envelope{testkit.Must(two.peers.seal(typeRelease, "op-one", releaseResponse{q.Challenge, lie}))}, nil
		}),
	})
	b.show(b.Get(b.url+"/return?operator=op-two&ticket=x")).shows(t, http.StatusBadRequest, "untrusted-operator")
}

package oidc

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

// accountNames are the claims by which apps find accounts.
func accountNames() map[string]any {
	return map[string]any{"email": "owner@corp.example", "email_verified": true, "nickname": "owner",
		"preferred_username": "owner"}
}

func (o *operator) update(c person.Change) {
	o.t.Helper()
	c.Event = person.Update
	expect(o.t, testkit.Must(o.cfg.Persons.Apply(o.t.Context(), c))[0].Err, reason.Accepted)
}

// approveAll completes the login on a sign-in page, and releases every claim that these tests ask for.
func (b *tab) approveAll(s *subscriber, number string) *tab {
	b.enter(number, "name", "email", "groups", "phone_number")
	s.approve()
	return b
}

// forge makes a home operator alter its honest releases for another operator.
func (o *operator) forge(to *operator, alter func(*release)) {
	mux := http.NewServeMux()
	mux.Handle("/", o.Provider)
	mux.Handle(releasePath, serveJSON(o.responder, func(ctx context.Context, in envelope) (envelope, error) {
		var response releaseResponse
		testkit.Must(to.peers.open(typeRelease, testkit.Must(o.releaser.releaseToOperator(ctx, in)).JWT, &response))
		alter(response.Release)
		return envelope{testkit.Must(o.peers.seal(typeRelease, to.cfg.Ledger.Operator(), response))}, nil
	}))
	o.current.Store(&Provider{keys: o.keys, handler: mux})
}

func TestVisitorsAccountNamesNeedTrust(t *testing.T) {
	t.Parallel()
	one, two, bob, shop := setupTwo(t)
	two.update(person.Change{Person: bobNumber, Claims: accountNames(), AddGroups: []string{"admins"}})
	signIn := func() object {
		b := shop.atHome(newTab(), "openid profile email groups").approveAll(bob, bobNumber)
		return shop.redeem(b.result("code"))
	}
	expectNone := func(tokens object) {
		t.Helper()
		for _, claims := range []object{shop.claims(tokens), shop.userinfo(tokens), shop.claims(shop.refresh(tokens))} {
			has(t, claims, "name", "Bob", "email", nil, "email_verified", nil, "nickname", nil,
				"preferred_username", nil, "groups", nil)
		}
	}
	tokens := signIn()
	expectNone(tokens)
	has(t, tokens, "scope", "openid profile")

	t.Log("the home operator sends them although it was not asked")
	two.forge(one, func(r *release) {
		r.Claims, r.Attributes = []string{"name", "email", "groups"}, accountNames()
		r.Attributes["name"], r.Attributes["groups"] = "Bob", []string{"admins"}
	})
	expectNone(signIn())

	t.Log("a trusted operator chooses them, but no groups")
	one.cfg.TrustEmailFrom = []string{"op-two"}
	one.restart()
	tokens = signIn()
	has(t, shop.claims(tokens), "email", "owner@corp.example", "email_verified", true, "nickname", "owner",
		"preferred_username", "owner", "groups", nil)
	two.restart()
	has(t, shop.userinfo(tokens), "email", "owner@corp.example")

	t.Log("the end of the trust also concerns earlier logins")
	one.cfg.TrustEmailFrom = nil
	one.restart()
	has(t, shop.claims(shop.refresh(tokens)), "email", nil, "nickname", nil)
}

func TestHomeKeepsGroupsFromOtherOperators(t *testing.T) {
	t.Parallel()
	one, two, bob, shop := setupTwo(t)
	greedy := referral{RequestID: strings.Repeat("a", idLength), ClientID: shop.ID,
		Scopes: []string{"openid", "groups"}}
	sealed := testkit.Must(one.peers.seal(typeReferral, "op-two", greedy))
	newTab().open(two.cfg.Issuer+referralPath+"?request="+sealed).enter(bobNumber, "groups")
	if offered := bob.request().Approval.Claims; len(offered) > 0 {
		t.Errorf("op-two offers %v to op-one's app", offered)
	}
}

func TestPortingBringsAccountNamesOnlyWithTrust(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	one, two, three := w.operator("op-one"), w.operator("op-two"), w.operator("op-three")
	alice := one.enrol(aliceNumber, "Alice")
	one.update(person.Change{Person: aliceNumber, Claims: accountNames(), AddGroups: []string{"admins"}})
	two.cfg.TrustEmailFrom, three.cfg.TrustEmailFrom = []string{"op-one"}, []string{"op-one"}

	has(t, testkit.Must(two.PortIn(ctx, alice.porting(two, nil))).Claims, "email", "owner@corp.example",
		"email_verified", true, "nickname", "owner")
	if groups := testkit.Must(two.cfg.Persons.Groups(ctx, alice.did)); len(groups) > 0 {
		t.Errorf("the porting has brought the groups %v", groups)
	}
	alice = two.phoneWith(alice.did, alice.card)
	has(t, testkit.Must(three.PortIn(ctx, alice.porting(three, nil))).Claims, "name", "Alice", "email", nil,
		"email_verified", nil, "nickname", nil, "preferred_username", nil)
}

// TestIntranetAppHasNoVisitors uses a home operator that accepts every app.
func TestIntranetAppHasNoVisitors(t *testing.T) {
	t.Parallel()
	one, two, bob, _ := setupTwo(t)
	for _, r := range []Registration{{Exempt: true}, {Group: "staff"}, {Operators: []string{"op-one"}}} {
		wiki := one.register(r)
		b := newTab().open(wiki.authorizeURL("openid"))
		page := b.url
		if strings.Contains(b.body, "/via/") {
			t.Errorf("the page of %+v offers another operator", r)
		}
		b.open(page+"/via/op-two").shows(t, http.StatusBadRequest, "not-admitted")

		t.Log("op-two signs its subscriber in all the same")
		ref := referral{RequestID: page[len(page)-idLength:], ClientID: wiki.ID, Scopes: []string{"openid"}, Nonce: "n"}
		b.open(two.cfg.Issuer + referralPath + "?request=" + testkit.Must(one.peers.seal(typeReferral, "op-two", ref)))
		if code := b.approveAll(bob, bobNumber).result("code"); code != "" || b.url != page+"/return" {
			t.Errorf("with %+v, the visitor ends at %s with the code %q", r, b.url, code)
		}
	}
}

func TestOperatorTakenOffTheList(t *testing.T) {
	t.Parallel()
	one, _, bob, shop := setupTwo(t)
	one.operator("op-three")
	b := newTab()
	tokens := shop.redeem(shop.atHome(b, "openid offline_access").approveAll(bob, bobNumber).result("code"))
	unredeemed := shop.atHome(newTab(), "openid").approveAll(bob, bobNumber).result("code")
	shop.claims(shop.refresh(tokens))

	changed := testkit.Must(one.UpdateApp(t.Context(), Update{ID: shop.ID, Operators: &[]string{"op-three"}}))
	if got := fmt.Sprint(shop.Admits, changed.Admits); got != "[op-one @mobile] [op-one op-three]" {
		t.Errorf("the app admits %s", got)
	}
	has(t, shop.refresh(tokens), "error", "invalid_grant")
	has(t, shop.redeem(unredeemed), "error", "invalid_grant")
	has(t, shop.userinfo(tokens), "error", "invalid_token")
	has(t, shop.post(introspectionPath, "token", tokens.text("access_token")), "active", false)
	// The visitor's session does not count.
	b.open(shop.authorizeURL("openid")).shows(t, http.StatusOK, "/via/op-three")
}

func TestRequiredGroup(t *testing.T) {
	t.Parallel()
	o := newWorld(t).operator("op-one")
	alice := o.enrol(aliceNumber, "Alice")
	wiki, shop := o.register(Registration{Group: "staff"}), o.register(Registration{})
	expectDenied := func(b *tab) {
		t.Helper()
		if b.next == nil || b.next.Query().Get("error") != "access_denied" || b.next.Query().Has("code") ||
			!strings.HasPrefix(b.next.Query().Get("error_description"), "not-admitted") {
			t.Fatalf("the browser is sent to %v", b.next)
		}
	}
	expectGroups := func(claims object, want string) {
		t.Helper()
		if got := fmt.Sprint(claims["groups"]); got != want {
			t.Errorf("the groups are %s, want %s", got, want)
		}
	}
	b := newTab().open(wiki.authorizeURL("openid")).approveAll(alice, aliceNumber)
	expectDenied(b.open(b.url))
	has(t, wiki.ask(aliceNumber, "openid"), "error", "unknown_user_id")

	o.update(person.Change{Person: aliceNumber, AddGroups: []string{"staff", "admins"}})
	tokens := wiki.redeem(b.open(wiki.authorizeURL("openid groups")).approveAll(alice, aliceNumber).result("code"))
	expectGroups(wiki.claims(tokens), "[admins staff]")
	quiz := o.register(Registration{RedirectURIs: []string{"https://quiz.example/cb"}}) // in a sector of its own
	expectGroups(quiz.claims(quiz.signIn(alice, aliceNumber, "openid groups address", "groups")), "<nil>")
	shopping := shop.signIn(alice, aliceNumber, "openid groups")
	expectGroups(shop.claims(shop.signIn(alice, aliceNumber, "openid profile")), "<nil>")

	o.ledger.SetDown(true)
	o.update(person.Change{Person: aliceNumber, RemoveGroups: []string{"staff", "admins"}})
	has(t, wiki.refresh(tokens), "error", "invalid_grant")
	has(t, wiki.userinfo(tokens), "error", "invalid_token")
	expectDenied(b.open(wiki.authorizeURL("openid"))) // by single sign-on
	expectGroups(shop.claims(shop.refresh(shopping)), "[]")
}

func TestRefusedAdmissionSettings(t *testing.T) {
	t.Parallel()
	one, _, _, shop := setupTwo(t)
	for want, updates := range map[reason.Code][]Update{
		reason.BadGroup: {{Group: new("two words")}},
		reason.BadApp: {
			{Operators: &[]string{"op-tow"}},
			{Operators: &[]string{"op-two"}, Exempt: new(true)},
			{Operators: &[]string{RangeHolders}, Group: new("staff")},
		},
	} {
		for _, u := range updates {
			u.ID = shop.ID
			expect(t, errOf(one.UpdateApp(t.Context(), u)), want)
		}
	}
}

package oidc

import (
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/identity/numbers"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/reason"
)

// expectNumber signs a person in, and checks what the ID token, userinfo and Number Verification say about their
// number.
func (a *app) expectNumber(home *operator, s *subscriber, number string, verified bool) object {
	a.t.Helper()
	b, name := newTab().open(a.authorizeURL("openid phone number-verification:verify")), home.cfg.Ledger.Operator()
	if home.cfg.Issuer != a.Issuer {
		b.open(b.url + "/via/" + name)
	}
	b.enter(number, "phone_number", claimNumberCheck)
	s.approve()
	tokens := a.redeem(b.result("code"))
	for _, claims := range []object{a.claims(tokens), a.userinfo(tokens)} {
		if has(a.t, claims, "home_operator", name); verified || home.cfg.Issuer == a.Issuer {
			has(a.t, claims, "phone_number", number, "phone_number_verified", verified)
		} else {
			has(a.t, claims, "phone_number", nil, "phone_number_verified", nil)
		}
	}
	got := a.camara(tokens, verifyPath, aboutNumber(number))
	if (got["devicePhoneNumberVerified"] == true) != verified {
		a.t.Errorf("Number Verification answers %v", got)
	}
	return a.claims(tokens)
}

func (o *operator) expectRenewal(renewed, refused int) {
	o.t.Helper()
	got := testkit.Must(o.RenewStatements(o.t.Context()))
	if got != (numbers.Renewal{Renewed: renewed, Refused: refused}) {
		o.t.Errorf("got %+v, want %d renewed and %d refused", got, renewed, refused)
	}
}

func (o *operator) report(c person.Change) {
	o.t.Helper()
	c.Date = o.now()
	expect(o.t, testkit.Must(o.cfg.Persons.Apply(o.t.Context(), c))[0].Err, reason.Accepted)
	o.skip(time.Millisecond)
}

// asserts returns what an operator decides if another one asserts Alice's number, whatever its own software would do.
func (o *operator) asserts(home, did string, s *numbers.Statement) bool {
	r := &release{
		DID:        did,
		Statement:  s,
		Attributes: map[string]any{"phone_number": aliceNumber, "phone_number_verified": true},
	}
	expect(o.t, o.verifier.verifyVisitorNumber(o.t.Context(), r, home), reason.Accepted)
	return r.Attributes["phone_number_verified"] == true
}

func TestOperatorAssertsRivalsNumber(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	one, two, three := w.operator("op-one"), w.operator("op-two"), w.operator("op-three")
	thief := two.enrol(aliceNumber, "Alice")
	for _, o := range []*operator{one, two, three} {
		o.register(Registration{}).expectNumber(two, thief, aliceNumber, false)
		if o.asserts("op-two", thief.did, nil) {
			t.Errorf("%s believes op-two", o.cfg.Ledger.Operator())
		}
	}
	two.expectRenewal(0, 1)
	expect(t, errOf(two.network.Line(ctx, aliceNumber)), reason.NumberNotHeld)
	// Porting the thief to the holder must not make the number verified.
	expect(t, errOf(one.PortIn(ctx, thief.porting(one, nil))), reason.NumberNotHeld)

	alice := one.enrol(aliceNumber, "Alice")
	three.register(Registration{}).expectNumber(one, alice, aliceNumber, true)
	two.expectRenewal(0, 1)
}

func TestStatementsFollowThePerson(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	one, two, three, four := w.operator("op-one"), w.operator("op-two"), w.operator("op-three"), w.operator("op-four")
	shop, alice := four.register(Registration{}), one.enrol(aliceNumber, "Alice")
	port := func(to *operator) {
		t.Helper()
		testkit.Must(to.PortIn(ctx, alice.porting(to, nil)))
		alice = to.phoneWith(alice.did, alice.card)
		shop.expectNumber(to, alice, aliceNumber, true)
		for _, o := range []*operator{one, two, three} {
			expect(t, o.cfg.Persons.Maintain(ctx), reason.Accepted)
		}
	}
	port(two)
	old := testkit.Must(two.numbers.CheckOwn(ctx, alice.did, aliceNumber))

	// The holder gives the number to somebody else.
	mallory := one.enrol(aliceNumber, "Mallory")
	shop.expectNumber(one, mallory, aliceNumber, false)
	if four.asserts("op-one", mallory.did, nil) {
		t.Error("op-four has seen the statement, and still believes the holder")
	}
	expect(t, one.cfg.Persons.Erase(ctx, mallory.did), reason.Accepted)

	// The first recipient keeps its statement after the second porting.
	port(three)
	thief := two.enrol(aliceNumber, "Thief")
	if two.expectRenewal(0, 1); four.asserts("op-two", thief.did, old) || one.asserts("op-two", thief.did, old) {
		t.Error("an old statement works for another person")
	}
	expect(t, four.releaser.checkHome(ctx, alice.did, "op-two"), reason.UntrustedOperator)
	expect(t, two.cfg.Persons.Erase(ctx, thief.did), reason.Accepted)

	port(one)
	for _, o := range []*operator{one, two, three, four} {
		if o.expectRenewal(0, 0); o.count("ported_numbers") != "0" {
			t.Errorf("%s keeps a record of a number that has returned", o.cfg.Ledger.Operator())
		}
	}
}

func TestStatementsRenew(t *testing.T) {
	t.Parallel()
	t.Run("SQLite", func(t *testing.T) { w := newWorld(t); testRenewal(t, w.operator("op-one"), w.operator("op-two")) })
	t.Run("PostgreSQL", func(t *testing.T) {
		testtier.Soak(t)
		w := newWorld(t)
		testRenewal(t, w.operatorOn("op-one", storetest.Postgres(t)), w.operatorOn("op-two", storetest.Postgres(t)))
	})
}

func testRenewal(t *testing.T, one, two *operator) {
	ctx := t.Context()
	// The number was ported before the operators joined.
	alice := two.enrol(aliceNumber, "Alice")
	one.report(person.Change{Person: aliceNumber, Event: person.Ported, To: "op-two"})
	verified := func(want reason.Code) {
		t.Helper()
		expect(t, errOf(two.numbers.CheckOwn(ctx, alice.did, aliceNumber)), want)
	}
	skip := func(days time.Duration) {
		one.skip(days * 24 * time.Hour)
		expect(t, one.Maintain(ctx), reason.Accepted)
		expect(t, two.Maintain(ctx), reason.Accepted)
	}
	verified(reason.NumberNotHeld)
	two.expectRenewal(1, 0)
	two.expectRenewal(0, 0)
	skip(46)
	two.expectRenewal(1, 0)
	e := two.numbers.Expiries(ctx)
	if len(e) != 1 || e[0].Name != "op-one" || e[0].At.Sub(two.now()) < numbers.Lifetime-25*time.Hour {
		t.Errorf("the expiries are %+v", e)
	}

	expect(t, one.numbers.ReplaceKey(ctx), reason.Accepted)
	verified(reason.BadNumberStatement)
	two.expectRenewal(1, 0)
	statement := testkit.Must(two.numbers.CheckOwn(ctx, alice.did, aliceNumber))
	if page := testkit.Must(two.numbers.Notices(ctx, numbers.Cursor{})); len(page.Notices) != 1 || page.More {
		t.Errorf("the notices are %+v", page)
	}
	if !one.asserts("op-two", alice.did, statement) {
		t.Error("the holder refuses its own statement")
	}

	// The holder takes the number back. It stops believing its statement at once, and the others when it expires.
	one.report(person.Change{Person: aliceNumber, Event: person.Recycled})
	if one.asserts("op-two", alice.did, statement) {
		t.Error("the holder accepts a statement for a number that it has taken back")
	}
	skip(91)
	two.expectRenewal(0, 1)
	verified(reason.BadNumberStatement)
	if e := two.numbers.Expiries(ctx); len(e) != 1 || e[0].At.After(two.now()) {
		t.Errorf("the expiries are %+v", e)
	}
}

func TestClaimsCanBeCorrected(t *testing.T) {
	t.Parallel()
	const newNumber = "+8613800000009"
	one := newWorld(t).operator("op-one")
	shop, alice := one.register(Registration{}), one.enrol(aliceNumber, "Alise")
	sub := shop.expectNumber(one, alice, aliceNumber, true).text("sub")
	one.report(person.Change{
		Person:   aliceNumber,
		Event:    person.Update,
		NewPhone: newNumber,
		Claims: map[string]any{
			"name":    "Alice",
			"email":   "alice@example.org",
			"address": person.ClaimValue(`{"country":"CN"}`),
		},
	})
	b := newTab().open(shop.authorizeURL("openid profile email address")).enter(newNumber, "name", "email", "address")
	alice.approve()
	claims := shop.claims(shop.redeem(b.result("code")))
	has(t, claims, "sub", sub, "name", "Alice", "email", "alice@example.org")
	has(t, object(claims["address"].(map[string]any)), "country", "CN")

	one.report(person.Change{Person: newNumber, Event: person.Recycled})
	if next := shop.expectNumber(one, one.enrol(newNumber, "Nina"), newNumber, true); next.text("sub") == sub {
		t.Error("the number's next owner has the former owner's sub")
	}
}

package oidc

import (
	"context"
	"math"
	"testing"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/callout"
	"github.com/quorate-pki/quorate/identity/consent"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

// porting returns a signed request to move. The function change, if any, runs before the card signs.
func (s *subscriber) porting(to *operator, change func(*person.Porting)) *person.Porting {
	me := testkit.Must(s.Identity(s.t.Context()))
	r := &person.Porting{DID: me.DID, Version: me.Version, Phone: me.Phone, To: to.cfg.Ledger.Operator(),
		Expires: math.MaxInt64} // The ledger in memory has a clock of its own.
	if change != nil {
		change(r)
	}
	expect(s.t, r.Sign(s.card), reason.Accepted)
	return r
}

// signInVia signs a subscriber of any operator in by redirect, and returns the tokens.
func (a *app) signInVia(home *operator, s *subscriber) object {
	b := newTab().open(a.authorizeURL("openid profile"))
	if home.cfg.Issuer != a.Issuer {
		b.open(b.url + "/via/" + home.cfg.Ledger.Operator())
	}
	b.enter(aliceNumber, "name")
	s.approve()
	return a.redeem(b.result("code"))
}

func (o *operator) count(table string) string {
	return testkit.Must(store.Collect(o.t.Context(), o.cfg.DB, store.Single[string], `SELECT count(*) FROM `+table))[0]
}

func TestPortingKeepsEverySub(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	one, two, three := w.operator("op-one"), w.operator("op-two"), w.operator("op-three")
	shops := []*app{one.register(Registration{}), two.register(Registration{}), three.register(Registration{})}
	alice := one.enrol(aliceNumber, "Alice")
	var tokens, claims []object
	for i, shop := range shops {
		tokens = append(tokens, shop.signInVia(one, alice))
		claims = append(claims, shop.claims(tokens[i]))
	}
	given := testkit.Must(one.cfg.Persons.Consents(ctx, alice.did, ""))
	sameSubs := func(home *operator) {
		t.Helper()
		for i, shop := range shops {
			has(t, shop.refresh(tokens[i]), "error", "invalid_grant")
			has(t, shop.userinfo(tokens[i]), "error", "invalid_token")
			tokens[i] = shop.signInVia(home, alice)
			has(t, shop.claims(tokens[i]), "sub", claims[i].text("sub"), "name", "Alice", "acr", ACRCard)
		}
	}

	card := newCard()
	away := alice.porting(two, func(r *person.Porting) {
		r.NewCard = new(testkit.Must(person.ProvePossession(card, aliceNumber)))
	})
	testkit.Must(two.PortIn(ctx, away))
	p := testkit.Must(two.PortIn(ctx, away))
	if p.Version != 2 || len(p.Keys) != 1 || len(p.Keys[0].Endorsements) != 1 {
		t.Errorf("after a repeated porting, op-two has %+v", p)
	}
	expect(t, errOf(two.phoneWith(alice.did, alice.card).Pending(ctx)), reason.UnknownPerson)
	alice = two.phoneWith(alice.did, card)

	// The old operator can neither erase the person nor lose their sub by trying.
	expect(t, one.cfg.Persons.Suspend(ctx, alice.did), reason.Accepted)
	expect(t, one.cfg.Persons.Erase(ctx, alice.did), reason.UnknownPerson)
	if n := one.count("persons") + one.count("person_records") + one.count("person_consents"); n != "000" {
		t.Errorf("op-one has kept rows: %s", n)
	}
	sameSubs(two)

	testkit.Must(one.PortIn(ctx, alice.porting(one, nil)))
	alice = one.phoneWith(alice.did, card)
	sameSubs(one)
	expect(t, errOf(two.PortIn(ctx, away)), reason.PortingNotSigned)

	expect(t, one.cfg.Persons.Erase(ctx, alice.did), reason.Accepted)
	if n := one.count("oidc_subjects"); n != "0" {
		t.Errorf("erasure at the new operator has left %s pairwise secrets", n)
	}
	for _, receipt := range given {
		expect(t, consent.Check(one.cfg.Ledger, &receipt.Consent, w.now()), reason.ConsentNotCurrent)
	}
}

func TestOldOperatorNoLongerSpeaksForAPerson(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	one, two, three := w.operator("op-one"), w.operator("op-two"), w.operator("op-three")
	alice, shop := one.enrol(aliceNumber, "Alice"), three.register(Registration{})
	tokens := shop.signInVia(one, alice)
	stale := testkit.Must(three.releaser.releaseFromHome(t.Context(),
		testkit.Must(three.sessions.named(t.Context(), tokens.text("refresh_token"))), false))
	liar := &Provider{
		keys: one.keys,
		handler: serveJSON(one.responder, func(_ context.Context, in envelope) (envelope, error) {
			var q inquiry
			testkit.Must(one.peers.open(typeInquiry, in.JWT, &q))
			return envelope{testkit.Must(one.peers.seal(typeRelease, "op-three", releaseResponse{q.Challenge, stale}))},
				nil
		}),
	}
	request := alice.porting(two, nil)
	one.current.Store(liar)
	has(t, shop.refresh(tokens), "error", nil)

	one.current.Store(one.Provider)
	testkit.Must(two.PortIn(t.Context(), request))
	one.current.Store(liar)
	has(t, shop.refresh(tokens), "error", "invalid_grant")
}

func TestPortingWithoutThePerson(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	one, two, three := w.operator("op-one"), w.operator("op-two"), w.operator("op-three")
	alice, bob := one.enrol(aliceNumber, "Alice"), one.enrol(bobNumber, "Bob")
	refused := func(name string, at *operator, r *person.Porting, want reason.Code) {
		t.Helper()
		t.Log(name)
		expect(t, errOf(at.PortIn(ctx, r)), want)
		if testkit.Must(one.cfg.Persons.Entry(alice.did)).Operator != "op-one" ||
			one.count("person_departures") != "0" {
			t.Fatal("Alice was released")
		}
	}
	altered := func(change func(*person.Porting)) *person.Porting {
		r := alice.porting(two, nil)
		change(r)
		return r
	}
	thief := newCard()
	stolen := testkit.Must(person.ProvePossession(thief, aliceNumber))
	forged := altered(func(r *person.Porting) { expect(t, r.Sign(thief), reason.Accepted) })
	refused("no signature", two, altered(func(r *person.Porting) { r.Signature.Value = nil }), reason.PortingNotSigned)
	refused("a stranger's card", two, forged, reason.PortingNotSigned)
	refused("another subscriber's card", two, bob.porting(two, func(r *person.Porting) { r.DID = alice.did }),
		reason.PortingNotSigned)
	refused("an added card", two, altered(func(r *person.Porting) { r.NewCard = &stolen }), reason.PortingNotSigned)
	refused("an altered operator", three, altered(func(r *person.Porting) { r.To = "op-three" }),
		reason.PortingNotSigned)
	refused("another operator", three, alice.porting(two, nil), reason.PortingElsewhere)
	refused("expires", two, alice.porting(two, func(r *person.Porting) { r.Expires = w.now().Unix() }),
		reason.PortingOutdated)
	intercepted := envelope{testkit.Must(three.peers.seal(typePorting, "op-one", alice.porting(two, nil)))}
	expect(t, errOf(one.porting.portOut(ctx, intercepted)), reason.PortingElsewhere)

	// The new operator does not rely on the old one's check.
	var record []byte
	expect(t, one.cfg.DB.QueryRow(`SELECT body FROM person_records WHERE did = $1`, alice.did).Scan(&record),
		reason.Accepted)
	fetch := func(string) ([]byte, error) { return record, nil }
	expect(t, errOf(two.cfg.Persons.PortIn(ctx, forged, nil, fetch)), reason.PortingNotSigned)
	// The ledger refuses a porting that the old operator has not released, and nothing stays behind.
	unreleased := alice.porting(two, nil)
	expect(t, errOf(two.cfg.Persons.PortIn(ctx, unreleased, nil, fetch)), reason.PortingOutdated)
	if two.count("persons") != "0" {
		t.Error("op-two has kept Alice")
	}

	testkit.Must(one.cfg.Persons.AddKey(ctx, alice.did, person.NewKey{Card: &stolen}))
	refused("an older version", two, unreleased, reason.PortingOutdated)
	refused("a swapped SIM", two, one.phoneWith(alice.did, thief).porting(two, nil), reason.KeyCoolingOff)
	request := alice.porting(two, nil)
	expect(t, one.cfg.Persons.Suspend(ctx, alice.did), reason.Accepted)
	refused("a suspension", two, request, reason.PersonSuspended)
	two.enrol(aliceNumber, "Another Alice")
	refused("a number in use", two, request, reason.PhoneTaken)
}

func TestOldOperatorAnnouncesAPorting(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	one, two := w.operator("op-one").connect(true), w.operator("op-two")
	testkit.Must(two.PortIn(ctx, one.enrol(aliceNumber, "Alice").porting(two, nil)))
	expect(t, one.cfg.Persons.Maintain(ctx), reason.Accepted)
	if notice := one.only(callout.PersonPorted); notice.Phone != aliceNumber || one.count("persons") != "0" {
		t.Errorf("the notice is %+v", notice)
	}
}

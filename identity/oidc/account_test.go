package oidc

import (
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/identity/callout"
	"github.com/quorate-pki/quorate/identity/credential"
	"github.com/quorate-pki/quorate/identity/oidc/pages"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/policies/standard"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// complete gives an operator an audit trail, a brand and an issuer of credentials.
func (o *operator) complete() *operator {
	ctx, cfg := o.t.Context(), o.withTrail().cfg
	cfg.Brand = pages.Brand{Name: "Example Mobile", HelpURL: "https://help.example/"}
	o.Provider = testkit.Must(New(ctx, cfg))
	o.ledger.Deploy(o.t, credential.Contract, standard.Credentials)
	o.ServeWallets(testkit.Must(credential.NewIssuer(credential.Config{
		DB: cfg.DB, Secrets: cfg.Secrets, Ledger: cfg.Ledger, Persons: cfg.Persons, URL: cfg.Issuer, Trail: cfg.Trail,
		Now: o.now,
	})))
	o.current.Store(o.Provider)
	return o
}

// follow opens the page that a ceremony's answer names.
func (b *tab) follow(t testing.TB, answer object) *tab {
	t.Helper()
	if answer.text("next") == "" {
		t.Fatalf("the ceremony ends with %v", answer)
	}
	return b.open(testkit.Must(testkit.Must(url.Parse(b.url)).Parse(answer.text("next"))).String())
}

// signWith answers the tab's waiting request with a passkey.
func (b *tab) signWith(t testing.TB, a *authenticator) *tab {
	t.Helper()
	return b.follow(t, a.ceremony(b, b.url+"/passkey", object{}))
}

func (o *operator) visitWithCard(s *subscriber) *tab {
	b := newTab().open(o.cfg.Issuer + accountPath).enter(aliceNumber)
	s.approve()
	return b.open(b.url)
}

func (o *operator) visitWithPasskey(a *authenticator) *tab {
	return newTab().open(o.cfg.Issuer+accountPath).submit("start", "method", "passkey").signWith(o.t, a)
}

// endorsedPasskey adds a passkey with the person's card.
func (o *operator) endorsedPasskey(s *subscriber) *authenticator {
	a, b := o.authenticator(), o.visitWithCard(s)
	b.follow(o.t, a.ceremony(b, b.url+"/passkey", object{}))
	s.approve()
	return a
}

func (o *operator) keysOfPerson(did string) []person.Key {
	return testkit.Must(o.cfg.Persons.Get(o.t.Context(), did)).Keys
}

func TestPhishedCardCannotRemoveAPasskeyAtOnce(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	o := w.operator("op-one").connect(true)
	alice := o.enrol(aliceNumber, "Alice")
	own := o.endorsedPasskey(alice)
	card, passkey := o.keysOfPerson(alice.did)[0].ID(), o.keysOfPerson(alice.did)[1].ID()
	after := func(d time.Duration, want int) {
		t.Helper()
		w.skip(d)
		expect(t, o.cfg.Persons.RemoveDueKeys(ctx), reason.Accepted)
		if keys := o.keysOfPerson(alice.did); len(keys) != want {
			t.Fatalf("Alice has %d keys, want %d", len(keys), want)
		}
	}

	t.Log("the attacker's own passkey is no way round, and the card removes it at once")
	thief := o.visitWithPasskey(o.endorsedPasskey(alice))
	thief.submit("edit-key", "remove", passkey).shows(t, http.StatusForbidden, "key-cooling-off")
	thief.submit("lost", "key", passkey).shows(t, http.StatusForbidden, "key-cooling-off")
	o.visitWithCard(alice).submit("edit-key", "remove", o.keysOfPerson(alice.did)[2].ID())
	after(0, 2)

	t.Log("Alice is told, and objects")
	phished := o.visitWithCard(alice)
	o.delivered()
	phished.submit("edit-key", "remove", passkey).shows(t, http.StatusOK, "will be removed")
	if notice := o.only(callout.KeyRemovalScheduled); notice.KeyID != passkey || notice.RemoveAt.IsZero() {
		t.Errorf("the notice is %+v", notice)
	}
	after(person.DefaultCoolingOff-time.Minute, 2)
	o.visitWithPasskey(own).submit("edit-key", "keep", passkey)
	after(time.Hour, 2)

	t.Log("without an objection the passkey goes, but not during a suspension")
	o.visitWithCard(alice).submit("lost", "key", passkey)
	expect(t, o.cfg.Persons.Suspend(ctx, alice.did), reason.Accepted)
	after(person.DefaultCoolingOff, 2)
	expect(t, o.cfg.Persons.Resume(ctx, alice.did), reason.Accepted)
	after(0, 1)

	t.Log("a passkey removes the card at once, and the card's request with it")
	own = o.endorsedPasskey(alice)
	o.visitWithCard(alice).submit("edit-key", "remove", o.keysOfPerson(alice.did)[1].ID())
	o.visitWithPasskey(own).submit("edit-key", "remove", card)
	after(person.DefaultCoolingOff, 1)
	if left := o.count("person_key_removals"); left != "0" || o.keysOfPerson(alice.did)[0].Removal.By != "" {
		t.Errorf("%s removals are left", left)
	}
}

func TestSyncedPasskey(t *testing.T) {
	t.Parallel()
	const eligible, backedUp = 0x08, 0x10
	o := newWorld(t).operator("op-one")
	a := o.endorsedPasskey(o.enrol(aliceNumber, "Alice"))
	for _, step := range []struct{ flags, count byte }{{0, 5}, {eligible, 6}, {eligible | backedUp, 0}, {0, 7}} {
		a.flags, a.count = step.flags, step.count
		o.visitWithPasskey(a).shows(t, http.StatusOK, `id="account"`)
	}
	b := newTab().open(o.cfg.Issuer+accountPath).submit("start", "method", "passkey")
	if answer := a.ceremony(b, b.url+"/passkey", object{}); !strings.Contains(answer.text("detail"), "counter") {
		t.Errorf("a clone of a passkey that is not synced gets %v", answer)
	}
}

func TestLostPhone(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	o := w.operator("op-one").complete()
	alice, shop := o.enrol(aliceNumber, "Alice"), o.register(Registration{})
	laptop, card := o.endorsedPasskey(alice), o.keysOfPerson(alice.did)[0].ID()
	newTab().open(o.cfg.Issuer+"/account/lost").shows(t, http.StatusOK, "https://help.example/")

	shop.ask(aliceNumber, "openid")
	expect(t, alice.Deny(ctx, alice.request()), reason.Accepted)
	tokens, phone := shop.signIn(alice, aliceNumber, "openid offline_access"), o.visitWithCard(alice)
	phone.submit("wallet").shows(t, http.StatusOK, `href="openid-credential-offer://`)
	b := o.visitWithPasskey(laptop)
	for _, want := range []string{"Example Mobile", `id="sign-ins"`, "Refused", "UTC · Passkey"} {
		b.shows(t, http.StatusOK, want)
	}
	b.submit("edit-key", "rename", card, "name", "Old <phone>").shows(t, http.StatusOK, "Old &lt;phone&gt;")

	b.submit("lost").shows(t, http.StatusOK, `id="account"`)
	has(t, shop.refresh(tokens), "error", "invalid_grant")
	phone.submit("wallet").shows(t, http.StatusBadRequest, "login-ended")
	if o.count("credential_wallets") != "0" {
		t.Error("the offer is still open")
	}
	b.submit("lost", "key", card)
	expect(t, errOf(alice.Pending(ctx)), reason.UnknownPerson)
}

func TestWeakerKeyCannotLockTheOwnerOut(t *testing.T) {
	t.Parallel()
	o := newWorld(t).operator("op-one").connect(true)
	alice := o.enrol(aliceNumber, "Alice")
	own := o.endorsedPasskey(alice)
	intruder := o.endorsedPasskey(alice) // This one is cooling off.
	thief, card := o.visitWithPasskey(intruder), o.visitWithCard(alice)
	for range maxApproved {
		intruder.ceremony(func() (*tab, string, object) {
			b := newTab().open(o.cfg.Issuer+accountPath).submit("start", "method", "passkey")
			return b, b.url + "/passkey", object{}
		}())
	}
	b := o.visitWithPasskey(own)
	thief.submit("lost").shows(t, http.StatusOK, `id="account"`)
	card.submit("lost").shows(t, http.StatusOK, `id="account"`)
	b.submit("edit-key", "remove", o.keysOfPerson(alice.did)[2].ID()).shows(t, http.StatusOK, `id="account"`)
}

func TestSIMChangeEndsTheOldCard(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	o := w.operator("op-one").connect(true)
	alice, bob := o.enrol(aliceNumber, "Alice"), o.enrol(bobNumber, "Bob")
	w.skip(time.Hour)
	swapped, card := w.now(), testkit.Must(person.ProvePossession(newCard(), aliceNumber))
	testkit.Must(o.cfg.Persons.AddKey(ctx, alice.did, person.NewKey{Card: &card}))
	o.only(callout.KeyAdded)
	for _, s := range []*subscriber{alice, bob} {
		change := person.Change{Person: s.did, Event: person.SIMChange, Date: swapped}
		r := testkit.Must(o.cfg.Persons.Apply(ctx, change, change))
		if r[0].Err != nil || r[0].Existing || !r[1].Existing {
			t.Errorf("the results are %+v", r)
		}
		o.only(callout.KeyRemoved)
		expect(t, errOf(s.Pending(ctx)), reason.UnknownPerson)
	}
	if keys := o.keysOfPerson(alice.did); len(keys) != 1 || keys[0].ID() != card.Key().ID() {
		t.Errorf("Alice has the keys %+v", keys)
	}
}

// ledgerTime is the time at which the ledger in memory stands. A porting expires by that clock.
var ledgerTime = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

var moveToken = regexp.MustCompile(`name="move" value="([^"]+)"`)

// confirmMove takes a porting link up to the point where the browser would return to the new operator.
func confirmMove(t *testing.T, link *PasskeyLink, old, next *authenticator) *tab {
	t.Helper()
	page, token, _ := strings.Cut(link.URL, "#")
	b := newTab().open(page)
	b.stopAt = portInPath + "/return"
	b.follow(t, next.ceremony(b, page, object{"link": token})).submit("start", "method", "passkey").signWith(t, old)
	b.shows(t, http.StatusOK, "Move to Operator Two?")
	return b.submit("port", "move", moveToken.FindStringSubmatch(b.body)[1]).signWith(t, old)
}

func TestPortingWithAPasskey(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	w.skip(time.Until(ledgerTime))
	one, two := w.operator("op-one"), w.operator("op-two")
	alice, shop := one.enrol(aliceNumber, "Alice"), one.register(Registration{})
	sub := shop.claims(shop.signInVia(one, alice))["sub"]
	old, next := one.endorsedPasskey(alice), two.authenticator()
	// The card cannot end the passkey.
	expect(t, errOf(two.PortIn(ctx, alice.porting(two, nil))), reason.PortingNotSigned)
	testkit.Must(one.cfg.Persons.RemoveKey(ctx, alice.did, one.keysOfPerson(alice.did)[0].ID()))

	t.Log("a revocation ends a move that has begun")
	revoked := confirmMove(t, testkit.Must(two.NewPortingLink(ctx, aliceNumber, "op-one")), old, two.authenticator())
	expect(t, two.RevokePortingLink(ctx, aliceNumber), reason.Accepted)
	revoked.open(revoked.next.String()).shows(t, http.StatusBadRequest, "porting-outdated")
	expect(t, two.RevokePortingLink(ctx, aliceNumber), reason.NotFound)

	t.Log("a newer link ends a move that has begun")
	leaked := confirmMove(t, testkit.Must(two.NewPortingLink(ctx, aliceNumber, "op-one")), old, two.authenticator())
	w.skip(time.Second)
	link := testkit.Must(two.NewPortingLink(ctx, aliceNumber, "op-one"))
	leaked.open(leaked.next.String()).shows(t, http.StatusBadRequest, "porting-outdated")

	t.Log("a forged link, and a link for another number")
	has(t, next.ceremony(newTab(), two.cfg.Issuer+portInPath,
		object{"link": encodeJSON(move{Phone: aliceNumber}) + ".mac"}), "code", float64(reason.PortingOutdated))
	b := confirmMove(t, testkit.Must(two.NewPortingLink(ctx, bobNumber, "op-one")), old, next)
	b.open(b.next.String()).shows(t, http.StatusBadRequest, "porting-not-signed")

	t.Log("a result that belongs to another browser's passkey")
	other := confirmMove(t, link, old, two.authenticator())
	b = confirmMove(t, link, old, next)
	result := b.next.String()
	newTab().open(result).shows(t, http.StatusBadRequest, "login-not-pending")
	b.open(other.next.String()).shows(t, http.StatusBadRequest, "porting-not-signed")

	t.Log("the new operator cannot extend the request")
	var request person.Porting
	decodeJSON(testkit.Must(url.Parse(result)).Query().Get("request"), &request)
	returnWith := func(r person.Porting) *tab {
		return b.open(two.cfg.Issuer + portInPath + "/return?request=" + encodeJSON(r))
	}
	longer := request
	longer.Expires += 3600
	returnWith(longer).shows(t, http.StatusBadRequest, "porting-not-signed")

	t.Log("the old operator names keys of its own, and they are ignored")
	request.Phone, request.NewCard = aliceNumber, new(testkit.Must(person.ProvePossession(newCard(), aliceNumber)))
	request.NewPasskey = &login.Key{Kind: login.Passkey, SPKI: request.NewCard.SPKI, RPID: "localhost"}
	expect(t, errOf(two.PortIn(ctx, &request)), reason.BadPersonData)
	returnWith(request).shows(t, http.StatusOK, "Your account has moved")
	b.open(result).shows(t, http.StatusOK, "Your account has moved")
	keys := two.keysOfPerson(alice.did)
	if len(keys) != 1 || keys[0].ID() != testkit.Must(login.CardKey(next.key)).ID() || len(keys[0].Endorsements) != 2 {
		t.Fatalf("op-two has the keys %+v", keys)
	}

	b = newTab().open(shop.authorizeURL("openid"))
	b.open(b.url+"/via/op-two").submit("start", "method", "passkey").signWith(t, next)
	has(t, shop.claims(shop.redeem(b.next.Query().Get("code"))), "sub", sub, "acr", ACRPasskey)
}

package oidc

// These tests check that holding a person's number is not enough to get into an account that a key protects.

import (
	"bytes"
	"crypto/rand"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/identity/callout"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

// withPasskey signs in to an app in a new browser, and returns the claims of the ID token.
func (a *app) withPasskey(passkey *authenticator) object {
	a.t.Helper()
	b := newTab().open(a.authorizeURL("openid")).submit("start", "method", "passkey").signWith(a.t, passkey)
	return a.claims(a.redeem(b.next.Query().Get("code")))
}

// usePasskeyLink has the operator give a person a link, and creates a passkey with it.
func (o *operator) usePasskeyLink(did string) *authenticator {
	o.t.Helper()
	passkey, link := o.authenticator(), testkit.Must(o.NewPasskeyLink(o.t.Context(), did))
	if answer := passkey.useLink(newTab(), link.URL); answer["next"] == nil {
		o.t.Fatal(answer)
	}
	return passkey
}

func (o *operator) reportSIMChange(did string) {
	o.skip(time.Hour)
	change := person.Change{Person: did, Event: person.SIMChange, Date: o.now()}
	expect(o.t, testkit.Must(o.cfg.Persons.Apply(o.t.Context(), change))[0].Err, reason.Accepted)
}

func TestTextMessageGivesOnlyAFirstKey(t *testing.T) {
	t.Parallel()
	for name, history := range map[string]func(*systems){
		"a passkey": func(s *systems) {
			s.imported(bobNumber, oldSIM)
			s.onboard(bobNumber)
		},
		"a passkey from the operator's link": func(s *systems) { s.usePasskeyLink(s.imported(bobNumber, oldSIM)) },
		"a card":                             func(s *systems) { s.enrol(bobNumber, "Bob") },
		"a card that a SIM change has ended": func(s *systems) { s.reportSIMChange(s.enrol(bobNumber, "Bob").did) },
		"a card that the operator has removed": func(s *systems) {
			did := s.enrol(bobNumber, "Bob").did
			testkit.Must(s.cfg.Persons.RemoveKey(t.Context(), did, s.keysOfPerson(did)[0].ID()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newWorld(t).operator("op-one").connect(false)
			history(s)
			s.delivered()
			s.skip(oldSIM)
			s.expectNoLink(t)
		})
	}
}

// expectNoLink checks that Bob's number gets no onboarding link, and that the page does not say so.
func (s *systems) expectNoLink(t *testing.T) {
	t.Helper()
	b := newTab().open(s.cfg.Issuer + accountPath).askForLink(bobNumber)
	b.shows(t, http.StatusOK, "Check your messages")
	if events := s.delivered(); len(events) != 0 {
		t.Errorf("the webhook got %+v", events)
	}
	// The link would not work even if the operator had sent it.
	login := testkit.Must(s.sessions.get(t.Context(), b.url[len(b.url)-idLength:]))
	refusedWith(t, s.authenticator().useLink(b, s.prompter.onboardingURL(login, bobNumber)), reason.BadOnboardingLink)
}

func TestTextMessageOpensOnlyABareAccount(t *testing.T) {
	t.Parallel()
	claim := func(name string) func(*systems, string) {
		return func(s *systems, did string) {
			s.update(person.Change{Person: did, Claims: map[string]any{name: "bob@corp.example"}})
		}
	}
	for name, change := range map[string]func(s *systems, did string){
		"a group":     func(s *systems, did string) { s.update(person.Change{Person: did, AddGroups: []string{"a"}}) },
		"an address":  claim("email"),
		"a user name": claim("preferred_username"),
		"a nickname":  claim("nickname"),
		"a link":      func(s *systems, did string) { testkit.Must(s.NewPasskeyLink(t.Context(), did)) },
		"a SIM of six days": func(s *systems, did string) {
			change := person.Change{Person: did, Event: person.SIMChange, Date: s.now().Add(-6 * 24 * time.Hour)}
			expect(s.t, testkit.Must(s.cfg.Persons.Apply(t.Context(), change))[0].Err, reason.Accepted)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newWorld(t).operator("op-one").connect(false)
			did := s.imported(bobNumber, oldSIM)
			early := newTab().open(s.cfg.Issuer + accountPath).askForLink(bobNumber)
			link := s.only(callout.OnboardingLink).URL
			change(s, did)
			refusedWith(t, s.authenticator().useLink(early, link), reason.BadOnboardingLink)
			s.expectNoLink(t)
		})
	}
}

func TestTextMessageLeavesTheAdminsLink(t *testing.T) {
	t.Parallel()
	s := newWorld(t).operator("op-one").connect(false)
	did, passkey := s.imported(bobNumber, oldSIM), s.authenticator()
	s.update(person.Change{Person: did, AddGroups: []string{"admins"}, Claims: accountNames()})
	link := testkit.Must(s.NewPasskeyLink(t.Context(), did))
	s.expectNoLink(t)
	has(t, passkey.useLink(newTab(), link.URL), "next", linkPath+"/done")
	has(t, s.register(Registration{Group: "admins"}).withPasskey(passkey), "acr", ACRPasskey)
}

func TestOperatorTokenOpensNoAppOfAGroup(t *testing.T) {
	t.Parallel()
	s := newWorld(t).operator("op-one").connect(false)
	s.update(person.Change{Person: s.imported(bobNumber, oldSIM), AddGroups: []string{"admins"}})
	s.answers(says(callout.TokenAnswer{Result: callout.Valid, Phone: bobNumber}))
	for group, want := range map[string]any{"": nil, "admins": "unknown_user_id"} {
		tools := s.register(Registration{Group: group})
		has(t, tools.post(cibaPath, "login_hint", tokenHint+rand.Text(), "scope", "openid"), "error", want)
	}
}

func TestWayBackAfterLosingEveryKey(t *testing.T) {
	t.Parallel()
	o, _, shop := setup(t)
	s, did := o.connect(false), o.imported(bobNumber, oldSIM)
	lost, _ := s.onboard(bobNumber)
	sub := shop.withPasskey(lost)["sub"]

	testkit.Must(o.cfg.Persons.RemoveKey(t.Context(), did, o.keysOfPerson(did)[0].ID()))
	b := newTab().open(shop.authorizeURL("openid")).submit("start", "method", "passkey")
	refusedWith(t, lost.ceremony(b, b.url+"/passkey", object{}), reason.UnknownPerson)
	passkey := o.authenticator()
	has(t, passkey.useLink(newTab(), testkit.Must(o.NewPasskeyLink(t.Context(), did)).URL), "next", linkPath+"/limited")
	has(t, shop.withPasskey(passkey), "sub", sub, "acr", ACRCoolingOff)
}

func TestPhoneOnboardsForAComputer(t *testing.T) {
	t.Parallel()
	o, _, shop := setup(t)
	s := o.connect(false)
	o.imported(bobNumber, oldSIM)
	computer := newTab().open(shop.authorizeURL("openid"))
	login := computer.url
	computer.open(login+"/setup").shows(t, http.StatusOK, `src="/setup/qr.png"`)
	want := httptest.NewRecorder()
	expect(t, writeQR(want, o.cfg.Issuer+"/setup"), reason.Accepted)
	if !bytes.Equal([]byte(computer.open(o.cfg.Issuer+"/setup/qr.png").body), want.Body.Bytes()) {
		t.Error("the QR code has more than the address of the first page")
	}

	mobile, passkey := newTab().open(o.cfg.Issuer+"/setup"), o.authenticator()
	mobile.shows(t, http.StatusOK, `id="by-link"`)
	mobile.url = strings.TrimSuffix(mobile.url, "/setup")
	mobile.askForLink(bobNumber).follow(t, passkey.useLink(mobile, s.only(callout.OnboardingLink).URL))
	mobile.shows(t, http.StatusOK, "If you began at a computer")

	computer.open(login).shows(t, http.StatusOK, `id="by-passkey"`) // The phone's steps have signed nobody in.
	computer.submit("start", "method", "passkey").signWith(t, passkey)
	has(t, shop.claims(shop.redeem(computer.next.Query().Get("code"))), "acr", ACRPasskey)
}

func TestReplacementSIMWaitsBehindAPasskey(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	s, ctx := o.connect(true), t.Context()
	own := o.endorsedPasskey(alice)
	o.prompter.prompts.running.Wait()
	s.answers(says(callout.TokenAnswer{Result: callout.Valid, Phone: aliceNumber}))
	byToken := func() object {
		return shop.poll(shop.post("/bc-authorize", "login_hint", tokenHint+rand.Text(), "scope", "openid"))
	}
	o.reportSIMChange(alice.did)
	has(t, byToken(), "error", "authorization_pending")

	card := newCard()
	possession := testkit.Must(person.ProvePossession(card, aliceNumber))
	testkit.Must(o.cfg.Persons.AddKey(ctx, alice.did, person.NewKey{Card: &possession}))
	replacement := o.phoneWith(alice.did, card)
	has(t, byToken(), "error", "authorization_pending")
	expect(t, replacement.Approve(ctx, replacement.request(), phone.Choice{}), reason.KeyCoolingOff)
	sub := shop.withPasskey(own)["sub"]

	o.skip(person.DefaultCoolingOff)
	has(t, shop.claims(byToken()), "sub", sub)
	has(t, shop.claims(shop.signIn(replacement, aliceNumber, "openid")), "sub", sub)
}

func TestPasskeyLabel(t *testing.T) {
	t.Parallel()
	both := map[string]any{"email": "bob@bank.example", "name": "Bob"}
	for want, record := range map[string]person.Record{
		bobNumber:          {Phone: bobNumber, Claims: both},
		"bob@bank.example": {Claims: both},
		"Bob":              {Claims: map[string]any{"name": "Bob"}},
		"did":              {},
	} {
		if got := (passkeyUser{Person: &person.Person{DID: "did", Record: record}}).WebAuthnName(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

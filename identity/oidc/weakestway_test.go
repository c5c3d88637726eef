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
	has(o.t, passkey.useLink(newTab(), link.URL), "next", linkPath+"/done")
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
			b := newTab().open(s.cfg.Issuer + accountPath).askForLink(bobNumber)
			b.shows(t, http.StatusOK, `href="/account/lost"`)
			if events := s.delivered(); len(events) != 0 {
				t.Errorf("the webhook got %+v", events)
			}
			// The link would not work even if the operator had sent it.
			login := testkit.Must(s.sessions.get(t.Context(), b.url[len(b.url)-idLength:]))
			address := s.prompter.onboardingURL(login, bobNumber)
			refusedWith(t, s.authenticator().useLink(b, address), reason.BadOnboardingLink)
		})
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
	has(t, shop.withPasskey(o.usePasskeyLink(did)), "sub", sub)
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

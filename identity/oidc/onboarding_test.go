package oidc

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/callout"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

const oldSIM = 30 * 24 * time.Hour

// imported enrols a person without a key, whose SIM has this age. An age of 0 is unknown.
func (o *operator) imported(number string, age time.Duration) string {
	e := person.Enrolment{Phone: number, NoCard: true, Claims: map[string]any{"name": "Bob"}}
	if age != 0 {
		e.SIMChangedAt = o.now().Add(-age)
	}
	enrolled := testkit.Must(o.cfg.Persons.Enrol(o.t.Context(), e))[0]
	return testkit.Must(enrolled.DID, enrolled.Err)
}

func (b *tab) askForLink(number string) *tab {
	return b.submit("start", "method", "link", "phone", number)
}

// useLink creates a passkey through an onboarding link.
func (a *authenticator) useLink(b *tab, link string) object {
	address, token, _ := strings.Cut(link, "#")
	address, _, _ = strings.Cut(address, "?")
	return a.ceremony(b, address, object{"link": token})
}

// onboard gives a person a passkey, and returns it with the notice.
func (s *systems) onboard(number string) (*authenticator, callout.Data) {
	s.t.Helper()
	s.skip(time.Second)
	a, b := s.authenticator(), newTab().open(s.cfg.Issuer+accountPath).askForLink(number)
	if result := a.useLink(b, s.only(callout.OnboardingLink).URL); result["next"] == nil {
		s.t.Fatal(result)
	}
	return a, s.only(callout.KeyAdded)
}

func refusedWith(t *testing.T, response object, want reason.Code) {
	t.Helper()
	has(t, response, "code", float64(want))
}

func TestOnboarding(t *testing.T) {
	t.Parallel()
	o, _, shop := setup(t)
	s := o.connect(false)
	o.imported(bobNumber, oldSIM)
	passkey, b := o.authenticator(), newTab().open(shop.authorizeURL("openid profile"))
	b.askForLink("139 0000 0002").shows(t, http.StatusOK, "Your number: &#43;8613900000002")
	stored := testkit.Must(store.Collect(t.Context(), o.cfg.DB, store.Single[string],
		`SELECT body FROM webhook_events UNION SELECT data FROM oidc_sessions`))
	if len(stored) != 2 || strings.Contains(strings.Join(stored, ""), bobNumber[1:]) {
		t.Errorf("the database has %q", stored)
	}
	o.restart()
	link := s.only(callout.OnboardingLink).URL

	other := newTab().open(shop.authorizeURL("openid")).askForLink(bobNumber)
	second := s.only(callout.OnboardingLink).URL
	refusedWith(t, passkey.useLink(other, link), reason.BadOnboardingLink)
	refusedWith(t, passkey.useLink(other, other.url+"/link"+link[strings.Index(link, "#"):]), reason.BadOnboardingLink)
	refusedWith(t, passkey.useLink(b, strings.Replace(link, bobNumber[1:], aliceNumber[1:], 1)),
		reason.BadOnboardingLink)
	refusedWith(t, passkey.useLink(b, b.url+"/link#"), reason.BadOnboardingLink)
	newTab().open(link).shows(t, http.StatusForbidden, "bad-onboarding-link")

	b.open(o.cfg.Issuer+passkey.useLink(b, link).text("next")).shows(t, http.StatusOK, `id="ready"`)
	b.submit("start", "method", "passkey", "consent", "yes", "claim", "name")
	passkey.ceremony(b, b.url+"/passkey", object{})
	has(t, shop.claims(shop.redeem(b.result("code"))), "acr", ACRPasskey, "name", "Bob")
	has(t, object{"state": b.next.Query().Get("state")}, "state", "s")

	refusedWith(t, o.authenticator().useLink(b, link), reason.BadOnboardingLink)
	refusedWith(t, o.authenticator().useLink(other, second), reason.BadOnboardingLink)
	s.only(callout.KeyAdded)
}

func TestOnboardingLinkEnds(t *testing.T) {
	t.Parallel()
	o, _, shop := setup(t)
	s, did := o.connect(false), o.imported(bobNumber, oldSIM)
	for _, end := range []func(*tab){
		func(*tab) { o.skip(pageLifetime) },
		func(b *tab) { b.submit("cancel") },
		func(*tab) { expect(t, o.cfg.Persons.Suspend(t.Context(), did), reason.Accepted) },
	} {
		b := newTab().open(shop.authorizeURL("openid")).askForLink(bobNumber)
		link := s.only(callout.OnboardingLink).URL
		end(b)
		refusedWith(t, o.authenticator().useLink(b, link), reason.BadOnboardingLink)
	}
}

func TestCoolingOffWaiver(t *testing.T) {
	t.Parallel()
	o, _, _ := setup(t)
	s := o.connect(false)
	o.imported("+8613800000010", oldSIM)
	o.imported("+8613800000012", 0)
	for _, c := range []struct {
		name, number string
		waived       bool
	}{
		{"an old SIM", "+8613800000010", true},
		{"an unknown date", "+8613800000012", false},
	} {
		if _, notice := s.onboard(c.number); notice.CoolingOffUntil.IsZero() != c.waived || notice.Phone != c.number {
			t.Errorf("%s: the notice is %+v", c.name, notice)
		}
	}
}

func TestLinkRequestsAreLimitedAndAlike(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	s := o.connect(true)
	const carolNumber = "+8613800000003"
	o.imported(carolNumber, oldSIM)
	for i, want := range []int{http.StatusOK, http.StatusOK, http.StatusTooManyRequests} {
		var bodies [3]string
		for j, number := range []string{aliceNumber, bobNumber, carolNumber} { // Bob is not enrolled.
			b := tabAt(2).open(shop.authorizeURL("openid")).askForLink(number)
			bodies[j] = strings.NewReplacer(number[1:], "", b.url[len(b.url)-idLength:], "").Replace(b.body)
			b.shows(t, want, "")
		}
		if bodies[0] != bodies[1] || bodies[0] != bodies[2] {
			t.Errorf("request %d reveals who is enrolled or has a key:\n%s", i, strings.Join(bodies[:], "\n"))
		}
	}
	if events := s.delivered(); len(events) != 2 || len(testkit.Must(alice.Pending(t.Context()))) != 0 {
		t.Errorf("the events are %+v", events)
	}
	tabAt(3).open(shop.authorizeURL("openid")).askForLink(carolNumber).shows(t, http.StatusOK, "Check your messages")
	for n := range byte(maxLinks) {
		tabAt(10 + n).open(shop.authorizeURL("openid")).askForLink(carolNumber)
	}
	if n := len(s.delivered()); n != maxLinks-2 {
		t.Errorf("the number got %d more links", n)
	}
	tabAt(2).open(shop.authorizeURL("openid")).enter(carolNumber).shows(t, http.StatusOK, `id="code"`)
}

func TestPageOffersOnlyWhatIsSetUp(t *testing.T) {
	t.Parallel()
	o, _, shop := setup(t)
	o.connect(true)
	all := o.cfg.Phones
	for want, phones := range map[string]Phones{
		"by-passkey":                      {Webhook: all.Webhook},
		"by-passkey setup":                {Webhook: all.Webhook, Links: true},
		"by-passkey by-phone":             {SIM: all.SIM},
		"by-passkey setup by-phone by-qr": all,
	} {
		o.cfg.Phones = phones
		o.restart()
		b := newTab().open(shop.authorizeURL("openid"))
		page, last := b.body, 0
		for id, method := range map[string]string{
			"by-passkey": "passkey",
			"setup":      "link",
			"by-phone":   "phone",
			"by-qr":      "qr",
		} {
			at, offered := strings.Index(page, `id="`+id+`"`), strings.Contains(want, id)
			started := newTab().open(shop.authorizeURL("openid")).submit("start", "method", method, "phone",
				bobNumber).status == http.StatusOK
			if at >= 0 != offered || started != offered {
				t.Errorf("want %s, but %s is at %d, and started is %t", want, id, at, started)
			}
		}
		for id := range strings.FieldsSeq(want) {
			if at := strings.Index(page, `id="`+id+`"`); at < last {
				t.Errorf("%s is out of order", id)
			} else {
				last = at
			}
		}
	}
}

func TestDialling(t *testing.T) {
	t.Parallel()
	china, britain, america := Dialling{CountryCode: "86"}, Dialling{CountryCode: "44"}, Dialling{"1", "1"}
	for _, c := range []struct {
		Dialling
		typed, want string
	}{
		{china, "138 0000 0001", aliceNumber},
		{china, "１３８－００００－０００１", aliceNumber},
		{china, "\u202a+86\u00a0138 0000 0001\u202c", aliceNumber},
		{britain, "0086 138 0000 0001", aliceNumber},
		{britain, "07700 900123", "+447700900123"},
		{britain, "+44 (0)7700 900123", "+447700900123"},
		{america, "1 (202) 555-0123", "+12025550123"},
		{america, "202.555.0123", "+12025550123"},
		{Dialling{}, "138 0000 0001", ""},
		{china, "138", ""},
		{china, "138 0000 000x", ""},
	} {
		if got := c.e164(c.typed); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
	if (Dialling{CountryCode: "+86"}).check() == nil {
		t.Error("a country code with + is accepted")
	}
}

func FuzzDialling(f *testing.F) {
	f.Add("+44 (0)7700 900123")
	f.Fuzz(func(t *testing.T, typed string) {
		d := Dialling{CountryCode: "44"}
		if number := d.e164(typed); number != "" && d.e164(number) != number {
			t.Errorf("%q gives %q, which changes again", typed, number)
		}
	})
}

func TestPasskeyApprovesCIBA(t *testing.T) {
	t.Parallel()
	o, _, bank := setup(t)
	s := o.connect(false)
	const carolNumber = "+8613800000003"
	o.imported(bobNumber, oldSIM)
	o.imported(carolNumber, oldSIM)
	has(t, bank.ask(bobNumber, "openid"), "error", "unknown_user_id")
	bobs, _ := s.onboard(bobNumber)
	carols, _ := s.onboard(carolNumber)
	o.cfg.Phones.Links = false // The webhook is enough for what follows.

	started := bank.post("/bc-authorize", "login_hint", "tel:"+bobNumber, "scope", "openid profile phone",
		"binding_message", "Pay 5 EUR")
	link := s.only(callout.LoginRequest).URL
	b := newTab().open(link)
	b.shows(t, http.StatusOK, "Pay 5 EUR")
	refusedWith(t, carols.ceremony(b, link+"/passkey", object{}), reason.WrongPerson)
	has(t, bank.poll(started), "error", "authorization_pending")
	has(t, bobs.ceremony(b, link+"/passkey", object{"declined": []string{"phone_number"}}), "next", answeredPath)
	b.submit("cancel").shows(t, http.StatusBadRequest, "login-not-pending")
	has(t, bank.claims(bank.poll(started)), "acr", ACRRemotePasskey, "name", "Bob", "phone_number", nil)

	started = bank.ask(bobNumber, "openid")
	newTab().open(s.only(callout.LoginRequest).URL).submit("cancel").shows(t, http.StatusOK, "Your answer")
	has(t, bank.poll(started), "error", "access_denied")
	has(t, bank.post("/bc-authorize", "login_hint", "tel:"+bobNumber, "scope", "openid", "claims", demandPasskey),
		"error", "unmet_authentication_requirements")

	// A passkey resists phishing only in the browser that began a login, so that login has no such page.
	b = newTab().open(bank.authorizeURL("openid")).submit("start", "method", "passkey")
	refusedWith(t, bobs.ceremony(newTab(), strings.Replace(b.url, "/login/", approvalPath, 1)+"/passkey", object{}),
		reason.LoginNotPending)
}

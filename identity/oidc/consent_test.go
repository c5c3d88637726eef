package oidc

import (
	"html"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

const everyScope = "openid profile email phone address"

// company returns an operator that reaches no phones.
func company(t *testing.T) *operator {
	o := newWorld(t).operator("corp")
	o.cfg.Phones = Phones{}
	o.complete().cfg.Brand.Name = "Example Corp"
	expect(t, o.Maintain(t.Context()), reason.Accepted)
	return o
}

// hire enrols a person without a number, and gives them their first passkey.
func (o *operator) hire(id string, claims map[string]any) (did string, passkey *authenticator) {
	enrolled := testkit.Must(o.cfg.Persons.Enrol(o.t.Context(), person.Enrolment{ID: id, Claims: claims}))[0]
	did = testkit.Must(enrolled.DID, enrolled.Err)
	return did, o.usePasskeyLink(did)
}

// identify opens a login, and answers its first request with a passkey.
func (b *tab) identify(t testing.TB, address string, a *authenticator) *tab {
	t.Helper()
	return b.open(address).submit("start", "method", "passkey").signWith(t, a)
}

// agree signs the consent screen.
func (b *tab) agree(t testing.TB, a *authenticator, declined ...string) *tab {
	t.Helper()
	return b.follow(t, a.ceremony(b, b.url+"/passkey", object{"agreed": true, "declined": declined}))
}

var checkbox = regexp.MustCompile(`name="claim" value="(\w+)"( checked)?`)

// lists checks the claims of a consent screen. A minus marks one that is turned off.
func (b *tab) lists(t testing.TB, want string) *tab {
	t.Helper()
	b.shows(t, http.StatusOK, `id="consent"`)
	var got []string
	for _, match := range checkbox.FindAllStringSubmatch(b.body, -1) {
		got = append(got, map[bool]string{true: "-"}[match[2] == ""]+match[1])
	}
	if strings.Join(got, " ") != want {
		t.Fatalf("the screen lists %q, want %q", got, want)
	}
	return b
}

// arrived returns the claims of a login whose browser has come back to the app.
func (a *app) arrived(b *tab) object {
	a.t.Helper()
	if b.next == nil {
		a.t.Fatalf("the browser stays at:\n%s", b.body)
	}
	return a.claims(a.redeem(b.next.Query().Get("code")))
}

func TestConsentIsAskedOnce(t *testing.T) {
	t.Parallel()
	o := company(t)
	did, erin := o.hire("E-1", map[string]any{"given_name": "Erin", "email": "erin@corp.example"})
	wiki := o.register(Registration{})
	signIn := func(scope string) *tab { return newTab().identify(t, wiki.authorizeURL(scope), erin) }

	b := signIn(everyScope).lists(t, "name email")
	if consents := o.count("person_consents"); consents != "0" {
		t.Fatalf("the first signature has given %s consents", consents)
	}
	t.Log("the page before the consent screen cannot sign it")
	refusedWith(t, erin.ceremony(b, b.url+"/passkey", object{}), reason.LoginNotPending)
	has(t, wiki.arrived(b.agree(t, erin, "email")), "given_name", "Erin", "email", nil, "acr", ACRPasskey)

	t.Log("in another browser, and on another day, one signature is enough")
	o.skip(2 * browserLifetime)
	for _, scope := range []string{everyScope, "openid email"} {
		has(t, wiki.arrived(signIn(scope)), "email", nil)
	}
	has(t, object{"consents": o.count("person_consents")}, "consents", "1")

	t.Log("a wider request is shown, and so is a claim that the person has gained")
	wiki.arrived(signIn(everyScope+" groups").lists(t, "name -email groups").agree(t, erin, "email"))
	o.update(person.Change{Person: did, Claims: map[string]any{"birthdate": "1990-01-02"}})
	b = signIn(everyScope).lists(t, "name birthdate -email")
	has(t, wiki.arrived(b.agree(t, erin, "email")), "birthdate", "1990-01-02")

	t.Log("the person can change their mind")
	b = newTab().identify(t, wiki.authorizeURL(everyScope)+"&prompt=consent", erin).lists(t, "name birthdate -email")
	wiki.arrived(b.agree(t, erin, "name"))
	has(t, wiki.arrived(signIn(everyScope)), "email", "erin@corp.example", "given_name", nil)

	t.Log("a withdrawn consent is asked again")
	o.withdraw(&subscriber{did: did})
	signIn(everyScope).lists(t, "-name birthdate email")
}

func TestSomeRequestsAlwaysGetTheConsentScreen(t *testing.T) {
	t.Parallel()
	o := company(t)
	_, erin := o.hire("E-1", map[string]any{"name": "Erin"})
	wiki, native := o.register(Registration{}), o.public(t, nil, apps.Native, "http://127.0.0.1/shop.example/cb")
	for address, claims := range map[string]string{
		wiki.authorizeURL("openid profile") + "&prompt=consent": "name",
		wiki.authorizeURL("openid login_proof"):                 "login_proof",
		native.authorizeURL("openid profile"):                   "name",
	} {
		b := newTab()
		for range 2 {
			if b.identify(t, address, erin).lists(t, claims).agree(t, erin).next == nil {
				t.Fatalf("%s ends at:\n%s", address, b.body)
			}
		}
	}
}

func TestConsentScreenIsPersonalOnlyAfterAPasskey(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	_, erin := o.hire("E-1", map[string]any{"email": "erin@corp.example"})
	own, address := o.endorsedPasskey(alice), shop.authorizeURL(everyScope)

	t.Log("neither a hint nor a card's session reveals anything")
	for _, b := range []*tab{newTab(), o.visitWithCard(alice)} {
		b.open(address+"&login_hint=%2B"+aliceNumber[1:]).submit("start", "method", "passkey").
			shows(t, http.StatusOK, `id="use-passkey"`)
		b.open(address).submit("start", "method", "phone", "phone", aliceNumber).
			lists(t, "phone_number name birthdate gender email address")
	}

	t.Log("a passkey's session saves the first signature")
	b := o.visitWithPasskey(own).open(address).submit("start", "method", "passkey")
	b.lists(t, "phone_number name birthdate")
	b.shows(t, http.StatusOK, "<bdi>Alice</bdi></strong> (&#43;"+aliceNumber[1:]+")")

	t.Log("another person's passkey does not sign that screen, and gets its own")
	b.agree(t, erin).lists(t, "email").shows(t, http.StatusOK, "<strong>E-1</strong>")
	has(t, object{"consents": o.count("person_consents")}, "consents", "0")
	has(t, shop.arrived(b.agree(t, erin)), "email", "erin@corp.example", "name", nil)
}

func TestCompanyPagesArePlain(t *testing.T) {
	t.Parallel()
	tag := regexp.MustCompile(`<[^>]*>|Operator Two`) // The latter is a legal name.
	telecom := regexp.MustCompile(`(?i)operator|\be?sim\b|phone|number|mobile|subscriber|text message|运营商|手机|号码|短信`)
	o := company(t)
	o.operator("op-two") // An app admits its subscribers by default.
	for _, language := range []string{"en", "zh"} {
		_, erin := o.hire("E-"+language, map[string]any{"name": "Erin"})
		wiki, b := o.register(Registration{}), newTab()
		plain := func(b *tab, part string) {
			t.Helper()
			if text := html.UnescapeString(tag.ReplaceAllString(b.body, " ")); telecom.MatchString(text) {
				t.Errorf("%s mentions %q", b.url, telecom.FindAllString(text, -1))
			}
			if !strings.Contains(b.body, part) || !strings.Contains(b.body, `<html lang="`+language) {
				t.Fatalf("want %s in:\n%s", part, b.body)
			}
		}
		open := func(path string) *tab { return b.open(o.cfg.Issuer + path + "?lang=" + language) }
		plain(open(linkPath), `id="create-passkey"`)
		plain(open(linkPath+"/done"), "/account")
		plain(open(linkPath+"/limited"), "/account")
		plain(open("/account/lost"), `id="contact"`)
		plain(b.open(wiki.authorizeURL(everyScope)), "/via/op-two")
		plain(b.submit("start", "method", "passkey"), `id="use-passkey"`)
		plain(b.signWith(t, erin), `id="consent"`)
		wiki.arrived(b.agree(t, erin))
		plain(open(accountPath), `id="by-passkey"`)
		plain(b.submit("start", "method", "passkey").signWith(t, erin), `id="add-passkey"`)
		plain(b.submit("wallet"), `id="offer"`)
		plain(open("/account/lost"), `id="secure"`)
		plain(open(logoutPath), `id="logout"`)
		plain(b.submit("confirm"), "<h1>")
	}
}

func TestDeclinedClaimStaysDeclined(t *testing.T) {
	t.Parallel()
	o := company(t)
	did, erin := o.hire("E-1", map[string]any{"given_name": "Erin", "email": "erin@corp.example"})
	wiki := o.listener()
	signIn := func(scope string, declined ...string) object {
		b := newTab().identify(t, wiki.authorizeURL(scope)+"&prompt=consent", erin).agree(t, erin, declined...)
		return wiki.redeem(b.next.Query().Get("code"))
	}
	name, both := signIn("openid profile"), signIn("openid profile email")
	latest := signIn("openid email", "email")
	wiki.expectDead(both)
	notify(o)
	wiki.heard(both)
	has(t, wiki.userinfo(name), "given_name", "Erin")
	has(t, wiki.userinfo(latest), "error", nil, "email", nil)
	for _, r := range testkit.Must(o.cfg.Persons.Consents(t.Context(), did, "")) {
		if slices.Contains(r.Consent.Claims, "email") {
			t.Errorf("a current consent has %q", r.Consent.Claims)
		}
	}
}

func TestRefusalsAndWithdrawalsAreRecorded(t *testing.T) {
	t.Parallel()
	o, ctx := company(t).withTrail(), t.Context()
	o.cfg.Persons = testkit.Must(person.New(person.Config{DB: o.cfg.DB, Ledger: o.cfg.Ledger, Consortium: "test",
		Trail: o.cfg.Trail, Now: o.now}))
	o.skip(o.now().Truncate(pageLifetime).Add(pageLifetime).Sub(o.now()))
	did, erin := o.hire("E-1", map[string]any{"email": "erin@corp.example"})
	wiki := o.register(Registration{})
	recorded := func(f audittrail.Filter, result string) {
		t.Helper()
		f.Actor, f.Target = did, wiki.ID
		if got := testkit.Must(o.cfg.Trail.Search(ctx, f, "", 10)); len(got) != 1 || got[0].Result != result {
			t.Errorf("the records of %s are %v, want one with %s", f.Action, got, result)
		}
	}
	newTab().identify(t, wiki.authorizeURL("openid email"), erin).agree(t, erin)
	o.withdraw(&subscriber{did: did})
	recorded(audittrail.Filter{Action: "consent.withdraw"}, audittrail.OK)

	expect(t, o.cfg.Persons.Suspend(ctx, did), reason.Accepted)
	b := newTab().open(wiki.authorizeURL("openid")).submit("start", "method", "passkey")
	refusedWith(t, erin.ceremony(b, b.url+"/passkey", object{}), reason.PersonSuspended)
	for key := range o.approvalLimits.counts {
		o.approvalLimits.counts[key] = maxApproved
	}
	refusedWith(t, erin.ceremony(b, b.url+"/passkey", object{}), reason.LoginFlood)
	recorded(audittrail.Filter{Action: "person.login", Failed: true}, "person-suspended")
}

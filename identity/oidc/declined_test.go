package oidc

import (
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/identity/callout"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/reason"
)

// A chooser is a person who answers consent screens. They usually leave a box as the screen shows it.
type chooser struct {
	random   *rand.Rand
	declined map[string]bool // the claims that they have turned off, and not turned on since
	turnedOn []string        // in the current login
}

// answer takes a screen's boxes, and returns which are on and which are off after the person has answered.
func (c *chooser) answer(boxes map[string]bool) (on, off []string) {
	for _, claim := range slices.Sorted(maps.Keys(boxes)) {
		ticked := boxes[claim]
		if c.random.IntN(3) == 0 {
			ticked = !ticked
			c.declined[claim] = !ticked
			if ticked {
				c.turnedOn = append(c.turnedOn, claim)
			}
		}
		if ticked {
			on = append(on, claim)
		} else {
			off = append(off, claim)
		}
	}
	return on, off
}

// boxes returns the claims of a consent screen, and whether each is ticked.
func (b *tab) boxes() map[string]bool {
	boxes := map[string]bool{}
	for _, match := range checkbox.FindAllStringSubmatch(b.body, -1) {
		boxes[match[1]] = match[2] != ""
	}
	return boxes
}

// TestNoLoginUndoesARefusal signs one person in to the apps of a sector, in random ways. An app must get no
// claim that the person has turned off, until they turn it on again. Then it must get that claim.
func TestNoLoginUndoesARefusal(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	passkey := o.endorsedPasskey(alice)
	systems := o.connect(true)
	o.update(person.Change{Person: alice.did, Claims: map[string]any{"email": "alice@mail.example"}})
	c := &chooser{random: rand.New(rand.NewPCG(ledgertest.Seed(t), 0)), declined: map[string]bool{}}

	byPasskey := func(address string) object {
		b := newTab().identify(t, address, passkey)
		if b.next == nil {
			_, off := c.answer(b.boxes())
			b.agree(t, passkey, off...)
		}
		return shop.arrived(b)
	}
	byCard := func(b *tab, scope string) object {
		b.open(shop.authorizeURL(scope)+"&prompt=login").submit("start", "method", "phone", "phone", aliceNumber)
		before := maps.Clone(c.declined)
		on, off := c.answer(b.boxes())
		c.turnedOn = nil // Nobody has authenticated on this screen, so it can only add refusals.
		c.declined = before
		for _, claim := range off {
			c.declined[claim] = true
		}
		b.enter(aliceNumber, on...)
		alice.approve()
		return shop.arrived(b.open(b.url))
	}
	usual := newTab()
	sector := []*app{shop, o.register(Registration{})}
	claims := strings.Fields("name birthdate email phone_number")
	ways := map[string]func(scope string) object{
		"a passkey": func(scope string) object { return byPasskey(shop.authorizeURL(scope)) },
		"a passkey with prompt=consent": func(scope string) object {
			return byPasskey(shop.authorizeURL(scope) + "&prompt=consent")
		},
		"a passkey after a withdrawal": func(scope string) object {
			o.withdraw(alice)
			return byPasskey(shop.authorizeURL(scope))
		},
		"a card in the usual browser": func(scope string) object { return byCard(usual, scope) },
		"a card in a new browser":     func(scope string) object { return byCard(newTab(), scope) },
		"a card in the app's own browser": func(scope string) object {
			b := newTab().open(shop.authorizeURL(scope))
			forged := &http.Cookie{Name: declinedCookie + shop.ID, Value: strings.Join(claims, ".")}
			b.Jar.SetCookies(testkit.Must(url.Parse(b.url)), []*http.Cookie{forged})
			b.enter(aliceNumber, claims...)
			alice.approve()
			return shop.arrived(b.open(b.url))
		},
		"a prompt from before a refusal": func(scope string) object {
			started := shop.ask(aliceNumber, scope)
			old := alice.request()
			byPasskey(shop.authorizeURL(scope) + "&prompt=consent")
			c.turnedOn = nil
			if err := alice.Approve(t.Context(), old, phone.Choice{}); err != nil {
				expect(t, err, reason.ApprovalMismatch)
				has(t, shop.poll(started), "error", "access_denied")
				o.visitWithCard(alice) // Otherwise the denied request would count against the app for a day.
				return shop.claims(shop.signIn(alice, aliceNumber, scope))
			}
			return shop.claims(shop.poll(started))
		},
		"a passkey after the account page": func(string) object {
			claim := claims[c.random.IntN(len(claims))]
			o.visitWithCard(alice).submit("ask-again", "sector", shop.Sector, "declined", claim)
			c.declined[claim] = false
			return byPasskey(shop.authorizeURL(everyScope))
		},
		"CIBA with the phone's app": func(scope string) object {
			started := shop.ask(aliceNumber, scope)
			r := alice.request()
			boxes := map[string]bool{}
			for _, claim := range r.Approval.Claims {
				boxes[claim] = !slices.Contains(r.Declined, claim)
			}
			on, off := c.answer(boxes)
			testkit.Check(t, alice.Approve(t.Context(), r, phone.Choice{Declined: off, TurnedOn: on}))
			return shop.claims(shop.poll(started))
		},
		"CIBA with the SIM's prompt": func(scope string) object {
			systems.signsWith(alice.card)
			defer systems.answers(nil)
			started := shop.ask(aliceNumber, scope)
			o.prompter.prompts.running.Wait()
			return shop.claims(shop.poll(started))
		},
		"CIBA with a passkey": func(scope string) object {
			started := shop.ask(aliceNumber, scope)
			link := systems.only(callout.LoginRequest).URL
			b := newTab().open(link)
			_, off := c.answer(b.boxes())
			passkey.ceremony(b, link+"/passkey", object{"declined": off})
			return shop.claims(shop.poll(started))
		},
	}
	rounds := 10
	if testtier.Long() {
		rounds = 40
	}
	steps := slices.Repeat(slices.Sorted(maps.Keys(ways)), rounds)
	c.random.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	scopes := []string{"profile", "email", "phone", "profile email", "email phone", "profile email phone"}
	for _, way := range steps {
		scope := "openid " + scopes[c.random.IntN(len(scopes))]
		c.turnedOn = nil
		shop = sector[c.random.IntN(len(sector))]
		got := ways[way](scope)
		t.Logf("%s, for %s: declined %v", way, scope, c.declined)
		for _, claim := range claims {
			if c.declined[claim] && got[claim] != nil {
				t.Fatalf("the app has got %s, which the person has declined", claim)
			}
			if slices.Contains(c.turnedOn, claim) && got[claim] == nil {
				t.Fatalf("the app lacks %s, which the person has turned on", claim)
			}
		}
		o.prompter.prompts.running.Wait()
		systems.delivered()
		o.skip(pageLifetime) // The service limits a person's requests in this period.
	}
}

func TestRefusalOutlastsItsConsent(t *testing.T) {
	t.Parallel()
	o := company(t)
	_, erin := o.hire("E-1", map[string]any{"name": "Erin", "email": "erin@corp.example"})
	address := o.register(Registration{}).authorizeURL(everyScope)
	newTab().identify(t, address, erin).agree(t, erin, "email")
	o.skip(366 * day)
	newTab().identify(t, address, erin).lists(t, "name -email")
}

// A person who has only a SIM's prompt has no other place in which to change their mind.
func TestAccountPageUndoesARefusal(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	shop.signIn(alice, aliceNumber, "openid phone", "phone_number")
	b := newTab()
	signIn := func(scope, screen string, claims ...string) object {
		b.open(shop.authorizeURL(scope)+"&prompt=login").submit("start", "method", "phone", "phone", aliceNumber)
		b.lists(t, screen).enter(aliceNumber, claims...)
		alice.approve()
		return shop.arrived(b.open(b.url))
	}
	has(t, signIn("openid phone", "phone_number", "phone_number"), "phone_number", nil)
	signIn("openid email", "email", "email")
	has(t, signIn("openid phone", "-phone_number", "phone_number"), "phone_number", nil)
	b.open(shop.authorizeURL("openid phone"))
	has(t, shop.arrived(b), "phone_number", nil)

	page := o.visitWithCard(alice)
	page.shows(t, http.StatusOK, `name="declined" value="phone_number"`)
	page.submit("ask-again", "sector", shop.Sector, "declined", "phone_number")
	b.open(shop.authorizeURL("openid phone")).shows(t, http.StatusOK, `id="by-phone"`) // No consent covers it now.
	has(t, signIn("openid phone", "-phone_number", "phone_number"), "phone_number", aliceNumber)
	has(t, signIn("openid phone", "phone_number", "phone_number"), "phone_number", aliceNumber)
}

func TestOperatorTokenUndoesNoRefusal(t *testing.T) {
	t.Parallel()
	const scope = "openid number-verification:verify"
	o, alice, bank := setup(t)
	bank.signIn(alice, aliceNumber, scope, claimNumberCheck)
	o.connect(true).answers(says(callout.TokenAnswer{Result: callout.Valid, Phone: aliceNumber}))
	o.skip(person.DefaultCoolingOff + time.Minute)
	started := bank.post(cibaPath, "login_hint", tokenHint+"first", "scope", "openid")
	has(t, bank.claims(bank.poll(started)), "acr", ACRNetwork)
	started = bank.post(cibaPath, "login_hint", tokenHint+"second", "scope", scope)
	has(t, bank.poll(started), "error", "authorization_pending")
}

const readNumber = "openid number-verification:device-phone-number:read"

// tokenLogin starts a login with an operator token, and polls once.
func (a *app) tokenLogin(token string) object {
	return a.poll(a.post(cibaPath, "login_hint", tokenHint+token, "scope", readNumber))
}

func TestDeclinedNumberHasNoOtherName(t *testing.T) {
	t.Parallel()
	for claim, scope := range map[string]string{"phone_number": "openid phone", claimSIMNumber: readNumber} {
		w := newWorld(t)
		w.skip(-100 * time.Hour) // Access tokens expire by the real clock, so the cooling-off period lies in the past.
		o := w.operator("op-one")
		alice := o.enrol(aliceNumber, "Alice")
		w.skip(100 * time.Hour)
		bank := o.register(Registration{})
		o.connect(true).answers(says(callout.TokenAnswer{Result: callout.Valid, Phone: aliceNumber}))
		has(t, bank.camara(bank.tokenLogin("first"), numberPath, ""), "devicePhoneNumber", aliceNumber)
		earlier := bank.tokenLogin("second")
		bank.signIn(alice, aliceNumber, scope, claim)
		has(t, bank.camara(earlier, numberPath, ""), "code", "UNAUTHENTICATED")
		has(t, bank.claims(bank.signIn(alice, aliceNumber, "openid phone")), "phone_number", nil)
		has(t, bank.tokenLogin("third"), "error", "authorization_pending")
	}
}

func TestPortedPersonIsAskedAgain(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	one, two := w.operator("op-one"), w.operator("op-two")
	alice, bank := one.enrol(aliceNumber, "Alice"), two.register(Registration{})
	testkit.Must(two.PortIn(t.Context(), alice.porting(two, nil)))
	two.update(person.Change{Person: alice.did, Claims: map[string]any{"email": "alice@mail.example"}})
	two.connect(true).answers(says(callout.TokenAnswer{Result: callout.Valid, Phone: aliceNumber}))
	w.skip(person.DefaultCoolingOff + time.Minute)
	has(t, bank.tokenLogin("first"), "error", "authorization_pending")
	two.phoneWith(alice.did, alice.card).approve()
	has(t, bank.claims(bank.tokenLogin("second")), "acr", ACRNetwork)
}

func TestConsentsAreBoundedAndRefusalsStay(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	shop.signIn(alice, aliceNumber, "openid profile", "name")
	for i := range person.MaxConsents + 2 {
		o.skip(time.Second)
		shop.signIn(alice, aliceNumber, "openid dpv:A"+strings.Repeat("a", i))
	}
	if n := len(testkit.Must(o.cfg.Persons.Consents(t.Context(), alice.did, shop.ID))); n != person.MaxConsents {
		t.Errorf("a login reads %d consents", n)
	}
	has(t, shop.claims(shop.signIn(alice, aliceNumber, "openid profile")), "name", nil)
	other := o.register(Registration{RedirectURIs: []string{"https://other.example/cb"}})
	has(t, other.claims(other.signIn(alice, aliceNumber, "openid profile")), "name", "Alice")
}

func TestAppCannotOpenItsApprovalPage(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	o.endorsedPasskey(alice)
	systems := o.connect(true)
	known := shop.ask(aliceNumber, "openid phone").text("auth_req_id")
	for _, guess := range []string{known, known[:idLength]} {
		newTab().open(o.cfg.Issuer+approvalPath+guess).shows(t, http.StatusBadRequest, "login-not-pending")
	}
	newTab().open(systems.only(callout.LoginRequest).URL).shows(t, http.StatusOK, "phone_number")
}

func TestAccountPageOmitsARemovedApp(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	shop.signIn(alice, aliceNumber, "openid")
	testkit.Check(t, o.RemoveApp(t.Context(), shop.ID))
	o.visitWithCard(alice).shows(t, http.StatusOK, `id="no-apps"`)
}

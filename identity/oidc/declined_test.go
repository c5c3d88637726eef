package oidc

import (
	"maps"
	"math/rand/v2"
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

// TestNoLoginUndoesARefusal signs one person in to one app in random ways, with random scopes. The app must get no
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
		on, _ := c.answer(b.boxes())
		b.enter(aliceNumber, on...)
		alice.approve()
		return shop.arrived(b.open(b.url))
	}
	usual := newTab()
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
		got := ways[way](scope)
		t.Logf("%s, for %s: declined %v", way, scope, c.declined)
		for _, claim := range strings.Fields("name birthdate email phone_number") {
			if c.declined[claim] && got[claim] != nil {
				t.Fatalf("the app has got %s, which the person has declined", claim)
			}
			if slices.Contains(c.turnedOn, claim) && got[claim] == nil {
				t.Fatalf("the app lacks %s, which the person has turned on", claim)
			}
		}
		o.prompter.prompts.running.Wait()
		systems.delivered()
		o.skip(time.Minute) // The service limits a person's approvals in ten minutes.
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
func TestBrowserLearnsWhatWasDeclinedElsewhere(t *testing.T) {
	t.Parallel()
	_, alice, shop := setup(t)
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

package oidc

import (
	"testing"

	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/reason"
)

func (o *operator) updateApp(a *app, u Update) {
	u.ID = a.ID
	testkit.Must(o.UpdateApp(o.t.Context(), u))
}

func (a *app) expectDead(tokens object) {
	a.t.Helper()
	has(a.t, a.refresh(tokens), "error", "invalid_grant")
	has(a.t, a.userinfo(tokens), "error", "invalid_token")
}

// An ending is a login with offline access, at an app that takes notices.
type ending struct {
	o, home *operator
	visitor
	tokens object
}

// Each cause goes away again before the app uses a token.
func everyonesEndings() map[string]func(ending) {
	return map[string]func(ending){
		"a suspension": func(e ending) {
			expect(e.t, e.home.cfg.Persons.Suspend(e.t.Context(), e.who.did), reason.Accepted)
			expect(e.t, e.home.cfg.Persons.Resume(e.t.Context(), e.who.did), reason.Accepted)
		},
		"a removed key": func(e ending) {
			persons, card := e.home.cfg.Persons, testkit.Must(person.ProvePossession(e.who.card, aliceNumber))
			testkit.Must(persons.RemoveKey(e.t.Context(), e.who.did, card.Key().ID()))
			testkit.Must(persons.AddKey(e.t.Context(), e.who.did, person.NewKey{Card: &card}))
		},
		"a withdrawn consent":     func(e ending) { e.home.withdraw(e.who) },
		"a lost device":           func(e ending) { e.home.visitWithCard(e.who).submit("lost") },
		"a revoked refresh token": func(e ending) { e.post("/revoke", "token", e.tokens.text("refresh_token")) },
		"a revoked access token":  func(e ending) { e.post("/revoke", "token", e.tokens.text("access_token")) },
		"a replayed code":         func(e ending) { e.visitor.tokens() },
		"a changed admission": func(e ending) {
			e.o.updateApp(e.app, Update{Group: new("admins")})
			e.o.updateApp(e.app, Update{Group: new("")})
		},
		"a changed list of operators or groups": func(e ending) {
			if e.o != e.home {
				e.o.updateApp(e.app, Update{Operators: &[]string{"op-one"}})
				e.o.updateApp(e.app, Update{Operators: &[]string{}})
				return
			}
			e.o.update(person.Change{Person: e.who.did, AddGroups: []string{"staff"}})
			e.o.updateApp(e.app, Update{Group: new("staff")})
			e.claims(e.refresh(e.tokens))
			e.o.update(person.Change{Person: e.who.did, RemoveGroups: []string{"staff"}})
			e.o.update(person.Change{Person: e.who.did, AddGroups: []string{"staff"}})
		},
	}
}

func testEndings(t *testing.T, o, home *operator, v visitor) {
	for name, end := range everyonesEndings() {
		t.Log(name)
		shop := o.listener()
		e := ending{o: o, home: home, visitor: v.inNewBrowser().at(shop.app)}
		e.tokens = e.login("scope", "openid offline_access")
		end(e)
		notify(home, o)
		shop.heard(e.tokens)
		shop.expectDead(e.tokens)
		notify(home, o)
		shop.heard()
	}
}

func TestEveryEndNotifiesAndLasts(t *testing.T) {
	t.Parallel()
	forBoth(t, testEndings)
}

func TestEveryEndOnPostgreSQL(t *testing.T) {
	testtier.Soak(t)
	o := newWorld(t).operatorOn("op-one", storetest.Postgres(t))
	testEndings(t, o, o, visitor{t: t, who: o.enrol(aliceNumber, "Alice"), number: aliceNumber})
}

func TestEndSparesOtherLogins(t *testing.T) {
	t.Parallel()
	forBoth(t, func(t *testing.T, o, home *operator, v visitor) {
		shop, bank := o.listener(), o.listener()
		kept, ended := v.at(bank.app).login(), v.at(shop.app).login()
		consent := testkit.Must(home.cfg.Persons.Consents(t.Context(), v.who.did, shop.ID))[0].Consent
		expect(t, home.cfg.Persons.WithdrawConsent(t.Context(), v.who.did, consent.ID), reason.Accepted)
		home.update(person.Change{Person: v.who.did, AddGroups: []string{"staff"}})
		home.update(person.Change{Person: v.who.did, RemoveGroups: []string{"staff"}})
		o.updateApp(bank.app, Update{CIBA: new(false)})
		notify(home, o)
		shop.heard(ended)
		bank.heard()
		bank.claims(bank.refresh(kept))

		t.Log("a logout reaches the home operator, although the browser's last login has ended there")
		v.logout("id_token_hint", kept.text("id_token"))
		if home.count(`oidc_sessions WHERE did IS NOT NULL`) != "0" {
			t.Error("the browser is still signed in at home")
		}
	})
}

func TestLoginWithoutABrowserHasItsOwnNotice(t *testing.T) {
	t.Parallel()
	o, alice, _ := setup(t)
	bank := o.listener()
	first, second := bank.signIn(alice, aliceNumber, "openid"), bank.signIn(alice, aliceNumber, "openid")
	if sid := bank.claims(first).text("sid"); sid == "" || sid == bank.claims(second)["sid"] {
		t.Fatalf("both logins have the sid %q", sid)
	}
	bank.post("/revoke", "token", first.text("refresh_token"))
	notify(o)
	bank.heard(first)
	bank.claims(bank.refresh(second))

	o.updateApp(bank.app, Update{CIBA: new(false)})
	o.updateApp(bank.app, Update{CIBA: new(true)})
	notify(o)
	bank.heard(second)
	bank.expectDead(second)
}

func TestLoginEndsAtItsNextUseIfTheNoticeIsLost(t *testing.T) {
	t.Parallel()
	one, two, bob, _ := setupTwo(t)
	shop := one.listener()
	tokens := visitor{shop.app, newTab(), t, bob, bobNumber, "op-two"}.login()
	two.withdraw(bob)
	shop.expectDead(tokens)
	notify(one)
	shop.heard(tokens)
}

func TestOnlyTheAppCanReplayItsCode(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	for _, v := range []visitor{
		{shop, newTab(), t, alice, aliceNumber, ""}, o.public(t, alice, apps.Browser, "https://shop.example/cb"),
	} {
		strangers := func() {
			has(t, v.tokens(), "error", "invalid_grant")
			has(t, v.tokens("code_verifier", verifier+"x"), "error", "invalid_grant")
			if v.Secret != "" {
				thief := *v.app.Client
				thief.Secret = "wrong"
				has(t, v.at(&app{&thief, t}).tokens("code_verifier", verifier), "error", "invalid_client")
			}
		}
		v.open(v.address(withPKCE...))
		v.approve()
		strangers()
		tokens := v.tokens("code_verifier", verifier)
		strangers()
		has(t, v.userinfo(tokens), "sub", v.claims(tokens)["sub"])
		has(t, v.tokens("code_verifier", verifier), "error", "invalid_grant")
		has(t, v.userinfo(tokens), "error", "invalid_token")
	}
}

func TestRemovedAppHearsThatItsLoginsHaveEnded(t *testing.T) {
	t.Parallel()
	forBoth(t, func(t *testing.T, o, _ *operator, v visitor) {
		bank := o.listener()
		kept := v.at(bank.app).login()
		for _, interrupted := range []bool{false, true} {
			before := o.count("oidc_clients")
			shop := o.listener()
			tokens := v.inNewBrowser().at(shop.app).login("scope", "openid offline_access")
			if interrupted {
				testkit.Check(t, apps.Remove(t.Context(), o.cfg.Ledger, shop.ID))
				testkit.Check(t, o.registrar.finishRemovals(t.Context()))
			} else {
				testkit.Check(t, o.RemoveApp(t.Context(), shop.ID))
			}
			has(t, shop.refresh(tokens), "error", "invalid_client")
			notify(o)
			shop.heard(tokens)
			testkit.Check(t, o.registrar.finishRemovals(t.Context()))
			if after := o.count("oidc_clients"); after != before {
				t.Errorf("the database has %s apps, want %s", after, before)
			}
		}
		bank.heard()
		bank.claims(bank.refresh(kept))
	})
}

func TestLoginsEndWithTheExemption(t *testing.T) {
	t.Parallel()
	w, _ := newStrictWorld(t)
	o := w.operator("op-one")
	alice := o.enrol(aliceNumber, "Alice")
	wiki, mail := o.listener(), o.listener()
	o.updateApp(wiki.app, Update{Exempt: new(true)})
	o.updateApp(mail.app, Update{Exempt: new(true)})
	v := visitor{wiki.app, newTab(), t, alice, aliceNumber, ""}
	ended := []object{v.login("scope", "openid offline_access"), wiki.signIn(alice, aliceNumber, "openid")}
	kept := v.at(mail.app).login()

	o.updateApp(wiki.app, Update{Exempt: new(false)})
	notify(o)
	wiki.heard(ended...)
	o.updateApp(wiki.app, Update{Exempt: new(true)})
	for _, tokens := range ended {
		wiki.expectDead(tokens)
	}
	mail.claims(mail.refresh(kept))
}

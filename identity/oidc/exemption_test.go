package oidc

import (
	"testing"

	"github.com/quorate-pki/quorate/identity/apps/site"
	"github.com/quorate-pki/quorate/internal/testkit"
)

// exemptApp returns an exempt app whose site serves no file.
func exemptApp(t *testing.T) (*operator, *internet, *app) {
	w, web := newStrictWorld(t)
	o := w.operator("op-one")
	r := at("wiki.example.com")
	r.Exempt, r.SIMSwap = true, true
	return o, web, o.register(r)
}

func TestExemptionRemovedDuringACheck(t *testing.T) {
	t.Parallel()
	o, web, wiki := exemptApp(t)
	web.responses.Store(wiki.Publish[0].URL, func() {
		web.responses.Clear()
		o.removeExemptionAndCrash(wiki)
	})
	o.expectProof(wiki, false, "404")
}

// removeExemptionAndCrash takes only the first step of an update, which stores the change.
func (o *operator) removeExemptionAndCrash(a *app) {
	u := Update{Exempt: new(false)}
	testkit.Must(o.registrar.changeClient(o.t.Context(), a.ID, u.apply))
}

func TestExemptionEndsWithOneWrite(t *testing.T) {
	t.Parallel()
	o, web, wiki := exemptApp(t)
	o.restart() // Another instance now answers the app.
	alice := o.enrol(aliceNumber, "Alice")
	o.enrol(bobNumber, "Bob")
	tokens := wiki.signIn(alice, aliceNumber, "openid")
	waiting := wiki.ask(aliceNumber, "openid")

	o.removeExemptionAndCrash(wiki)
	has(t, wiki.ask(bobNumber, "openid"), "auth_req_id", nil)

	web.publish(wiki.Publish...)
	o.expectProof(wiki, true, "")
	wiki.expectDead(tokens)
	alice.approve()
	has(t, wiki.poll(waiting), "error", "invalid_grant")

	t.Log("new logins work, and a repeated update leaves them alone")
	tokens = wiki.signIn(alice, aliceNumber, "openid")
	o.updateApp(wiki, Update{Exempt: new(false)})
	wiki.claims(wiki.refresh(tokens))
	has(t, wiki.post("/token", "grant_type", "client_credentials", "scope", "sim-swap"), "error", nil)
}

func TestExemptionKeepsWhatTheSiteSaid(t *testing.T) {
	t.Parallel()
	o, web, wiki := exemptApp(t)
	shop := o.proved(web, at("shop.example.com"))
	tokens := shop.signIn(o.enrol(aliceNumber, "Alice"), aliceNumber, "openid")
	web.responses.Store(wiki.Publish[0].URL, site.File{Apps: []site.Entry{}})
	o.expectProof(wiki, false, "does not list")
	web.responses.Clear()

	o.updateApp(shop, Update{Exempt: new(false)})
	shop.claims(shop.refresh(tokens))
	o.updateApp(wiki, Update{Exempt: new(false)})
	o.updateApp(wiki, Update{Exempt: new(true)})
	o.expectProof(wiki, false, "404")

	o.updateApp(shop, Update{Exempt: new(true)})
	if list := o.sites.Expiries(t.Context()); len(list) > 0 {
		t.Errorf("an exempt app's old proof can raise an alert: %+v", list)
	}
}

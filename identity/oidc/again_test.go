package oidc

import (
	"net/http"
	"regexp"
	"strings"
	"testing"
)

var againButton = regexp.MustCompile(`id="again" href="([^"]+)"`)

// startAgain follows the offer of an ended login.
func (b *tab) startAgain(t *testing.T) *tab {
	t.Helper()
	b.shows(t, http.StatusBadRequest, "Start again")
	return b.follow(t, object{"next": againButton.FindStringSubmatch(b.body)[1]})
}

func TestEndedLoginStartsAgain(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	for name, expire := range map[string]func(*tab){
		"on the first page": func(b *tab) { o.skip(pageLifetime); b.enter(aliceNumber) },
		"while waiting":     func(b *tab) { b.enter(aliceNumber); o.skip(pageLifetime); b.open(b.url) },
		"after approving": func(b *tab) {
			b.enter(aliceNumber)
			alice.approve()
			o.skip(answerLifetime)
			b.open(b.url)
		},
	} {
		t.Log(name)
		b := newTab().open(shop.authorizeURL("openid"))
		expire(b)
		newTab().open(b.url+"/again").shows(t, http.StatusForbidden, "wrong-browser")
		if b.startAgain(t).result("code") != "" {
			t.Fatal("the new login needs no approval")
		}
		b.enter(aliceNumber)
		alice.approve()
		has(t, shop.claims(shop.redeem(b.result("code"))), "nonce", "n")
		has(t, object{"state": b.next.Query().Get("state")}, "state", "s")
	}

	b := newTab().open(o.cfg.Issuer + accountPath)
	o.skip(pageLifetime)
	b.open(b.url).startAgain(t).shows(t, http.StatusOK, "Sign in to your account")
}

func TestVisitorStartsAgainAtTheAppsOperator(t *testing.T) {
	t.Parallel()
	one, _, shop := setup(t)
	bob := one.operator("op-two").enrol(bobNumber, "Bob")
	b := newTab().open(shop.authorizeURL("openid"))
	b.open(b.url + "/via/op-two")
	one.skip(pageLifetime)
	if b.enter(bobNumber).startAgain(t); !strings.HasPrefix(b.url, one.cfg.Issuer+"/login/") {
		t.Fatalf("the browser is at %s", b.url)
	}
	b.open(b.url + "/via/op-two").enter(bobNumber)
	bob.approve()
	has(t, shop.claims(shop.redeem(b.result("code"))), "home_operator", "op-two")
}

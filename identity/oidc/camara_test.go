package oidc

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

const (
	verifyPath = "/number-verification/v2/verify"
	numberPath = "/number-verification/v2/device-phone-number"
	swapPath   = "/sim-swap/v2/check"
)

// camara calls a CAMARA operation. A request without a body is a GET.
func (a *app) camara(tokens object, path, body string) object {
	method := http.MethodPost
	if body == "" {
		method = http.MethodGet
	}
	req := testkit.Must(http.NewRequest(method, a.Issuer+path, strings.NewReader(body)))
	req.Header.Set("Authorization", "Bearer "+tokens.text("access_token"))
	return decode(http.DefaultClient.Do(req))
}

func aboutNumber(number string) string { return `{"phoneNumber":"` + number + `"}` }

func TestNumberVerification(t *testing.T) {
	t.Parallel()
	one := newWorld(t).operator("op-one")
	alice, shop := one.enrol(aliceNumber, "Alice"), one.register(Registration{IDTokenAlg: "ES256"})
	const scope = "openid dpv:FraudPreventionAndDetection number-verification:verify"

	tokens := shop.signIn(alice, aliceNumber, scope)
	has(t, tokens, "expires_in", 300.0, "refresh_token", nil)
	has(t, shop.userinfo(tokens), "phone_number", nil, "sub", shop.claims(tokens)["sub"])
	has(t, shop.camara(tokens, numberPath, ""), "code", "PERMISSION_DENIED")
	has(t, shop.camara(object{"access_token": tokens["id_token"]}, verifyPath, aboutNumber(aliceNumber)), "code",
		"UNAUTHENTICATED")
	has(t, shop.camara(tokens, verifyPath, aboutNumber(bobNumber)), "devicePhoneNumberVerified", false)
	has(t, shop.camara(tokens, verifyPath, aboutNumber(aliceNumber)), "code", "UNAUTHENTICATED")

	has(t, shop.camara(shop.signIn(alice, aliceNumber, scope), verifyPath, aboutNumber(aliceNumber)),
		"devicePhoneNumberVerified", true)

	tokens = shop.signIn(alice, aliceNumber, scope)
	one.skip(301 * time.Second)
	has(t, shop.camara(tokens, verifyPath, aboutNumber(aliceNumber)), "code", "UNAUTHENTICATED")

	declined := shop.signIn(alice, aliceNumber, scope, claimNumberCheck)
	has(t, shop.camara(declined, verifyPath, aboutNumber(aliceNumber)), "code", "PERMISSION_DENIED")
}

func TestSIMSwap(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.skip(-100 * time.Hour)
	one := w.operator("op-one")
	alice := one.enrol(aliceNumber, "Alice")
	w.skip(100 * time.Hour)
	shop, bank := one.register(Registration{}), one.register(Registration{SIMSwap: true})
	credentials := func(a *app, scope string) object {
		return a.post("/token", "grant_type", "client_credentials", "scope", scope)
	}
	has(t, credentials(shop, "sim-swap"), "error", "unauthorized_client")
	for _, scope := range []string{"", "sim-swap phone", "number-verification:verify"} {
		has(t, credentials(bank, scope), "error", "invalid_scope")
	}

	two := credentials(bank, "dpv:FraudPreventionAndDetection sim-swap:check")
	three := shop.signIn(alice, aliceNumber, "openid sim-swap sim-swap:check")
	swapped := func(want bool) {
		t.Helper()
		has(t, bank.camara(two, swapPath, `{"maxAge":99,"phoneNumber":"`+aliceNumber+`"}`), "swapped", want)
		has(t, shop.camara(three, swapPath, `{"maxAge":99}`), "swapped", want)
	}
	swapped(false)
	card := testkit.Must(person.ProvePossession(newCard(), aliceNumber))
	testkit.Must(one.cfg.Persons.AddKey(t.Context(), alice.did, person.NewKey{Card: &card}))
	swapped(true)
	testkit.Must(one.cfg.Persons.RemoveKey(t.Context(), alice.did, card.Key().ID()))
	swapped(true)

	has(t, bank.camara(two, swapPath, aboutNumber(bobNumber)), "code", "IDENTIFIER_NOT_FOUND")
	has(t, bank.userinfo(two), "error", "invalid_token")
	bank.post("/revoke", "token", two.text("access_token"))
	has(t, bank.camara(two, swapPath, aboutNumber(aliceNumber)), "code", "UNAUTHENTICATED")
	one.withdraw(alice)
	has(t, shop.camara(three, swapPath, `{}`), "code", "UNAUTHENTICATED")
}

func TestCAMARAAcrossOperators(t *testing.T) {
	t.Parallel()
	one, two, bob, shop := setupTwo(t)
	signIn := func(claims ...string) object {
		b := shop.atHome(newTab(), "openid number-verification:device-phone-number:read sim-swap").enter(bobNumber,
			claims...)
		bob.approve()
		return shop.redeem(b.result("code"))
	}
	tokens := signIn(claimSIMNumber, claimSIMChange)
	has(t, shop.camara(tokens, numberPath, ""), "devicePhoneNumber", bobNumber)
	has(t, shop.camara(tokens, swapPath, `{}`), "swapped", true)

	tokens = signIn(claimSIMChange)
	s := testkit.Must(one.sessions.named(t.Context(), tokens.text("refresh_token")))
	if line := testkit.Must(one.releaser.releaseFromHome(t.Context(), s, false)).Line; line.Phone != "" {
		t.Errorf("op-one learns a number that Bob did not release: %+v", line)
	}
	expect(t, two.cfg.Persons.Suspend(t.Context(), bob.did), reason.Accepted)
	has(t, shop.camara(tokens, swapPath, `{}`), "code", "UNAUTHENTICATED")
}

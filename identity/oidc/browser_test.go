//go:build e2e

package oidc

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/webauthn"
	"github.com/chromedp/chromedp"

	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/browsertest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

// A chromium is one tab of the size of a phone, with a virtual authenticator.
type chromium struct {
	t             *testing.T
	ctx           context.Context
	authenticator webauthn.AuthenticatorID
}

func startChromium(t *testing.T) *chromium {
	ctx := browsertest.Start(t)
	c := &chromium{t: t, ctx: ctx}
	run(c, chromedp.EmulateViewport(360, 720, chromedp.EmulateMobile))
	c.authenticator = browsertest.AddAuthenticator(t, ctx)
	return c
}

func (c *chromium) forgetPasskeys() {
	testkit.Must(chromedp.Call(c.ctx, webauthn.ClearCredentials,
		webauthn.ClearCredentialsParams{AuthenticatorID: c.authenticator}))
}

func run[T any](c *chromium, action chromedp.Action[T]) T {
	c.t.Helper()
	return browsertest.Run(c.t, c.ctx, action)
}

// read waits until a loaded page has an element, and returns a property of it. It outlasts navigations.
func (c *chromium) read(selector, property string) string {
	c.t.Helper()
	script := fmt.Sprintf(`document.readyState == "complete" ? [...document.querySelectorAll(%q)].map(e => e.%s) : []`,
		selector, property)
	retry := time.NewTicker(20 * time.Millisecond)
	defer retry.Stop()
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); <-retry.C {
		if found, _ := chromedp.Run(c.ctx, chromedp.Evaluate[[]string](script)); len(found) > 0 {
			return found[0]
		}
	}
	c.t.Fatalf("there is no %s in: %s",
		selector, run(c, chromedp.Evaluate[string](`location.href + "\n" + document.body.innerText`)))
	return ""
}

func (c *chromium) click(selector string) {
	c.t.Helper()
	c.read(selector, "id")
	run(c, chromedp.Evaluate[bool](fmt.Sprintf(`setTimeout(e => e.click(), 0, document.querySelector(%q)), true`,
		selector)))
}

// enter types a number and submits it.
func (c *chromium) enter(number string) {
	c.t.Helper()
	c.read("#phone", fmt.Sprintf("value = %q", number))
	c.click("#by-phone")
}

// look waits for an element and checks that the page is styled, fits the screen and has a text. Run the test with
// -artifacts to keep the screenshots.
func (c *chromium) look(name, selector, text string) {
	c.t.Helper()
	c.read(selector, "id")
	if got := c.read("body", "innerText"); !strings.Contains(got, text) || strings.Contains(got, "%!") {
		c.t.Errorf("%s: want %q in:\n%s", name, text, got)
	}
	if !run(c,
		chromedp.Evaluate[bool](
			`document.documentElement.scrollWidth <= 360 && document.styleSheets[0].cssRules.length > 0 &&
		[...document.images].every(image => image.naturalWidth > 0)`)) {
		c.t.Errorf("%s is too wide, or lacks its style or an image", name)
	}
	expect(c.t, os.WriteFile(filepath.Join(c.t.ArtifactDir(), name+".png"), run(c, chromedp.FullScreenshot(100)),
		0o644), reason.Accepted)
}

// approve types the page's matching code on a phone.
func (c *chromium) approve(s *subscriber) {
	c.t.Helper()
	code := c.read("#code", "innerText")
	expect(c.t, s.Approve(c.ctx, s.request(), phone.Choice{Code: code}), reason.Accepted)
}

func TestPagesInChromium(t *testing.T) {
	c := startChromium(t)
	callback := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `<html><p id="result">%s%s</p>`, r.FormValue("code"), r.FormValue("error"))
	}))
	defer callback.Close()
	w := newWorld(t)
	one, two := w.operator("op-one"), w.operator("op-two")
	alice, bob := one.enrol(aliceNumber, "Alice"), two.enrol(bobNumber, "Bob")
	shop := one.register(Registration{RedirectURIs: []string{callback.URL + "/cb"},
		PostLogoutRedirectURIs: []string{callback.URL + "/?error=out"}})
	open := func(address string) { run(c, chromedp.Navigate(address)) }
	finish := func() object { return shop.redeem(c.read("#result", "innerText")) }

	t.Log("by phone number, declining two claims")
	open(shop.authorizeURL("openid phone profile login_proof dpv:FraudPreventionAndDetection"))
	c.look("en-1-sign-in", "#phone", "Demo shop")
	c.enter("138")
	c.look("en-2-bad-number", "#problem", "country code")
	c.enter(aliceNumber)
	c.read("[value=phone_number]", "checked = ''")
	c.read("[value=login_proof]", "checked = ''")
	c.look("en-3-consent", "#consent", "same person")
	c.click("#consent")
	c.look("en-4-code", "#code", "Check your phone")
	c.approve(alice)
	tokens := finish()
	sub := shop.claims(tokens)["sub"]
	has(t, shop.claims(tokens), "name", "Alice", "phone_number", nil, "login_proof", nil)

	t.Log("the account page, by QR code; adding a passkey")
	open(one.cfg.Issuer)
	c.click("#by-qr")
	c.look("en-5-qr", "#qr", "Scan")
	expect(t, alice.Approve(c.ctx, testkit.Must(alice.Scan(c.ctx, c.read("#qr", "href"))), phone.Choice{}),
		reason.Accepted)
	c.click("#add-passkey")
	c.look("en-6-new-passkey", "#code", "new passkey")
	c.approve(alice)
	c.look("en-7-account", "#account", "Passkey")

	t.Log("by passkey, in Chinese; what was declined stays declined")
	open(shop.authorizeURL("openid phone profile login_proof offline_access"))
	c.click("footer a")
	c.look("zh-1-sign-in", "html:lang(zh) #phone", "手机号码")
	c.click("#by-passkey")
	c.look("zh-2-consent", "#consent", "出生日期")
	c.click("#consent")
	has(t, shop.claims(finish()), "sub", sub, "acr", ACRPasskey, "name", "Alice", "phone_number", nil)

	t.Log("a passkey also counts for a consent that was given elsewhere")
	bank := one.register(Registration{RedirectURIs: shop.RedirectURIs})
	bank.signIn(alice, aliceNumber, "openid")
	open(bank.authorizeURL("openid") + "&" + form("prompt", "none", "claims", demandPasskey).Encode())
	has(t, bank.claims(bank.redeem(c.read("#result", "innerText"))), "acr", ACRPasskey)
	consent := testkit.Must(one.cfg.Persons.Consents(c.ctx, alice.did, bank.ID))[0].Consent
	expect(t, one.cfg.Persons.WithdrawConsent(c.ctx, alice.did, consent.ID), reason.Accepted)

	t.Log("withdrawing consent and removing the passkey")
	open(one.cfg.Issuer + accountPath)
	c.look("zh-4-account", "#account", "撤回授权")
	c.click("[name=app]")
	c.read("#no-apps", "id")
	has(t, shop.userinfo(tokens), "error", "invalid_token")
	run(c, chromedp.Evaluate[bool](`window.confirm = () => true, true`))
	c.click("[name=remove]")
	c.read("#removal", "id") // A card signed in to this visit, so the removal has to wait.
	testkit.Must(one.cfg.Persons.RemoveKey(c.ctx, alice.did, one.keysOfPerson(alice.did)[1].ID()))
	c.click("#sign-out")
	c.click("#by-passkey")
	c.look("zh-5-removed-passkey", "#problem:not([hidden])", "未成功")

	t.Log("at another operator, and cancelling")
	open(shop.authorizeURL("openid"))
	c.click(".chip")
	c.read("main:not(:has(.chip)) #phone", "id")
	c.enter(bobNumber)
	c.look("zh-6-other-operator", "#code", "Operator Two")
	c.approve(bob)
	has(t, shop.claims(finish()), "acr", ACRCard)

	t.Log("again without an approval, by form_post; signing out of both operators")
	open(shop.authorizeURL("openid") + "&response_mode=form_post")
	has(t, shop.claims(finish()), "acr", ACRCard)
	open(one.cfg.Issuer + logoutPath + "?" +
		form("client_id", shop.ID, "post_logout_redirect_uri", callback.URL+"/?error=out").Encode())
	c.look("zh-6-logout", "#logout", "退出登录")
	c.click("#logout")
	c.read("#result", "id")
	open(shop.authorizeURL("openid"))
	c.click("#cancel")
	if got := c.read("#result", "innerText"); got != "access_denied" {
		t.Errorf("after cancelling, the app gets %q", got)
	}

	t.Log("without a card, through the operator's link")
	carol := testkit.Must(one.cfg.Persons.Enrol(t.Context(), person.Enrolment{
		Phone: "+8613800000003", NoCard: true,
	}))[0]
	link := testkit.Must(one.NewPasskeyLink(t.Context(), carol.DID))
	c.forgetPasskeys()
	open(link.URL)
	c.look("zh-7-link", "#create-passkey", "创建通行密钥")
	c.click("#create-passkey")
	c.look("zh-8-link-used", "a.button", "已创建")
	open(link.URL)
	c.click("#create-passkey")
	c.read("#problem:not([hidden])", "id")
	has(t, shop.ask("+8613800000003", "openid"), "error", "unknown_user_id")
	usePasskey := func(address string) {
		open(address)
		c.click("#by-passkey")
	}
	usePasskey(shop.authorizeURL("openid"))
	has(t, shop.claims(finish()), "acr", ACRPasskey)

	t.Log("a second link is a recovery")
	testkit.Must(one.cfg.Persons.RemoveKey(c.ctx, carol.DID, one.keysOfPerson(carol.DID)[0].ID()))
	c.forgetPasskeys()
	open(testkit.Must(one.NewPasskeyLink(t.Context(), carol.DID)).URL)
	c.click("#create-passkey")
	c.look("zh-9-link-limited", "a.button", "最初几天")
	usePasskey(shop.authorizeURL("openid"))
	has(t, shop.claims(finish()), "acr", ACRCoolingOff)
	usePasskey(one.cfg.Issuer)
	c.click("[name=app]")
	c.read("main:not(:has(#add-passkey)) #no-apps", "id")
	w.skip(person.DefaultCoolingOff)
	usePasskey(shop.authorizeURL("openid"))
	has(t, shop.claims(finish()), "acr", ACRPasskey)
}

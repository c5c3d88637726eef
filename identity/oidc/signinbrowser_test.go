//go:build e2e

package oidc

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/quorate-pki/quorate/identity/callout"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/browsertest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestFirstSignInInChromium follows a new subscriber in each language, and checks the live pages with axe-core.
func TestFirstSignInInChromium(t *testing.T) {
	t.Parallel()
	c, w := startChromium(t), newWorld(t)
	callback := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `<html><p id="result">%s</p>`, r.FormValue("code"))
	}))
	defer callback.Close()
	o := w.operator("op-one").connect(false)
	w.operator("op-two")
	shop := o.register(Registration{RedirectURIs: []string{callback.URL + "/cb"}})
	open := func(address string) { run(c, chromedp.Navigate(address)) }
	finish := func() object { return shop.claims(shop.redeem(c.read("#result", "innerText"))) }

	for i, language := range []string{"en", "zh"} {
		number := fmt.Sprint("+861380000003", i)
		look := func(name, selector, en, zh string) {
			t.Helper()
			c.look(language+"-"+name, selector, []string{en, zh}[i])
			if findings := browsertest.Audit(t, c.ctx); findings != "" {
				t.Errorf("%s, %s: %s", name, language, findings)
			}
		}
		signIn := func(scope string) { open(shop.authorizeURL(scope) + "&prompt=login&ui_locales=" + language) }
		o.imported(number, oldSIM)
		c.forgetPasskeys()

		t.Log("the QR code leads to a login of its own, which creates the passkey")
		signIn("openid")
		look("1-methods", "#terms", "Operator Two", "365 天")
		computer := c.read("#setup", "baseURI")
		c.click("#setup")
		look("2-setup", "#setup-qr", "Operator One", "扫描此二维码")
		c.click("#setup-qr")
		c.read("main:not(:has(.app)) #phone", fmt.Sprintf("value = %q", number))
		c.click("#by-link")
		c.read("#asked", "id")
		open(o.only(callout.OnboardingLink).URL)
		c.click("#create-passkey")
		c.read("#ready", "id")
		o.only(callout.KeyAdded)

		t.Log("the first login has expired meanwhile; it starts again, and one press is enough")
		w.skip(pageLifetime)
		open(computer)
		look("3-ended", "#again", "Start again", "重新开始")
		c.click("#again")
		c.click("#by-passkey")
		has(t, finish(), "acr", ACRPasskey, "nonce", "n")

		t.Log("a purpose and offline access are shown although the app asks for no claim")
		signIn("openid offline_access dpv:Marketing")
		c.click("#by-passkey")
		look("4-terms", "#purpose ~ #offline ~ #terms", "marketing", "市场营销")
		c.click("#consent")
		has(t, finish(), "acr", ACRPasskey)

		t.Log("the button remains after a failure, until the request expires")
		c.forgetPasskeys()
		signIn("openid")
		c.click("#by-passkey")
		look("5-failed", "#problem:not([hidden])", "did not work", "未成功")
		w.skip(answerLifetime)
		c.click("#use-passkey")
		look("6-expired", "#restart.primary", "Start again", "重新开始")
		c.click("#restart")
		c.read("#by-passkey", "id")
	}
}

// TestCompanyInChromium follows a new employee in each language. Run it with -artifacts to keep the screenshots.
func TestCompanyInChromium(t *testing.T) {
	testtier.Soak(t)
	c, o := startChromium(t), company(t)
	callback := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `<html><p id="result">%s</p>`, r.FormValue("code"))
	}))
	defer callback.Close()
	o.operator("op-two")
	wiki := o.register(Registration{Name: "Wiki", RedirectURIs: []string{callback.URL + "/cb"}})
	open := func(address string) { run(c, chromedp.Navigate(address)) }
	finish := func() object { return wiki.claims(wiki.redeem(c.read("#result", "innerText"))) }

	for i, language := range []string{"en", "zh"} {
		look := func(name, selector, en, zh string) { c.look(language+"-"+name, selector, []string{en, zh}[i]) }
		signIn := func() { open(wiki.authorizeURL(everyScope) + "&prompt=login&ui_locales=" + language) }
		enrolment := person.Enrolment{ID: language, Claims: map[string]any{"name": "Erin", "email": "e@corp.example"}}
		did := testkit.Must(o.cfg.Persons.Enrol(t.Context(), enrolment))[0].DID
		c.forgetPasskeys()
		open(o.cfg.Issuer + "/account/lost?lang=" + language)
		look("0-lost", "#contact", "Lost a device?", "设备丢失")
		open(testkit.Must(o.NewPasskeyLink(t.Context(), did)).URL)
		look("1-link", "#create-passkey", "your own account", "本人的账户")
		c.click("#create-passkey")
		look("2-ready", "a.button", "ready", "已创建")

		signIn()
		look("3-sign-in", "#by-passkey", "Sign in with your Example Corp account", "使用 Example Corp 账户登录")
		c.click("#by-passkey")
		c.read("[value=email]", "checked = ''")
		look("4-consent", "#consent", "Email address", "电子邮箱")
		c.click("#consent")
		has(t, finish(), "acr", ACRPasskey, "name", "Erin", "email", nil)

		t.Log("the second login has no consent screen")
		signIn()
		c.click("#by-passkey")
		has(t, finish(), "name", "Erin", "email", nil)

		open(o.cfg.Issuer + accountPath)
		c.click("#by-passkey")
		look("5-account", "#add-passkey", "Lost a device?", "设备丢失")
		c.click("#add-wallet")
		look("6-offer", "#offer", "your details", "等资料")
		open(o.cfg.Issuer + "/account/lost")
		look("7-lost", "#secure", "remove the device", "移除该设备")

		testkit.Check(t, o.cfg.Persons.Suspend(t.Context(), did))
		signIn()
		c.click("#by-passkey")
		look("8-suspended", "#suspended:not([hidden])", "Ask Example Corp", "请联系 Example Corp")
	}
}

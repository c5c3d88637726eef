//go:build e2e

package oidc

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/quorate-pki/quorate/identity/callout"
	"github.com/quorate-pki/quorate/internal/browsertest"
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

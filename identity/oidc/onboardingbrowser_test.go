//go:build e2e

package oidc

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/quorate-pki/quorate/identity/callout"
	"github.com/quorate-pki/quorate/internal/testtier"
)

func TestOnboardingInChromium(t *testing.T) {
	testtier.Soak(t)
	c := startChromium(t)
	o, _, bank := setup(t)
	s := o.connect(false)
	open := func(address string) { run(c, chromedp.Navigate(address)) }
	for i, language := range []string{"en", "zh"} {
		national := fmt.Sprint("1380000002", i)
		look := func(name, selector, en, zh string) { c.look(language+"-"+name, selector, []string{en, zh}[i]) }
		o.imported("+86"+national, oldSIM)
		c.forgetPasskeys()
		open(bank.authorizeURL("openid") + "&ui_locales=" + language)
		look("1-methods", "#setup", "No passkey yet?", "还没有通行密钥")
		c.enter(national)
		look("2-sim", "#code", "prompt", "提示")
		c.click("#restart")
		c.click("#setup")
		look("3-setup", "#by-link", "+86", "+86")
		c.read("#phone", fmt.Sprintf("value = %q", national))
		c.click("#by-link")
		look("4-sent", "#asked", "+86"+national, "+86"+national)
		link := s.only(callout.OnboardingLink)
		if link.Language != language {
			t.Errorf("the event has the language %q", link.Language)
		}
		open(link.URL)
		c.click("#create-passkey")
		look("5-ready", "#ready", "ready", "已创建")
		s.only(callout.KeyAdded)
		open(link.URL)
		look("6-used", "code", "works once", "只能使用一次")

		started := bank.post("/bc-authorize", "login_hint", "tel:+86"+national, "scope", "openid phone profile",
			"binding_message", "Pay 5 EUR")
		open(s.only(callout.LoginRequest).URL)
		c.read("[value=phone_number]", "checked = ''")
		look("7-approve", "#use-passkey", "Pay 5 EUR", "确认此次登录")
		c.click("#use-passkey")
		look("8-answered", "main:not(:has(button)) h1", "sent", "已发送")
		has(t, bank.claims(bank.poll(started)), "acr", ACRRemotePasskey, "name", "Bob", "phone_number", nil)
	}
}

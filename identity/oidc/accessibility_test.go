//go:build e2e

package oidc

import (
	"bytes"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/webauthn"
	"github.com/chromedp/chromedp"

	"github.com/quorate-pki/quorate/identity/credential"
	"github.com/quorate-pki/quorate/identity/oidc/pages"
	"github.com/quorate-pki/quorate/internal/browsertest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestAccessibility shows every page at the width of a phone, in both languages and both colour schemes. Run it with
// -artifacts to keep the screenshots.
func TestAccessibility(t *testing.T) {
	testtier.Soak(t)
	samples, mux := samplePages(), http.NewServeMux()
	renderer := testkit.Must(pages.New(pages.Brand{
		Name:       "Example Mobile",
		HelpURL:    "https://help.example/",
		PrivacyURL: "https://help.example/privacy",
		TermsURL:   "https://help.example/terms",
	}))
	mux.Handle("/assets/style.css", pages.Assets())
	mux.Handle("/assets/script.js", pages.Assets())
	mux.HandleFunc("/assets/logo", renderer.ServeLogo)
	mux.HandleFunc("/{page}", func(w http.ResponseWriter, r *http.Request) {
		renderer.Render(w, r, http.StatusOK, samples[r.PathValue("page")])
	})
	mux.HandleFunc("/stay", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) })
	mux.HandleFunc("/login/status", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"waiting": true}`) })
	mux.HandleFunc("/{flow}/qr.png", func(w http.ResponseWriter, r *http.Request) {
		http.ServeContent(w, r, "qr.png", time.Time{}, bytes.NewReader(testkit.Must(credential.QRCode(r.URL.String()))))
	})
	server := httptest.NewServer(mux)
	defer server.Close()

	var c *chromium
	for _, scheme := range []string{"light", "dark"} {
		c = startChromium(t)
		browsertest.PreferScheme(t, c.ctx, scheme)
		for _, name := range slices.Sorted(maps.Keys(samples)) {
			if scheme == "dark" && strings.HasPrefix(name, "message-") && name != "message-ended" {
				continue // They differ only in their texts.
			}
			for language, footer := range map[string]string{"en": "Privacy", "zh": "隐私政策"} {
				run(c, chromedp.Evaluate[bool](fmt.Sprintf(`document.body.dataset.old = "", location.href = %q, true`,
					server.URL+"/"+name+"?lang="+language)))
				c.read(`html:lang(`+language+`) body:not([data-old]) main`, "id")
				run(c, chromedp.Evaluate[bool](`document.querySelectorAll("details, .problem").forEach(e => { e.open `+
					`= true; e.hidden = false }), true`))
				c.look(scheme+"-"+language+"-"+name, "main", footer)
				if findings := browsertest.Audit(t, c.ctx); findings != "" {
					t.Errorf("%s, %s, %s: %s", name, language, scheme, findings)
				}
			}
		}
	}
	run(c, chromedp.Evaluate[bool](`document.querySelector("main").innerHTML = "<button></button>", true`))
	if findings := browsertest.Audit(t, c.ctx); !strings.Contains(findings, "button-name") {
		t.Errorf("a button without a name gives the findings %q", findings)
	}
}

// TestPortingInChromium follows a person who has only a passkey to another operator, and to their account page there.
func TestPortingInChromium(t *testing.T) {
	testtier.Soak(t)
	c, w := startChromium(t), newWorld(t)
	w.skip(time.Until(ledgerTime))
	one, two := w.operator("op-one"), w.operator("op-two").complete()
	alice := one.enrol(aliceNumber, "Alice")
	run(c, chromedp.Navigate(one.cfg.Issuer))
	c.enter(aliceNumber)
	c.approve(alice)
	c.click("#add-passkey")
	c.approve(alice)
	c.read("#keys > :nth-child(2)", "id")
	testkit.Must(one.cfg.Persons.RemoveKey(c.ctx, alice.did, one.keysOfPerson(alice.did)[0].ID()))
	old := c.takePasskeys()

	// Both operators are on localhost, so the authenticator would offer each of them the other's passkey.
	run(c, chromedp.Navigate(testkit.Must(two.NewPortingLink(t.Context(), aliceNumber, "op-one")).URL))
	c.click("#create-passkey")
	c.read("#by-passkey", "id")
	next := c.takePasskeys()
	c.givePasskeys(old)
	for _, button := range []string{"#by-passkey", "#move", "#use-passkey"} {
		c.click(button)
	}
	c.look("moved", "a.button", "Your account has moved")
	c.takePasskeys()
	c.givePasskeys(next)
	for _, button := range []string{"a.button", "#by-passkey", "#add-wallet"} {
		c.click(button)
	}
	c.look("offer", "#offer", "Open my wallet")
	for _, button := range []string{"[href='/account']", "#lost", "#secure"} {
		c.click(button)
	}
	c.look("account", "#sign-ins", aliceNumber)
}

// takePasskeys empties the authenticator.
func (c *chromium) takePasskeys() []*webauthn.Credential {
	defer c.forgetPasskeys()
	return testkit.Must(chromedp.Call(c.ctx, webauthn.GetCredentials,
		webauthn.GetCredentialsParams{AuthenticatorID: c.authenticator})).Credentials
}

func (c *chromium) givePasskeys(list []*webauthn.Credential) {
	for _, passkey := range list {
		// The library's own command has a field that Chromium refuses.
		testkit.Must(chromedp.Call(c.ctx, cdp.Command[object, cdp.Empty]{Method: webauthn.CommandAddCredential}, object{
			"authenticatorId": c.authenticator,
			"credential": object{
				"credentialId": passkey.CredentialID, "isResidentCredential": true, "rpId": passkey.RpID,
				"privateKey": passkey.PrivateKey, "userHandle": passkey.UserHandle, "signCount": passkey.SignCount,
			},
		}))
	}
}

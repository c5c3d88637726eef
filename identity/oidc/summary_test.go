package oidc

import (
	"crypto"
	"net/http"
	"reflect"
	"testing"

	"github.com/quorate-pki/quorate/identity/callout"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// signedSummary verifies a person's newest receipt, and returns the summary of what they signed.
func (o *operator) signedSummary(did string) login.Summary {
	o.t.Helper()
	receipt := testkit.Must(o.cfg.Persons.Consents(o.t.Context(), did, ""))[0]
	expect(o.t, receipt.Verify(), reason.Accepted)
	return login.Summarise(receipt.Approval, &receipt.Consent)
}

// Each request differs from a mere sign-in in one term, so that no term depends on another for being shown.
var summaryCases = map[string]struct{ scope, text string }{
	"a sign-in":      {"openid", "365 days"},
	"a purpose":      {"openid dpv:Marketing", "Purpose: marketing"},
	"offline access": {"openid offline_access", "30 days"},
	"a claim":        {"openid address", "Postal address"},
}

func TestPagesShowWhatAPasskeySigns(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	home, other := w.operator("op-one").connect(false), w.operator("op-two")
	did := home.imported(aliceNumber, oldSIM)
	passkey, _ := home.onboard(aliceNumber)
	home.update(person.Change{Person: did, Claims: map[string]any{"address": "1 Main Street"}})
	for name, c := range summaryCases {
		t.Log(name)
		showsAll := func(b *tab) {
			t.Helper()
			for _, text := range []string{"shop.example", "Demo shop", "365 days", c.text} {
				b.shows(t, http.StatusOK, text)
			}
		}
		for _, o := range []*operator{home.operator, other} {
			shop := o.register(Registration{})
			b := newTab().open(shop.authorizeURL(c.scope) + "&binding_message=Forged")
			if o == other {
				b.open(b.url + "/via/op-one")
			}
			// The page with the person's last press must have the summary.
			if c.scope == "openid" {
				showsAll(b)
				b.submit("start", "method", "passkey").signWith(t, passkey)
			} else {
				showsAll(b.submit("start", "method", "passkey").signWith(t, passkey))
				b.agree(t, passkey)
			}
			has(t, shop.redeem(b.next.Query().Get("code")), "token_type", "Bearer")
			if signed := home.signedSummary(did); signed.BindingMessage != "" || signed.ConsentDays != 365 {
				t.Errorf("the passkey signed %+v", signed)
			}
		}

		desk := home.register(Registration{})
		desk.post("/bc-authorize", "login_hint", "tel:"+aliceNumber, "scope", c.scope, "binding_message", "Pay 5 EUR")
		event := home.only(callout.LoginRequest)
		b := newTab().open(event.URL)
		showsAll(b)
		b.shows(t, http.StatusOK, "Pay 5 EUR")
		b.signWith(t, passkey)
		if signed := home.signedSummary(did); !sameSummary(signed, event.Summary) || signed.BindingMessage == "" {
			t.Errorf("the event has %+v, and the passkey signed %+v", event.Summary, signed)
		}
	}
}

// sameSummary compares two summaries. JSON does not keep an empty list of claims.
func sameSummary(a, b login.Summary) bool {
	a.Claims, b.Claims = append([]string{}, a.Claims...), append([]string{}, b.Claims...)
	return reflect.DeepEqual(a, b)
}

func TestPromptsShowWhatACardSigns(t *testing.T) {
	t.Parallel()
	o, alice, _ := setup(t)
	want := login.Summary{AppOrigin: "https://shop.example", AppName: "Demo shop", BindingMessage: "Pay 5 EUR",
		Purpose: "dpv:Marketing", Claims: []string{"email"}, OfflineAccess: true, ConsentDays: 365}
	ask := func() {
		o.register(Registration{}).post("/bc-authorize", "login_hint", "tel:"+aliceNumber,
			"scope", "openid email offline_access dpv:Marketing", "binding_message", want.BindingMessage)
	}
	compare := func(where string, shown login.Summary) {
		t.Helper()
		if signed := o.signedSummary(alice.did); !sameSummary(shown, want) || !sameSummary(signed, want) {
			t.Errorf("%s shows %+v, and the card signed %+v", where, shown, signed)
		}
	}

	ask()
	request := alice.request()
	altered := *request
	altered.Approval.BindingMessage = "Pay 1 EUR"
	expect(t, alice.Approve(t.Context(), &altered, phone.Choice{}), reason.BadPersonSignature)
	alice.approve()
	compare("the phone app", request.Summary())
	o.withdraw(alice)

	var prompt *callout.SignRequest
	o.connect(false).answers(func(w http.ResponseWriter, r *http.Request, body []byte) {
		prompt = unmarshal[callout.SignRequest](body)
		signature := testkit.Must(alice.card.Sign(nil, prompt.Hash, crypto.SHA256))
		says(callout.SignAnswer{Result: callout.Signed, Signature: signature})(w, r, body)
	})
	ask()
	o.prompter.prompts.running.Wait()
	compare("the SIM", prompt.Summary)
}

package oidc

import (
	"encoding/base64"
	"encoding/json"
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/identity/credential"
	"github.com/quorate-pki/quorate/identity/oidc/pages"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/verify/login"
)

// samplePages returns each page in each of its states, with long names where another party chooses them.
func samplePages() map[string]pages.Page {
	day := time.Date(2030, 11, 28, 9, 30, 0, 0, time.UTC)
	const origin = "https://accounts.a-shop-with-a-rather-long-name.example"
	app := pages.Login{Path: "/login", AppName: "Demo shop", AppOrigin: origin, Passkeys: true}
	own, native, adding := pages.Login{Path: "/login", Account: true, Passkeys: true}, app, pages.Login{
		Path: "/login", Account: true, AddKey: true,
	}
	native.Unverified = true
	app.Summary = login.Summary{ConsentDays: 365}
	asking := app
	asking.Summary = login.Summary{Purpose: "dpv:FraudPreventionAndDetection", OfflineAccess: true, ConsentDays: 365,
		BindingMessage: "Pay 120 yuan", Claims: []string{"phone_number", "birthdate", "login_proof"}}
	consent := pages.Consent{
		Login: asking,
		Claims: []pages.Claim{
			{Name: "phone_number", Checked: true},
			{Name: "birthdate"},
			{Name: "login_proof", Checked: true},
		},
	}
	keys := []pages.Key{{ID: "1a2b3c4d5e", Kind: "card", AddedAt: day, Current: true},
		{ID: "6f7a8b9c0d", Kind: "passkey", Name: "The laptop at my sister's place", AddedAt: day, RemoveAt: day},
		{ID: "0f1e2d3c4b", Kind: "passkey", AddedAt: day, CoolingOffUntil: day}}
	offer := "openid-credential-offer://?credential_offer=" + strings.Repeat("%7B%22x", 45)
	samples := map[string]pages.Page{
		"sign-in": pages.SignIn{Login: app, ByPhone: true, ByQR: true, ByLink: true, CountryCode: "86",
			Operators: []pages.Operator{{ID: "op-two", Name: "Operator Two"},
				{ID: "op-three", Name: "The Third Mobile Communications Group Company, Limited"}}},
		"sign-in-problem": pages.SignIn{
			Login: native, ByPhone: true, Phone: "138", Problem: "bad-number", WantsPasskey: true,
		},
		"sign-in-ready": pages.SignIn{Login: own, ByLink: true, Ready: true},
		"setup":         pages.SignIn{Login: app, Setup: true, ByPhone: true, ByLink: true},
		"sign-in-flood": pages.SignIn{Login: app, ByPhone: true, ByQR: true, Phone: aliceNumber, Problem: "flood"},
		"setup-flood":   pages.SignIn{Login: app, Setup: true, ByLink: true, Phone: aliceNumber, Problem: "flood"},
		"consent":       consent,
		"approval":      pages.Approval{Consent: consent},
		"consent-personal": pages.Consent{
			Login: asking, Claims: consent.Claims, Personal: true, Name: "María José García", Handle: aliceNumber,
		},
		"consent-terms":   pages.Consent{Login: asking},
		"waiting-summary": pages.Waiting{Login: asking, Method: "passkey"},
		"ended-again":     pages.Message{Topic: "ended", Detail: "login-expired", Again: "/"},
		"waiting-phone": pages.Waiting{
			Login: app, Method: "phone", Phone: aliceNumber, App: true, SIM: true, Code: "4711",
		},
		"waiting-qr":      pages.Waiting{Login: app, Method: "qr", Link: "/scan"},
		"waiting-link":    pages.Waiting{Login: app, Method: "link", Phone: aliceNumber},
		"waiting-passkey": pages.Waiting{Login: adding, Method: "passkey"},
		"expired":         pages.Waiting{Login: app, Method: "phone", Expired: true},
		"account": pages.Account{
			Phone:             aliceNumber,
			Passkeys:          true,
			Keys:              keys,
			OffersCredentials: true,
			Wallets:           1,
			Credentials:       20,
			SignIns: []pages.SignInRecord{
				{Time: day, Means: "passkey"},
				{Time: day, Origin: origin, Means: "card", Refused: true},
			},
			Browsers: []pages.Browser{
				{KeyKind: "card", SignedIn: day, Origins: []string{origin}, Current: true},
			},
			Declined: []pages.DeclinedClaim{{Sector: "shop.example", Claim: "groups"}},
			Apps: []pages.App{{Name: "Demo shop", Origin: origin,
				Consents: []pages.GrantedConsent{{Purpose: asking.Summary.Purpose,
					Claims: []string{"name", "phone_number"}, From: day, Until: day}}}},
		},
		"account-limited": pages.Account{Phone: aliceNumber, ReadOnly: true, Keys: keys[2:]},
		"lost":            pages.Lost{SignedIn: true, SIMs: true, Keys: keys},
		"lost-signed-out": pages.Lost{},
		"offer": pages.Offer{
			URL: "openid-credential-offer://",
			QR:  base64.StdEncoding.EncodeToString(testkit.Must(credential.QRCode(offer))),
		},
		"move":            pages.Move{Phone: aliceNumber, To: "op-two"},
		"move-no-passkey": pages.Move{Phone: aliceNumber, To: "op-two", NoPasskey: true},
		"new-passkey":     pages.PasskeyRegistration{},
		"port-in":         pages.PasskeyRegistration{Porting: true},
		"logout":          pages.Logout{Detail: "bad-logout"},
		"form-post":       pages.FormPost{Action: "/stay"},
	}
	var texts map[string]string
	_ = json.Unmarshal(testkit.Must(os.ReadFile("pages/texts/en.json")), &texts) // Without texts, no page renders.
	for name := range texts {
		topic, ok := strings.CutSuffix(name, ".title")
		if ok && texts[topic+".text"] != "" && !strings.Contains(texts[topic+".text"], "%") {
			samples["message-"+topic] = pages.Message{Topic: topic, Detail: "login-ended", Next: "/"}
		}
	}
	return samples
}

func TestEveryPageHasASample(t *testing.T) {
	t.Parallel()
	sampled := map[string]bool{}
	for _, page := range samplePages() {
		sampled[reflect.TypeOf(page).Name()] = true
	}
	for _, match := range regexp.MustCompile(`func \((\w+)\) template\(\)`).FindAllSubmatch(
		testkit.Must(os.ReadFile("pages/pages.go")), -1) {
		if !sampled[string(match[1])] {
			t.Errorf("samplePages lacks pages.%s", match[1])
		}
	}
}

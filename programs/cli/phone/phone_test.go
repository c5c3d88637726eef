package phone

import (
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/verify/login"
)

func TestSIMShowsEveryTerm(t *testing.T) {
	var out strings.Builder
	describeRequest(&out, &phone.Request{Kind: phone.SignIn, Purpose: "dpv:Marketing", Approval: login.Approval{
		AppOrigin: "https://shop.example", AppName: "Shop", BindingMessage: "Pay 5 EUR",
		Scopes: []string{"openid", "email", login.ScopeOffline}, Claims: []string{"email"}}})
	terms := []string{"https://shop.example", "Shop", "Pay 5 EUR", "dpv:Marketing", "email", "30 days", "365 days"}
	for _, term := range terms {
		if !strings.Contains(out.String(), term) {
			t.Errorf("%q is missing from:\n%s", term, &out)
		}
	}
}

func TestMisspeltClaimApprovesNothing(t *testing.T) {
	f := approveFlags{yes: true, choice: phone.Choice{Declined: []string{"name", "phone"}}}
	_, err := f.run(nil)
	if err == nil || !strings.Contains(err.Error(), `"phone" is not a claim; use one of phone_number`) {
		t.Errorf("got %v", err)
	}
}

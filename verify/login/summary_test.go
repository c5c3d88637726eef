package login

import (
	"bytes"
	"reflect"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/reason"
)

func TestEveryFieldOfASummaryIsSigned(t *testing.T) {
	changes := map[string]func(*Approval, *Consent){
		"AppOrigin":      func(a *Approval, _ *Consent) { a.AppOrigin = "https://bank.example" },
		"AppName":        func(a *Approval, _ *Consent) { a.AppName = "Bank" },
		"BindingMessage": func(a *Approval, _ *Consent) { a.BindingMessage = "Pay 5 EUR" },
		"Purpose":        func(_ *Approval, c *Consent) { c.Purpose = "dpv:Marketing" },
		"Claims":         func(_ *Approval, c *Consent) { c.Claims = []string{"name"} },
		"OfflineAccess":  func(_ *Approval, c *Consent) { c.Scopes = []string{ScopeOffline} },
		"ConsentDays":    func(_ *Approval, c *Consent) { c.Expires = 1 },
	}
	plain := Approval{Consent: new(Consent).Commitment()}
	for field := range reflect.TypeFor[Summary]().Fields() {
		var a Approval
		var c Consent
		if changes[field.Name] == nil {
			t.Fatalf("the test has no change for %s", field.Name)
		}
		changes[field.Name](&a, &c)
		a.Consent = c.Commitment()
		if reflect.ValueOf(Summarise(a, &c)).FieldByName(field.Name).IsZero() {
			t.Errorf("%s is not shown", field.Name)
		}
		if bytes.Equal(a.Message(), plain.Message()) {
			t.Errorf("%s is not signed", field.Name)
		}
	}
}

func TestCheckComparesTheBindingMessage(t *testing.T) {
	p := new(Proof)
	p.Approval = Approval{Issuer: "i", ClientID: "c", AppOrigin: "o", Nonce: "n", BindingMessage: "Pay 5 EUR"}
	for message, mismatch := range map[string]bool{"Pay 5 EUR": false, "Pay 500 EUR": true, "": true} {
		want := Expected{Issuer: "i", ClientID: "c", Origin: "o", Nonce: "n", BindingMessage: message}
		if _, err := Check(nil, p, want, time.Now()); (codeOf(err) == reason.ApprovalMismatch) != mismatch {
			t.Errorf("%q gives %v", message, err)
		}
	}
}

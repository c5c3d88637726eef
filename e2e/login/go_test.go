//go:build e2e

package login

import (
	"crypto/rand"
	"encoding/json"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	coreos "github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/cli/demo/shop"
	"github.com/quorate-pki/quorate/programs/devnet/subscriber"
	"github.com/quorate-pki/quorate/verify/login"
)

// testGoOIDC signs Bob in twice, and checks his login proof and his consent as the guide describes.
func (w *world) testGoOIDC(t *testing.T) {
	ctx, a := t.Context(), w.register(t, oidc.Registration{})
	provider, err := coreos.NewProvider(ctx, a.Issuer)
	testkit.Check(t, err)
	config := oauth2.Config{
		ClientID:     a.ID,
		ClientSecret: a.Secret,
		Endpoint:     provider.Endpoint(),
		RedirectURL:  a.RedirectURIs[0],
		Scopes:       []string{coreos.ScopeOpenID, "profile", "login_proof"},
	}
	var pin *login.Pin
	subjects := map[string]bool{}
	for range 2 {
		verifier, nonce := oauth2.GenerateVerifier(), rand.Text()
		back := signIn(t, w.bob, subscriber.Visit{
			Via:    "op-two",
			Claims: []string{"name", "login_proof"},
			URL:    config.AuthCodeURL("state", oauth2.S256ChallengeOption(verifier), coreos.Nonce(nonce)),
		}, config.RedirectURL)
		tokens, err := config.Exchange(ctx, back.URL.Query().Get("code"), oauth2.VerifierOption(verifier))
		testkit.Check(t, err)
		idToken, err := provider.Verifier(&coreos.Config{ClientID: a.ID}).Verify(ctx, tokens.Extra("id_token").(string))
		testkit.Check(t, err)
		userinfo, err := provider.UserInfo(ctx,
			config.TokenSource(ctx, &oauth2.Token{RefreshToken: tokens.RefreshToken}))
		testkit.Check(t, err)
		var released json.RawMessage
		testkit.Check(t, userinfo.Claims(&released))
		expectAttributes(t, string(released), attributes{Name: "Bob Wang"})
		subjects[idToken.Subject], subjects[userinfo.Subject] = true, true
		pin = w.checkProofs(t, idToken, login.Expected{
			Issuer: a.Issuer, ClientID: a.ID, Origin: a.Origin, Nonce: nonce, Pin: pin,
		})
	}
	if len(subjects) != 1 {
		t.Errorf("Bob has the subjects %v", subjects)
	}
}

func (w *world) checkProofs(t *testing.T, idToken *coreos.IDToken, want login.Expected) *login.Pin {
	var claims struct {
		Consent    login.Consent   `json:"consent"`
		LoginProof json.RawMessage `json:"login_proof"`
	}
	testkit.Check(t, idToken.Claims(&claims))
	proof, err := login.ParseProof(claims.LoginProof)
	testkit.Check(t, err)
	result, err := login.Check(w.Client.Trust(), proof, want, time.Now())
	testkit.Check(t, err)
	page, err := subscriber.NewBrowser(nil).Open(t.Context(), want.Issuer+"/consents/"+claims.Consent.ID+"/proof", nil)
	testkit.Check(t, err)
	var evidence login.Evidence
	testkit.Check(t, json.Unmarshal([]byte(page.Body), &evidence))
	testkit.Check(t, login.CheckConsent(w.Client.Trust(), &claims.Consent, &evidence, time.Now(), 0))
	return &result.Pin
}

// testShop uses the pages of "quorate demo login".
func (w *world) testShop(t *testing.T) {
	a := w.register(t, oidc.Registration{})
	listener, err := net.Listen("tcp", a.address)
	testkit.Check(t, err)
	handler, err := shop.New(t.Context(), shop.Config{App: a.Client, Customers: []shop.Customer{{Subscriber: w.alice}}})
	testkit.Check(t, err)
	server := &http.Server{Handler: handler}
	go server.Serve(listener)
	defer server.Close()

	browser := subscriber.NewBrowser(nil)
	open := func(address string, form url.Values, want string) *subscriber.Page {
		t.Helper()
		page, err := browser.Open(t.Context(), address, form)
		testkit.Check(t, err)
		if !strings.Contains(page.Body, want) {
			t.Fatalf("%s lacks %q:\n%s", address, want, page.Body)
		}
		return page
	}
	signInPage := open(a.url()+shop.LoginPath, nil, "Demo shop").URL.String()
	open(signInPage+"/start", url.Values{
		"method": {"phone"}, "phone": {w.alice.Number}, "consent": {"yes"}, "claim": {"name", "phone_number"},
	}, "")
	requests, err := w.alice.Phone.Pending(t.Context())
	testkit.Check(t, err)
	open(a.url()+shop.PhonePath, nil, requests[0].ID)
	open(a.url()+shop.PhonePath, url.Values{
		"request": {requests[0].ID}, "code": {requests[0].Code}, "claim": {"name"},
	}, "Approved")
	if page := open(signInPage, nil, "Alice Li"); strings.Contains(page.Body, "phone_number") {
		t.Errorf("the shop received a declined claim:\n%s", page.Body)
	}
}

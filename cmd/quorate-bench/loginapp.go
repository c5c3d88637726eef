package main

import (
	"context"
	"net/http"
	"net/url"

	coreos "github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/programs/devnet/subscriber"
)

const (
	loginRedirect = "https://shop.example/cb" // never requested
	loginScopes   = "openid phone"
)

// A loginApp signs people in at one provider. Its flows take a nil subscriber if the provider approves by itself.
type loginApp struct {
	oidc.Client
	web      *http.Client
	verifier *coreos.IDTokenVerifier
}

func newLoginApp(ctx context.Context, c oidc.Client, web *http.Client) (*loginApp, error) {
	provider, err := coreos.NewProvider(ctx, c.Issuer)
	if err != nil {
		return nil, err
	}
	return &loginApp{c, web, provider.Verifier(&coreos.Config{ClientID: c.ID})}, nil
}

// codeFlow completes a login in a new browser, with PKCE.
func (a *loginApp) codeFlow(ctx context.Context, who *subscriber.Subscriber) (err error) {
	verifier := oauth2.GenerateVerifier()
	start := a.Issuer + "/authorize?" + url.Values{
		"client_id":             {a.ID},
		"redirect_uri":          {loginRedirect},
		"response_type":         {"code"},
		"scope":                 {loginScopes},
		"code_challenge":        {oauth2.S256ChallengeFromVerifier(verifier)},
		"code_challenge_method": {"S256"},
	}.Encode()
	browser := subscriber.NewBrowser(a.web.Transport, loginRedirect)
	var back *subscriber.Page
	if who == nil {
		back, err = browser.Open(ctx, start, nil)
	} else {
		back, err = who.SignIn(ctx, browser, subscriber.Visit{URL: start, Claims: []string{"phone_number"}})
	}
	if err != nil {
		return err
	}
	return a.redeem(ctx, url.Values{"grant_type": {"authorization_code"}, "code": {back.URL.Query().Get("code")},
		"redirect_uri": {loginRedirect}, "code_verifier": {verifier}})
}

// ciba completes a login over the back channel. It polls once, after the approval.
func (a *loginApp) ciba(ctx context.Context, who *subscriber.Subscriber) error {
	number := phoneNumber(0)
	if who != nil {
		number = who.Number
	}
	started, err := a.post(ctx, "/bc-authorize", url.Values{"scope": {loginScopes}, "login_hint": {"tel:" + number}})
	if err == nil && who != nil {
		err = who.Approve(ctx, phone.Choice{})
	}
	if err != nil {
		return err
	}
	return a.redeem(ctx, url.Values{
		"grant_type":  {"urn:openid:params:grant-type:ciba"},
		"auth_req_id": {started.AuthReqID},
	})
}

// redeem fetches an ID token and verifies it.
func (a *loginApp) redeem(ctx context.Context, form url.Values) error {
	tokens, err := a.post(ctx, "/token", form)
	if err == nil {
		_, err = a.verifier.Verify(ctx, tokens.IDToken)
	}
	return err
}

type providerAnswer struct {
	AuthReqID string `json:"auth_req_id"`
	IDToken   string `json:"id_token"`
}

func (a *loginApp) post(ctx context.Context, path string, form url.Values) (answer providerAnswer, err error) {
	req := http.Request{Header: http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}}
	req.SetBasicAuth(a.ID, a.Secret)
	err = post(ctx, a.web, a.Issuer+path, req.Header, []byte(form.Encode()), &answer)
	return answer, err
}

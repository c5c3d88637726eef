package oidc

// This file serves the page on which a person without a usable key creates a passkey. The operator sends them a link
// whose token is in the fragment, so that it stays out of the logs of proxies.

import (
	"context"
	"encoding/base64"
	"net/http"
	"time"

	"github.com/quorate-pki/quorate/identity/oidc/pages"
	"github.com/quorate-pki/quorate/reason"
)

const linkPath = "/new-passkey"

// A PasskeyLink is the address of a page that adds one passkey to a person. It is a secret.
type PasskeyLink struct {
	URL     string    `json:"url"`
	Expires time.Time `json:"expires"`
}

// linkPages serves the pages on which the holder of a link creates a passkey.
type linkPages struct {
	cfg       *Config
	pages     *pages.Renderer
	sessions  *sessions
	hasher    *hasher
	passkeys  *relyingParty
	cookies   *cookies
	responder *responder
	notices   *logoutQueue
	prompter  *prompter
	signIn    *signInPages
}

// newLink implements Provider.NewPasskeyLink.
func (p *linkPages) newLink(ctx context.Context, did string) (*PasskeyLink, error) {
	if p.passkeys == nil {
		return nil, reason.New(reason.BadRequest, "passkeys need an issuer with a host name instead of an address")
	}
	token, expires, err := p.cfg.Persons.NewLink(ctx, did)
	if err != nil {
		return nil, err
	}
	return &PasskeyLink{URL: p.cfg.Issuer + linkPath + "#" + token, Expires: expires}, nil
}

func (p *linkPages) mountLink(mux *http.ServeMux) {
	if p.passkeys == nil {
		return
	}
	mux.HandleFunc("GET "+linkPath, func(w http.ResponseWriter, r *http.Request) {
		p.pages.Render(w, r, http.StatusOK, pages.PasskeyRegistration{Path: linkPath})
	})
	for path, topic := range map[string]string{"/done": "link-used", "/limited": "link-limited"} {
		mux.HandleFunc("GET "+linkPath+path, func(w http.ResponseWriter, r *http.Request) {
			p.pages.Render(w, r, http.StatusOK, pages.Message{Topic: topic, Next: accountPath})
		})
	}
	mux.Handle("POST "+linkPath+"/options", serveJSON(p.responder, p.beginLink))
	mux.Handle("POST "+linkPath, serveJSON(p.responder, p.finishLink))
}

// linkChallenge returns the WebAuthn challenge of a link. It needs no state, because the token is random and works
// once.
func linkChallenge(token string) []byte { return digest("passkey link " + token) }

func (p *linkPages) beginLink(ctx context.Context, in ceremonyResult) (*ceremony, error) {
	who, err := p.cfg.Persons.ByLink(ctx, in.Link)
	if err != nil {
		return nil, err
	}
	return p.passkeys.linkCeremony(ctx, who, in.Link)
}

func (p *linkPages) finishLink(ctx context.Context, in ceremonyResult) (map[string]string, error) {
	who, err := p.cfg.Persons.ByLink(ctx, in.Link)
	if err != nil {
		return nil, err
	}
	challenge := base64.RawURLEncoding.EncodeToString(linkChallenge(in.Link))
	passkey, err := p.passkeys.verifyRegistration(passkeyUser{Person: who}, challenge, in.Credential)
	if err != nil {
		return nil, reason.New(reason.BadPersonData, "the passkey is not acceptable: %v", err)
	}
	if who, err = p.cfg.Persons.UseLink(ctx, in.Link, passkey); err != nil {
		return nil, err
	}
	if who.Keys[len(who.Keys)-1].CoolingOff(p.cfg.Now()) {
		return map[string]string{"next": linkPath + "/limited"}, nil
	}
	return map[string]string{"next": linkPath + "/done"}, nil
}

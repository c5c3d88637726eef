package oidc

// This file lets a subscriber who has never had a key create a passkey in the middle of a login. The operator delivers
// a link to their number. The link is a page of the login, so it works only in the browser that asked for it. Its token
// is a MAC, so nobody can create one by changing the database.
//
// A person at a computer scans a QR code and begins again on their phone. The code is the same for everybody, and
// nothing ties the two logins together, because a false site could relay such a secret. The new passkey then signs the
// computer in by WebAuthn's cross-device flow.

import (
	"encoding/base64"
	"net/http"
	"strings"

	"github.com/quorate-pki/quorate/identity/oidc/pages"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/reason"
)

// setupPath begins an onboarding without an app. The QR code leads there.
const setupPath = "/setup"

func (p *linkPages) mountOnboarding(mux *http.ServeMux) {
	if !p.prompter.offers(methodLink) {
		return
	}
	mux.Handle("GET "+setupPath, p.responder.page(p.beginSetup))
	mux.Handle("GET "+setupPath+"/qr.png", p.responder.page(func(w http.ResponseWriter, _ *http.Request) error {
		return writeQR(w, p.cfg.Issuer+setupPath)
	}))
	mux.Handle("GET /login/{id}/setup",
		p.responder.page(p.cookies.inBrowser(func(w http.ResponseWriter, r *http.Request, s *session) error {
			if s.State != stateNew {
				return p.responder.moveOn(w, r, s)
			}
			return p.signIn.showMethods(w, r, s, http.StatusOK, entry{setup: true, number: cookie(r, hintCookie)})
		})))
	mux.Handle("GET /login/{id}/link",
		p.responder.page(p.onLink(func(w http.ResponseWriter, r *http.Request, s *session) error {
			p.pages.Render(w, r, http.StatusOK, pages.PasskeyRegistration{Path: r.URL.Path})
			return nil
		})))
	mux.Handle("POST /login/{id}/link/options", p.responder.script(p.onLink(p.beginOnboarding)))
	mux.Handle("POST /login/{id}/link", p.responder.script(p.onLink(p.finishOnboarding)))
}

// beginSetup starts a login to the account page, and sends the browser to the form that asks for a link.
func (p *linkPages) beginSetup(w http.ResponseWriter, r *http.Request) error {
	s := p.sessions.draft(flowAccount, ask{ClientID: accountClient})
	if err := p.cookies.bind(w, r, s); err != nil {
		return err
	}
	http.Redirect(w, r, signInPath(s.id)+"/setup", http.StatusSeeOther)
	return nil
}

// onLink calls a handler with a session whose link is still valid. Any browser may keep the link's pass.
func (p *linkPages) onLink(h func(http.ResponseWriter, *http.Request, *session) error) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		if pass := r.URL.Query().Get("pass"); pass != "" && len(pass) <= 20 {
			p.cookies.set(w, p.cookies.siteCookie(passCookie), pass, "/", 2*passPeriod)
		}
		s, err := p.cookies.resume(r)
		if is(err, reason.WrongBrowser, reason.LoginNotPending) {
			return reason.New(reason.BadOnboardingLink, "")
		}
		if err != nil {
			return err
		}
		if s.Prompt.Method != methodLink || s.State != stateWaiting || p.cfg.Now().Sub(s.AskedAt) >= pageLifetime {
			return reason.New(reason.BadOnboardingLink, "")
		}
		return h(w, r, s)
	}
}

// linkHolder reads the script's request, and returns the person who received its token.
func (p *linkPages) linkHolder(r *http.Request, s *session) (who *person.Person, in ceremonyResult, err error) {
	if err := readJSON(r, &in); err != nil {
		return nil, in, err
	}
	digits, _, _ := strings.Cut(in.Link, "-")
	if !matches(digest(p.hasher.onboardingToken(s, "+"+digits)), in.Link) {
		return nil, in, reason.New(reason.BadOnboardingLink, "")
	}
	who, err = p.cfg.Persons.Onboarding(r.Context(), "+"+digits, s.AskedAt)
	return who, in, err
}

func (p *linkPages) beginOnboarding(w http.ResponseWriter, r *http.Request, s *session) error {
	who, in, err := p.linkHolder(r, s)
	if err != nil {
		return err
	}
	begun, err := p.passkeys.linkCeremony(r.Context(), who, in.Link)
	p.responder.reply(w, begun, err)
	return nil
}

// finishOnboarding adds the passkey, and continues the login in a new session.
func (p *linkPages) finishOnboarding(w http.ResponseWriter, r *http.Request, s *session) error {
	who, in, err := p.linkHolder(r, s)
	if err != nil {
		return err
	}
	passkey, err := p.passkeys.verifyRegistration(passkeyUser{Person: who},
		base64.RawURLEncoding.EncodeToString(linkChallenge(in.Link)), in.Credential)
	if err != nil {
		return reason.New(reason.BadPersonData, "the passkey is not acceptable: %v", err)
	}
	if _, err := p.cfg.Persons.Onboard(r.Context(), who, passkey); err != nil {
		return err
	}
	if err := p.notices.endNow(r.Context(), s); err != nil {
		return err
	}
	next := p.sessions.draft(s.Flow, s.Ask)
	if err := p.cookies.bind(w, r, next); err != nil {
		return err
	}
	p.responder.reply(w, map[string]string{"next": signInPath(next.id) + "?ready"}, nil)
	return nil
}

package oidc

// This file serves the WebAuthn ceremony in which a passkey approves a login.

import (
	"net/http"

	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/reason"
)

// passkeyRequest returns the request of a session that a passkey may answer.
func (p *signInPages) passkeyRequest(s *session) (*phone.Request, error) {
	if s.Prompt.Method != methodPasskey {
		return nil, reason.New(reason.LoginNotPending, "")
	}
	return p.approvals.request(s)
}

// beginAssertion returns a challenge that is the hash of the message that a card would sign.
func (p *signInPages) beginAssertion(w http.ResponseWriter, r *http.Request, s *session) error {
	request, err := p.passkeyRequest(s)
	if err != nil {
		return err
	}
	var choice struct {
		Declined []string `json:"declined"`
		Agreed   bool     `json:"agreed"` // the person has pressed the button of the consent screen
	}
	if err := readJSON(r, &choice); err != nil && r.ContentLength != 0 {
		return err
	}
	if s.showsConsent() && !choice.Agreed { // An earlier page is still open, and it has not shown the consent.
		return reason.New(reason.LoginNotPending, "")
	}
	consent := request.Consent(choice.Declined)
	assertion, err := p.passkeys.assertionOptions(request.ApprovalMessage(consent))
	if err != nil {
		return err
	}
	if s.Flow == flowAddKey { // The browser must not offer the new passkey itself.
		who, err := p.cfg.Persons.Get(r.Context(), s.DID)
		if err != nil {
			return err
		}
		if assertion.Response.AllowedCredentials, err = p.passkeys.descriptors(r.Context(), who); err != nil {
			return err
		}
	}
	p.responder.reply(w, ceremony{assertion.Response, consent}, nil)
	return nil
}

func (p *signInPages) finishAssertion(w http.ResponseWriter, r *http.Request, s *session) error {
	request, err := p.passkeyRequest(s)
	if err != nil {
		return err
	}
	var result ceremonyResult
	if err := readJSON(r, &result); err != nil {
		return err
	}
	message := request.ApprovalMessage(result.State)
	who, answer, err := p.passkeys.verifyAssertion(r.Context(), result.Credential, message)
	if err != nil {
		return err
	}
	if s.Prompt.target != "" && s.Prompt.target != p.hasher.target(who.Phone) {
		return reason.New(reason.WrongPerson, "")
	}
	answer.Consent = result.State
	answer.TurnedOn = s.Prompt.Declined // The screen showed these turned off, so only the person can have ticked one.
	if err := p.approvals.approve(r.Context(), s, request, who, answer); err != nil && s.State != stateDenied {
		return err
	}
	return p.responder.next(w, s)
}

package oidc

// This file starts logins over the back channel (CIBA Core 1.0), and serves the page on which a passkey approves one.

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/luikyv/go-oidc/pkg/goidc"

	"github.com/quorate-pki/quorate/identity/oidc/pages"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

const (
	tokenHint    = "operatortoken:" // starts a login_hint in the CAMARA security profile
	approvalPath = "/approve/"      // followed by hasher.approvalToken
	answeredPath = "/answered"
)

// beginCIBA handles a backchannel authentication request (section 7).
func (pr *protocol) beginCIBA(ctx context.Context, as *goidc.AuthnSession, _ *goidc.Client) error {
	x := exchangeOf(ctx)
	a, err := pr.askOf(as, x.form, x.app)
	if err != nil {
		return pr.responder.protocolError(err)
	}
	if !a.accepts(ACRCard, ACRRemotePasskey, ACRNetwork, ACRCoolingOff) {
		return pr.responder.protocolError(
			reason.New(reason.LoginTooWeak, "a login without a browser is not phishing-resistant"))
	}
	number, byNumber := strings.CutPrefix(as.LoginHint, "tel:")
	token, byToken := strings.CutPrefix(as.LoginHint, tokenHint)
	if byToken {
		if number, err = pr.prompter.tokenOwner(ctx, token, a.ClientID, x.app.Origin); err != nil {
			return pr.responder.protocolError(err)
		}
	} else if !byNumber || !phonePattern.MatchString(number) {
		return invalidRequest("login_hint must be operatortoken: and a token, or tel: and a number in E.164 form; encode + as %2B")
	}
	who, err := pr.admittedSubscriber(ctx, x.app, number)
	if is(err, reason.UnknownPerson, reason.RecordMismatch, reason.NotAdmitted) {
		return errUnknownUser()
	}
	if err != nil {
		return pr.responder.protocolError(err)
	}
	if who.Status != login.Active {
		return errUnknownUser()
	}

	s := pr.sessions.draft(flowCIBA, a)
	q := prompt{Method: methodPhone, Offered: claimsOf(a.Scopes), sender: appSender(a.ClientID)}
	q.Declined, err = declinedAt(ctx, pr.cfg, who.DID, a.ClientID, claimsOf(a.Scopes))
	if err != nil {
		return pr.responder.protocolError(err)
	}
	if x.form.Get("matching_code") == "true" {
		q.Code = newMatchingCode()
	} else if !byToken {
		q.sender = sender(cibaPrefix + a.ClientID)
	}
	// The code ends the id, where every client library lets the app read it. The app cannot have put it in its message.
	as.AuthReqID, _ = s.newToken()
	as.AuthReqID += q.Code
	s.Secret = digest(as.AuthReqID)
	as.ExpiresAt = int(time.Now().Add(answerLifetime).Unix()) // The library has its own clock.
	// A token proves only the number, so it opens no app that requires a group. Nor does it undo a refusal.
	if byToken && a.tokenSuffices() && x.app.Group == "" && len(q.Declined) == 0 && !pr.cfg.Persons.SIMCoolingOff(who) {
		err := pr.approvals.approveByToken(ctx, s, who)
		if !is(err, reason.ApprovalRequired) {
			return pr.responder.protocolError(err)
		}
	}
	q.ByPasskey = q.Code == "" && pr.prompter.offers(methodPasskey) && pr.cfg.Phones.Webhook != nil &&
		a.accepts(ACRRemotePasskey, ACRCoolingOff) && who.HasPasskey()
	if !q.ByPasskey && !(who.HasCard() && pr.prompter.offers(methodPhone) && a.allows(methodPhone)) {
		return errUnknownUser()
	}
	return pr.responder.protocolError(pr.prompter.askPerson(ctx, s, q, addressee{number: number}))
}

// admittedSubscriber returns the person with a number, or reason.NotAdmitted if an app does not admit them.
func (pr *protocol) admittedSubscriber(ctx context.Context, app *clientRecord, number string) (*person.Person, error) {
	who, err := pr.cfg.Persons.ByPhone(ctx, number)
	if err != nil {
		return nil, err
	}
	if err := pr.admission.admit(ctx, app, who.DID, nil); err != nil {
		return nil, err
	}
	return who, nil
}

func errUnknownUser() error {
	return goidc.NewError(goidc.ErrorCodeUnknownUserID,
		"the number has no active subscriber with a key that can approve this request")
}

// tokenSuffices reports whether an operator token answers a request without the person. The phone has asked the person
// before it gave the app the token, but only about their number. Anything else needs their signature.
func (a *ask) tokenSuffices() bool {
	return subset(claimsOf(a.Scopes), []string{claimNumberCheck, claimSIMNumber}) &&
		!slices.Contains(a.Scopes, scopeOffline) &&
		!a.Fresh && a.accepts(ACRNetwork) && (len(a.Preferred) == 0 || slices.Contains(a.Preferred, ACRNetwork))
}

// showApproval shows a backchannel request in any browser that has its link. The link is no credential: only a passkey
// of the person who was asked can approve.
func (p *signInPages) showApproval(w http.ResponseWriter, r *http.Request, s *session) error {
	if _, err := p.approvals.request(s); err != nil {
		return err
	}
	frame, err := p.frame(s)
	if err != nil {
		return err
	}
	frame.Path = approvalPath + p.hasher.approvalToken(s.id)
	p.pages.Render(w, r, http.StatusOK, pages.Approval{Consent: consentPage(frame, s.Prompt.Declined)})
	return nil
}

func (p *signInPages) mountApproval(mux *http.ServeMux) {
	waiting := func(h func(http.ResponseWriter, *http.Request, *session) error) handler {
		return func(w http.ResponseWriter, r *http.Request) error {
			token := r.PathValue("id")
			s, err := p.sessions.named(r.Context(), token)
			if err != nil {
				return err
			}
			if !matches(digest(p.hasher.approvalToken(s.id)), token) || !s.Prompt.ByPasskey || s.State != stateWaiting {
				return reason.New(reason.LoginNotPending, "")
			}
			s.Prompt.Method = methodPasskey
			return h(w, r, s)
		}
	}
	mux.Handle("GET "+approvalPath+"{id}", p.responder.page(waiting(p.showApproval)))
	mux.Handle("POST "+approvalPath+"{id}/passkey/options", p.responder.script(waiting(p.beginAssertion)))
	mux.Handle("POST "+approvalPath+"{id}/passkey", p.responder.script(waiting(p.finishAssertion)))
	mux.Handle("POST "+approvalPath+"{id}/cancel",
		p.responder.page(waiting(func(w http.ResponseWriter, r *http.Request, s *session) error {
			if err := p.sessions.deny(r.Context(), s); err != nil {
				return err
			}
			http.Redirect(w, r, answeredPath, http.StatusSeeOther)
			return nil
		})))
	mux.HandleFunc("GET "+answeredPath, func(w http.ResponseWriter, r *http.Request) {
		p.pages.Render(w, r, http.StatusOK, pages.Message{Topic: "answered"})
	})
}

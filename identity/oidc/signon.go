package oidc

// This file implements single sign-on. An approved login also signs its browser in, as a session of flowBrowser. A
// later request from that browser needs no approval if a signed consent covers it.
//
// An app can relay a matching code or a QR code, and so have the person sign in a browser that the app controls. A
// login with the eSIM therefore counts only for the consents that the person has approved in the same browser. A
// passkey cannot be relayed, so it counts for every consent.

import (
	"net/http"
	"net/url"
	"slices"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/identity/camara"
	"github.com/quorate-pki/quorate/identity/oidc/pages"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// signOn routes a browser's login. It reuses the browser's session, or sends the browser to the sign-in pages or to its
// home operator. It then delivers the result to the party that asked.
type signOn struct {
	cfg            *Config
	pages          *pages.Renderer
	sessions       *sessions
	approvalLimits *approvalLimits
	hasher         *hasher
	subjects       *subjects
	peers          *peers
	clients        *clients
	cookies        *cookies
	responder      *responder
	admission      *admission
	browsers       *browsers
	releaser       *releaser
	approvals      *approvals
	accounts       *accountPages
	porting        *porting
}

// enter starts a login for an app. It shows the sign-in page unless the browser's session counts. The number is the
// app's login_hint, or "".
func (so *signOn) enter(w http.ResponseWriter, r *http.Request, s *session, number string) error {
	b, err := so.reusableBrowser(r, s)
	switch {
	case err != nil:
		return err
	case b != nil && b.Remote != nil && s.Flow == flowCode:
		// Only the home operator knows whether the login still counts.
		if home, err := so.admission.home(r.Context(), s.Ask.ClientID, b.Remote.Operator); err == nil {
			if err := so.cookies.bind(w, r, s); err != nil {
				return err
			}
			return so.referTo(w, r, s, home, true)
		}
	case b != nil && b.Local != nil:
		err := so.reuse(r, s, b, number)
		if err == nil {
			return so.conclude(w, r, s, s.loginEvent(s.DID, audittrail.OK, "method=session acr="+s.Local.ACR))
		}
		if !is(err, reason.ApprovalRequired, reason.LoginEnded, reason.LoginFlood, reason.UnknownPerson,
			reason.RecordMismatch) {
			return err
		}
	}
	if s.Ask.Silent {
		s.State = stateDenied
		s.Refusal = reason.ApprovalRequired
		return so.conclude(w, r, s)
	}
	if number != "" {
		so.cookies.set(w, hintCookie, number, signInPath(s.id), pageLifetime)
	}
	return so.cookies.begin(w, r, s, r.FormValue("ui_locales"))
}

// reusableBrowser returns the browser's session, or nil if it has expired or the request rules it out. A proof
// and a verified number both tell the app that the person has the key now.
func (so *signOn) reusableBrowser(r *http.Request, s *session) (*session, error) {
	if s.Ask.Fresh || s.Ask.Unverified || slices.Contains(s.Ask.Scopes, phone.ProofClaim) ||
		camara.VerifiesNumber(s.Ask.Scopes) {
		return nil, nil
	}
	b, err := so.browsers.current(r)
	if err != nil {
		return nil, err
	}
	if b == nil || so.sessions.expired(b) {
		return nil, nil
	}
	if s.Ask.Subject != "" {
		subject, err := so.subjects.of(r.Context(), b.DID, b.Local != nil, "", s.Ask.ClientID)
		if err != nil {
			return nil, err
		}
		if subject != s.Ask.Subject {
			return nil, nil
		}
	}
	return b, nil
}

// reuse approves a new session on the strength of a browser's login, or fails with reason.ApprovalRequired.
func (so *signOn) reuse(r *http.Request, s, b *session, number string) error {
	ctx := r.Context()
	a := &s.Ask
	last := b.Local
	if _, err := so.clients.app(s.Ask.ClientID); err != nil {
		return err
	}
	who, key, err := approver(ctx, so.cfg.Persons, b)
	if err != nil {
		return err
	}
	d, err := so.approvals.remembered(ctx, who, a)
	if err != nil {
		return err
	}
	if d.consentID == "" ||
		key.Kind != login.Passkey && !slices.Contains(so.cookies.marks(r), so.cookies.mark(d.consentID)) ||
		last.Time < a.NotBefore || !a.accepts(last.ACR) ||
		len(a.Preferred) > 0 && !a.Silent && !slices.Contains(a.Preferred, last.ACR) ||
		// An app that may not know the number must not be able to test its guesses.
		number != "" && number != who.Phone && slices.Contains(d.claims, "phone_number") {
		return reason.New(reason.ApprovalRequired, "")
	}
	// Each app has its own count, so that one app cannot use up the person's logins.
	if err := so.approvalLimits.count(who.DID + " " + a.ClientID); err != nil {
		return err
	}
	if s.Subject, err = so.subjects.of(ctx, who.DID, true, who.Seed(), a.ClientID); err != nil {
		return err
	}
	s.Local = &approval{KeyID: last.KeyID, ACR: last.ACR, Time: last.Time, ConsentID: d.consentID, Claims: d.claims}
	s.DID = who.DID
	s.Browser = b.id
	s.Scopes = grantedScopes(a.Scopes, d.claims)
	s.advance(stateApproved, so.cfg.Now().Add(answerLifetime))
	return nil
}

// skipIdentification shows the consent screen at once, if the person needs one and their passkey has signed the browser
// in. A card's session does not count, because an app may have relayed it into a browser of its own.
func (so *signOn) skipIdentification(r *http.Request, s *session) error {
	b, err := so.reusableBrowser(r, s)
	if err != nil {
		return err
	}
	if b == nil || b.Local == nil {
		return nil
	}
	who, key, err := approver(r.Context(), so.cfg.Persons, b)
	if err != nil || key.Kind != login.Passkey {
		return nil // The passkey will show who the person is.
	}
	d, err := so.approvals.remembered(r.Context(), who, &s.Ask)
	if err != nil {
		return err
	}
	if !s.Ask.needsScreen(d) {
		return nil
	}
	return so.approvals.askConsent(r.Context(), s, who, d)
}

// conclude delivers the result of an approved or denied session to the party that started it.
//
// A login that needed no prompt has not been stored yet. The caller then passes the audit event of its approval, so
// that one commit stores the session, its secret and the event.
func (so *signOn) conclude(w http.ResponseWriter, r *http.Request, s *session, events ...audittrail.Event) error {
	so.cookies.rememberNumber(w, r, s)
	switch {
	case s.State == stateApproved && so.sessions.expired(s):
		return reason.New(reason.LoginExpired, "")
	case s.Flow == flowCode:
		return so.finish(w, r, s, events...)
	case s.Flow == flowOperator:
		return so.sendBack(w, r, s, events...)
	case s.Flow == flowAccount && s.State == stateApproved:
		return so.accounts.openAccount(w, r, s)
	case s.Flow == flowAddKey && s.State == stateApproved && s.NewKey.Endorsement != nil:
		return so.porting.sendToNewOperator(w, r, s)
	}
	http.Redirect(w, r, accountPath, http.StatusSeeOther)
	return nil
}

// finish sends the browser of an approved or denied session to the app. The caller has checked the browser.
// The events are recorded only if the app gets a code.
func (so *signOn) finish(w http.ResponseWriter, r *http.Request, s *session, events ...audittrail.Event) error {
	app, err := so.clients.checkRedirect(r.Context(), s.Ask)
	if err != nil {
		return err
	}
	if err := so.admission.denyUnlessAdmitted(r.Context(), s, app); err != nil {
		return err
	}
	if s.State != stateApproved {
		so.responder.respond(w, r, s.Ask, errorParameters(so.responder.protocolError(s.denial())))
		return nil
	}
	code, err := so.browsers.issue(w, r, s, answerLifetime, events...)
	if err != nil {
		return err
	}
	so.responder.respond(w, r, s.Ask, url.Values{"code": {code}})
	return nil
}

package oidc

// This file implements login across operators. The app's operator sends the browser to the home operator with a signed
// referral. The person approves there, and the browser returns with a ticket. The app's operator presents that ticket
// over the back channel whenever the app needs the login's claims. Each side checks the other's signature with the
// token keys on the ledger.

import (
	"net/http"
	"net/url"
	"slices"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

const (
	referralPath = "/federation/authorize"
	releasePath  = "/federation/release"
)

// Types of the JWTs that operators exchange. They keep one kind of message from passing as another, or as a token.
const (
	typeReferral = "quorate-referral+jwt"
	typeInquiry  = "quorate-inquiry+jwt"
	typeRelease  = "quorate-release+jwt"
)

// A visit refers to a login at the person's home operator.
type visit struct {
	Operator string `json:"operator"`
	Ticket   string `json:"ticket"`  // useless without this operator's token key
	Session  string `json:"session"` // the sid that the home operator gave
}

// A referral asks the home operator to sign a person in.
type referral struct {
	RequestID string   `json:"request_id"`
	ClientID  string   `json:"client_id"`
	Scopes    []string `json:"scopes"`
	Nonce     string   `json:"nonce,omitempty"`
	Demand    demand   `json:"demand"`
}

// An inquiry asks the home operator for a release, which is the current data about a login.
type inquiry struct {
	Ticket    string `json:"ticket"`
	WithProof bool   `json:"with_proof,omitempty"`
	Challenge string `json:"challenge"`       // the response repeats it
	First     bool   `json:"first,omitempty"` // the app has no tokens yet
}

type releaseResponse struct {
	Challenge string   `json:"challenge"`
	Release   *release `json:"release"`
}

// refer sends the browser to the operator that the person picked.
func (so *signOn) refer(w http.ResponseWriter, r *http.Request, s *session) error {
	if s.Flow != flowCode || s.State != stateNew {
		return reason.New(reason.LoginNotPending, "")
	}
	home, err := so.admission.home(r.Context(), s.Ask.ClientID, r.PathValue("operator"))
	if err != nil {
		return err
	}
	return so.referTo(w, r, s, home, false)
}

// referTo sends the browser to a home operator. With silent, that operator sends it back unless its session counts.
func (so *signOn) referTo(w http.ResponseWriter, r *http.Request, s *session, home *Operator, silent bool) error {
	// The home operator must not learn the sub. It cannot tell whether its session is the right person's, so it asks
	// again.
	d := s.Ask.demand
	d.Silent = silent
	d.Fresh = d.Fresh || d.Subject != "" && !silent
	d.Subject = ""
	if silent && !s.Ask.Silent && len(d.Required) == 0 {
		d.Required = d.Preferred // Otherwise the person gets the chance to use the preferred key.
	}
	scopes := so.admission.visitorScopes(s.Ask.Scopes, home.Name)
	sealed, err := so.peers.seal(typeReferral, home.Name, referral{s.id, s.Ask.ClientID, scopes, s.Ask.Nonce, d})
	if err != nil {
		return err
	}
	query := url.Values{"request": {sealed}, "ui_locales": {so.pages.Language(r)}}
	http.Redirect(w, r, home.Issuer+referralPath+"?"+query.Encode(), http.StatusSeeOther)
	return nil
}

// acceptReferral begins a login for another operator's app.
func (so *signOn) acceptReferral(w http.ResponseWriter, r *http.Request) error {
	var ref referral
	from, err := so.peers.open(typeReferral, r.FormValue("request"), &ref)
	if err != nil {
		return err
	}
	app, err := apps.Lookup(so.cfg.Ledger, ref.ClientID)
	// It may have been registered a moment ago.
	if is(err, reason.UnknownApp) && so.cfg.Ledger.Refresh(r.Context()) == nil {
		app, err = apps.Lookup(so.cfg.Ledger, ref.ClientID)
	}
	if err != nil {
		return err
	}
	if app.Operator != from.Name {
		return reason.New(reason.UntrustedOperator, "%s has not registered the app", from.Name)
	}
	if !login.ValidID(ref.RequestID) || len(ref.Scopes) > 16 || len(ref.Nonce) > 512 ||
		slices.ContainsFunc(ref.Scopes, unknownScope) ||
		len(ref.Demand.Required)+len(ref.Demand.Preferred) > 2*len(acrValues) || ref.Demand.Subject != "" ||
		!subset(slices.Concat(ref.Demand.Required, ref.Demand.Preferred), acrValues) || severalPurposes(ref.Scopes) {
		return reason.New(reason.UntrustedOperator, "the referral is malformed")
	}
	ref.Scopes = without(ref.Scopes, scopeGroups) // Groups are only for the operator's own apps.
	return so.enter(w, r, so.sessions.draft(flowOperator, ask{
		ClientID:  ref.ClientID,
		Scopes:    ref.Scopes,
		Nonce:     ref.Nonce,
		Operator:  from.Name,
		Issuer:    from.Issuer,
		RequestID: ref.RequestID,
		demand:    ref.Demand,
	}), "")
}

func unknownScope(scope string) bool {
	return scope != "openid" && scope != scopeOffline && !purposePattern.MatchString(scope) &&
		claimsOf([]string{scope}) == nil
}

// sendBack returns the browser to the app's operator, with a ticket if the person has approved.
// The events are recorded together with the ticket.
func (so *signOn) sendBack(w http.ResponseWriter, r *http.Request, s *session, events ...audittrail.Event) error {
	query := url.Values{"operator": {so.cfg.Ledger.Operator()}}
	if s.State == stateApproved {
		ticket, err := so.browsers.issue(w, r, s, grantLifetime(s.Scopes), events...)
		if err != nil {
			return err
		}
		query.Set("ticket", ticket)
	} else if s.Refusal != 0 {
		query.Set("reason", s.Refusal.String())
	}
	http.Redirect(w, r, s.Ask.Issuer+signInPath(s.Ask.RequestID)+"/return?"+query.Encode(), http.StatusSeeOther)
	return nil
}

// welcomeBack completes a login when the browser returns from the home operator.
func (so *signOn) welcomeBack(w http.ResponseWriter, r *http.Request, s *session) error {
	if s.Flow != flowCode || s.State != stateNew {
		return reason.New(reason.LoginNotPending, "")
	}
	s.State = stateDenied
	ticket := r.FormValue("ticket")
	refusal := r.FormValue("reason")
	switch {
	case ticket != "":
		s.Remote = &visit{Operator: r.FormValue("operator"), Ticket: ticket}
		return so.finishVisitor(w, r, s)
	case refusal == reason.LoginTooWeak.String():
		s.Refusal = reason.LoginTooWeak
	case s.Ask.Silent:
		s.Refusal = reason.ApprovalRequired
	case refusal == reason.ApprovalRequired.String():
		http.Redirect(w, r, signInPath(s.id), http.StatusSeeOther)
		return nil
	}
	return so.finish(w, r, s)
}

// finishVisitor approves a session with its home operator's release, unless that falls short of the app's demand. It
// then sends the browser to the app.
func (so *signOn) finishVisitor(w http.ResponseWriter, r *http.Request, s *session) error {
	ctx := r.Context()
	released, err := so.releaser.release(ctx, s, false)
	if err != nil {
		return err
	}
	if err := so.approvalLimits.count(released.DID + " " + s.Ask.ClientID); err != nil {
		return err
	}
	if s.Subject, err = so.subjects.of(ctx, released.DID, false, released.Seed, s.Ask.ClientID); err != nil {
		return err
	}
	if unmet := s.Ask.check(s.Subject, released.ACR, released.AuthTime); unmet != nil {
		s.Refusal, _ = reason.CodeOf(unmet)
		return so.finish(w, r, s)
	}
	s.DID = released.DID
	s.Scopes = grantedScopes(s.Ask.Scopes, released.Claims)
	s.Remote.Session = released.SessionID
	s.advance(stateApproved, so.cfg.Now().Add(answerLifetime))
	event := s.loginEvent(s.DID, audittrail.OK, "home="+s.Remote.Operator+claimsDetail(released.Claims))
	return so.finish(w, r, s, event) // This stores the session together with the code.
}

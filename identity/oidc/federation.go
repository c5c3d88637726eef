package oidc

// This file implements login across operators. The app's operator sends the browser to the home operator with a signed
// referral. The person approves there, and the browser returns with a ticket. The app's operator presents that ticket
// over the back channel whenever the app needs the login's claims. Each side checks the other's signature with the token
// keys on the ledger.

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/internal/problem"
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

// An Operator is what an operator has published about its provider.
type Operator struct {
	Name   string // the organisation's short name
	Issuer string
	Keys   []jose.JSONWebKey // public token keys
}

// A Directory is the ledger's list of providers.
type Directory interface {
	// Operators returns all providers from verified local state, in order of name.
	Operators() ([]Operator, error)
	// LegalName returns the name under which the members registered an operator, or "" if that is not known.
	LegalName(operator string) string
	// Sync updates that state and publishes this operator's own entry. It writes nothing if the entry is current.
	Sync(ctx context.Context, self Operator) error
}

// A visit refers to a login at the person's home operator.
type visit struct {
	Operator string `json:"operator"`
	Ticket   string `json:"ticket"`  // useless without this operator's token key
	Session  string `json:"session"` // a hash of the sid that the home operator gave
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

// An envelope carries a JWT over the back channel.
type envelope struct {
	JWT string `json:"jwt"`
}

// others returns the other operators' providers.
func (p *Provider) others() ([]Operator, error) {
	all, err := p.cfg.Directory.Operators()
	return slices.DeleteFunc(slices.Clone(all), func(o Operator) bool {
		u, err := url.Parse(o.Issuer)
		return o.Name == p.cfg.Ledger.Operator() || err != nil || originOf(u) != o.Issuer
	}), err
}

func (p *Provider) other(name string) (*Operator, error) {
	others, err := p.others()
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(others, func(o Operator) bool { return o.Name == name }); i >= 0 {
		return &others[i], nil
	}
	return nil, reason.New(reason.UntrustedOperator, "%.64q has published no issuer", name)
}

// seal signs a message for another operator.
func (p *Provider) seal(kind, to string, message any) (string, error) {
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: p.keys.Load().signer(jose.ES256)},
		new(jose.SignerOptions).WithType(jose.ContentType(kind)))
	if err != nil {
		return "", err
	}
	return jwt.Signed(signer).Claims(message).Claims(jwt.Claims{Issuer: p.cfg.Ledger.Operator(), Audience: jwt.Audience{to},
		Expiry: jwt.NewNumericDate(p.cfg.Now().Add(time.Minute))}).Serialize()
}

// open verifies and decodes a message from another operator, and returns the sender.
func (p *Provider) open(kind, sealed string, message any) (*Operator, error) {
	var claims jwt.Claims
	token, err := jwt.ParseSigned(sealed, []jose.SignatureAlgorithm{jose.ES256})
	if err != nil || token.Headers[0].ExtraHeaders[jose.HeaderType] != kind || token.UnsafeClaimsWithoutVerification(&claims) != nil {
		return nil, reason.New(reason.UntrustedOperator, "the message is not a %s", kind)
	}
	from, err := p.other(claims.Issuer)
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(from.Keys, func(k jose.JSONWebKey) bool { return token.Claims(k.Key, message) == nil }) {
		return nil, reason.New(reason.UntrustedOperator, "no token key of %s has signed the message", from.Name)
	}
	if claims.Expiry == nil || claims.Validate(jwt.Expected{AnyAudience: jwt.Audience{p.cfg.Ledger.Operator()}, Time: p.cfg.Now()}) != nil {
		return nil, reason.New(reason.UntrustedOperator, "the message has expired or is for another operator")
	}
	return from, nil
}

// refer sends the browser to the operator that the person picked.
func (p *Provider) refer(w http.ResponseWriter, r *http.Request, s *session) error {
	if s.Flow != flowCode || s.State != stateNew {
		return reason.New(reason.LoginNotPending, "")
	}
	home, err := p.home(r.Context(), s, r.PathValue("operator"))
	if err != nil {
		return err
	}
	return p.referTo(w, r, s, home, false)
}

// referTo sends the browser to a home operator. With silent, that operator sends it back unless its session counts.
func (p *Provider) referTo(w http.ResponseWriter, r *http.Request, s *session, home *Operator, silent bool) error {
	// The home operator must not learn the sub. It cannot tell whether its session is the right person's, so it asks again.
	d := s.Ask.demand
	d.Silent, d.Fresh, d.Subject = silent, d.Fresh || d.Subject != "" && !silent, ""
	if silent && !s.Ask.Silent && len(d.Required) == 0 {
		d.Required = d.Preferred // Otherwise the person gets the chance to use the preferred key.
	}
	scopes := p.visitorScopes(s.Ask.Scopes, home.Name)
	sealed, err := p.seal(typeReferral, home.Name, referral{s.id, s.Ask.ClientID, scopes, s.Ask.Nonce, d})
	if err != nil {
		return err
	}
	query := url.Values{"request": {sealed}, "ui_locales": {p.pages.Language(r)}}
	http.Redirect(w, r, home.Issuer+referralPath+"?"+query.Encode(), http.StatusSeeOther)
	return nil
}

// acceptReferral begins a login for another operator's app.
func (p *Provider) acceptReferral(w http.ResponseWriter, r *http.Request) error {
	var ref referral
	from, err := p.open(typeReferral, r.FormValue("request"), &ref)
	if err != nil {
		return err
	}
	app, err := apps.Lookup(p.cfg.Ledger, ref.ClientID)
	if is(err, reason.UnknownApp) && p.cfg.Ledger.Refresh(r.Context()) == nil { // It may have been registered a moment ago.
		app, err = apps.Lookup(p.cfg.Ledger, ref.ClientID)
	}
	if err != nil {
		return err
	}
	if app.Operator != from.Name {
		return reason.New(reason.UntrustedOperator, "%s has not registered the app", from.Name)
	}
	if !login.ValidID(ref.RequestID) || len(ref.Scopes) > 16 || len(ref.Nonce) > 512 || slices.ContainsFunc(ref.Scopes, unknownScope) ||
		len(ref.Demand.Required)+len(ref.Demand.Preferred) > 2*len(acrValues) || ref.Demand.Subject != "" ||
		!subset(slices.Concat(ref.Demand.Required, ref.Demand.Preferred), acrValues) || severalPurposes(ref.Scopes) {
		return reason.New(reason.UntrustedOperator, "the referral is malformed")
	}
	ref.Scopes = withoutScope(ref.Scopes, scopeGroups) // Groups are only for the operator's own apps.
	return p.enter(w, r, p.sessions.draft(flowOperator, ask{ClientID: ref.ClientID, Scopes: ref.Scopes, Nonce: ref.Nonce,
		Operator: from.Name, Issuer: from.Issuer, RequestID: ref.RequestID, demand: ref.Demand}), "")
}

func unknownScope(scope string) bool {
	return scope != "openid" && scope != scopeOffline && !purposePattern.MatchString(scope) && claimsOf([]string{scope}) == nil
}

// sendBack returns the browser to the app's operator, with a ticket if the person has approved.
func (p *Provider) sendBack(w http.ResponseWriter, r *http.Request, s *session) error {
	query := url.Values{"operator": {p.cfg.Ledger.Operator()}}
	if s.State == stateApproved {
		ticket, err := p.issue(w, r, s, grantLifetime(s.Scopes))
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
func (p *Provider) welcomeBack(w http.ResponseWriter, r *http.Request, s *session) error {
	ctx := r.Context()
	if s.Flow != flowCode || s.State != stateNew {
		return reason.New(reason.LoginNotPending, "")
	}
	s.State = stateDenied
	switch ticket, refusal := r.FormValue("ticket"), r.FormValue("reason"); {
	case ticket != "":
		s.Remote = &visit{Operator: r.FormValue("operator"), Ticket: ticket}
		if err := p.approveVisitor(ctx, s); err != nil {
			return err
		}
	case refusal == reason.LoginTooWeak.String():
		s.Refusal = reason.LoginTooWeak
	case s.Ask.Silent:
		s.Refusal = reason.ApprovalRequired
	case refusal == reason.ApprovalRequired.String():
		http.Redirect(w, r, signInPath(s.id), http.StatusSeeOther)
		return nil
	}
	return p.finish(w, r, s) // This stores the session together with the code.
}

// approveVisitor approves a session with its home operator's release, unless that falls short of the app's demand.
func (p *Provider) approveVisitor(ctx context.Context, s *session) error {
	released, err := p.release(ctx, s, false)
	if err == nil {
		err = p.sessions.countApproval(released.DID + " " + s.Ask.ClientID)
	}
	if err != nil {
		return err
	}
	if s.Subject, err = p.subject(ctx, released.DID, false, released.Seed, s.Ask.ClientID); err != nil {
		return err
	}
	if unmet := s.Ask.check(s.Subject, released.ACR, released.AuthTime); unmet != nil {
		s.Refusal, _ = reason.CodeOf(unmet)
		return nil
	}
	s.DID, s.Scopes = released.DID, grantedScopes(s.Ask.Scopes, released.Claims)
	s.Remote.Session = p.target("sid " + released.SessionID)
	s.advance(stateApproved, p.cfg.Now().Add(answerLifetime))
	s.conclude(s.DID, audittrail.OK, "home="+s.Remote.Operator+claimsDetail(released.Claims))
	return nil
}

// releaseToOperator answers another operator's inquiry.
func (p *Provider) releaseToOperator(ctx context.Context, in envelope) (out envelope, err error) {
	var q inquiry
	from, err := p.open(typeInquiry, in.JWT, &q)
	if err != nil {
		return out, err
	}
	s, err := p.sessions.bySecret(ctx, flowOperator, q.Ticket)
	if is(err, reason.LoginNotPending) || err == nil && (s.Ask.Operator != from.Name || p.sessions.expired(s)) {
		err = reason.New(reason.LoginEnded, "")
	}
	if err != nil {
		return out, err
	}
	released, err := p.release(ctx, s, q.WithProof)
	if partOfLogin := q.First && p.cfg.Now().Sub(s.AskedAt) < 2*answerLifetime; err == nil && !partOfLogin {
		err = p.recordClaims(ctx, "operator:"+from.Name, "federation app="+s.Ask.ClientID, released)
	}
	if err != nil {
		return out, err
	}
	released.Seed, released.SessionID = s.Subject, p.sessionID(s.Browser, "operator "+from.Name)
	out.JWT, err = p.seal(typeRelease, from.Name, releaseResponse{q.Challenge, released})
	return out, err
}

// releaseFromHome asks the home operator about a login, and checks the answer against the ledger.
func (p *Provider) releaseFromHome(ctx context.Context, s *session, withProof bool) (*release, error) {
	home, q := s.Remote.Operator, inquiry{Ticket: s.Remote.Ticket, WithProof: withProof, Challenge: login.NewID()}
	q.First = s.State != stateRedeemed
	var response releaseResponse
	if err := p.askHome(ctx, home, question{releasePath, typeInquiry, typeRelease}, q, &response, reason.LoginEnded, reason.AppUnproved); err != nil {
		return nil, err
	}
	r := response.Release
	if response.Challenge != q.Challenge || r == nil || r.RequestID != s.id ||
		r.Consent.ClientID != s.Ask.ClientID || s.DID != "" && r.DID != s.DID {
		return nil, reason.New(reason.UntrustedOperator, "%s has answered for another login", home)
	}
	if err := cmp.Or(p.checkHome(ctx, r.DID, home), p.screenVisitor(r, s.Ask.Scopes, home)); err != nil {
		return nil, err
	}
	return r, p.verifyVisitorNumber(ctx, r, home)
}

// checkHome checks that the ledger names an operator as the home of an active person.
func (p *Provider) checkHome(ctx context.Context, did, operator string) error {
	entry, err := p.cfg.Persons.Entry(did)
	// The person may have enrolled or moved a moment ago.
	if (is(err, reason.UnknownPerson) || err == nil && entry.Operator != operator) && p.cfg.Ledger.Refresh(ctx) == nil {
		entry, err = p.cfg.Persons.Entry(did)
	}
	switch {
	case err != nil:
		return err
	case entry.Operator != operator:
		return reason.New(reason.UntrustedOperator, "%s is not the person's home operator", operator)
	case entry.Status != login.Active:
		return reason.New(reason.LoginEnded, "")
	}
	return nil
}

// A question is a kind of request over the back channel: its path, and the JWT types of the request and the response.
type question struct{ path, request, response string }

// askHome sends a signed request to a home operator, and verifies and decodes the response. It returns the operator's
// refusal if that has one of the expected codes. Any other failure to get a response is reason.HomeUnavailable.
func (p *Provider) askHome(ctx context.Context, name string, q question, request, response any, expected ...reason.Code) error {
	home, err := p.other(name)
	if err != nil {
		return err
	}
	sealed, err := p.seal(q.request, name, request)
	if err != nil {
		return err
	}
	if sealed, err = p.post(ctx, home.Issuer+q.path, sealed); is(err, expected...) {
		return err
	} else if err != nil {
		p.cfg.Logger.Warn("a home operator does not answer", "home", name, "error", err)
		return reason.New(reason.HomeUnavailable, "%s", name)
	}
	from, err := p.open(q.response, sealed, response)
	if err == nil && from.Name != name {
		return reason.New(reason.UntrustedOperator, "%s has answered for %s", from.Name, name)
	}
	return err
}

// post sends a sealed request and returns the sealed response.
func (p *Provider) post(ctx context.Context, address, sealed string) (string, error) {
	body, err := json.Marshal(envelope{sealed})
	if err != nil {
		return "", err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(body))
	if err != nil {
		return "", err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := p.web.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return "", problem.Read(resp)
	}
	var out envelope
	err = json.NewDecoder(resp.Body).Decode(&out)
	return out.JWT, err
}

// forgetErasedVisitors deletes the pairwise secrets and sessions of other operators' subscribers after their erasure.
func (p *Provider) forgetErasedVisitors(ctx context.Context) error {
	for after := ""; ; {
		dids, err := store.Collect(ctx, p.cfg.DB, store.Single[string], `SELECT did FROM oidc_subjects WHERE person IS NULL AND did > $1 ORDER BY did LIMIT 1000`, after)
		if err != nil || len(dids) == 0 {
			return err
		}
		for _, did := range dids {
			entry, err := p.cfg.Persons.Entry(did)
			if err == nil && entry.Status == login.Erased {
				_, err = p.writer.Exec(ctx, `DELETE FROM oidc_subjects WHERE did = $1`, did)
			}
			if err != nil && !is(err, reason.UnknownPerson) {
				return fmt.Errorf("forgetting erased visitors: %w", err)
			}
		}
		after = dids[len(dids)-1]
	}
}

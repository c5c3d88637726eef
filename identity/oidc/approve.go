package oidc

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// accountClient is the client id in approvals for the account page. No app can have it.
const accountClient = phone.AccountClient

var phonePattern = regexp.MustCompile(`^\+[1-9][0-9]{6,14}$`)

// approvals builds the requests that people sign, and checks and records their answers.
type approvals struct {
	cfg            *Config
	sessions       *sessions
	approvalLimits *approvalLimits
	hasher         *hasher
	subjects       *subjects
	clients        *clients
}

// request returns what a waiting session asks the person to sign.
func (ap *approvals) request(s *session) (*phone.Request, error) {
	if s.State != stateWaiting {
		return nil, reason.New(reason.LoginNotPending, "")
	}
	if ap.sessions.expired(s) {
		return nil, reason.New(reason.LoginExpired, "")
	}
	app, err := ap.clients.app(s.Ask.ClientID)
	if err != nil {
		return nil, err
	}
	return ap.requestFor(s, app), nil
}

// requestTo returns a session's request for a person's own phone, which may know what they have declined.
func (ap *approvals) requestTo(ctx context.Context, who *person.Person, s *session) (*phone.Request, error) {
	r, err := ap.request(s)
	if err != nil {
		return nil, err
	}
	r.Declined, err = declinedAt(ctx, ap.cfg, who.DID, s.Ask.ClientID, r.Approval.Claims)
	if err != nil {
		return nil, err
	}
	return r, nil
}

// suspended returns the refusal for a suspended person who has proved that they have one of their keys.
func (ap *approvals) suspended() error {
	if help := ap.cfg.Brand.HelpURL; help != "" {
		return reason.New(reason.PersonSuspended, "ask %s to resume your account: %s", ap.cfg.name(), help)
	}
	return reason.New(reason.PersonSuspended, "ask %s to resume your account", ap.cfg.name())
}

// requestFor builds a session's request. Pages and signatures both start here. Before the person has chosen a method,
// the request offers every claim that the app asks for.
func (ap *approvals) requestFor(s *session, app *apps.App) *phone.Request {
	offered := s.Prompt.Offered
	if s.State == stateNew {
		offered = claimsOf(s.Ask.Scopes)
	}
	r := &phone.Request{ID: s.id, Kind: phone.SignIn, Purpose: purposeOf(s.Ask.Scopes),
		Code: s.Prompt.Code, CreatedAt: s.AskedAt.Unix(),
		Approval: login.Approval{Issuer: cmp.Or(s.Ask.Issuer, ap.cfg.Issuer), ClientID: s.Ask.ClientID,
			AppOrigin: app.Origin, AppName: app.Name, BindingMessage: s.Ask.Message,
			RequestID: cmp.Or(s.Ask.RequestID, s.id), Nonce: s.Ask.Nonce, Scopes: s.Ask.Scopes, Claims: offered,
			// An app must have time to collect and check a login proof.
			Expires: s.Deadline.Add(answerLifetime).Unix()}}
	switch {
	case s.Prompt.Personal && s.DID == "":
		r.Kind = kindIdentify
	case s.Flow == flowAccount:
		r.Kind = phone.Account
	case s.Flow == flowAddKey:
		r.Kind = phone.AddKey
		r.NewKey = &phone.NewKey{DID: s.DID, Version: s.NewKey.Version, Key: s.NewKey.Passkey.Key}
	}
	return r
}

// cardholder returns the active person whose card signed the message of a recent query. An unknown key and a wrong
// signature give the same error, so that nobody can test whether a key is enrolled.
func (ap *approvals) cardholder(ctx context.Context, q phone.Query, message []byte) (*person.Person, error) {
	if skew := ap.cfg.Now().Sub(time.Unix(q.Time, 0)).Abs(); skew > time.Minute {
		return nil, reason.New(reason.BadRequest, "the phone's clock is off by %v", skew.Round(time.Second))
	}
	who, err := ap.cfg.Persons.ByKey(ctx, q.KeyID)
	if err != nil {
		return nil, err
	}
	if key := who.Key(q.KeyID); key.Kind != login.Card || key.Verify(message, q.Signature) != nil {
		return nil, reason.New(reason.UnknownPerson, "")
	}
	if who.Status != login.Active {
		return nil, ap.suspended()
	}
	return who, nil
}

// pending answers a phone's query.
func (ap *approvals) pending(ctx context.Context, q phone.Query) ([]*phone.Request, error) {
	who, err := ap.cardholder(ctx, q, q.Message(ap.cfg.Issuer))
	if err != nil {
		return nil, err
	}
	if q.Scanned != "" {
		s, err := ap.sessions.get(ctx, q.Scanned)
		if err != nil {
			return nil, err
		}
		if s.Prompt.Method != methodQR {
			return nil, reason.New(reason.LoginNotPending, "")
		}
		r, err := ap.requestTo(ctx, who, s)
		if err != nil {
			return nil, err
		}
		return []*phone.Request{r}, nil
	}
	list, err := ap.sessions.sentTo(ctx, ap.hasher.target(who.Phone))
	if err != nil {
		return nil, err
	}
	requests := []*phone.Request{}
	for _, s := range list {
		r, err := ap.requestTo(ctx, who, s)
		if is(err, reason.LoginNotPending, reason.LoginExpired, reason.UnknownApp, reason.AppUnproved) {
			continue
		}
		if err != nil {
			return nil, err
		}
		requests = append(requests, r)
	}
	return requests, nil
}

// answerFromPhone handles an answer that a card signed.
func (ap *approvals) answerFromPhone(ctx context.Context, a phone.Answer) (none struct{}, err error) {
	s, err := ap.sessions.get(ctx, a.RequestID)
	if err != nil {
		return none, err
	}
	r, err := ap.request(s)
	if err != nil {
		return none, err
	}
	who, err := ap.cfg.Persons.ByKey(ctx, a.KeyID)
	if err != nil {
		return none, err
	}
	key := who.Key(a.KeyID)
	if key.Kind != login.Card { // A passkey resists phishing only in the browser that began the login.
		return none, reason.New(reason.WrongBrowser, "")
	}
	message := r.ApprovalMessage(a.Consent)
	if a.Deny {
		message = r.DenialMessage()
	}
	switch err := key.Verify(message, a.Signature); {
	case err != nil:
		return none, err
	case s.Prompt.Method != methodQR && s.Prompt.target != ap.hasher.target(who.Phone):
		return none, reason.New(reason.WrongPerson, "")
	case a.Deny:
		return none, ap.sessions.deny(ctx, s, s.loginEvent(who.DID, "denied", "method="+s.Prompt.Method))
	case a.Code != s.Prompt.Code:
		event := s.loginEvent(who.DID, reason.Of(reason.WrongMatchingCode).Slug, "method="+s.Prompt.Method)
		if err := ap.sessions.deny(ctx, s, event); err != nil {
			return none, err
		}
		return none, reason.New(reason.WrongMatchingCode, "")
	}
	return none, ap.approve(ctx, s, r, who, a)
}

// approve records the approval of a waiting session. The caller has read the person from the person service, which
// checks their keys against the ledger, and has verified the answer's signature with one of those keys.
func (ap *approvals) approve(
	ctx context.Context, s *session, r *phone.Request, who *person.Person, a phone.Answer,
) (err error) {
	// Each key has its own count, so that the thief of one cannot keep the person from signing in and removing it.
	if err := ap.approvalLimits.count("login " + a.KeyID); err != nil {
		return err
	}
	if err := checkConsent(r, a.Consent); err != nil {
		return err
	}
	now := ap.cfg.Now()
	key := who.Key(a.KeyID)
	refusal := who.CheckSignIn(key, now)
	if who.Status != login.Active {
		refusal = ap.suspended()
	}
	if refusal != nil { // Only the key's holder gets here, and the count above limits their records.
		event := s.loginEvent(who.DID, audittrail.ResultOf(refusal), "method="+s.Prompt.Method)
		if err := ap.cfg.Trail.Write(ctx, event); err != nil {
			return err
		}
		return refusal
	}
	identifies := s.Prompt.Personal && s.DID != who.DID // The person has yet to see a consent screen of their own.
	if r.Kind == phone.SignIn && !identifies {
		if err := ap.checkRefusals(ctx, s, who, a); err != nil {
			return err
		}
	}
	s.Local = &approval{KeyID: a.KeyID, ACR: acrOf(key, s.Flow, now), Time: now.Unix()}
	if s.Subject, err = ap.subjects.of(ctx, who.DID, true, who.Seed(), s.Ask.ClientID); err != nil {
		return err
	}
	if unmet := s.Ask.check(s.Subject, s.Local.ACR, s.Local.Time); unmet != nil {
		s.Refusal, _ = reason.CodeOf(unmet)
		s.Subject = ""
		s.Local = nil
		event := s.loginEvent(who.DID, s.Refusal.String(), "method="+s.Prompt.Method)
		if err := ap.sessions.deny(ctx, s, event); err != nil {
			return err
		}
		return unmet
	}
	switch {
	case identifies:
		d, err := ap.remembered(ctx, who, &s.Ask)
		if err != nil {
			return err
		}
		if s.Ask.needsScreen(d) {
			return ap.askConsent(ctx, s, who, d)
		}
		s.Local.ConsentID = d.consentID
		s.Local.Claims = d.claims
		s.Scopes = grantedScopes(s.Ask.Scopes, d.claims)
	case r.Kind == phone.Account:
		if err := ap.sessions.forgetMissed(ctx, ap.hasher.target(who.Phone)); err != nil {
			return err
		}
	case r.Kind == phone.AddKey:
		err = ap.addPasskey(ctx, s, who, login.Endorsement{
			By:        key.Key,
			Version:   s.NewKey.Version,
			Signature: a.Signature,
		})
		if err != nil {
			return err
		}
	default:
		signed := login.SignedApproval{Approval: r.Approved(a.Consent), Key: key.Key, Signature: a.Signature}
		s.Local.ConsentID, err = ap.recordConsent(ctx, s,
			&person.Authentication{Person: who, Key: key, Signed: signed}, a.Consent, a.TurnedOn)
		if err != nil {
			return err
		}
		s.Local.Claims = a.Consent.Claims
		s.Scopes = grantedScopes(s.Ask.Scopes, a.Consent.Claims)
		if slices.Contains(a.Consent.Claims, phone.ProofClaim) {
			s.Local.Signed = &signed
		}
	}

	s.DID = who.DID
	s.Prompt.settle()
	s.purgeAt = s.AskedAt.Add(pageLifetime)
	s.advance(stateApproved, now.Add(answerLifetime))
	event := s.loginEvent(who.DID, audittrail.OK, "method="+s.Prompt.Method+" acr="+s.Local.ACR)
	return ap.sessions.save(ctx, s, event)
}

func acrOf(key *person.Key, f flow, now time.Time) string {
	switch {
	case key.CoolingOff(now):
		return ACRCoolingOff
	case key.Kind == login.Passkey && f == flowCIBA:
		return ACRRemotePasskey
	case key.Kind == login.Passkey:
		return ACRPasskey
	}
	return ACRCard
}

// addPasskey adds the passkey of a session that the person has endorsed.
func (ap *approvals) addPasskey(ctx context.Context, s *session, who *person.Person, e login.Endorsement) error {
	if who.DID != s.DID {
		return reason.New(reason.WrongPerson, "")
	}
	if s.Ask.Operator != "" {
		s.NewKey.Endorsement = &e
		return nil
	}
	ctx = audittrail.WithActor(ctx, "person:"+s.DID)
	_, err := ap.cfg.Persons.AddKey(ctx, s.DID, person.NewKey{Passkey: &s.NewKey.Passkey, Endorsement: &e})
	return err
}

// approveByToken approves a new session for a person whom the operator has identified itself. The login has neither a
// key nor a consent. It fails with reason.ApprovalRequired if the person must be asked.
func (ap *approvals) approveByToken(ctx context.Context, s *session, who *person.Person) (err error) {
	if who.Porting != nil && len(claimsOf(s.Ask.Scopes)) > 0 { // They may have declined at their former operator.
		d, err := ap.remembered(ctx, who, &s.Ask)
		if err != nil {
			return err
		}
		if d.consentID == "" {
			return reason.New(reason.ApprovalRequired, "")
		}
	}
	if err := ap.approvalLimits.count(who.DID + " " + s.Ask.ClientID); err != nil {
		return err
	}
	if s.Subject, err = ap.subjects.of(ctx, who.DID, true, who.Seed(), s.Ask.ClientID); err != nil {
		return err
	}
	now := ap.cfg.Now()
	if err := s.Ask.check(s.Subject, ACRNetwork, now.Unix()); err != nil {
		return err
	}
	s.DID = who.DID
	s.Scopes = s.Ask.Scopes
	s.Prompt = prompt{Method: methodToken}
	s.AskedAt = now
	s.Local = &approval{ACR: ACRNetwork, Time: now.Unix(), Claims: claimsOf(s.Scopes)}
	s.advance(stateApproved, now.Add(answerLifetime))
	event := s.loginEvent(who.DID, audittrail.OK, "method="+s.Prompt.Method+" acr="+ACRNetwork)
	return ap.sessions.save(ctx, s, event)
}

// identify tells a phone what it needs to write a porting request.
func (ap *approvals) identify(ctx context.Context, q phone.Query) (*phone.Identity, error) {
	who, err := ap.cardholder(ctx, q, q.IdentityMessage(ap.cfg.Issuer))
	if err != nil {
		return nil, err
	}
	return &phone.Identity{DID: who.DID, Version: who.Version, Phone: who.Phone,
		Operator: ap.cfg.Ledger.Operator()}, nil
}

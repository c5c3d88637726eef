package oidc

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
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

// target returns the name under which requests for a phone number wait. Sending a request does not look the number up,
// so neither the response nor its timing can depend on whether the number belongs to a subscriber.
func (p *Provider) target(number string) string { return keyedHash(p.targetKey, number) }

// askPerson stores a session as waiting for the person's answer. The number is used only with methodPhone and
// methodLink.
func (p *Provider) askPerson(ctx context.Context, s *session, method, number string, offered []string) error {
	now := p.cfg.Now()
	s.Method, s.AskedAt, s.Offered, s.purgeAt = method, now, offered, now.Add(pageLifetime)
	s.sender = cmp.Or(s.sender, appPrefix+s.Ask.ClientID)
	if s.unsolicited() {
		s.purgeAt = now.Add(missedLifetime)
	}
	s.advance(stateWaiting, now.Add(answerLifetime))
	switch method {
	case methodPhone:
		s.target = p.target(number)
	case methodLink:
		s.target, s.Deadline = p.target("link "+number), s.purgeAt
	}
	if method == methodPhone && s.Flow != flowCIBA {
		s.Code = newMatchingCode()
	}
	err := p.announce(ctx, s, number)
	if err == nil {
		err = p.sessions.save(ctx, s)
	}
	if err == nil && method == methodPhone && p.cfg.Phones.SIM != nil && s.Ask.allows(methodPhone) {
		p.promptSIM(*s, number)
	}
	return err
}

func newMatchingCode() string {
	var random [8]byte
	rand.Read(random[:])
	return fmt.Sprintf("%04d", binary.BigEndian.Uint64(random[:])%10_000)
}

// app returns the app of a session. Every page and every request to a phone takes its app from here.
func (p *Provider) app(s *session) (*apps.App, error) {
	if s.Ask.ClientID == accountClient {
		self := p.cfg.Ledger.Operator()
		return &apps.App{ID: accountClient, Name: p.Name(), Origin: p.cfg.Issuer, Operator: self}, nil
	}
	return p.provedApp(s.Ask.ClientID)
}

// request returns what a waiting session asks the person to sign.
func (p *Provider) request(s *session) (*phone.Request, error) {
	if s.State != stateWaiting {
		return nil, reason.New(reason.LoginNotPending, "")
	}
	if p.sessions.expired(s) {
		return nil, reason.New(reason.LoginExpired, "")
	}
	app, err := p.app(s)
	if err != nil {
		return nil, err
	}
	return p.requestFor(s, app), nil
}

// requestFor builds a session's request. Pages and signatures both start here. Before the person has chosen a method,
// the request offers every claim that the app asks for.
func (p *Provider) requestFor(s *session, app *apps.App) *phone.Request {
	offered := s.Offered
	if s.State == stateNew {
		offered = claimsOf(s.Ask.Scopes)
	}
	r := &phone.Request{ID: s.id, Kind: phone.SignIn, Purpose: purposeOf(s.Ask.Scopes),
		Code: s.Code, CreatedAt: s.AskedAt.Unix(),
		Approval: login.Approval{Issuer: cmp.Or(s.Ask.Issuer, p.cfg.Issuer), ClientID: s.Ask.ClientID,
			AppOrigin: app.Origin, AppName: app.Name, BindingMessage: s.Ask.Message,
			RequestID: cmp.Or(s.Ask.RequestID, s.id), Nonce: s.Ask.Nonce, Scopes: s.Ask.Scopes, Claims: offered,
			// An app must have time to collect and check a login proof.
			Expires: s.Deadline.Add(answerLifetime).Unix()}}
	switch s.Flow {
	case flowAccount:
		r.Kind = phone.Account
	case flowAddKey:
		r.Kind, r.NewKey = phone.AddKey, &phone.NewKey{DID: s.DID, Version: s.NewKey.Version, Key: s.NewKey.Passkey.Key}
	}
	return r
}

// cardholder returns the active person whose card signed the message of a recent query. An unknown key and a wrong
// signature give the same error, so that nobody can test whether a key is enrolled.
func (p *Provider) cardholder(ctx context.Context, q phone.Query, message []byte) (*person.Person, error) {
	if skew := p.cfg.Now().Sub(time.Unix(q.Time, 0)).Abs(); skew > time.Minute {
		return nil, reason.New(reason.BadRequest, "the phone's clock is off by %v", skew.Round(time.Second))
	}
	who, err := p.cfg.Persons.ByKey(ctx, q.KeyID)
	if err != nil {
		return nil, err
	}
	if key := who.Key(q.KeyID); key.Kind != login.Card || key.Verify(message, q.Signature) != nil {
		return nil, reason.New(reason.UnknownPerson, "")
	}
	if who.Status != login.Active {
		return nil, reason.New(reason.PersonSuspended, "")
	}
	return who, nil
}

// pending answers a phone's query.
func (p *Provider) pending(ctx context.Context, q phone.Query) ([]*phone.Request, error) {
	who, err := p.cardholder(ctx, q, q.Message(p.cfg.Issuer))
	if err != nil {
		return nil, err
	}
	if q.Scanned != "" {
		s, err := p.sessions.get(ctx, q.Scanned)
		if err != nil {
			return nil, err
		}
		if s.Method != methodQR {
			return nil, reason.New(reason.LoginNotPending, "")
		}
		r, err := p.request(s)
		return []*phone.Request{r}, err
	}
	list, err := p.sessions.sentTo(ctx, p.target(who.Phone))
	if err != nil {
		return nil, err
	}
	requests := []*phone.Request{}
	for _, s := range list {
		if r, err := p.request(s); err == nil {
			requests = append(requests, r)
		} else if !is(err, reason.LoginNotPending, reason.LoginExpired, reason.UnknownApp, reason.AppUnproved) {
			return nil, err
		}
	}
	return requests, nil
}

// answerFromPhone handles an answer that a card signed.
func (p *Provider) answerFromPhone(ctx context.Context, a phone.Answer) (none struct{}, err error) {
	s, err := p.sessions.get(ctx, a.RequestID)
	if err != nil {
		return none, err
	}
	r, err := p.request(s)
	if err != nil {
		return none, err
	}
	who, err := p.cfg.Persons.ByKey(ctx, a.KeyID)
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
	case s.Method != methodQR && s.target != p.target(who.Phone):
		return none, reason.New(reason.WrongPerson, "")
	case a.Deny:
		s.conclude(who.DID, "denied", "method="+s.Method)
		return none, p.deny(ctx, s)
	case a.Code != s.Code:
		s.conclude(who.DID, reason.Of(reason.WrongMatchingCode).Slug, "method="+s.Method)
		return none, cmp.Or[error](p.deny(ctx, s), reason.New(reason.WrongMatchingCode, ""))
	}
	return none, p.approve(ctx, s, r, who, a)
}

// deny ends a session. It keeps counting against its number's limit.
func (p *Provider) deny(ctx context.Context, s *session) error {
	s.State = stateDenied
	return p.sessions.save(ctx, s)
}

// approve records the approval of a waiting session. The caller has read the person from the person service, which
// checks their keys against the ledger, and has verified the answer's signature with one of those keys.
func (p *Provider) approve(ctx context.Context, s *session, r *phone.Request, who *person.Person, a phone.Answer) (err error) {
	if who.Status != login.Active {
		return reason.New(reason.PersonSuspended, "")
	}
	// Each key has its own count, so that the thief of one cannot keep the person from signing in and removing it.
	if err := cmp.Or(checkConsent(r, a.Consent), p.sessions.countApproval("login "+a.KeyID)); err != nil {
		return err
	}
	now, key := p.cfg.Now(), who.Key(a.KeyID)
	if err := who.CheckSignIn(key, now); err != nil {
		return err
	}
	s.Local = &approval{KeyID: a.KeyID, ACR: acrOf(key, s.Flow, now), Time: now.Unix()}
	if s.Subject, err = p.subject(ctx, who.DID, true, who.Seed(), s.Ask.ClientID); err != nil {
		return err
	}
	if unmet := s.Ask.check(s.Subject, s.Local.ACR, s.Local.Time); unmet != nil {
		s.Refusal, _ = reason.CodeOf(unmet)
		s.Subject, s.Local = "", nil
		s.conclude(who.DID, s.Refusal.String(), "method="+s.Method)
		return cmp.Or(p.deny(ctx, s), unmet)
	}
	switch r.Kind {
	case phone.Account:
		err = p.sessions.forgetMissed(ctx, p.target(who.Phone))
	case phone.AddKey:
		err = p.addPasskey(ctx, s, who, login.Endorsement{By: key.Key, Version: s.NewKey.Version, Signature: a.Signature})
	case phone.SignIn:
		signed := login.SignedApproval{Approval: r.Approved(a.Consent), Key: key.Key, Signature: a.Signature}
		s.Local.ConsentID, err = p.recordConsent(ctx, &person.Authentication{Person: who, Key: key, Signed: signed}, a.Consent)
		s.Local.Claims, s.Scopes = a.Consent.Claims, grantedScopes(s.Ask.Scopes, a.Consent.Claims)
		if slices.Contains(a.Consent.Claims, phone.ProofClaim) {
			s.Local.Signed = &signed
		}
	}
	if err != nil {
		return err
	}
	s.DID, s.target, s.sender, s.Offered, s.purgeAt = who.DID, "", "", nil, s.AskedAt.Add(pageLifetime)
	s.advance(stateApproved, now.Add(answerLifetime))
	s.conclude(who.DID, audittrail.OK, "method="+s.Method+" acr="+s.Local.ACR)
	return p.sessions.save(ctx, s)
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

// checkConsent checks that a consent is one that r.Consent could have returned.
func checkConsent(r *phone.Request, c *login.Consent) error {
	want := r.Consent(nil)
	if want == nil && c == nil {
		return nil
	}
	if want != nil && c != nil && login.ValidID(c.ID) && len(c.Salt) == len(want.Salt) {
		want.ID, want.Salt, want.Claims = c.ID, c.Salt, intersect(want.Claims, c.Claims)
		if bytes.Equal(want.Commitment(), c.Commitment()) {
			return nil
		}
	}
	return reason.New(reason.ApprovalMismatch, "the consent does not fit the request")
}

// recordConsent returns the id of a consent that covers a login. It writes to the ledger only if the person's choice is new.
func (p *Provider) recordConsent(ctx context.Context, a *person.Authentication, c *login.Consent) (string, error) {
	id, claims, err := p.rememberedConsent(ctx, a.Person, c.ClientID, c.Scopes)
	if err != nil || id != "" && subset(claims, c.Claims) && subset(c.Claims, claims) {
		return id, err
	}
	return c.ID, p.cfg.Persons.GiveConsent(ctx, a, *c)
}

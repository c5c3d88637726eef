package oidc

// This file implements single sign-on. An approved login also signs its browser in, as a session of flowBrowser. A later
// request from that browser needs no approval if a signed consent covers it.
//
// An app can relay a matching code or a QR code, and so have the person sign in a browser that the app controls. A login
// with the eSIM therefore counts only for the consents that the person has approved in the same browser. A passkey
// cannot be relayed, so it counts for every consent.

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/identity/camara"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// Kinds of cookies for siteCookie.
const (
	sessionCookie = "session" // the secret of the browser's session; it ends when the browser closes
	lastCookie    = "last"    // the encrypted id of that session; it outlasts a restart, but signs nobody in
	marksCookie   = "apps"    // a mark for each of the last maxMarks consents that were approved in this browser
	bindingCookie = "browser" // a random value that ties logins to this browser; see Provider.bind
	knownCookie   = "known"   // see Provider.knownMark
	passCookie    = "pass"    // from an onboarding link; see senders.go
	accountCookie = "account" // the secret of a visit to the account page
)

const maxMarks = 60

// siteCookie returns the name of a cookie for all paths. It names the operator, because browsers share cookies between
// the ports of one host. The prefix keeps other hosts of the domain from setting the cookie.
func (p *Provider) siteCookie(kind string) string {
	name := "quorate-" + kind + "-" + p.cfg.Ledger.Operator()
	if p.secure {
		return "__Host-" + name
	}
	return name
}

func (p *Provider) mark(consentID string) string {
	return keyedHash(p.keys.Load().cookie, "consent/"+consentID)[:22]
}

func (p *Provider) marks(r *http.Request) []string {
	return strings.FieldsFunc(cookie(r, p.siteCookie(marksCookie)), func(r rune) bool { return r == '.' })
}

// browser returns the session of a request's browser, or nil. It may have expired, but tokens can still depend on it.
func (p *Provider) browser(r *http.Request) (*session, error) {
	b, err := p.sessions.bySecret(r.Context(), flowBrowser, cookie(r, p.siteCookie(sessionCookie)))
	if is(err, reason.LoginNotPending) {
		return nil, nil
	}
	return b, err
}

// browserByID returns a browser's session, or nil if it has ended.
func (p *Provider) browserByID(ctx context.Context, id string) (*session, error) {
	b, err := p.sessions.get(ctx, id)
	if is(err, reason.LoginNotPending) || err == nil && b.Flow != flowBrowser {
		return nil, nil
	}
	return b, err
}

// lastBrowser is like browser, but also finds the session of a browser that has been restarted. Apps keep their
// sessions across a restart, so a logout or another person's login must still end it.
//
// The cookie is encrypted like a sid, because the account page shows the plain id to the holder of any key.
func (p *Provider) lastBrowser(r *http.Request) (*session, error) {
	if b, err := p.browser(r); b != nil || err != nil {
		return b, err
	}
	return p.browserByID(r.Context(), p.browserID(cookie(r, p.siteCookie(lastCookie)), lastCookie))
}

// continues reports whether a login belongs in a browser's session: it is by the same person, and a visitor has made
// it in the same session at home.
func (s *session) continues(b *session) bool {
	if s.Remote == nil || b.Remote == nil {
		return s.DID == b.DID && s.Remote == b.Remote
	}
	return s.DID == b.DID && s.Remote.Operator == b.Remote.Operator && s.Remote.Session == b.Remote.Session
}

// browserFor returns the session that an approved login joins. A browser has one session, so any other ends first.
func (p *Provider) browserFor(r *http.Request, s *session) (*session, error) {
	b, err := p.lastBrowser(r)
	if err != nil || b != nil && s.continues(b) {
		return b, err
	}
	if b != nil {
		if err := p.endBrowser(r.Context(), b, "by=login"); err != nil {
			return nil, err
		}
	}
	b = p.sessions.draft(flowBrowser, ask{})
	b.DID = s.DID
	return b, nil
}

// enter starts a login for an app. It shows the sign-in page unless the browser's session counts. The number is the app's
// login_hint, or "".
func (p *Provider) enter(w http.ResponseWriter, r *http.Request, s *session, number string) error {
	b, err := p.reusableBrowser(r, s)
	switch {
	case err != nil:
		return err
	case b != nil && b.Remote != nil && s.Flow == flowCode: // Only the home operator knows whether the login still counts.
		if home, err := p.home(r.Context(), s, b.Remote.Operator); err == nil {
			return cmp.Or(p.bind(w, r, s), p.referTo(w, r, s, home, true))
		}
	case b != nil && b.Local != nil:
		err := p.reuse(r, s, b, number)
		if err == nil {
			return p.conclude(w, r, s)
		}
		if !is(err, reason.ApprovalRequired, reason.LoginEnded, reason.LoginFlood, reason.UnknownPerson, reason.RecordMismatch) {
			return err
		}
	}
	if s.Ask.Silent {
		s.State, s.Refusal = stateDenied, reason.ApprovalRequired
		return p.conclude(w, r, s)
	}
	if number != "" {
		p.setCookie(w, hintCookie, number, signInPath(s.id), pageLifetime)
	}
	return p.begin(w, r, s, r.FormValue("ui_locales"))
}

// reusableBrowser returns the browser's session, or nil if it has expired or the request rules it out. A proof
// and a verified number both tell the app that the person has the key now.
func (p *Provider) reusableBrowser(r *http.Request, s *session) (*session, error) {
	if s.Ask.Fresh || s.Ask.Unverified || slices.Contains(s.Ask.Scopes, phone.ProofClaim) || camara.VerifiesNumber(s.Ask.Scopes) {
		return nil, nil
	}
	b, err := p.browser(r)
	if b == nil || p.sessions.expired(b) {
		return nil, err
	}
	if s.Ask.Subject != "" {
		if subject, err := p.subject(r.Context(), b.DID, b.Local != nil, "", s.Ask.ClientID); subject != s.Ask.Subject {
			return nil, err
		}
	}
	return b, nil
}

// reuse approves a new session on the strength of a browser's login, or fails with reason.ApprovalRequired.
func (p *Provider) reuse(r *http.Request, s, b *session, number string) error {
	ctx, a, last := r.Context(), &s.Ask, b.Local
	if _, err := p.app(s); err != nil {
		return err
	}
	who, key, err := p.approver(ctx, b)
	if err != nil {
		return err
	}
	consentID, claims, err := p.rememberedConsent(ctx, who, a.ClientID, a.Scopes)
	if err != nil {
		return err
	}
	if consentID == "" || key.Kind != login.Passkey && !slices.Contains(p.marks(r), p.mark(consentID)) ||
		last.Time < a.NotBefore || !a.accepts(last.ACR) ||
		len(a.Preferred) > 0 && !a.Silent && !slices.Contains(a.Preferred, last.ACR) ||
		// An app that may not know the number must not be able to test its guesses.
		number != "" && number != who.Phone && slices.Contains(claims, "phone_number") {
		return reason.New(reason.ApprovalRequired, "")
	}
	// Each app has its own count, so that one app cannot use up the person's logins.
	if err := p.sessions.countApproval(who.DID + " " + a.ClientID); err != nil {
		return err
	}
	if s.Subject, err = p.subject(ctx, who.DID, true, who.Seed(), a.ClientID); err != nil {
		return err
	}
	s.Local = &approval{KeyID: last.KeyID, ACR: last.ACR, Time: last.Time, ConsentID: consentID, Claims: claims}
	s.DID, s.Browser, s.Scopes = who.DID, b.id, grantedScopes(a.Scopes, claims)
	s.advance(stateApproved, p.cfg.Now().Add(answerLifetime))
	s.conclude(who.DID, audittrail.OK, "method=session acr="+last.ACR)
	return nil
}

// rememberedConsent returns the newest consent that answers a request for these scopes, and the claims that the person
// releases under it. The id is "" if there is none. A claim that the person has declined since stays declined, and a
// consent does not count once its key has been removed.
func (p *Provider) rememberedConsent(ctx context.Context, who *person.Person, clientID string, scopes []string) (id string, claims []string, err error) {
	receipts, err := p.cfg.Persons.Consents(ctx, who.DID, clientID)
	claims = claimsOf(scopes)
	for _, receipt := range receipts {
		c := receipt.Consent
		asked := claimsOf(c.Scopes)
		claims = slices.DeleteFunc(claims, func(name string) bool { return slices.Contains(asked, name) && !slices.Contains(c.Claims, name) })
		if c.Purpose == purposeOf(scopes) && subset(scopes, c.Scopes) && who.Key(receipt.Key.ID()) != nil &&
			p.cfg.Now().Add(grantLifetime(scopes)).Unix() < c.Expires {
			return c.ID, claims, nil
		}
	}
	return "", nil, err
}

// issue stores an approved session with a new secret, which it returns. If the person has just approved, the same commit
// signs the browser in.
func (p *Provider) issue(w http.ResponseWriter, r *http.Request, s *session, lifetime time.Duration) (secret string, err error) {
	secret, s.Secret = s.newToken()
	s.AskedAt = p.cfg.Now()
	s.advance(stateIssued, s.AskedAt.Add(lifetime))
	if s.Browser != "" {
		return secret, p.sessions.save(r.Context(), s)
	}
	b, err := p.browserFor(r, s)
	if err != nil {
		return "", err
	}
	b.Local, b.Remote, b.AskedAt = nil, s.Remote, s.AskedAt
	if s.Local != nil {
		b.Local = &approval{KeyID: s.Local.KeyID, ACR: s.Local.ACR, Time: s.Local.Time}
	}
	var token string
	// A visitor's cookie stays, because it signs nobody in and several tabs may be using it.
	if s.Local != nil || !matches(b.Secret, cookie(r, p.siteCookie(sessionCookie))) {
		token, b.Secret = b.newToken()
	}
	b.advance(stateIssued, s.AskedAt.Add(browserLifetime))
	b.purgeAt = b.Deadline.Add(answerLifetime + onlineLifetime) // when the last token that depends on it has expired
	s.Browser, s.companion = b.id, b
	if err := p.sessions.save(r.Context(), s); err != nil {
		return "", err
	}
	if token != "" {
		p.setCookie(w, p.siteCookie(sessionCookie), token, "/", 0)
	}
	p.setCookie(w, p.siteCookie(lastCookie), p.sessionID(b.id, lastCookie), "/", b.purgeAt.Sub(s.AskedAt))
	if s.Local != nil && s.Local.ConsentID != "" {
		mark := p.mark(s.Local.ConsentID)
		marks := append(slices.DeleteFunc(p.marks(r), func(m string) bool { return m == mark }), mark)
		p.setCookie(w, p.siteCookie(marksCookie), strings.Join(marks[max(0, len(marks)-maxMarks):], "."), "/", phone.ConsentLifetime*time.Second)
	}
	return secret, nil
}

// checkBrowser fails with reason.LoginEnded if a login's browser has signed out. Offline access outlasts that, once the
// app has redeemed its code.
func (p *Provider) checkBrowser(ctx context.Context, s *session) error {
	offline := slices.Contains(s.Scopes, scopeOffline) && (s.Flow != flowCode || s.State == stateRedeemed)
	if s.Browser == "" || offline {
		return nil
	}
	b, err := p.browserByID(ctx, s.Browser)
	if b == nil && err == nil {
		return reason.New(reason.LoginEnded, "the person has signed out")
	}
	return err
}

package oidc

// This file decides whether a person is asked for a consent, and about which claims.
//
// Before the person has authenticated, a page must look the same for everybody, or it would tell a stranger about them.
// A passkey therefore first signs a request without a consent. If an earlier consent covers the request, that
// completes the login. Otherwise the person gets a consent screen of their own, and the passkey signs again. A browser
// that a passkey has signed in skips the first signature.
//
// A card answers only once, because each prompt counts against the number. Its consent screen comes first, and lists
// all that the app asks for.
//
// A declined claim stays declined at all apps of a sector, until the person turns it on in a place that only they
// control: in their phone's app, on a passkey's screen, or on the account page. A card's consent screen cannot undo a
// refusal, because the app itself may be the browser that fills it in.

import (
	"bytes"
	"context"
	"slices"

	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// kindIdentify is the kind of a request that only a passkey answers, to show whose it is. It has no consent.
const kindIdentify = "identify"

// A decision is what a person's consents say about a request.
type decision struct {
	consentID string   // of the newest consent that covers the request, or ""
	claims    []string // what the person releases under that consent
	declined  []string // the claims that the person turned off when they were last asked
}

// heldClaims returns the claims that scopes ask for and that a person has. Everybody has a list of groups, because an
// app is also told that the list is empty.
func heldClaims(who *person.Person, scopes []string) []string {
	return slices.DeleteFunc(claimsOf(scopes), func(claim string) bool {
		switch claim {
		case person.GroupsClaim, phone.ProofClaim:
			return false
		case "phone_number", claimNumberCheck, claimSIMNumber, claimSIMChange:
			return who.Phone == ""
		}
		return len(pick(who.Claims, []string{claim})) == 0
	})
}

// remembered returns what a person has decided about a request. A consent covers the request only if it lasts until the
// login's tokens expire, and its key has not been removed. It must also have each claim that the person has and has not
// declined. So they are asked about a claim that they have gained, or whose refusal they have taken back.
func (ap *approvals) remembered(ctx context.Context, who *person.Person, a *ask) (decision, error) {
	declined, err := declinedAt(ctx, ap.cfg, who.DID, a.ClientID, claimsOf(a.Scopes))
	if err != nil {
		return decision{}, err
	}
	return ap.decide(ctx, who, a, declined)
}

// decide is remembered for a given list of declined claims.
func (ap *approvals) decide(ctx context.Context, who *person.Person, a *ask, declined []string) (decision, error) {
	receipts, err := ap.cfg.Persons.Consents(ctx, who.DID, a.ClientID)
	if err != nil {
		return decision{}, err
	}
	until := ap.cfg.Now().Add(grantLifetime(a.Scopes)).Unix()
	needed := without(heldClaims(who, a.Scopes), declined...)
	for _, r := range receipts {
		c := r.Consent
		fits := c.Purpose == purposeOf(a.Scopes) && subset(a.Scopes, c.Scopes) && subset(needed, c.Claims)
		if fits && who.Key(r.Key.ID()) != nil && until < c.Expires {
			claims := without(intersect(claimsOf(a.Scopes), c.Claims), declined...)
			return decision{consentID: c.ID, claims: claims, declined: declined}, nil
		}
	}
	return decision{declined: declined}, nil
}

// declinedAt returns those of some claims that a person has declined in an app's sector.
func declinedAt(ctx context.Context, cfg *Config, did, clientID string, claims []string) ([]string, error) {
	if len(claims) == 0 {
		return nil, nil
	}
	app, err := apps.Lookup(cfg.Ledger, clientID)
	if err != nil {
		return nil, err
	}
	declined, err := cfg.Persons.Declined(ctx, did, app.Sector)
	if err != nil {
		return nil, err
	}
	return intersect(claims, declined), nil
}

// checkRefusals denies a session if its answer releases a declined claim that the person has not turned on. That
// happens if they declined it after this prompt was shown. The provider cannot remove a claim from a signed consent.
func (ap *approvals) checkRefusals(ctx context.Context, s *session, who *person.Person, a phone.Answer) error {
	declined, err := declinedAt(ctx, ap.cfg, who.DID, s.Ask.ClientID, without(a.Consent.Claims, a.TurnedOn...))
	if err != nil {
		return err
	}
	if len(declined) == 0 {
		return nil
	}
	event := s.loginEvent(who.DID, reason.ApprovalMismatch.String(), "method="+s.Prompt.Method)
	if err := ap.sessions.deny(ctx, s, event); err != nil {
		return err
	}
	return reason.New(reason.ApprovalMismatch, "it would share %s, which you have declined; sign in again", declined[0])
}

// needsScreen reports whether the person must see the consent screen. A program on the device could pose as an
// unverified app, and a proof is the person's signature on what it releases.
func (a *ask) needsScreen(d decision) bool {
	return d.consentID == "" || a.Consent || a.Unverified || slices.Contains(a.Scopes, phone.ProofClaim)
}

// showsConsent reports whether a waiting session has reached the person's own consent screen.
func (s *session) showsConsent() bool { return s.Prompt.Personal && s.DID != "" }

// askConsent makes a waiting session show the consent screen of a person who has authenticated.
func (ap *approvals) askConsent(ctx context.Context, s *session, who *person.Person, d decision) error {
	s.DID = who.DID
	s.Prompt.Offered = heldClaims(who, s.Ask.Scopes)
	s.Prompt.Declined = d.declined
	s.Subject = ""
	s.Local = nil
	s.AskedAt = ap.cfg.Now()
	s.advance(stateWaiting, s.AskedAt.Add(pageLifetime))
	return ap.sessions.save(ctx, s)
}

// checkConsent checks that a consent is one that r.Consent could have returned.
func checkConsent(r *phone.Request, c *login.Consent) error {
	want := r.Consent(nil)
	if want == nil && c == nil {
		return nil
	}
	if want != nil && c != nil && login.ValidID(c.ID) && len(c.Salt) == len(want.Salt) {
		want.ID = c.ID
		want.Salt = c.Salt
		want.Claims = intersect(want.Claims, c.Claims)
		if bytes.Equal(want.Commitment(), c.Commitment()) {
			return nil
		}
	}
	return reason.New(reason.ApprovalMismatch, "the consent does not fit the request")
}

// recordConsent returns the id of a consent that covers a session's login, and updates the person's refusals. It writes
// to the ledger only if the person's choice is new.
func (ap *approvals) recordConsent(
	ctx context.Context, s *session, a *person.Authentication, c *login.Consent, turnedOn []string,
) (string, error) {
	app, err := apps.Lookup(ap.cfg.Ledger, s.Ask.ClientID)
	if err != nil {
		return "", err
	}
	shown := claimsOf(c.Scopes)
	if s.Prompt.Personal {
		shown = s.Prompt.Offered
	}
	before, err := declinedAt(ctx, ap.cfg, a.Person.DID, s.Ask.ClientID, shown)
	if err != nil {
		return "", err
	}
	declined := without(shown, c.Claims...)
	added := without(declined, before...)
	number := []string{"phone_number", claimSIMNumber} // These are two names for one fact.
	if len(intersect(added, number)) > 0 {
		added = append(added, without(number, c.Claims...)...)
	}
	if err := ap.decline(ctx, a.Person.DID, app.Sector, added); err != nil {
		return "", err
	}
	d, err := ap.decide(ctx, a.Person, &s.Ask, declined)
	if err != nil {
		return "", err
	}
	sameClaims := subset(d.claims, c.Claims) && subset(c.Claims, d.claims)
	if d.consentID == "" || !sameClaims {
		if err := ap.cfg.Persons.GiveConsent(ctx, a, *c); err != nil {
			return "", err
		}
		d.consentID = c.ID
	}
	err = ap.cfg.Persons.ForgetRefusals(ctx, a.Person.DID, app.Sector, intersect(c.Claims, turnedOn)...)
	return d.consentID, err
}

// decline records new refusals, and withdraws the consents in the sector that have one of these claims.
func (ap *approvals) decline(ctx context.Context, did, sector string, claims []string) error {
	if len(claims) == 0 {
		return nil
	}
	receipts, err := ap.cfg.Persons.Consents(ctx, did, "")
	if err != nil {
		return err
	}
	var outdated []login.Receipt
	for _, r := range receipts {
		app, _, err := apps.Find(ap.cfg.Ledger, r.Consent.ClientID)
		if err != nil {
			return err
		}
		if app.Sector == sector && len(intersect(r.Consent.Claims, claims)) > 0 {
			outdated = append(outdated, r)
		}
	}
	if err := withdrawConsents(ctx, ap.cfg.Persons, did, outdated); err != nil {
		return err
	}
	return ap.cfg.Persons.Decline(ctx, did, sector, claims...)
}

// withdrawConsents withdraws some of a person's consents, which ends their logins.
func withdrawConsents(ctx context.Context, persons *person.Service, did string, receipts []login.Receipt) error {
	for _, r := range receipts {
		if err := persons.WithdrawConsent(ctx, did, r.Consent.ID); err != nil && !is(err, reason.WithdrawalPending) {
			return err
		}
	}
	return nil
}

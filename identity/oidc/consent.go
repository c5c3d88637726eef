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
// A declined claim stays declined until the person turns it on, on a screen that showed it turned off. A card's screen
// knows only what was declined in its browser, so a box that was ticked from the start does not undo a refusal.

import (
	"bytes"
	"context"
	"slices"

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

// decide applies a person's consents to one app, newest first, to a request. A consent covers the request only if it
// lasts until the login's tokens expire, and its key has not been removed. It does not cover a claim that the person
// has gained since. A consent that has ended covers nothing, but its refusals still count.
func decide(receipts []person.PastConsent, who *person.Person, scopes []string, until int64) (d decision) {
	var answered []string
	for _, r := range receipts {
		c := r.Consent
		offered := without(claimsOf(c.Scopes), r.Lacking...)
		d.declined = append(d.declined, without(offered, slices.Concat(c.Claims, answered)...)...)
		answered = append(answered, without(offered, answered...)...)
		if r.Current && d.consentID == "" && c.Purpose == purposeOf(scopes) && subset(scopes, c.Scopes) &&
			subset(heldClaims(who, scopes), offered) && who.Key(r.Key.ID()) != nil && until < c.Expires {
			d.consentID, d.claims = c.ID, without(intersect(claimsOf(scopes), c.Claims), d.declined...)
		}
	}
	return d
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

// remembered returns what a person has decided about a request.
func (ap *approvals) remembered(ctx context.Context, who *person.Person, a *ask) (decision, error) {
	receipts, err := ap.cfg.Persons.ConsentHistory(ctx, who.DID, a.ClientID)
	return decide(receipts, who, a.Scopes, ap.cfg.Now().Add(grantLifetime(a.Scopes)).Unix()), err
}

// stillDeclined returns those of some claims that a person has declined before, and has not turned on in this session.
func (ap *approvals) stillDeclined(
	ctx context.Context, who *person.Person, s *session, claims []string,
) ([]string, error) {
	if len(claims) == 0 {
		return nil, nil
	}
	d, err := ap.remembered(ctx, who, &s.Ask)
	if err != nil {
		return nil, err
	}
	return without(intersect(claims, d.declined), s.TurnedOn...), nil
}

// needsScreen reports whether the person must see the consent screen. A program on the device could pose as an
// unverified app, and a proof is the person's signature on what it releases.
func (a *ask) needsScreen(d decision) bool {
	return d.consentID == "" || a.Consent || a.Unverified || slices.Contains(a.Scopes, phone.ProofClaim)
}

// showsConsent reports whether a waiting session has reached the person's own consent screen.
func (s *session) showsConsent() bool { return s.Personal && s.DID != "" }

// askConsent makes a waiting session show the consent screen of a person who has authenticated.
func (ap *approvals) askConsent(ctx context.Context, s *session, who *person.Person, d decision) error {
	s.DID, s.Offered, s.Declined = who.DID, heldClaims(who, s.Ask.Scopes), d.declined
	s.Subject, s.Local, s.AskedAt = "", nil, ap.cfg.Now()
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
		want.ID, want.Salt, want.Claims = c.ID, c.Salt, intersect(want.Claims, c.Claims)
		if bytes.Equal(want.Commitment(), c.Commitment()) {
			return nil
		}
	}
	return reason.New(reason.ApprovalMismatch, "the consent does not fit the request")
}

// recordConsent returns the id of a consent that covers a session's login. It writes to the ledger only if the person's
// choice is new. It withdraws the earlier consents that have a claim which the person now declines, because their
// tokens would go on releasing it.
func (ap *approvals) recordConsent(
	ctx context.Context, s *session, a *person.Authentication, c *login.Consent,
) (string, error) {
	var lacking []string
	if s.Personal {
		lacking = without(claimsOf(c.Scopes), s.Offered...)
	}
	declined := without(claimsOf(c.Scopes), slices.Concat(c.Claims, lacking)...)
	err := withdrawConsents(ctx, ap.cfg.Persons, a.Person.DID, s.Ask.ClientID, func(old login.Consent) bool {
		return len(intersect(old.Claims, declined)) > 0
	})
	if err != nil {
		return "", err
	}
	d, err := ap.remembered(ctx, a.Person, &s.Ask)
	if err != nil {
		return "", err
	}
	sameClaims := subset(d.claims, c.Claims) && subset(c.Claims, d.claims)
	if d.consentID != "" && sameClaims && subset(declined, d.declined) {
		return d.consentID, nil
	}
	return c.ID, ap.cfg.Persons.GiveConsent(ctx, a, *c, lacking...)
}

// withdrawConsents withdraws those of a person's consents to an app that match, which ends their logins.
func withdrawConsents(
	ctx context.Context, persons *person.Service, did, app string, match func(login.Consent) bool,
) error {
	receipts, err := persons.Consents(ctx, did, app)
	for _, r := range receipts {
		if !match(r.Consent) {
			continue
		}
		if err := persons.WithdrawConsent(ctx, did, r.Consent.ID); err != nil && !is(err, reason.WithdrawalPending) {
			return err
		}
	}
	return err
}

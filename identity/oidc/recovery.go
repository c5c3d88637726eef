package oidc

// This file has the parts of the account page with which a person notices misuse, and recovers from it.

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/oidc/pages"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

const shownSignIns = 10

// signInsOf returns a person's recent sign-ins from the audit trail, including those that they refused.
func (p *accountPages) signInsOf(ctx context.Context, did string) (list []pages.SignInRecord, err error) {
	records, err := p.cfg.Trail.Logins(ctx, "person:"+did, shownSignIns)
	if err != nil {
		return nil, err
	}
	for _, r := range records {
		entry := pages.SignInRecord{Time: r.Time, Refused: r.Result != audittrail.OK}
		if app, _, err := apps.Find(p.cfg.Ledger, strings.TrimPrefix(r.Target, "app:")); err == nil {
			entry.Origin = app.Origin
		}
		switch {
		case strings.Contains(r.Detail, "method=session"):
			entry.Means = "session"
		case strings.Contains(r.Detail, "method="+methodPasskey):
			entry.Means = "passkey"
		case strings.Contains(r.Detail, "method="):
			entry.Means = "card"
		}
		list = append(list, entry)
	}
	return list, nil
}

// showLost explains what to do about a lost phone. It needs no login, because the person may have no key left.
func (p *accountPages) showLost(w http.ResponseWriter, r *http.Request) error {
	var page pages.Lost
	switch a, err := p.account(r); {
	case err == nil:
		page = pages.Lost{SignedIn: true, ReadOnly: a.key.CoolingOff(p.cfg.Now()), Keys: p.keysOf(a)}
	case !is(err, reason.LoginEnded):
		return err
	}
	page.SIMs = p.prompter.offers(methodPhone) || p.prompter.offers(methodLink)
	p.pages.Render(w, r, http.StatusOK, page)
	return nil
}

// reportLost removes the chosen keys, ends all of the person's logins but this visit, and revokes their credentials. A
// step that fails does not keep the others from running.
func (p *accountPages) reportLost(ctx context.Context, r *http.Request, a *account) error {
	did := a.person.DID
	failures := []error{r.ParseForm()}
	for _, id := range r.PostForm["key"] {
		if a.person.Key(id) != nil { // The person may be repeating the request.
			failures = append(failures, p.cfg.Persons.RemoveOwnKey(ctx, did, a.key, id))
		}
	}
	if who, err := p.cfg.Persons.Get(ctx, did); err == nil { // A visit with a removed key outranks nobody.
		a.person = who
	}
	all, err := p.sessions.of(ctx, did)
	failures = append(failures, err)
	keep := append(p.outranking(all, a), a.session)
	logins := slices.DeleteFunc(slices.Clone(all), func(s *session) bool {
		return s.Flow == flowBrowser || s.id == a.session.id || p.outranks(s, a)
	})
	failures = append(failures, p.notices.endNow(ctx, logins...)) // A logout alone would spare offline access.
	for _, b := range all {
		if b.Flow == flowBrowser {
			failures = append(failures, p.browsers.end(ctx, b, "by=lost-phone", keep...))
		}
	}
	failures = append(failures, p.revokeCredentials(ctx, r, a))
	failures = append(failures, p.cfg.Trail.Write(ctx, audittrail.Event{
		Action: "person.lost-phone",
		Target: "person:" + did,
		Result: audittrail.OK,
	}))
	return errors.Join(failures...)
}

// outranks reports whether a session is a visit to the account page with a stronger key than that of a. Such a visit
// stays, or a thief could keep signing the person out until the cooling-off period is over.
func (p *accountPages) outranks(s *session, a *account) bool {
	if s.Flow != flowAccount || s.Local == nil || p.sessions.expired(s) {
		return false
	}
	key := a.person.Key(s.Local.KeyID)
	now := p.cfg.Now()
	return key != nil && !key.CoolingOff(now) &&
		(a.key.CoolingOff(now) || key.Kind == login.Passkey && a.key.Kind != login.Passkey)
}

// outranking returns the sessions that outrank a visit.
func (p *accountPages) outranking(all []*session, a *account) []*session {
	return slices.DeleteFunc(slices.Clone(all), func(s *session) bool { return !p.outranks(s, a) })
}

func (p *accountPages) revokeCredentials(ctx context.Context, _ *http.Request, a *account) (err error) {
	if p.wallets != nil {
		_, err = p.wallets.Revoke(ctx, a.person.DID)
	}
	if is(err, reason.WithdrawalPending) {
		return nil
	}
	return err
}

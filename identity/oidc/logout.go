package oidc

// This file implements OpenID Connect RP-Initiated Logout 1.0. The library's endpoint refuses expired ID tokens, and an
// app's session lasts much longer than its ID token.

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/credential"
	"github.com/quorate-pki/quorate/identity/oidc/pages"
	"github.com/quorate-pki/quorate/reason"
)

const (
	logoutPath       = "/logout"
	remoteLogoutPath = "/federation/logout"
)

// Types of the JWTs by which an app's operator signs a visitor out at home.
const (
	typeLogout    = "quorate-logout+jwt"
	typeLoggedOut = "quorate-logged-out+jwt"
)

// readLogout returns the confirmation page for a logout request, and the request's ID token if it is valid. A bad
// request loses its redirect, but the person can still sign out.
func (p *Provider) readLogout(r *http.Request) (page pages.Logout, h *hint, err error) {
	page = pages.Logout{ClientID: r.FormValue("client_id"), RedirectURI: r.FormValue("post_logout_redirect_uri"), State: r.FormValue("state")}
	bad := func(detail string) (pages.Logout, *hint, error) {
		return pages.Logout{Detail: reason.New(reason.BadLogout, "%s", detail).Error()}, nil, nil
	}
	if token := r.FormValue("id_token_hint"); token != "" {
		if h = p.idTokenHint(token); h == nil || h.ClientID != cmp.Or(page.ClientID, h.ClientID) {
			return bad("id_token_hint must be an ID token of this app, signed with a key that is still published")
		}
		page.ClientID, page.IDToken = h.ClientID, token
	}
	if page.ClientID == "" && page.RedirectURI == "" {
		return page, nil, nil
	}
	app, err := p.client(r.Context(), page.ClientID)
	switch {
	case is(err, reason.UnknownApp, reason.AppUnproved):
		return bad("id_token_hint or client_id must name a registered and proved app")
	case err == nil && page.RedirectURI != "" && !redirectsTo(app.Kind, app.PostLogoutRedirectURIs, page.RedirectURI):
		return bad("post_logout_redirect_uri is not registered for the app")
	}
	return page, h, err
}

// logout signs a browser out. Any site can send the browser here, so the person must confirm unless the request has an
// ID token of the browser's session. Only the confirmation, which is protected against other sites, arrives by POST.
//
// It also ends the session that the ID token names, because the browser may have lost its cookies since that login.
func (p *Provider) logout(w http.ResponseWriter, r *http.Request) error {
	page, h, err := p.readLogout(r)
	if err != nil {
		return err
	}
	own, err := p.lastBrowser(r)
	if err != nil {
		return err
	}
	var named *session
	if h != nil {
		if named, err = p.browserByID(r.Context(), p.browserID(h.SessionID, h.ClientID)); err != nil {
			return err
		}
	}
	browsers := slices.DeleteFunc([]*session{own, named}, func(b *session) bool { return b == nil })
	if len(browsers) == 2 && own.id == named.id {
		browsers = browsers[:1]
	} else if len(browsers) > 0 && r.Method != http.MethodPost {
		p.pages.Render(w, r, http.StatusOK, page)
		return nil
	}
	switch err := p.signOutBrowser(w, r, browsers...); {
	case is(err, reason.HomeUnavailable):
		message := pages.Message{Topic: "still-signed-in", Detail: err.Error()}
		p.pages.Render(w, r, http.StatusServiceUnavailable, message)
	case err != nil:
		return err
	case page.RedirectURI == "" && len(browsers) == 0:
		p.pages.Render(w, r, http.StatusOK, pages.Message{Topic: "no-session", Detail: page.Detail})
	case page.RedirectURI == "":
		p.pages.Render(w, r, http.StatusOK, pages.Message{Topic: "signed-out", Detail: page.Detail})
	case page.State == "":
		http.Redirect(w, r, page.RedirectURI, http.StatusSeeOther)
	default:
		http.Redirect(w, r, withQuery(page.RedirectURI, url.Values{"state": {page.State}}), http.StatusSeeOther)
	}
	return nil
}

// signOutBrowser ends sessions at their browser's request, and deletes its cookies. A visitor's session at home ends
// too. The error reason.HomeUnavailable means that only this last step has failed, and that it stays queued.
func (p *Provider) signOutBrowser(w http.ResponseWriter, r *http.Request, browsers ...*session) error {
	ctx := context.WithoutCancel(r.Context())
	for _, b := range browsers {
		if err := p.endBrowser(ctx, b, "by=browser"); err != nil {
			return err
		}
	}
	for _, kind := range []string{sessionCookie, lastCookie, accountCookie} {
		p.setCookie(w, p.siteCookie(kind), "", "/", -time.Second)
	}
	for _, b := range browsers {
		if b.Remote != nil && p.signOutAtHome(ctx, b.Remote) != nil {
			return reason.New(reason.HomeUnavailable, "%s", b.Remote.Operator)
		}
	}
	return nil
}

// signOutAtHome ends the session in which a visitor signed in at their home operator.
func (p *Provider) signOutAtHome(ctx context.Context, v *visit) error {
	q := question{remoteLogoutPath, typeLogout, typeLoggedOut}
	return p.askHome(ctx, v.Operator, q, inquiry{Ticket: v.Ticket}, new(struct{}))
}

// endBrowser ends a browser's session, and with it the tokens and the visits to the account page that depend on it.
func (p *Provider) endBrowser(ctx context.Context, b *session, detail string) error {
	p.announceLogout(b, detail)
	return p.sessions.delete(ctx, b)
}

// announceLogout makes the next write of a browser's session record a logout, and queue its notices. An offer of
// credentials that the browser may be showing ends too.
func (p *Provider) announceLogout(b *session, detail string) {
	who := "person:" + b.DID
	b.outcome = &audittrail.Event{Actor: who, Action: "person.logout", Target: who, Detail: detail}
	b.effect = func(tx *store.Tx) {
		all := p.sessions.within(tx, b.DID)
		p.queueNotices(tx, b.DID, logoutNotices(b, all))
		for _, s := range all {
			if s.Browser == b.id && s.Flow == flowAccount {
				credential.EndOffer(tx, b.DID, s.Local.KeyID)
			}
		}
	}
}

// announceSignOut is a person.SignOut. It queues the notices for the logins that the operator has ended.
func (p *Provider) announceSignOut(tx *store.Tx, did, keyID string) {
	all := slices.DeleteFunc(p.sessions.within(tx, did), func(s *session) bool {
		return keyID != "" && (s.Local == nil || s.Flow != flowBrowser && s.Local.KeyID != keyID)
	})
	for _, b := range all {
		if b.Flow == flowBrowser {
			p.queueNotices(tx, did, logoutNotices(b, all))
		}
	}
}

// endRemotely signs a browser out from the account page, given all of the person's sessions.
//
// The visit a and the visits that outrank it stay. Their browser keeps its session, but that session signs nobody in
// any more and loses its logins.
func (p *Provider) endRemotely(ctx context.Context, b *session, all []*session, a *account, detail string) error {
	stays := func(s *session) bool { return s.Browser == b.id && (s.id == a.session.id || p.outranks(s, a)) }
	if !slices.ContainsFunc(all, stays) {
		return p.endBrowser(ctx, b, detail)
	}
	p.announceLogout(b, detail)
	b.Deadline = p.cfg.Now()
	if err := p.sessions.save(ctx, b); err != nil {
		return err
	}
	for _, s := range all {
		if s.Browser == b.id && !stays(s) && !slices.Contains(s.Scopes, scopeOffline) {
			if err := p.sessions.delete(ctx, s); err != nil {
				return err
			}
		}
	}
	return nil
}

// logoutForOperator ends the browser session in which a subscriber signed in to another operator's app.
func (p *Provider) logoutForOperator(ctx context.Context, in envelope) (out envelope, err error) {
	var q inquiry
	from, err := p.open(typeLogout, in.JWT, &q)
	if err != nil {
		return out, err
	}
	s, err := p.sessions.bySecret(ctx, flowOperator, q.Ticket)
	if err == nil && s.Ask.Operator == from.Name {
		var b *session
		if b, err = p.browserByID(ctx, s.Browser); b != nil {
			err = p.endBrowser(ctx, b, "by="+from.Name)
		}
	}
	if err != nil && !is(err, reason.LoginNotPending) {
		return out, err
	}
	out.JWT, err = p.seal(typeLoggedOut, from.Name, struct{}{})
	return out, err
}

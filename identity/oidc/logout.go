package oidc

// This file implements OpenID Connect RP-Initiated Logout 1.0. The library's endpoint refuses expired ID tokens, and an
// app's session lasts much longer than its ID token.

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/quorate-pki/quorate/identity/oidc/pages"
	"github.com/quorate-pki/quorate/internal/audittrail"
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
		page.ClientID = h.ClientID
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
// ID token of the current session. Only the confirmation, which is protected against other sites, arrives by POST.
func (p *Provider) logout(w http.ResponseWriter, r *http.Request) error {
	page, h, err := p.readLogout(r)
	if err != nil {
		return err
	}
	b, err := p.browser(r)
	if err != nil {
		return err
	}
	if b != nil && r.Method != http.MethodPost {
		var subject string
		if h != nil && h.AuthTime >= b.Since {
			if subject, err = p.subject(r.Context(), b.DID, b.Local != nil, "", h.ClientID); err != nil {
				return err
			}
		}
		if h == nil || h.Subject != subject {
			p.pages.Render(w, r, http.StatusOK, page)
			return nil
		}
	}
	switch err := p.signOutBrowser(w, r, b); {
	case is(err, reason.HomeUnavailable):
		p.pages.Render(w, r, http.StatusServiceUnavailable, pages.Message{Topic: "still-signed-in", Detail: err.Error()})
	case err != nil:
		return err
	case page.RedirectURI == "":
		p.pages.Render(w, r, http.StatusOK, pages.Message{Topic: "signed-out", Detail: page.Detail})
	case page.State == "":
		http.Redirect(w, r, page.RedirectURI, http.StatusSeeOther)
	default:
		http.Redirect(w, r, withQuery(page.RedirectURI, url.Values{"state": {page.State}}), http.StatusSeeOther)
	}
	return nil
}

// signOutBrowser ends a browser's session, which may be nil, and its visit to the account page. A visitor's session at
// home ends too. The error reason.HomeUnavailable means that only this last step has failed.
func (p *Provider) signOutBrowser(w http.ResponseWriter, r *http.Request, b *session) error {
	p.setCookie(w, p.siteCookie(accountCookie), "", "/", -time.Second)
	if b == nil {
		return nil
	}
	ctx := context.WithoutCancel(r.Context())
	if err := p.endBrowser(ctx, b, "by=browser"); err != nil {
		return err
	}
	p.setCookie(w, p.siteCookie(sessionCookie), "", "/", -time.Second)
	if b.Remote != nil && p.askHome(ctx, b.Remote.Operator, question{remoteLogoutPath, typeLogout, typeLoggedOut},
		inquiry{Ticket: b.Remote.Ticket}, new(struct{})) != nil {
		return reason.New(reason.HomeUnavailable, "%s", b.Remote.Operator)
	}
	return nil
}

// endBrowser ends a browser's session, and with it the tokens that depend on it.
func (p *Provider) endBrowser(ctx context.Context, b *session, detail string) error {
	b.outcome = &audittrail.Event{Actor: "person:" + b.DID, Action: "person.logout", Target: "person:" + b.DID, Result: audittrail.OK, Detail: detail}
	return p.sessions.delete(ctx, b)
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
		if s, err = p.sessions.get(ctx, s.Browser); err == nil && s.Flow == flowBrowser {
			err = p.endBrowser(ctx, s, "by="+from.Name)
		}
	}
	if err != nil && !is(err, reason.LoginNotPending) {
		return out, err
	}
	out.JWT, err = p.seal(typeLoggedOut, from.Name, struct{}{})
	return out, err
}

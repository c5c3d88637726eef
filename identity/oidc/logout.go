package oidc

// This file implements OpenID Connect RP-Initiated Logout 1.0. The library's endpoint refuses expired ID tokens, and an
// app's session lasts much longer than its ID token.

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"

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

// A homeLogout asks a home operator to sign a browser out.
type homeLogout struct {
	SessionID string `json:"sid"` // as in its releases, so it works only for the operator that got them
}

// logouts serves the requests by which apps and other operators sign a browser out.
type logouts struct {
	pages    *pages.Renderer
	sessions *sessions
	hasher   *hasher
	keys     *tokenKeys
	peers    *peers
	clients  *clients
	notices  *logoutQueue
	browsers *browsers
}

// readLogout returns the confirmation page for a logout request, and the request's ID token if it is valid. A bad
// request loses its redirect, but the person can still sign out.
func (l *logouts) readLogout(r *http.Request) (page pages.Logout, h *hint, err error) {
	page = pages.Logout{
		ClientID:    r.FormValue("client_id"),
		RedirectURI: r.FormValue("post_logout_redirect_uri"),
		State:       r.FormValue("state"),
	}
	bad := func(detail string) (pages.Logout, *hint, error) {
		return pages.Logout{Detail: reason.New(reason.BadLogout, "%s", detail).Error()}, nil, nil
	}
	if token := r.FormValue("id_token_hint"); token != "" {
		h = l.keys.idTokenHint(token)
		if h == nil || h.ClientID != cmp.Or(page.ClientID, h.ClientID) {
			return bad("id_token_hint must be an ID token of this app, signed with a key that is still published")
		}
		page.ClientID = h.ClientID
		page.IDToken = token
	}
	if page.ClientID == "" && page.RedirectURI == "" {
		return page, nil, nil
	}
	app, err := l.clients.get(r.Context(), page.ClientID)
	switch {
	case is(err, reason.UnknownApp, reason.AppUnproved):
		return bad("id_token_hint or client_id must name a registered and proved app")
	case err != nil:
		return page, h, err
	case page.RedirectURI != "" && !redirectsTo(app.Kind, app.PostLogoutRedirectURIs, page.RedirectURI):
		return bad("post_logout_redirect_uri is not registered for the app")
	}
	return page, h, nil
}

// logout signs a browser out. Any site can send the browser here, so the person must confirm unless the request has an
// ID token of the browser's session. Only the confirmation, which is protected against other sites, arrives by POST.
//
// It also ends the session that the ID token names, because the browser may have lost its cookies since that login.
func (l *logouts) logout(w http.ResponseWriter, r *http.Request) error {
	page, h, err := l.readLogout(r)
	if err != nil {
		return err
	}
	own, err := l.browsers.last(r)
	if err != nil {
		return err
	}
	var named *session
	if h != nil {
		if named, err = l.browsers.byID(r.Context(), l.hasher.browserID(h.SessionID, h.ClientID)); err != nil {
			return err
		}
	}
	browsers := slices.DeleteFunc([]*session{own, named}, func(b *session) bool { return b == nil })
	if len(browsers) == 2 && own.id == named.id {
		browsers = browsers[:1]
	} else if len(browsers) > 0 && r.Method != http.MethodPost {
		l.pages.Render(w, r, http.StatusOK, page)
		return nil
	}
	switch err := l.browsers.signOut(w, r, browsers...); {
	case is(err, reason.HomeUnavailable):
		message := pages.Message{Topic: "still-signed-in", Detail: err.Error()}
		l.pages.Render(w, r, http.StatusServiceUnavailable, message)
	case err != nil:
		return err
	case page.RedirectURI == "" && len(browsers) == 0:
		l.pages.Render(w, r, http.StatusOK, pages.Message{Topic: "no-session", Detail: page.Detail})
	case page.RedirectURI == "":
		l.pages.Render(w, r, http.StatusOK, pages.Message{Topic: "signed-out", Detail: page.Detail})
	case page.State == "":
		http.Redirect(w, r, page.RedirectURI, http.StatusSeeOther)
	default:
		http.Redirect(w, r, withQuery(page.RedirectURI, url.Values{"state": {page.State}}), http.StatusSeeOther)
	}
	return nil
}

// logoutForOperator ends the browser session in which a subscriber signed in to another operator's app.
func (l *logouts) logoutForOperator(ctx context.Context, in envelope) (out envelope, err error) {
	var q homeLogout
	from, err := l.peers.open(typeLogout, in.JWT, &q)
	if err != nil {
		return out, err
	}
	b, err := l.browsers.byID(ctx, l.hasher.browserID(q.SessionID, "operator "+from.Name))
	if err != nil {
		return out, err
	}
	if b != nil {
		if err := l.browsers.end(ctx, b, "by="+from.Name); err != nil {
			return out, err
		}
	}
	out.JWT, err = l.peers.seal(typeLoggedOut, from.Name, struct{}{})
	return out, err
}

// endVisits ends the logins of a visitor that have ended at their home operator. After a logout there, it signs their
// browser out.
func (l *logouts) endVisits(ctx context.Context, in envelope) (out envelope, err error) {
	var n logoutNotice
	from, err := l.peers.open(typeVisitsEnded, in.JWT, &n)
	if err != nil {
		return out, err
	}
	for _, id := range n.Visits[:min(len(n.Visits), maxVisitsInNotice)] {
		err := l.endVisit(ctx, id, from.Name, n.Logout)
		if err != nil && !is(err, reason.LoginNotPending) {
			return out, err
		}
	}
	out.JWT, err = l.peers.seal(typeLoggedOut, from.Name, struct{}{})
	return out, err
}

// endVisit ends a session if home is its person's operator. With logout, it signs the session's browser out.
func (l *logouts) endVisit(ctx context.Context, id, home string, logout bool) error {
	s, err := l.sessions.get(ctx, id)
	if err != nil {
		return err
	}
	if s.Remote == nil || s.Remote.Operator != home {
		return nil
	}
	if !logout {
		return l.notices.endNow(ctx, s)
	}
	b, err := l.browsers.byID(ctx, s.Browser)
	if err != nil {
		return err
	}
	if b == nil {
		return nil
	}
	b.Remote = nil // The home operator needs no notice.
	return l.browsers.end(ctx, b, "by="+home)
}

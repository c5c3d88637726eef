package oidc

// This file lets a person start an ended login again. The browser's cookie outlives the login and still has the app's
// request. Starting again gives no more than opening the app's authorization URL a second time.

import (
	"net/http"
	"strings"

	"github.com/quorate-pki/quorate/reason"
)

// againLink returns the link that starts again what a request belongs to, or "" if the browser cannot do that.
func (c *cookies) againLink(r *http.Request) string {
	if strings.HasPrefix(r.URL.Path, accountPath) {
		return accountPath
	}
	if held := c.bound(r, r.PathValue("id")); held != nil && !held.Ask.Silent {
		return signInPath(r.PathValue("id")) + "/again"
	}
	return ""
}

// startAgain begins a new login with the request of an earlier one.
func (p *signInPages) startAgain(w http.ResponseWriter, r *http.Request) error {
	held := p.cookies.bound(r, r.PathValue("id"))
	switch {
	case held == nil:
		return reason.New(reason.WrongBrowser, "")
	case held.Ask.Silent:
		return reason.New(reason.LoginNotPending, "")
	case held.Flow == flowCode:
		return p.cookies.begin(w, r, p.sessions.draft(flowCode, held.Ask), "")
	case held.Flow == flowOperator: // The login at the app's operator is even older.
		http.Redirect(w, r, held.Ask.Issuer+signInPath(held.Ask.RequestID)+"/again", http.StatusSeeOther)
	default:
		http.Redirect(w, r, accountPath, http.StatusSeeOther)
	}
	return nil
}

package oidc

// Anyone can begin a login, so a new one is not stored. It travels in a cookie until the person chooses a method. The
// cookie also binds the login to its browser, and it is the only place that has the app's state parameter.

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

const (
	cookieSize = 3800 // Browsers keep 4096 bytes, so a login with a long state parameter needs several cookies.
	// cookieLifetime is longer than any login, so that a person who comes back late learns that the login has ended.
	cookieLifetime = time.Hour
	// bindingLifetime is long, because only one of several logins that begin at once without the cookie can finish.
	bindingLifetime = 30 * 24 * time.Hour
)

func loginCookie(part int) string { return fmt.Sprint(browserCookie, part) }

// bind sends a session to the browser. The cookie's MAC covers the session's id and the browser's binding cookie. Without
// the latter, another host of the domain could plant its own login in a person's browser, and collect the result.
func (p *Provider) bind(w http.ResponseWriter, r *http.Request, s *session) error {
	binding := cookie(r, p.siteCookie(bindingCookie))
	if binding == "" {
		binding = rand.Text()
	}
	p.setCookie(w, p.siteCookie(bindingCookie), binding, "/", bindingLifetime)
	data, err := json.Marshal(session{Flow: s.Flow, State: s.State, Deadline: s.Deadline, Ask: s.Ask})
	if err != nil {
		return err
	}
	content := base64.RawURLEncoding.EncodeToString(append(append(data, '\n'), s.Ask.State...))
	value := content + "." + keyedHash(p.keys.Load().cookie, s.id+content+"."+binding)
	for part, chunk := range slices.Collect(slices.Chunk([]byte(value), cookieSize)) {
		p.setCookie(w, loginCookie(part), string(chunk), signInPath(s.id), cookieLifetime)
	}
	return nil
}

// bound returns the session in a browser's cookie, or nil if the browser did not get one for this id.
func (p *Provider) bound(r *http.Request, id string) *session {
	var value string
	for part := 0; part < 8; part++ {
		value += cookie(r, loginCookie(part))
	}
	content, mac, _ := strings.Cut(value, ".")
	if !matches(digest(keyedHash(p.keys.Load().cookie, id+content+"."+cookie(r, p.siteCookie(bindingCookie)))), mac) {
		return nil
	}
	data, err := base64.RawURLEncoding.DecodeString(content)
	data, appState, _ := bytes.Cut(data, []byte{'\n'})
	s := &session{id: id}
	if err != nil || json.Unmarshal(data, s) != nil {
		return nil
	}
	s.Ask.State, s.purgeAt = string(appState), s.Deadline
	return s
}

// resume returns the session in a request's path: its row, or the browser's copy if it has not been stored yet. A row
// outlives the deadline in that copy, so an old cookie cannot take a session back to its start.
func (p *Provider) resume(r *http.Request) (*session, error) {
	id := r.PathValue("id")
	if !login.ValidID(id) {
		return nil, reason.New(reason.LoginNotPending, "")
	}
	held := p.bound(r, id)
	if held == nil {
		return nil, reason.New(reason.WrongBrowser, "")
	}
	s, err := p.sessions.get(r.Context(), id)
	switch {
	case is(err, reason.LoginNotPending) && held.Flow != flowAddKey && !p.sessions.expired(held):
		return held, nil
	case err != nil:
		return nil, err
	case s.State == stateIssued || s.State == stateRedeemed || s.State == stateEnded:
		return nil, reason.New(reason.LoginNotPending, "")
	}
	s.Ask.State = held.Ask.State
	return s, nil
}

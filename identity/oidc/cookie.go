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

	"github.com/quorate-pki/quorate/identity/oidc/pages"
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

// Names of cookies.
const (
	browserCookie  = "quorate-login-"    // followed by a number; see loginCookie
	hintCookie     = "quorate-hint"      // the app's login_hint or the typed number, which stay out of the database
	declinedCookie = "quorate-declined-" // followed by a client id: what the person declined last time
)

// Kinds of cookies for siteCookie.
const (
	sessionCookie = "session" // the secret of the browser's session; it ends when the browser closes
	lastCookie    = "last"    // the encrypted id of that session; it outlasts a restart, but signs nobody in
	marksCookie   = "apps"    // a mark for each of the last maxMarks consents that were approved in this browser
	bindingCookie = "browser" // a random value that ties logins to this browser; see cookies.bind
	knownCookie   = "known"   // see hasher.knownMark
	passCookie    = "pass"    // from an onboarding link; see senders.go
	accountCookie = "account" // the secret of a visit to the account page
)

func cookie(r *http.Request, name string) string {
	if c, err := r.Cookie(name); err == nil {
		return c.Value
	}
	return ""
}

func loginCookie(part int) string { return fmt.Sprint(browserCookie, part) }

// cookies writes and verifies what browsers hold for the provider.
type cookies struct {
	cfg      *Config
	sessions *sessions
	hasher   *hasher
	keys     *tokenKeys

	secure bool // whether the issuer is https
}

// A heldLogin is the part of a session that its browser holds in a cookie.
type heldLogin struct {
	Flow     flow      `json:"flow"`
	State    state     `json:"state"`
	Deadline time.Time `json:"deadline"`
	Ask      ask       `json:"ask"`
}

// draft returns the session of a login that has no row yet.
func (h *heldLogin) draft(id string) *session {
	return &session{id: id, purgeAt: h.Deadline, Flow: h.Flow, State: h.State, Deadline: h.Deadline, Ask: h.Ask}
}

// bind sends a session to the browser. The cookie's MAC covers the session's id and the browser's binding cookie.
// Without the latter, another host of the domain could plant its own login in a person's browser, and collect the
// result.
func (c *cookies) bind(w http.ResponseWriter, r *http.Request, s *session) error {
	binding := cookie(r, c.siteCookie(bindingCookie))
	if binding == "" {
		binding = rand.Text()
	}
	c.set(w, c.siteCookie(bindingCookie), binding, "/", bindingLifetime)
	data, err := json.Marshal(heldLogin{Flow: s.Flow, State: s.State, Deadline: s.Deadline, Ask: s.Ask})
	if err != nil {
		return err
	}
	content := base64.RawURLEncoding.EncodeToString(append(append(data, '\n'), s.Ask.State...))
	value := content + "." + keyedHash(c.keys.ring().cookie, s.id+content+"."+binding)
	for part, chunk := range slices.Collect(slices.Chunk([]byte(value), cookieSize)) {
		c.set(w, loginCookie(part), string(chunk), signInPath(s.id), cookieLifetime)
	}
	return nil
}

// bound returns the login in a browser's cookie, or nil if the browser did not get one for this id.
func (c *cookies) bound(r *http.Request, id string) *heldLogin {
	var value string
	for part := 0; part < 8; part++ {
		value += cookie(r, loginCookie(part))
	}
	content, mac, _ := strings.Cut(value, ".")
	if !matches(digest(keyedHash(c.keys.ring().cookie, id+content+"."+cookie(r, c.siteCookie(bindingCookie)))), mac) {
		return nil
	}
	data, err := base64.RawURLEncoding.DecodeString(content)
	if err != nil {
		return nil
	}
	data, appState, _ := bytes.Cut(data, []byte{'\n'})
	held := new(heldLogin)
	if json.Unmarshal(data, held) != nil {
		return nil
	}
	held.Ask.State = string(appState)
	return held
}

// resume returns the session in a request's path: its row, or the browser's copy if it has not been stored yet. A row
// outlives the deadline in that copy, so an old cookie cannot take a session back to its start.
func (c *cookies) resume(r *http.Request) (*session, error) {
	id := r.PathValue("id")
	if !login.ValidID(id) {
		return nil, reason.New(reason.LoginNotPending, "")
	}
	held := c.bound(r, id)
	if held == nil {
		return nil, reason.New(reason.WrongBrowser, "")
	}
	s, err := c.sessions.get(r.Context(), id)
	switch {
	case is(err, reason.LoginNotPending) && held.Flow != flowAddKey && c.cfg.Now().Before(held.Deadline):
		return held.draft(id), nil
	case err != nil:
		return nil, err
	case s.State == stateIssued || s.State == stateRedeemed || s.State == stateEnded:
		return nil, reason.New(reason.LoginNotPending, "")
	}
	s.Ask.State = held.Ask.State
	return s, nil
}

// inBrowser calls a handler with the session in the path, but only for the browser that began the session.
func (c *cookies) inBrowser(h func(http.ResponseWriter, *http.Request, *session) error) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		s, err := c.resume(r)
		if err != nil {
			return err
		}
		return h(w, r, s)
	}
}

// begin gives a new session to the browser and sends it to its page. The locales are as in the parameter ui_locales.
func (c *cookies) begin(w http.ResponseWriter, r *http.Request, s *session, locales string) error {
	if err := c.bind(w, r, s); err != nil {
		return err
	}
	location := signInPath(s.id)
	if language := pages.Match(locales); language != "" {
		location += "?lang=" + language
	}
	http.Redirect(w, r, location, http.StatusSeeOther)
	return nil
}

// set sets a cookie, or deletes it if the lifetime is negative. With a lifetime of 0, it ends with the browser.
func (c *cookies) set(w http.ResponseWriter, name, value, path string, lifetime time.Duration) {
	http.SetCookie(w, &http.Cookie{Name: name, Value: value, Path: path, MaxAge: int(lifetime.Seconds()),
		HttpOnly: true, Secure: c.secure, SameSite: http.SameSiteLaxMode})
}

// siteCookie returns the name of a cookie for all paths. It names the operator, because browsers share cookies between
// the ports of one host. The prefix keeps other hosts of the domain from setting the cookie.
func (c *cookies) siteCookie(kind string) string {
	name := "quorate-" + kind + "-" + c.cfg.Ledger.Operator()
	if c.secure {
		return "__Host-" + name
	}
	return name
}

func (c *cookies) mark(consentID string) string {
	return keyedHash(c.keys.ring().cookie, "consent/"+consentID)[:22]
}

func (c *cookies) marks(r *http.Request) []string {
	return strings.FieldsFunc(cookie(r, c.siteCookie(marksCookie)), func(r rune) bool { return r == '.' })
}

// stamp adds a MAC to a move in the form of encodeJSON. The kind is the name of its cookie.
func (c *cookies) stamp(kind, content string) string {
	return content + "." + keyedHash(c.keys.ring().cookie, kind+"/"+content)
}

// moveIn returns the move in a result of stamp, or reason.PortingOutdated.
func (c *cookies) moveIn(kind, token string) (m move, err error) {
	content, _, _ := strings.Cut(token, ".")
	if !matches(digest(c.stamp(kind, content)), token) || !decodeJSON(content, &m) || !c.cfg.Now().Before(m.Expires) {
		return move{}, reason.New(reason.PortingOutdated, "the link is wrong or has expired")
	}
	return m, nil
}

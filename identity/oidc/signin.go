package oidc

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/skip2/go-qrcode"

	"github.com/quorate-pki/quorate/identity/oidc/pages"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/reason"
)

// Names of cookies.
const (
	browserCookie  = "quorate-login-"    // followed by a number; see cookie.go
	hintCookie     = "quorate-hint"      // the app's login_hint or the typed number, which stay out of the database
	declinedCookie = "quorate-declined-" // followed by a client id: what the person declined last time
)

func signInPath(id string) string { return "/login/" + id }

func (p *Provider) mountSignIn(mux *http.ServeMux) {
	mux.Handle("GET /login/{id}", p.page(p.inBrowser(p.showSignIn)))
	mux.Handle("POST /login/{id}/start", p.page(p.inBrowser(p.start)))
	mux.Handle("POST /login/{id}/restart", p.page(p.inBrowser(p.restart)))
	mux.Handle("GET /login/{id}/again", p.page(p.startAgain))
	mux.Handle("POST /login/{id}/cancel", p.page(p.inBrowser(p.cancel)))
	mux.Handle("GET /login/{id}/qr.png", p.page(p.inBrowser(p.serveQR)))
	mux.Handle("GET /login/{id}/status", p.script(p.inBrowser(p.serveStatus)))
	mux.Handle("POST /login/{id}/passkey/options", p.script(p.inBrowser(p.beginAssertion)))
	mux.Handle("POST /login/{id}/passkey", p.script(p.inBrowser(p.finishAssertion)))
	mux.Handle("GET /login/{id}/via/{operator}", p.page(p.inBrowser(p.refer)))
	mux.Handle("GET /login/{id}/return", p.page(p.inBrowser(p.welcomeBack)))
	mux.Handle("GET "+referralPath, p.page(p.acceptReferral))
	mux.HandleFunc("GET "+phone.ScanPath+"{id}", func(w http.ResponseWriter, r *http.Request) {
		p.pages.Render(w, r, http.StatusOK, pages.Message{Topic: "scanned"})
	})
}

// A handler leaves it to its caller to report an error.
type handler func(http.ResponseWriter, *http.Request) error

// page serves a handler whose errors people read.
func (p *Provider) page(h handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("Referrer-Policy", "same-origin")
		err := h(w, r)
		if err == nil {
			return
		}
		code := p.refusal(err).Code
		status, topic := http.StatusBadRequest, "bad-request"
		switch code {
		case reason.LoginNotPending, reason.LoginExpired, reason.LoginEnded:
			topic = "ended"
		case reason.BadOnboardingLink:
			status, topic = http.StatusForbidden, "bad-link"
		case reason.AppUnproved:
			status, topic = http.StatusForbidden, "unproved"
		case reason.WrongBrowser:
			status, topic = http.StatusForbidden, "wrong-browser"
		case reason.KeyCoolingOff, reason.PersonKeyLimit:
			status, topic = http.StatusForbidden, "not-allowed"
		case reason.PortingNotSigned, reason.PortingOutdated, reason.PhoneTaken, reason.NumberNotHeld:
			topic = "not-ported"
		case reason.ServiceFailed, reason.RegistryStale, reason.HomeUnavailable, reason.LedgerUnavailable, reason.WebhookQueueFull:
			status, topic = http.StatusServiceUnavailable, "unavailable"
		}
		message := pages.Message{Topic: topic, Detail: reason.Of(code).Slug}
		if topic == "ended" {
			message.Again = p.againLink(r)
		}
		p.pages.Render(w, r, status, message)
	})
}

// script serves a handler that the pages' script calls.
func (p *Provider) script(h handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := h(w, r); err != nil {
			p.reply(w, nil, err)
		}
	})
}

// inBrowser calls a handler with the session in the path, but only for the browser that began the session.
func (p *Provider) inBrowser(h func(http.ResponseWriter, *http.Request, *session) error) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		s, err := p.resume(r)
		if err != nil {
			return err
		}
		return h(w, r, s)
	}
}

func cookie(r *http.Request, name string) string {
	if c, err := r.Cookie(name); err == nil {
		return c.Value
	}
	return ""
}

// setCookie sets a cookie, or deletes it if the lifetime is negative. With a lifetime of 0, it ends with the browser.
func (p *Provider) setCookie(w http.ResponseWriter, name, value, path string, lifetime time.Duration) {
	http.SetCookie(w, &http.Cookie{Name: name, Value: value, Path: path, MaxAge: int(lifetime.Seconds()),
		HttpOnly: true, Secure: p.secure, SameSite: http.SameSiteLaxMode})
}

// begin gives a new session to the browser and sends it to its page. The locales are as in the parameter ui_locales.
func (p *Provider) begin(w http.ResponseWriter, r *http.Request, s *session, locales string) error {
	if err := p.bind(w, r, s); err != nil {
		return err
	}
	location := signInPath(s.id)
	if language := pages.Match(locales); language != "" {
		location += "?lang=" + language
	}
	http.Redirect(w, r, location, http.StatusSeeOther)
	return nil
}

// frame returns the data that all pages of a session show.
func (p *Provider) frame(s *session) (pages.Login, error) {
	app, err := p.app(s)
	if err != nil {
		return pages.Login{}, err
	}
	return pages.Login{Path: signInPath(s.id), AppName: app.Name, AppOrigin: app.Origin, Account: app.ID == accountClient,
		AddKey: s.Flow == flowAddKey, Passkeys: p.passkeys != nil && s.Ask.allows(methodPasskey),
		Unverified: s.Ask.Unverified, Summary: p.requestFor(s, app).Summary()}, nil
}

// showSignIn shows the current step of a session, or sends the browser on once the person has answered.
func (p *Provider) showSignIn(w http.ResponseWriter, r *http.Request, s *session) error {
	if s.State == stateDenied || s.State == stateApproved {
		return p.conclude(w, r, s)
	}
	if s.State == stateNew {
		return p.showMethods(w, r, s, http.StatusOK, entry{number: cookie(r, hintCookie)})
	}
	frame, err := p.frame(s)
	if err != nil {
		return err
	}
	p.pages.Render(w, r, http.StatusOK, pages.Waiting{Login: frame, Method: s.Method, Code: s.Code, Phone: cookie(r, hintCookie),
		App: p.cfg.Phones.App, SIM: p.cfg.Phones.SIM != nil,
		Link: p.cfg.Issuer + phone.ScanPath + s.id, Expired: p.sessions.expired(s)})
	return nil
}

// conclude delivers the result of an approved or denied session to the party that started it.
func (p *Provider) conclude(w http.ResponseWriter, r *http.Request, s *session) error {
	p.rememberNumber(w, r, s)
	switch {
	case s.State == stateApproved && p.sessions.expired(s):
		return reason.New(reason.LoginExpired, "")
	case s.Flow == flowCode:
		return p.finish(w, r, s)
	case s.Flow == flowOperator:
		return p.sendBack(w, r, s)
	case s.Flow == flowAccount && s.State == stateApproved:
		return p.openAccount(w, r, s)
	case s.Flow == flowAddKey && s.State == stateApproved && s.NewKey.Endorsement != nil:
		return p.sendToNewOperator(w, r, s)
	}
	http.Redirect(w, r, accountPath, http.StatusSeeOther)
	return nil
}

// An entry is the state of the form for a phone number.
type entry struct {
	setup   bool // the form asks for an onboarding link
	number  string
	problem string // names a text of package pages
}

// showMethods shows the first page, or the page for people without a passkey.
func (p *Provider) showMethods(w http.ResponseWriter, r *http.Request, s *session, status int, e entry) error {
	frame, err := p.frame(s)
	if err != nil {
		return err
	}
	offers := func(method string) bool { return p.offers(method) && s.Ask.allows(method) }
	page := pages.SignIn{Login: frame, Phone: e.number, Problem: e.problem, CountryCode: p.cfg.Phones.CountryCode,
		ByPhone: offers(methodPhone), ByQR: offers(methodQR), ByLink: offers(methodLink), Setup: e.setup, Ready: r.URL.Query().Has("ready"),
		WantsPasskey: slices.Equal(s.Ask.Preferred, []string{ACRPasskey}) || !s.Ask.allows(methodPhone)}
	if s.Flow == flowCode {
		others, _ := p.homes(r.Context(), s) // The operator's own subscribers can sign in without the list.
		for _, o := range others {
			page.Operators = append(page.Operators, pages.Operator{ID: o.Name, Name: p.displayName(o.Name)})
		}
	}
	p.pages.Render(w, r, status, page)
	return nil
}

// start asks the person by the chosen method, after the consent screen if the app asks for more than a sign-in.
// The first page has the terms of a mere sign-in.
func (p *Provider) start(w http.ResponseWriter, r *http.Request, s *session) error {
	if s.State != stateNew {
		return p.moveOn(w, r, s)
	}
	method, typed := r.PostFormValue("method"), r.PostFormValue("phone")
	var number string
	if method == methodPhone || method == methodLink { // Only these count against a number, so only they can use its pass.
		number = p.cfg.Phones.e164(typed)
	}
	refuse := func(status int, problem string) error {
		return p.showMethods(w, r, s, status, entry{method == methodLink, typed, problem})
	}
	switch {
	case !p.offers(method):
		return reason.New(reason.BadRequest, "")
	case !s.Ask.allows(method):
		return reason.New(reason.LoginTooWeak, "")
	case number == "" && (method == methodPhone || method == methodLink):
		return refuse(http.StatusBadRequest, "bad-number")
	}
	var asked []string
	if method != methodLink {
		asked = claimsOf(s.Ask.Scopes)
	}
	if method != methodLink && r.PostFormValue("consent") == "" {
		if shown, err := p.showConsent(w, r, s, method, number); shown || err != nil {
			return err
		}
	}
	offered := intersect(asked, r.PostForm["claim"])
	switch err := p.askFromBrowser(r, s, method, number, offered); {
	case is(err, reason.LoginFlood):
		return refuse(http.StatusTooManyRequests, "flood")
	case is(err, reason.AddressFlood):
		return refuse(http.StatusTooManyRequests, "address-flood")
	case is(err, reason.LoginNotPending):
		return p.moveOn(w, r, s)
	case err != nil:
		return err
	}
	if number != "" {
		p.setCookie(w, hintCookie, number, signInPath(s.id), pageLifetime)
	}
	if declined := slices.DeleteFunc(asked, func(c string) bool { return slices.Contains(offered, c) }); len(declined) > 0 {
		p.setCookie(w, declinedCookie+s.Ask.ClientID, strings.Join(declined, "."), "/login/", phone.ConsentLifetime*time.Second)
	} else if len(offered) > 0 {
		p.setCookie(w, declinedCookie+s.Ask.ClientID, "", "/login/", -time.Second)
	}
	http.Redirect(w, r, signInPath(s.id), http.StatusSeeOther)
	return nil
}

// askFromBrowser is askPerson for a browser's request. It uses the first allowance that has room.
func (p *Provider) askFromBrowser(r *http.Request, s *session, method, number string, offered []string) (err error) {
	s.language = p.pages.Language(r)
	for _, s.sender = range p.sendersOf(r, number) {
		if err = p.askPerson(r.Context(), s, method, number, offered); !is(err, reason.LoginFlood) {
			break
		}
	}
	return err
}

// showConsent shows the consent screen, and reports whether the request needs one. It comes before the signature, which
// must cover the person's choice.
func (p *Provider) showConsent(
	w http.ResponseWriter, r *http.Request, s *session, method, number string,
) (bool, error) {
	frame, err := p.frame(s)
	if err != nil || frame.Summary.SignInOnly() {
		return false, err
	}
	page := consentPage(r, s, frame)
	page.Method, page.Phone, page.Pass = method, number, r.PostFormValue("pass")
	p.pages.Render(w, r, http.StatusOK, page)
	return true, nil
}

func consentPage(r *http.Request, s *session, frame pages.Login) pages.Consent {
	page := pages.Consent{Login: frame}
	declined := strings.Split(cookie(r, declinedCookie+s.Ask.ClientID), ".")
	for _, claim := range frame.Summary.Claims {
		page.Claims = append(page.Claims, pages.Claim{Name: claim, Checked: !slices.Contains(declined, claim)})
	}
	return page
}

// restart replaces a waiting session by a new one. The old one keeps counting against its number's limit.
func (p *Provider) restart(w http.ResponseWriter, r *http.Request, s *session) error {
	if s.State != stateWaiting || s.Flow == flowAddKey {
		return p.moveOn(w, r, s)
	}
	if err := p.deny(r.Context(), s); err != nil {
		return err
	}
	return p.begin(w, r, p.sessions.draft(s.Flow, s.Ask), "")
}

// cancel denies a session. If it has not been stored, only the browser's copy changes.
func (p *Provider) cancel(w http.ResponseWriter, r *http.Request, s *session) (err error) {
	switch {
	case s.version == 0:
		s.State = stateDenied
		err = p.bind(w, r, s)
	case s.State != stateDenied:
		err = p.deny(r.Context(), s)
	}
	if err != nil {
		return err
	}
	return p.moveOn(w, r, s)
}

// moveOn answers a form with a page that loads the session's next step. A redirect would not do, because the content
// security policy keeps forms from leading to another site.
func (p *Provider) moveOn(w http.ResponseWriter, r *http.Request, s *session) error {
	w.Header().Set("Refresh", "0; url="+signInPath(s.id))
	p.pages.Render(w, r, http.StatusOK, pages.Message{Topic: "moment", Next: signInPath(s.id)})
	return nil
}

func (p *Provider) serveStatus(w http.ResponseWriter, _ *http.Request, s *session) error {
	p.reply(w, map[string]bool{"waiting": s.State == stateWaiting && !p.sessions.expired(s)}, nil)
	return nil
}

func (p *Provider) serveQR(w http.ResponseWriter, _ *http.Request, s *session) error {
	return writeQR(w, p.cfg.Issuer+phone.ScanPath+s.id)
}

// writeQR responds with a QR code as a PNG image.
func writeQR(w http.ResponseWriter, content string) error {
	const pixelsPerModule = 8
	image, err := qrcode.Encode(content, qrcode.Medium, -pixelsPerModule)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "image/png")
	_, _ = w.Write(image) // The client may be gone.
	return nil
}

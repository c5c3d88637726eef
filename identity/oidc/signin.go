package oidc

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/skip2/go-qrcode"

	"github.com/quorate-pki/quorate/identity/oidc/pages"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/reason"
)

func signInPath(id string) string { return "/login/" + id }

// signInPages serves the pages on which a person chooses a method, consents and approves.
type signInPages struct {
	cfg       *Config
	pages     *pages.Renderer
	sessions  *sessions
	hasher    *hasher
	clients   *clients
	passkeys  *relyingParty
	cookies   *cookies
	responder *responder
	admission *admission
	approvals *approvals
	prompter  *prompter
	signOn    *signOn
}

func (p *signInPages) mount(mux *http.ServeMux) {
	mux.Handle("GET /login/{id}", p.responder.page(p.cookies.inBrowser(p.showSignIn)))
	mux.Handle("POST /login/{id}/start", p.responder.page(p.cookies.inBrowser(p.start)))
	mux.Handle("POST /login/{id}/restart", p.responder.page(p.cookies.inBrowser(p.restart)))
	mux.Handle("GET /login/{id}/again", p.responder.page(p.startAgain))
	mux.Handle("POST /login/{id}/cancel", p.responder.page(p.cookies.inBrowser(p.cancel)))
	mux.Handle("GET /login/{id}/qr.png", p.responder.page(p.cookies.inBrowser(p.serveQR)))
	mux.Handle("GET /login/{id}/status", p.responder.script(p.cookies.inBrowser(p.serveStatus)))
	mux.Handle("POST /login/{id}/passkey/options", p.responder.script(p.cookies.inBrowser(p.beginAssertion)))
	mux.Handle("POST /login/{id}/passkey", p.responder.script(p.cookies.inBrowser(p.finishAssertion)))
	mux.Handle("GET /login/{id}/via/{operator}", p.responder.page(p.cookies.inBrowser(p.signOn.refer)))
	mux.Handle("GET /login/{id}/return", p.responder.page(p.cookies.inBrowser(p.signOn.welcomeBack)))
	mux.Handle("GET "+referralPath, p.responder.page(p.signOn.acceptReferral))
	mux.HandleFunc("GET "+phone.ScanPath+"{id}", func(w http.ResponseWriter, r *http.Request) {
		p.pages.Render(w, r, http.StatusOK, pages.Message{Topic: "scanned"})
	})
}

// frame returns the data that all pages of a session show.
func (p *signInPages) frame(s *session) (pages.Login, error) {
	app, err := p.clients.app(s.Ask.ClientID)
	if err != nil {
		return pages.Login{}, err
	}
	return pages.Login{
		Path:       signInPath(s.id),
		AppName:    app.Name,
		AppOrigin:  app.Origin,
		Account:    app.ID == accountClient,
		AddKey:     s.Flow == flowAddKey,
		Passkeys:   p.passkeys != nil && s.Ask.allows(methodPasskey),
		Unverified: s.Ask.Unverified,
		Summary:    p.approvals.requestFor(s, app).Summary(),
	}, nil
}

// showSignIn shows the current step of a session, or sends the browser on once the person has answered.
func (p *signInPages) showSignIn(w http.ResponseWriter, r *http.Request, s *session) error {
	if s.State == stateApproved && s.Local != nil && !s.Prompt.Personal { // The phone may have withheld more claims.
		p.rememberDeclined(w, r, s.Ask.ClientID, without(claimsOf(s.Ask.Scopes), s.Local.Claims...), s.Local.Claims)
	}
	if s.State == stateDenied || s.State == stateApproved {
		return p.signOn.conclude(w, r, s)
	}
	if s.State == stateNew {
		return p.showMethods(w, r, s, http.StatusOK, entry{number: cookie(r, hintCookie)})
	}
	frame, err := p.frame(s)
	if err != nil {
		return err
	}
	if s.showsConsent() && !p.sessions.expired(s) {
		who, err := p.cfg.Persons.Summary(r.Context(), s.DID)
		if err != nil {
			return err
		}
		page := consentPage(frame, s.Prompt.Declined)
		page.Personal = true
		page.Name = who.Name
		page.Handle = cmp.Or(who.Phone, who.ID)
		p.pages.Render(w, r, http.StatusOK, page)
		return nil
	}
	p.pages.Render(w, r, http.StatusOK, pages.Waiting{
		Login:   frame,
		Method:  s.Prompt.Method,
		Code:    s.Prompt.Code,
		Phone:   cookie(r, hintCookie),
		App:     p.cfg.Phones.App,
		SIM:     p.cfg.Phones.SIM != nil,
		Link:    p.cfg.Issuer + phone.ScanPath + s.id,
		Expired: p.sessions.expired(s),
	})
	return nil
}

// An entry is the state of the form for a phone number.
type entry struct {
	setup   bool // the form asks for an onboarding link
	number  string
	problem string // names a text of package pages
}

// showMethods shows the first page, or the page for people without a passkey.
func (p *signInPages) showMethods(w http.ResponseWriter, r *http.Request, s *session, status int, e entry) error {
	frame, err := p.frame(s)
	if err != nil {
		return err
	}
	offers := func(method string) bool { return p.prompter.offers(method) && s.Ask.allows(method) }
	page := pages.SignIn{
		Login:        frame,
		Phone:        e.number,
		Problem:      e.problem,
		CountryCode:  p.cfg.Phones.CountryCode,
		ByPhone:      offers(methodPhone),
		ByQR:         offers(methodQR),
		ByLink:       offers(methodLink),
		Setup:        e.setup,
		Ready:        r.URL.Query().Has("ready"),
		WantsPasskey: slices.Equal(s.Ask.Preferred, []string{ACRPasskey}) || !s.Ask.allows(methodPhone),
	}
	if s.Flow == flowCode {
		// The operator's own subscribers can sign in without the list.
		others, _ := p.admission.homes(r.Context(), s.Ask.ClientID)
		for _, o := range others {
			page.Operators = append(page.Operators, pages.Operator{ID: o.Name, Name: p.cfg.displayName(o.Name)})
		}
	}
	p.pages.Render(w, r, status, page)
	return nil
}

// start asks the person by the chosen method, and leads to the consent screen if the app asks for more than a sign-in.
// The first page has the terms of a mere sign-in.
func (p *signInPages) start(w http.ResponseWriter, r *http.Request, s *session) error {
	if s.State != stateNew {
		return p.responder.moveOn(w, r, s)
	}
	method := r.PostFormValue("method")
	typed := r.PostFormValue("phone")
	var number string
	// Only these count against a number, so only they can use its pass.
	if method == methodPhone || method == methodLink {
		number = p.cfg.Phones.e164(typed)
	}
	refuse := func(status int, problem string) error {
		return p.showMethods(w, r, s, status, entry{method == methodLink, typed, problem})
	}
	switch {
	case !p.prompter.offers(method):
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
	q := prompt{Method: method, Offered: intersect(asked, r.PostForm["claim"])}
	if method != methodLink && r.PostFormValue("consent") == "" {
		frame, err := p.frame(s)
		if err != nil {
			return err
		}
		switch {
		case frame.Summary.SignInOnly():
		case method == methodPasskey:
			q.Personal = true // The consent screen comes after the person is known.
		default:
			p.showConsent(w, r, consentPage(frame, declinedIn(r, s.Ask.ClientID)), method, number)
			return nil
		}
	}

	switch err := p.askFromBrowser(r, s, q, number); {
	case is(err, reason.LoginFlood):
		return refuse(http.StatusTooManyRequests, "flood")
	case is(err, reason.AddressFlood):
		return refuse(http.StatusTooManyRequests, "address-flood")
	case is(err, reason.LoginNotPending):
		return p.responder.moveOn(w, r, s)
	case err != nil:
		return err
	}
	if number != "" {
		p.cookies.set(w, hintCookie, number, signInPath(s.id), pageLifetime)
	}
	if !s.Prompt.Personal {
		p.rememberDeclined(w, r, s.Ask.ClientID, without(asked, q.Offered...), nil)
	}
	http.Redirect(w, r, signInPath(s.id), http.StatusSeeOther)
	return nil
}

// askFromBrowser is askPerson for a browser's request. It uses the first allowance that has room.
func (p *signInPages) askFromBrowser(r *http.Request, s *session, q prompt, number string) (err error) {
	to := addressee{number: number, language: p.pages.Language(r)}
	for _, from := range p.cookies.sendersOf(r, number) {
		q.sender = from
		err = p.prompter.askPerson(r.Context(), s, q, to)
		if !is(err, reason.LoginFlood) {
			break
		}
	}
	if err != nil {
		return err
	}
	if s.Prompt.Personal {
		return p.signOn.skipIdentification(r, s)
	}
	return nil
}

// showConsent shows the consent screen for a card. It comes before the signature, which must cover the person's choice.
// Its form repeats what the person has entered on the first page.
func (p *signInPages) showConsent(w http.ResponseWriter, r *http.Request, page pages.Consent, method, number string) {
	page.Method = method
	page.Phone = number
	page.Pass = r.PostFormValue("pass")
	p.pages.Render(w, r, http.StatusOK, page)
}

// declinedIn returns what was last declined in this browser. It serves a screen for a person who is not known yet.
// Anybody can forge the cookie, so it decides only which boxes start turned off.
func declinedIn(r *http.Request, clientID string) []string {
	return strings.Split(cookie(r, declinedCookie+clientID), ".")
}

// rememberDeclined updates what declinedIn returns. A claim that this login has not asked for keeps its state.
func (p *signInPages) rememberDeclined(
	w http.ResponseWriter, r *http.Request, clientID string, declined, released []string,
) {
	name := declinedCookie + clientID
	others := without(declinedIn(r, clientID), slices.Concat(declined, released, []string{""})...)
	value := strings.Join(slices.Concat(others, declined), ".")
	if value != "" {
		p.cookies.set(w, name, value, "/login/", phone.ConsentLifetime*time.Second)
	} else if cookie(r, name) != "" {
		p.cookies.set(w, name, "", "/login/", -time.Second)
	}
}

func consentPage(frame pages.Login, declined []string) pages.Consent {
	page := pages.Consent{Login: frame}
	for _, claim := range frame.Summary.Claims {
		page.Claims = append(page.Claims, pages.Claim{Name: claim, Checked: !slices.Contains(declined, claim)})
	}
	return page
}

// restart replaces a waiting session by a new one. The old one keeps counting against its number's limit.
func (p *signInPages) restart(w http.ResponseWriter, r *http.Request, s *session) error {
	if s.State != stateWaiting || s.Flow == flowAddKey {
		return p.responder.moveOn(w, r, s)
	}
	if err := p.sessions.deny(r.Context(), s); err != nil {
		return err
	}
	return p.cookies.begin(w, r, p.sessions.draft(s.Flow, s.Ask), "")
}

// cancel denies a session. If it has not been stored, only the browser's copy changes.
func (p *signInPages) cancel(w http.ResponseWriter, r *http.Request, s *session) (err error) {
	switch {
	case !s.stored():
		s.State = stateDenied
		err = p.cookies.bind(w, r, s)
	case s.State != stateDenied:
		err = p.sessions.deny(r.Context(), s)
	}
	if err != nil {
		return err
	}
	return p.responder.moveOn(w, r, s)
}

func (p *signInPages) serveStatus(w http.ResponseWriter, _ *http.Request, s *session) error {
	waiting := s.State == stateWaiting && !p.sessions.expired(s) && !s.showsConsent()
	p.responder.reply(w, map[string]bool{"waiting": waiting}, nil)
	return nil
}

func (p *signInPages) serveQR(w http.ResponseWriter, _ *http.Request, s *session) error {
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

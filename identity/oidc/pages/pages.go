// Package pages renders the sign-in and account pages of an operator's OpenID Connect provider, in English and Chinese.
// The pages load nothing from other sites and have no inline script or style. Only passkeys need JavaScript.
package pages

import (
	"bytes"
	"embed"
	"encoding/json"
	"fmt"
	"html/template"
	"io/fs"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/verify/login"
)

//go:embed assets templates texts
var files embed.FS

const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; frame-ancestors 'none'; base-uri 'none'"

const languageCookie = "quorate-language"

// A Page is the data of one of the templates.
type Page interface{ template() string }

// Login is what all pages of one login show.
type Login struct {
	Path               string // URL prefix of this login; the forms post to paths that start with it
	AppName, AppOrigin string
	Account            bool // the login is for the account page
	AddKey             bool // the person signs with an existing key to authorise a new passkey
	Passkeys           bool // passkeys are available
	Unverified         bool // any program on the device could be posing as the app

	Summary login.Summary // what the person is about to sign
}

// SignIn offers the ways to sign in.
type SignIn struct {
	Login
	Phone     string     // fills the field
	Problem   string     // "bad-number", "flood" (too many requests for the number), "address-flood" or empty
	Operators []Operator // to which a visiting subscriber can switch

	CountryCode string // of national numbers, or empty

	WantsPasskey          bool // the app prefers or demands a passkey
	ByPhone, ByQR, ByLink bool // the operator has set the method up, and the app accepts it
	Setup                 bool // show the form that asks for an onboarding link
	Ready                 bool // the person has just created a passkey
}

// An Operator is a choice on the sign-in page.
type Operator struct {
	ID   string // the short name, for the link
	Name string // as people see it
}

// Consent shows the summary of a request, and lets the person decline claims.
type Consent struct {
	Login
	Method, Phone, Pass string // from the previous page
	Claims              []Claim
	Personal            bool   // the person is known, and their passkey signs on this page
	Name, Handle        string // of a known person: their name, which may be empty, and their number or id
}

// Approval shows an app's backchannel request, which the person approves with a passkey.
type Approval struct{ Consent }

// A Claim is one checkbox of the consent screen.
type Claim struct {
	Name    string
	Checked bool
}

// Waiting is shown until the person approves the login. Depending on Method, it shows a short code that the person
// confirms on their phone, a QR code to scan, or a button for the passkey.
type Waiting struct {
	Login
	Method   string // "phone", "qr", "passkey" or "link"
	Phone    string // the number that was asked
	App, SIM bool   // how the operator reaches the phone
	Code     string
	Link     string // the content of the QR code
	Expired  bool
}

// Account lists a person's apps, consents and keys.
type Account struct {
	Phone    string
	ReadOnly bool // the keys cannot be changed
	Passkeys bool
	Apps     []App
	Declined []DeclinedClaim
	Browsers []Browser
	Keys     []Key
	SignIns  []SignInRecord

	OffersCredentials    bool
	Wallets, Credentials int // how many the person has
}

// A SignInRecord is one of a person's recent sign-ins.
type SignInRecord struct {
	Time    time.Time
	Origin  string // of the app; empty for the account page
	Means   string // "card", "passkey", "session" or empty
	Refused bool
}

// Lost helps a person who has lost a device.
type Lost struct {
	SignedIn, ReadOnly bool
	SIMs               bool // the operator reaches people through their SIMs
	Keys               []Key
}

// Offer hands a credential offer to a wallet.
type Offer struct {
	URL template.URL
	QR  string // a PNG image in base64
}

// Move asks a person whether to move to another operator.
type Move struct {
	Phone, To string
	Token     string // the form returns it
	NoPasskey bool
}

// A Browser is a browser in which the person has signed in.
type Browser struct {
	ID, KeyKind string
	SignedIn    time.Time
	Origins     []string // of the apps that the person has used there
	Current     bool     // it is the browser that shows the page
	Outranks    bool     // its account page is open with a stronger key, and stays open after a sign-out
}

// An App is an app with the consents that the person has given to it.
type App struct {
	ID, Name, Origin string
	Consents         []GrantedConsent
}

// A DeclinedClaim is a claim that the person withholds from the apps of a sector, which is a host name.
type DeclinedClaim struct{ Sector, Claim string }

// GrantedConsent is a consent that the person has given and not withdrawn.
type GrantedConsent struct {
	Purpose     string
	Claims      []string
	From, Until time.Time
}

// A Key is a login key.
type Key struct {
	ID, Kind, Name string
	AddedAt        time.Time
	Current        bool      // the person used this key for the current session
	RemoveAt       time.Time // set while a removal is pending

	// CoolingOffUntil is set for a new key that no earlier key endorsed. Until then, the key signs in at a lower level
	// of assurance and cannot add or remove keys.
	CoolingOffUntil time.Time
}

// PasskeyRegistration is the page on which a subscriber registers a passkey. The operator sends them a one-time link to
// it.
type PasskeyRegistration struct {
	Path    string // URL prefix of the WebAuthn requests
	Porting bool   // the person is moving here from another operator
}

// Message is a page with a title and one paragraph.
type Message struct {
	Topic  string // selects the texts "TOPIC.title" and "TOPIC.text"
	Detail string // for developers; it is not translated
	Next   string // an optional link
	Again  string // an optional link that starts an ended login again
}

// FormPost posts an authorization response to an app (OAuth 2.0 Form Post Response Mode).
type FormPost struct {
	Action string
	Fields map[string][]string
}

// Logout asks the person whether to sign out. Its form repeats the app's parameters.
type Logout struct {
	ClientID, RedirectURI, State string
	IDToken                      string
	Detail                       string // what is wrong with the app's request; it is not translated
}

func (FormPost) template() string            { return "form-post" }
func (Logout) template() string              { return "logout" }
func (SignIn) template() string              { return "signin" }
func (Consent) template() string             { return "consent" }
func (Approval) template() string            { return "approval" }
func (Waiting) template() string             { return "waiting" }
func (Account) template() string             { return "account" }
func (PasskeyRegistration) template() string { return "new-passkey" }
func (Lost) template() string                { return "lost" }
func (Offer) template() string               { return "offer" }
func (Move) template() string                { return "move" }
func (Message) template() string             { return "message" }

// Languages returns the supported language tags. The first is the default.
func Languages() []string { return []string{"en", "zh"} }

// Match returns the first supported language in a ui_locales parameter or an Accept-Language header, or "".
func Match(list string) string {
	for tag := range strings.FieldsFuncSeq(strings.ToLower(list), func(r rune) bool {
		return r == ',' || r == ' ' || r == ';'
	}) {
		if language, _, _ := strings.Cut(tag, "-"); slices.Contains(Languages(), language) {
			return language
		}
	}
	return ""
}

// Assets serves the style sheet, the script and the icon under /assets/.
func Assets() http.Handler {
	server := http.FileServerFS(files)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=600")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		server.ServeHTTP(w, r)
	})
}

// A Renderer renders the pages of one operator.
type Renderer struct {
	current atomic.Pointer[edition]
	logo    logo
}

// An edition is the templates with one brand filled in.
type edition struct {
	brand     Brand
	templates map[string]*template.Template // by language
}

// New returns a renderer that shows an operator's brand.
func New(brand Brand) (*Renderer, error) {
	logo, err := brand.load()
	if err != nil {
		return nil, err
	}
	e, err := newEdition(brand)
	if err != nil {
		return nil, err
	}
	r := &Renderer{logo: logo}
	r.current.Store(e)
	return r, nil
}

// Rename changes the operator's name on all later pages. It is safe to call while pages are rendered.
func (p *Renderer) Rename(name string) error {
	brand := p.current.Load().brand
	if brand.Name == name {
		return nil
	}
	brand.Name = name
	e, err := newEdition(brand)
	if err != nil {
		return err
	}
	p.current.Store(e)
	return nil
}

func newEdition(brand Brand) (*edition, error) {
	e := &edition{brand: brand, templates: map[string]*template.Template{}}
	for _, language := range Languages() {
		texts, err := readTexts(language)
		if err != nil {
			return nil, err
		}
		source, err := texts.inline(brand.Name)
		if err != nil {
			return nil, err
		}
		e.templates[language], err = template.New("").Funcs(template.FuncMap{
			"operator": func() string { return brand.Name },
			"brand":    func() Brand { return brand },
			"language": func() string { return language },
			"t":        texts.format,
			"purpose":  texts.purpose,
			"date":     func(t time.Time) string { return t.UTC().Format(texts["date"]) },
			"clock":    func(t time.Time) string { return t.UTC().Format("15:04 UTC") },
			"host":     func(origin string) string { return origin[strings.LastIndex(origin, "/")+1:] },
			"initial": func(name string) string {
				return strings.ToUpper(fmt.Sprintf("%.1s", strings.TrimSpace(name)))
			},
		}).Parse(source)
		if err != nil {
			return nil, fmt.Errorf("parsing the pages: %w", err)
		}
	}
	return e, nil
}

// texts maps names to format strings in one language.
type texts map[string]string

func readTexts(language string) (t texts, err error) {
	data, err := files.ReadFile("texts/" + language + ".json")
	if err != nil {
		return t, err
	}
	err = json.Unmarshal(data, &t)
	return t, err
}

// plainText matches a template action that shows the operator's name, or a text with no other argument than that name.
var plainText = regexp.MustCompile(`\{\{(?:operator|t "([^"]+)"( operator)?)\}\}`)

// inline returns the source of all templates with the plain texts filled in. Looking them up and escaping them for each
// request would be most of the cost of a page.
func (t texts) inline(operator string) (string, error) {
	names, err := fs.Glob(files, "templates/*.html")
	if err != nil {
		return "", err
	}
	var source strings.Builder
	for _, name := range names {
		data, err := files.ReadFile(name)
		if err != nil {
			return "", err
		}
		source.Write(data)
	}
	return plainText.ReplaceAllStringFunc(source.String(), func(action string) string {
		text := operator
		var err error
		if match := plainText.FindStringSubmatch(action); match[2] != "" {
			text, err = t.format(match[1], operator)
		} else if match[1] != "" {
			text, err = t.format(match[1])
		}
		if err != nil {
			return action // It fails when the page is rendered.
		}
		return strings.ReplaceAll(template.HTMLEscapeString(text), "{", "&#123;") // A name must not start an action.
	}), nil
}

func (t texts) format(name string, args ...any) (string, error) {
	format, ok := t[name]
	if !ok {
		return "", fmt.Errorf("there is no text %q", name)
	}
	return fmt.Sprintf(format, args...), nil
}

// purpose translates a common term of the Data Privacy Vocabulary, and shows any other term as it is.
func (t texts) purpose(scope string) string {
	if text, ok := t[scope]; ok {
		return text
	}
	return strings.TrimPrefix(scope, "dpv:")
}

// Language returns the language for a request: that of the parameter lang, an earlier choice, or the browser's setting.
func (*Renderer) Language(r *http.Request) string {
	var chosen string
	if c, err := r.Cookie(languageCookie); err == nil {
		chosen = c.Value
	}
	return Match(strings.Join([]string{
		r.URL.Query().Get("lang"), chosen, r.Header.Get("Accept-Language"), Languages()[0],
	}, ","))
}

// Render writes a page as the whole response.
func (p *Renderer) Render(w http.ResponseWriter, r *http.Request, status int, page Page) {
	language := p.Language(r)
	var body bytes.Buffer
	if err := p.current.Load().templates[language].ExecuteTemplate(&body, page.template(), page); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	if r.URL.Query().Has("lang") {
		http.SetCookie(w, &http.Cookie{
			Name:     languageCookie,
			Value:    language,
			Path:     "/",
			HttpOnly: true,
			SameSite: http.SameSiteLaxMode,
		})
	}
	h := w.Header()
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Content-Length", strconv.Itoa(body.Len()))
	switch page.(type) {
	case FormPost, Logout: // Their forms lead to the app.
		h.Set("Content-Security-Policy", contentSecurityPolicy)
	default:
		h.Set("Content-Security-Policy", contentSecurityPolicy+"; form-action 'self'")
	}
	h.Set("Cache-Control", "no-store")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	_, _ = body.WriteTo(w) // The client may be gone.
}

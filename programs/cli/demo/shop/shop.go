// Package shop is the sample app of "quorate demo login". This file signs people in with coreos/go-oidc, as any app
// would. The file phone.go simulates their phones.
package shop

import (
	"context"
	"crypto/rand"
	_ "embed"
	"errors"
	"fmt"
	"html/template"
	"net/http"
	"strings"

	coreos "github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/programs/devnet/subscriber"
)

// Paths of the app.
const (
	LoginPath    = "/login" // starts a login
	CallbackPath = "/cb"    // the redirect URI
	PhonePath    = "/phone" // the simulated phone
)

// attemptCookie holds the state, the nonce and the PKCE verifier of a login.
const attemptCookie = "shop-attempt"

//go:embed pages.html
var templates string

// A Customer is a subscriber whose phone is simulated.
type Customer struct {
	*subscriber.Subscriber
	Name, Operator string
	Issuer         string // of their operator
}

// Config configures the app.
type Config struct {
	App       oidc.Client // with a secret, and with one redirect URI that ends in CallbackPath
	Customers []Customer
}

type shop struct {
	customers []Customer
	oauth     oauth2.Config
	verifier  *coreos.IDTokenVerifier
	pages     *template.Template
}

// New reads the issuer's discovery document and returns the app. Anyone who reaches it can use the customers' phones.
func New(ctx context.Context, cfg Config) (http.Handler, error) {
	provider, err := coreos.NewProvider(ctx, cfg.App.Issuer)
	if err != nil {
		return nil, fmt.Errorf("discovering the provider: %w", err)
	}
	s := &shop{customers: cfg.Customers, verifier: provider.Verifier(&coreos.Config{ClientID: cfg.App.ID}),
		oauth: oauth2.Config{ClientID: cfg.App.ID, ClientSecret: cfg.App.Secret, Endpoint: provider.Endpoint(),
			RedirectURL: cfg.App.RedirectURIs[0], Scopes: []string{coreos.ScopeOpenID, "phone", "profile", "email"}}}
	if s.pages, err = template.New("").Parse(templates); err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		s.render(w, http.StatusOK, "home", s.customers)
	})
	mux.HandleFunc("GET "+LoginPath, s.start)
	mux.HandleFunc("GET "+CallbackPath, s.finish)
	mux.HandleFunc("GET "+PhonePath, func(w http.ResponseWriter, r *http.Request) { s.showPhone(w, r, "") })
	mux.HandleFunc("POST "+PhonePath, s.answer)
	return http.NewCrossOriginProtection().Handler(mux), nil
}

func (s *shop) render(w http.ResponseWriter, status int, page string, data any) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_ = s.pages.ExecuteTemplate(w, page, data) // The browser may be gone.
}

// start sends the browser to the operator's sign-in page.
func (s *shop) start(w http.ResponseWriter, r *http.Request) {
	state := rand.Text()
	nonce := rand.Text()
	verifier := oauth2.GenerateVerifier()
	http.SetCookie(w, &http.Cookie{Name: attemptCookie, Value: state + ":" + nonce + ":" + verifier, Path: CallbackPath,
		HttpOnly: true, SameSite: http.SameSiteLaxMode})
	fresh := oauth2.SetAuthURLParam("prompt", "login") // One browser plays several customers.
	http.Redirect(w, r, s.oauth.AuthCodeURL(state, coreos.Nonce(nonce), oauth2.S256ChallengeOption(verifier), fresh),
		http.StatusSeeOther)
}

// finish shows what the app has learned. A real app would start its own session instead.
func (s *shop) finish(w http.ResponseWriter, r *http.Request) {
	http.SetCookie(w, &http.Cookie{Name: attemptCookie, Path: CallbackPath, MaxAge: -1})
	claims, err := s.redeem(r)
	if err != nil {
		s.render(w, http.StatusForbidden, "failed", err)
		return
	}
	s.render(w, http.StatusOK, "welcome", claims)
}

// redeem exchanges the code in a callback for an ID token, and returns its verified claims.
func (s *shop) redeem(r *http.Request) (claims map[string]any, err error) {
	var attempt []string
	if cookie, err := r.Cookie(attemptCookie); err == nil {
		attempt = strings.Split(cookie.Value, ":")
	}
	if len(attempt) != 3 || r.FormValue("state") != attempt[0] {
		return nil, errors.New("this browser has no such login in progress")
	}
	if code := r.FormValue("error"); code != "" {
		return nil, fmt.Errorf("%s: %s", code, r.FormValue("error_description"))
	}
	tokens, err := s.oauth.Exchange(r.Context(), r.FormValue("code"), oauth2.VerifierOption(attempt[2]))
	if err != nil {
		return nil, err
	}
	raw, _ := tokens.Extra("id_token").(string)
	idToken, err := s.verifier.Verify(r.Context(), raw)
	if err != nil {
		return nil, err
	}
	if idToken.Nonce != attempt[1] {
		return nil, errors.New("the ID token has another nonce")
	}
	err = idToken.Claims(&claims)
	return claims, err
}

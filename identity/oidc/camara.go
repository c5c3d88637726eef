package oidc

// This file connects the CAMARA APIs to the provider's tokens and subscribers.

import (
	"context"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/quorate-pki/quorate/identity/camara"
	"github.com/quorate-pki/quorate/identity/numbers"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// Names under which a person agrees to the CAMARA APIs. They appear in consents, but never in tokens.
const (
	claimNumberCheck = "number_check"
	claimSIMNumber   = "sim_number"
	claimSIMChange   = "sim_change"
)

var camaraChoices = []choice{
	{camara.ScopeVerify, claimNumberCheck, nil},
	{camara.ScopeReadNumber, claimSIMNumber, nil},
	{camara.ScopeSIMSwap, claimSIMChange, nil},
	{camara.ScopeSIMSwapCheck, claimSIMChange, nil},
	{camara.ScopeSIMSwapDate, claimSIMChange, nil},
}

// lineOf returns the facts about a person's line that they have released, or nil if there are none.
func lineOf(who *person.Person, key *person.Key, released []string) *camara.Line {
	var line camara.Line
	if key.Kind == login.Card &&
		(slices.Contains(released, claimNumberCheck) || slices.Contains(released, claimSIMNumber)) {
		line.Phone = who.Phone
		line.BySIM = true
	}
	if slices.Contains(released, claimSIMChange) {
		line.SIMChangedAt = who.SIMChangedAt
	}
	if line == (camara.Line{}) {
		return nil
	}
	return &line
}

// twoLegged reports whether an app may get these scopes without a person: those of SIM Swap, and at most one purpose.
func twoLegged(scopes []string) bool {
	rest := slices.DeleteFunc(slices.Clone(scopes), purposePattern.MatchString)
	return len(rest) > 0 && len(rest) >= len(scopes)-1 &&
		subset(rest, []string{camara.ScopeSIMSwap, camara.ScopeSIMSwapCheck, camara.ScopeSIMSwapDate})
}

// camaraBackend implements camara.Backend.
type camaraBackend struct {
	cfg      *Config
	numbers  *numbers.Service
	sessions *sessions
	keys     *tokenKeys
	clients  *clients
	audit    *releaseLog
	releaser *releaser
}

// Access implements camara.Backend. Like userinfo, it checks the app, the person, the key and the consent every time.
func (b *camaraBackend) Access(ctx context.Context, token string) (*camara.Access, error) {
	access, err := b.access(ctx, token)
	if is(err, reason.LoginNotPending, reason.UnknownApp, reason.UntrustedOperator) {
		err = reason.New(reason.LoginEnded, "")
	}
	return access, err
}

func (b *camaraBackend) access(ctx context.Context, token string) (*camara.Access, error) {
	var claims struct {
		jwt.Claims
		Session string `json:"grant_id"` // only access tokens have it
		Scope   string `json:"scope"`
	}
	parsed, err := jwt.ParseSigned(token, []jose.SignatureAlgorithm{jose.ES256})
	if err != nil || parsed.Claims(jose.JSONWebKeySet{Keys: b.keys.ring().public}, &claims) != nil ||
		!b.cfg.Now().Before(claims.Expiry.Time()) {
		return nil, reason.New(reason.LoginEnded, "")
	}
	s, err := b.sessions.get(ctx, claims.Session)
	if err != nil {
		return nil, err
	}
	app, err := b.clients.get(ctx, s.Ask.ClientID)
	if err != nil {
		return nil, err
	}
	if err := app.checkRights(s); err != nil {
		return nil, err
	}
	access := &camara.Access{ID: s.id, App: s.Ask.ClientID, Scopes: strings.Fields(claims.Scope)}
	if s.Flow == flowClient {
		return access, nil
	}
	released, err := b.releaser.release(ctx, s, false)
	if err != nil {
		return nil, err
	}
	access.Line = released.Line
	if access.Line == nil {
		access.Line = new(camara.Line)
	}
	access.Line.DID = s.DID
	return access, nil
}

// Spend implements camara.Backend. The id is that of a session, which has only one access token.
func (b *camaraBackend) Spend(ctx context.Context, id string) error {
	s, err := b.sessions.get(ctx, id)
	if is(err, reason.LoginNotPending) {
		return reason.New(reason.LoginEnded, "")
	}
	if err != nil {
		return err
	}
	if s.NumberChecked {
		return reason.New(reason.LoginEnded, "")
	}
	s.NumberChecked = true
	err = b.sessions.save(ctx, s)
	if is(err, reason.LoginNotPending) { // Another request has changed the session first.
		return reason.New(reason.LoginEnded, "")
	}
	return err
}

// Line implements camara.Backend.
func (b *camaraBackend) Line(ctx context.Context, phone string) (*camara.Line, error) {
	who, err := b.cfg.Persons.ByPhone(ctx, phone)
	if err != nil {
		return nil, err
	}
	if _, err := b.numbers.CheckOwn(ctx, who.DID, phone); err != nil {
		return nil, err
	}
	return &camara.Line{DID: who.DID, SIMChangedAt: who.SIMChangedAt}, nil
}

// Record implements camara.Backend.
func (b *camaraBackend) Record(ctx context.Context, a *camara.Access, did, operation string) error {
	detail := "via=" + operation
	if a.Line == nil {
		detail += " consent=none"
	}
	return b.audit.recordRelease(ctx, "app:"+a.App, did, detail)
}

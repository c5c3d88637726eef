package oidc

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"

	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/internal/store"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// maxClientItems limits the redirect URIs and the keys of an app.
const maxClientItems = 10

// displayPattern matches a text that cannot break the layout of a page or a terminal.
var displayPattern = regexp.MustCompile(`^[^\p{C}\p{Zl}\p{Zp}]*$`)

var hostPattern = regexp.MustCompile(`^[a-z0-9-]+(\.[a-z0-9-]+)*$`)

// A Registration describes an app.
type Registration struct {
	Name string `json:"name"`           // shown to people; at most 100 bytes
	Kind string `json:"kind,omitempty"` // apps.Server, which is the default, apps.Browser or apps.Native
	// Origin is the app's site. The default is the origin of the redirect URIs, which must all have this origin. A native
	// app may also redirect to a private-use scheme or a loopback address.
	Origin string `json:"origin,omitempty"`
	// Sector is the host from which sub derives, so apps with one sector share their users. The default is Origin's host.
	Sector                 string   `json:"sector,omitempty"`
	RedirectURIs           []string `json:"redirect_uris,omitempty"`
	PostLogoutRedirectURIs []string `json:"post_logout_redirect_uris,omitempty"`
	CIBA                   bool     `json:"ciba,omitempty"` // whether the app may start logins over the back channel
	// SIMSwap lets the app ask the SIM Swap API about any of the operator's numbers, without the person's consent.
	SIMSwap bool `json:"sim_swap,omitempty"`
	// JWKS has the app's public keys for private_key_jwt. A server app without keys gets a client secret.
	JWKS *jose.JSONWebKeySet `json:"jwks,omitempty"`
	// IDTokenAlg is RS256, which is the default, or ES256.
	IDTokenAlg string `json:"id_token_signed_response_alg,omitempty"`
}

// A Client is a registered app.
type Client struct {
	ID     string `json:"client_id"`
	Secret string `json:"client_secret,omitempty"` // only RegisterApp returns it
	Issuer string `json:"issuer"`
	Registration
}

// A clientRecord is a row of oidc_clients.
type clientRecord struct {
	Registration
	SecretHash []byte `json:"secret_hash,omitempty"`
}

// public reports whether the app is a public client, which has neither a secret nor keys.
func (r *Registration) public() bool { return r.Kind != apps.Server }

// listing returns the part of a registration that is on the ledger.
func (r *Registration) listing(id, operator string) apps.App {
	return apps.App{ID: id, Name: r.Name, Origin: r.Origin, Kind: r.Kind, Sector: r.Sector, Operator: operator}
}

// onDevice reports whether a URI leads to a program on the person's device: it has a private-use scheme (RFC 8252,
// section 7.1) or a loopback address (section 7.3). The dot that such a scheme needs rules out javascript: and data:.
func onDevice(u *url.URL) bool {
	return strings.Contains(u.Scheme, ".") ||
		u.Scheme == "http" && u.User == nil && slices.Contains([]string{"127.0.0.1", "::1", "localhost"}, u.Hostname())
}

// checkRedirects checks that the app's origin covers every address to which the provider may send a browser. It takes a
// missing origin from the first of them.
func (r *Registration) checkRedirects() error {
	for _, uri := range slices.Concat(r.RedirectURIs, r.PostLogoutRedirectURIs) {
		u, err := url.Parse(uri)
		switch {
		case err != nil || strings.Contains(uri, "#") || len(uri) > 1000:
			return reason.New(reason.BadApp, "the redirect URI %.100q must be a URI of at most 1000 bytes without a fragment", uri)
		case r.Kind == apps.Native && onDevice(u):
			continue
		case originOf(u) == "":
			return reason.New(reason.BadApp, "the redirect URI %.100q must be https, or http on localhost; "+
				"a native app may also use a scheme such as com.example.shop", uri)
		}
		if r.Origin = cmp.Or(r.Origin, originOf(u)); r.Origin != originOf(u) {
			return reason.New(reason.BadApp, "the redirect URI %q is outside the app's origin %s; "+
				"register another app with the same sector for it", uri, r.Origin)
		}
	}
	return nil
}

// normalise fills in the defaults and checks the result.
func (r *Registration) normalise() error {
	r.Kind, r.IDTokenAlg = cmp.Or(r.Kind, apps.Server), cmp.Or(r.IDTokenAlg, string(jose.RS256))
	if err := r.checkRedirects(); err != nil {
		return err
	}
	origin, err := url.Parse(r.Origin)
	if err != nil || r.Origin == "" || originOf(origin) != r.Origin {
		return reason.New(reason.BadApp, "the app needs an origin such as https://shop.example")
	}
	switch r.Sector = cmp.Or(r.Sector, origin.Hostname()); {
	case !hostPattern.MatchString(origin.Hostname()) || !hostPattern.MatchString(r.Sector):
		return reason.New(reason.BadApp, "the sector and the origin's host must be host names in lower-case ASCII")
	case !slices.Contains([]string{apps.Server, apps.Browser, apps.Native}, r.Kind):
		return reason.New(reason.BadApp, "the kind must be server, browser or native, not %.20q", r.Kind)
	case r.public() && (r.CIBA || r.SIMSwap || r.JWKS != nil):
		return reason.New(reason.BadApp, "a %s app cannot keep credentials, so it cannot have keys, CIBA or SIM Swap", r.Kind)
	case strings.TrimSpace(r.Name) == "" || len(r.Name) > 100 || !displayPattern.MatchString(r.Name):
		return reason.New(reason.BadApp, "the name must be one line of 1 to 100 bytes")
	case len(r.RedirectURIs) > maxClientItems || len(r.RedirectURIs) == 0 && !r.CIBA && !r.SIMSwap:
		return reason.New(reason.BadApp, "an app needs 1 to %d redirect URIs, CIBA or SIM Swap", maxClientItems)
	case len(r.PostLogoutRedirectURIs) > maxClientItems:
		return reason.New(reason.BadApp, "an app can have at most %d post-logout redirect URIs", maxClientItems)
	case r.IDTokenAlg != string(jose.RS256) && r.IDTokenAlg != string(jose.ES256):
		return reason.New(reason.BadApp, "ID tokens are signed with RS256 or ES256, not %.20q", r.IDTokenAlg)
	case r.JWKS != nil && (len(r.JWKS.Keys) == 0 || len(r.JWKS.Keys) > maxClientItems ||
		slices.ContainsFunc(r.JWKS.Keys, func(k jose.JSONWebKey) bool { return !k.IsPublic() || !k.Valid() })):
		return reason.New(reason.BadApp, "the key set must have 1 to %d public keys and no private key", maxClientItems)
	}
	return nil
}

// RegisterApp registers an app here and on the ledger. An unacceptable registration gives reason.BadApp.
func (p *Provider) RegisterApp(ctx context.Context, r Registration) (*Client, error) {
	if err := r.normalise(); err != nil {
		return nil, err
	}
	c, record := &Client{ID: login.NewID(), Issuer: p.cfg.Issuer, Registration: r}, clientRecord{Registration: r}
	if r.JWKS == nil && !r.public() {
		c.Secret = rand.Text() + rand.Text()
		record.SecretHash = digest(c.Secret)
	}
	encoded, err := json.Marshal(record)
	if err != nil {
		return nil, err
	}
	// A row counts only once the ledger has the app, so a failure after this statement leaves nothing usable behind.
	_, err = p.writer.Exec(ctx, `INSERT INTO oidc_clients (id, data, created_at) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING`,
		c.ID, string(encoded), p.cfg.Now().UnixMilli())
	if err != nil {
		return nil, fmt.Errorf("storing the app: %w", err)
	}
	if err := apps.Register(ctx, p.cfg.Ledger, r.listing(c.ID, p.cfg.Ledger.Operator())); err != nil {
		return nil, fmt.Errorf("publishing the app: %w", err)
	}
	return c, nil
}

// Apps returns the operator's apps, oldest first.
func (p *Provider) Apps(ctx context.Context) ([]Client, error) {
	ids, err := store.Collect(ctx, p.cfg.DB, store.Single[string], `SELECT id FROM oidc_clients ORDER BY created_at, id`)
	if err != nil {
		return nil, err
	}
	list := []Client{}
	for _, id := range ids {
		if record, err := p.client(ctx, id); err == nil {
			list = append(list, Client{ID: id, Issuer: p.cfg.Issuer, Registration: record.Registration})
		} else if !is(err, reason.UnknownApp) {
			return nil, err
		}
	}
	return list, nil
}

// client returns one of the operator's apps, or reason.UnknownApp unless both the database and the ledger have it.
func (p *Provider) client(ctx context.Context, id string) (*clientRecord, error) {
	app, err := apps.Lookup(p.cfg.Ledger, id)
	if err != nil {
		return nil, err
	}
	if app.Operator != p.cfg.Ledger.Operator() {
		return nil, reason.New(reason.UnknownApp, "it is registered with %s", app.Operator)
	}
	if cached, ok := p.clients.Load(id); ok {
		return cached.(*clientRecord), nil
	}
	var encoded []byte
	if err := p.cfg.DB.QueryRowContext(ctx, `SELECT data FROM oidc_clients WHERE id = $1`, id).Scan(&encoded); errors.Is(err, sql.ErrNoRows) {
		return nil, reason.New(reason.UnknownApp, "")
	} else if err != nil {
		return nil, err
	}
	record := new(clientRecord)
	if err := json.Unmarshal(encoded, record); err != nil {
		return nil, fmt.Errorf("decoding app %s: %w", id, err)
	}
	p.clients.Store(id, record)
	return record, nil
}

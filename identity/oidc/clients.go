package oidc

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/apps/site"
	"github.com/quorate-pki/quorate/reason"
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
	// Origin is the app's site. The default is the origin of the redirect URIs, which must all have this origin. A
	// server or native app may also redirect to a loopback address, and a native app to a private-use scheme.
	Origin string `json:"origin,omitempty"`
	// Sector is the host from which sub derives, so apps with one sector share their users. The default is Origin's
	// host.
	Sector                 string   `json:"sector,omitempty"`
	RedirectURIs           []string `json:"redirect_uris,omitempty"`
	PostLogoutRedirectURIs []string `json:"post_logout_redirect_uris,omitempty"`
	CIBA                   bool     `json:"ciba,omitempty"` // whether the app may start logins over the back channel
	// BackchannelLogoutURI receives a logout token when a person signs out. It must be in the app's origin.
	BackchannelLogoutURI string `json:"backchannel_logout_uri,omitempty"`
	// SIMSwap lets the app ask the SIM Swap API about any of the operator's numbers, without the person's consent.
	SIMSwap bool `json:"sim_swap,omitempty"`
	// Exempt lets the operator's own subscribers sign in although the app's site serves no file, as an intranet app
	// needs.
	Exempt bool `json:"exempt,omitempty"`
	// Operators names the operators whose subscribers the app admits, and may have RangeHolders. The app's own operator
	// always counts. The default is RangeHolders, unless the app is exempt or has a Group: such an app has no visitors.
	Operators []string `json:"operators,omitempty"`
	// Group is a group of the operator's subscribers. If it is set, the app admits only the members.
	Group string `json:"group,omitempty"`
	// JWKS has the app's public keys for private_key_jwt. A server app without keys gets a client secret.
	JWKS *jose.JSONWebKeySet `json:"jwks,omitempty"`
	// IDTokenAlg is RS256, which is the default, or ES256.
	IDTokenAlg string `json:"id_token_signed_response_alg,omitempty"`
}

// A Client is a registered app.
type Client struct {
	ID     string `json:"client_id"`
	Secret string `json:"client_secret,omitempty"` // only RegisterApp and RotateApp return it
	Issuer string `json:"issuer"`
	Registration
	Admits       []string           `json:"admits"`                 // Operators in effect, with the app's own
	OverlapUntil time.Time          `json:"overlap_until,omitzero"` // when the last of its earlier credentials ends
	Proof        site.Status        `json:"proof"`
	Publish      []site.Publication `json:"publish,omitempty"` // what proves the app
	// LogoutProblem says why the service will not call BackchannelLogoutURI. Lists and rotations do not check that.
	LogoutProblem string `json:"logout_problem,omitempty"`
}

// ExemptionHelps reports whether nobody can sign in to the app now, and an exemption would change that.
func (c *Client) ExemptionHelps() bool { return !c.Proof.Proved && !c.Proof.Refused && !c.Exempt }

// Unpublished returns the files that the app's site still has to serve.
func (c *Client) Unpublished() []site.Publication {
	if c.Proof.Problem == "" || c.Exempt && c.Proof.Proved {
		return nil
	}
	return c.Publish
}

// A clientRecord is a row of oidc_clients.
type clientRecord struct {
	Registration
	SecretHash []byte              `json:"secret_hash,omitempty"`
	Retired    []retiredCredential `json:"retired,omitempty"`
	Rotations  int64               `json:"rotations,omitempty"` // see apps.App
	// Epoch counts how often the app has lost its exemption. A login from an earlier epoch has ended, so the one write
	// that removes the exemption also ends the logins, on all instances.
	Epoch int64 `json:"epoch,omitempty"`

	stored string // the column from which the record was decoded
}

// public reports whether the app is a public client, which has neither a secret nor keys.
func (r *Registration) public() bool { return r.Kind != apps.Server }

// clients looks apps up in the database and on the ledger, and requires that their sites prove them.
type clients struct {
	cfg    *Config
	reader *store.Statements
	sites  *site.Checker
}

// listing returns the part of a registration that is on the ledger.
func (c *clients) listing(id string, r *clientRecord) *apps.App {
	return &apps.App{
		ID:       id,
		Name:     r.Name,
		Origin:   r.Origin,
		Kind:     r.Kind,
		Sector:   r.Sector,
		Operator: c.cfg.Ledger.Operator(),
	}
}

// onDevice reports whether a URI leads to a program on the person's device: it has a private-use scheme (RFC 8252,
// section 7.1) or a loopback address (section 7.3). The dot that such a scheme needs rules out javascript: and data:.
func onDevice(u *url.URL) bool {
	return strings.Contains(u.Scheme, ".") ||
		u.Scheme == "http" && u.User == nil && slices.Contains([]string{"127.0.0.1", "::1", "localhost"}, u.Hostname())
}

// offOrigin reports whether an app may redirect to a URI although it is outside the app's origin. A server app may use
// a loopback address for its command line, which passes the code on to the server.
func (r *Registration) offOrigin(u *url.URL) bool {
	return onDevice(u) && (r.Kind == apps.Native || r.Kind == apps.Server && u.Scheme == "http")
}

// unverified reports whether any program on the person's device could receive the code at a redirect URI, and use it.
func (r *Registration) unverified(uri string) bool {
	u, err := url.Parse(uri)
	return err == nil && onDevice(u) && (r.public() || originOf(u) != r.Origin)
}

// checkRedirects checks that the app's origin covers every address to which the provider may send a browser. It takes a
// missing origin from the first of them, and from a server's loopback address only if there is no other.
func (r *Registration) checkRedirects() error {
	var loopback string
	for i, uri := range slices.Concat(r.RedirectURIs, r.PostLogoutRedirectURIs) {
		field := "redirect"
		if i >= len(r.RedirectURIs) {
			field = "post-logout-redirect"
		}
		u, err := url.Parse(uri)
		switch {
		case err != nil || strings.Contains(uri, "#") || len(uri) > 1000:
			return reason.InField(field, reason.New(reason.BadApp,
				"the redirect URI %.100q must be a URI of at most 1000 bytes without a fragment", uri))
		case r.offOrigin(u):
			loopback = cmp.Or(loopback, originOf(u))
			continue
		case originOf(u) == "":
			return reason.InField(field,
				reason.New(reason.BadApp, "the redirect URI %.100q must be https, or http on localhost; a native app may also use a scheme such as com.example.shop", uri))
		}
		r.Origin = cmp.Or(r.Origin, originOf(u))
		if r.Origin != originOf(u) {
			return reason.InField(field,
				reason.New(reason.BadApp, "the redirect URI %q is outside the app's origin %s; register another app with the same sector for it", uri, r.Origin))
		}
	}
	if r.Kind == apps.Server {
		r.Origin = cmp.Or(r.Origin, loopback)
	}
	return nil
}

// checkLogoutURI checks that logout tokens go only to the app's own origin.
func (r *Registration) checkLogoutURI() error {
	uri := r.BackchannelLogoutURI
	u, err := url.Parse(uri)
	if uri != "" && (err != nil || originOf(u) != r.Origin || strings.Contains(uri, "#") || len(uri) > 1000) {
		return reason.New(reason.BadApp, "the back-channel logout URI %.100q must be in the app's origin %s, and have at most 1000 bytes and no fragment", uri, r.Origin)
	}
	return nil
}

// normalise fills in the defaults and checks the result.
func (r *Registration) normalise() error {
	r.Kind = cmp.Or(r.Kind, apps.Server)
	r.IDTokenAlg = cmp.Or(r.IDTokenAlg, string(jose.RS256))
	if err := r.checkRedirects(); err != nil {
		return err
	}
	origin, err := url.Parse(r.Origin)
	if err != nil || r.Origin == "" || originOf(origin) != r.Origin {
		return reason.InField("origin",
			reason.New(reason.BadApp, "the app needs an origin such as https://shop.example"))
	}
	r.Sector = cmp.Or(r.Sector, origin.Hostname())
	switch {
	case !hostPattern.MatchString(origin.Hostname()) || !hostPattern.MatchString(r.Sector):
		return reason.InField("sector",
			reason.New(reason.BadApp, "the sector and the origin's host must be host names in lower-case ASCII"))
	case !slices.Contains([]string{apps.Server, apps.Browser, apps.Native}, r.Kind):
		return reason.New(reason.BadApp, "the kind must be server, browser or native, not %.20q", r.Kind)
	case r.public() && (r.CIBA || r.SIMSwap || r.JWKS != nil):
		return reason.New(reason.BadApp, "a %s app cannot keep credentials, so it cannot have keys, CIBA or SIM Swap",
			r.Kind)
	case strings.TrimSpace(r.Name) == "" || len(r.Name) > 100 || !displayPattern.MatchString(r.Name):
		return reason.InField("name", reason.New(reason.BadApp, "the name must be one line of 1 to 100 bytes"))
	case len(r.RedirectURIs) > maxClientItems || len(r.RedirectURIs) == 0 && !r.CIBA && !r.SIMSwap:
		return reason.InField("redirect",
			reason.New(reason.BadApp, "an app needs 1 to %d redirect URIs, CIBA or SIM Swap", maxClientItems))
	case len(r.PostLogoutRedirectURIs) > maxClientItems:
		return reason.New(reason.BadApp, "an app can have at most %d post-logout redirect URIs", maxClientItems)
	case r.IDTokenAlg != string(jose.RS256) && r.IDTokenAlg != string(jose.ES256):
		return reason.New(reason.BadApp, "ID tokens are signed with RS256 or ES256, not %.20q", r.IDTokenAlg)
	case r.JWKS != nil && (len(r.JWKS.Keys) == 0 || len(r.JWKS.Keys) > maxClientItems ||
		slices.ContainsFunc(r.JWKS.Keys, func(k jose.JSONWebKey) bool { return !k.IsPublic() || !k.Valid() })):
		return reason.New(reason.BadApp, "the key set must have 1 to %d public keys and no private key", maxClientItems)
	}
	if err := checkSigningKeys(r.JWKS); err != nil {
		return err
	}
	return reason.InField("backchannel-logout", r.checkLogoutURI())
}

// get returns one of the operator's apps for a login or a token. It fails with reason.UnknownApp or reason.AppUnproved.
func (c *clients) get(ctx context.Context, id string) (*clientRecord, error) {
	record, err := c.registered(ctx, id)
	if err != nil {
		return nil, err
	}
	return record, c.sites.Require(c.listing(id, record))
}

// provedApp returns any operator's app if this operator may show it to its subscribers and release their data to it.
func (c *clients) provedApp(id string) (*apps.App, error) {
	app, err := apps.Lookup(c.cfg.Ledger, id)
	if err != nil {
		return nil, err
	}
	if !displayPattern.MatchString(app.Name) { // The contract does not know the classes of Unicode.
		return nil, reason.New(reason.AppUnproved, "the app's name has invisible characters")
	}
	return app, c.sites.Require(app)
}

// registered returns one of the operator's apps, or reason.UnknownApp unless both the database and the ledger have it.
// It reads the row every time, so that a leaked secret stops working on all instances at once.
func (c *clients) registered(ctx context.Context, id string) (*clientRecord, error) {
	app, err := apps.Lookup(c.cfg.Ledger, id)
	if err != nil {
		return nil, err
	}
	if app.Operator != c.cfg.Ledger.Operator() {
		return nil, reason.New(reason.UnknownApp, "it is registered with %s", app.Operator)
	}
	record := new(clientRecord)
	found, err := store.Found(c.reader.QueryRowContext(ctx, `SELECT data FROM oidc_clients WHERE id = $1`, id),
		&record.stored)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, reason.New(reason.UnknownApp, "")
	}
	if err := json.Unmarshal([]byte(record.stored), record); err != nil {
		return nil, fmt.Errorf("decoding app %s: %w", id, err)
	}
	// A restore has brought back credentials that were replaced.
	record.Name = app.Name
	if record.Rotations < app.Rotations {
		record.SecretHash = nil
		record.JWKS = nil
		record.Retired = nil
		record.Rotations = app.Rotations
	}
	return record, nil
}

// isExempt implements site.Config.Exempt.
func (c *clients) isExempt(ctx context.Context, id string) (bool, error) {
	record, err := c.registered(ctx, id)
	if is(err, reason.UnknownApp) { // A restored database can lack an app that the ledger has.
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return record.Exempt, nil
}

// app returns the app of a login. Every page and every request to a phone takes its app from here.
func (c *clients) app(clientID string) (*apps.App, error) {
	if clientID == accountClient {
		self := c.cfg.Ledger.Operator()
		return &apps.App{ID: accountClient, Name: c.cfg.name(), Origin: c.cfg.Issuer, Operator: self}, nil
	}
	return c.provedApp(clientID)
}

// appOf returns the record of an app, which must be the operator's own. It reads the database only if this
// request has not done so already.
func (c *clients) appOf(ctx context.Context, clientID string) (*clientRecord, error) {
	if x, ok := ctx.Value(exchangeKey{}).(*exchange); ok && x.appID == clientID {
		return x.app, nil
	}
	return c.registered(ctx, clientID)
}

// checkRedirect returns the app of a request, unless it has given up the redirect URI since the login began.
func (c *clients) checkRedirect(ctx context.Context, a ask) (*clientRecord, error) {
	app, err := c.get(ctx, a.ClientID)
	if err != nil {
		return nil, err
	}
	if !redirectsTo(app.Kind, app.RedirectURIs, a.RedirectURI) {
		return nil, reason.New(reason.BadOAuthRequest, "the redirect URI is no longer registered")
	}
	return app, nil
}

package main

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"net/http"
	"sync"
	"time"

	"github.com/luikyv/go-oidc/pkg/goidc"
	"github.com/luikyv/go-oidc/pkg/provider"
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/internal/freeport"
)

// The credentials of the bare library's only app.
const (
	bareClientID = "bench"
	bareSecret   = "bench-secret"
)

// bareChild starts the baseline of "quorate-bench login" at an address.
func bareChild(_ *cobra.Command, args []string) (stop func() error, _ error) {
	handler, err := newBareProvider("http://" + args[0])
	if err != nil {
		return nil, err
	}
	server := &http.Server{Addr: args[0], Handler: handler, ReadHeaderTimeout: time.Minute}
	_, err = serve(server)
	return server.Close, err
}

// startBare runs the bare library as a child process.
func startBare(ctx context.Context, web *http.Client) (*process, oidc.Client, error) {
	app := oidc.Client{ID: bareClientID, Secret: bareSecret}
	addresses, err := freeport.Find(1)
	if err != nil {
		return nil, app, err
	}
	cmd, err := selfCommand("serve-bare", addresses[0])
	if err != nil {
		return nil, app, err
	}
	app.Issuer = "http://" + addresses[0]
	p, err := startProcess(ctx, cmd, web, app.Issuer+"/jwks")
	return p, app, err
}

// newBareProvider returns the OpenID Connect library with nothing around it. It approves every request at once, and
// issues the same kinds of tokens as the service.
func newBareProvider(issuer string) (http.Handler, error) {
	rsaKey, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return nil, err
	}
	ecKey, err := newP256()
	if err != nil {
		return nil, err
	}
	keys := goidc.JSONWebKeySet{
		Keys: []goidc.JSONWebKey{
			{Key: rsaKey, KeyID: "rsa", Algorithm: "RS256", Use: "sig"},
			{Key: ecKey, KeyID: "ec", Algorithm: "ES256", Use: "sig"},
		},
	}
	store := new(bareStore)
	always := func(*http.Request, *goidc.AuthnSession, *goidc.Client) bool { return true }
	approve := func(
		_ http.ResponseWriter, _ *http.Request, as *goidc.AuthnSession, _ *goidc.Client,
	) (goidc.Status, error) {
		as.Subject, as.GrantedScopes = "somebody", as.Scopes
		return goidc.StatusSuccess, nil
	}
	library, err := provider.New(provider.Config{
		Issuer:      issuer,
		Manager:     store,
		IDTokenAlgs: []goidc.SignatureAlgorithm{goidc.SigAlgRS256},
		JWKS:        func(context.Context) (goidc.JSONWebKeySet, error) { return keys, nil },
	},
		provider.WithScopes(goidc.ScopeOpenID, goidc.NewScope("phone")),
		provider.WithSecretBasicAuthn(),
		provider.WithStaticClients(&goidc.Client{ID: bareClientID, Secret: bareSecret, ClientMeta: goidc.ClientMeta{
			RedirectURIs:          []string{loginRedirect},
			ScopeIDs:              loginScopes,
			TokenAuthnMethod:      goidc.AuthnMethodSecretBasic,
			GrantTypes:            []goidc.GrantType{goidc.GrantAuthorizationCode, goidc.GrantCIBA},
			ResponseTypes:         []goidc.ResponseType{goidc.ResponseTypeCode},
			CIBATokenDeliveryMode: goidc.CIBADeliveryModePoll,
		}}),
		provider.WithAuthCodeGrant(provider.AuthCodeGrantConfig{
			Manager:       store,
			ResponseTypes: []goidc.ResponseType{goidc.ResponseTypeCode},
		},
			provider.WithAuthPolicies(goidc.NewPolicy("approve", always, approve)),
			provider.WithPKCE([]goidc.CodeChallengeMethod{goidc.CodeChallengeMethodSHA256})),
		provider.WithCIBAGrant(provider.CIBAGrantConfig{
			Manager:       store,
			DeliveryModes: []goidc.CIBATokenDeliveryMode{goidc.CIBADeliveryModePoll},
		},
			provider.WithCIBASessionHandler(store.approveCIBA)),
		provider.WithTokenOptions(func(context.Context, *goidc.Grant, *goidc.Client) goidc.TokenOptions {
			return goidc.NewJWTTokenOptions(goidc.SigAlgES256, 600)
		}))
	if err != nil {
		return nil, err
	}
	return library.Handler(), nil
}

// A bareStore keeps each grant in memory until it is redeemed. The library's own store scans all grants on every
// request, which would make the baseline needlessly slow. No session is ever pending, so none is stored.
type bareStore struct {
	grants sync.Map // from a code or an auth_req_id to its *goidc.Grant
}

func (s *bareStore) approveCIBA(ctx context.Context, as *goidc.AuthnSession, _ *goidc.Client) error {
	as.AuthReqID = rand.Text()
	return s.SaveGrant(ctx, &goidc.Grant{ID: as.ID, Subject: "somebody", ClientID: as.ClientID, Scopes: as.Scopes,
		AuthReqID: as.AuthReqID, AuthReqIDExpiresAt: int(time.Now().Add(time.Minute).Unix())})
}

func (s *bareStore) SaveGrant(_ context.Context, g *goidc.Grant) error {
	if g.AuthCodeConsumedAt == 0 && g.AuthReqIDConsumedAt == 0 {
		s.grants.Store(g.AuthCode+g.AuthReqID, g)
	}
	return nil
}

func (s *bareStore) GrantByAuthCode(_ context.Context, code string) (*goidc.Grant, error) {
	if g, ok := s.grants.LoadAndDelete(code); ok {
		return g.(*goidc.Grant), nil
	}
	return nil, goidc.ErrNotFound
}

func (s *bareStore) GrantByAuthReqID(ctx context.Context, id string) (*goidc.Grant, error) {
	return s.GrantByAuthCode(ctx, id)
}

func (*bareStore) Grant(context.Context, string) (*goidc.Grant, error) { return nil, goidc.ErrNotFound }

func (*bareStore) SaveSession(context.Context, *goidc.AuthnSession) error { return nil }

func (*bareStore) Session(context.Context, string) (*goidc.AuthnSession, error) {
	return nil, goidc.ErrNotFound
}

func (*bareStore) SessionByAuthReqID(context.Context, string) (*goidc.AuthnSession, error) {
	return nil, goidc.ErrNotFound
}

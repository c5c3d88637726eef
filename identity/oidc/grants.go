package oidc

// This file implements the library's storage interfaces. The library's sessions and grants are views of one session row.

import (
	"context"
	"errors"
	"math"
	"strings"

	"github.com/luikyv/go-oidc/pkg/goidc"

	"github.com/quorate-pki/quorate/identity/camara"
	"github.com/quorate-pki/quorate/reason"
)

// Client implements goidc.DCRManager.
func (pr *protocol) Client(ctx context.Context, id string) (*goidc.Client, error) {
	record, err := pr.client(ctx, id)
	if err != nil {
		return nil, pr.protocolError(err)
	}
	c := &goidc.Client{ID: id, Secret: string(record.SecretHash), ClientMeta: goidc.ClientMeta{
		RedirectURIs: record.RedirectURIs, ScopeIDs: pr.scopes, IDTokenSigAlg: goidc.SignatureAlgorithm(record.IDTokenAlg),
		GrantTypes:    []goidc.GrantType{goidc.GrantAuthorizationCode, goidc.GrantRefreshToken},
		ResponseTypes: []goidc.ResponseType{goidc.ResponseTypeCode}}}
	if record.CIBA {
		c.GrantTypes, c.CIBATokenDeliveryMode = append(c.GrantTypes, goidc.GrantCIBA), goidc.CIBADeliveryModePoll
	}
	if record.SIMSwap {
		c.GrantTypes = append(c.GrantTypes, goidc.GrantClientCredentials)
	}
	// Client libraries differ in where they put a secret by default, so both places work.
	switch _, _, basic := exchangeOf(ctx).r.BasicAuth(); {
	case record.JWKS != nil:
		c.TokenAuthnMethod, c.JWKS = goidc.AuthnMethodPrivateKeyJWT, &goidc.JSONWebKeySet{Keys: record.JWKS.Keys}
	case basic:
		c.TokenAuthnMethod = goidc.AuthnMethodSecretBasic
	default:
		c.TokenAuthnMethod = goidc.AuthnMethodSecretPost
	}
	return c, nil
}

// SaveClient implements goidc.DCRManager. Apps cannot register themselves.
func (*protocol) SaveClient(context.Context, *goidc.Client) error { return errors.ErrUnsupported }

// DeleteClient implements goidc.DCRManager.
func (*protocol) DeleteClient(context.Context, string) error { return errors.ErrUnsupported }

// useAssertion accepts the id of a client assertion once.
func (pr *protocol) useAssertion(ctx context.Context, jti string) error {
	fresh, err := pr.writer.Exec(ctx, `INSERT INTO oidc_assertions (id, purge_at) VALUES ($1, $2) ON CONFLICT DO NOTHING`,
		digest(jti), pr.cfg.Now().Add(2*assertionLifetime).UnixMilli())
	if err == nil && !fresh {
		return errors.New("the assertion has been used before")
	}
	return err
}

// expiry returns a time that makes the library, which has its own clock, agree on whether a session has expired.
func (pr *protocol) expiry(s *session) int {
	if pr.sessions.expired(s) {
		return 1
	}
	return math.MaxInt
}

func parametersOf(s *session) goidc.AuthorizationParameters {
	return goidc.AuthorizationParameters{RedirectURI: s.Ask.RedirectURI, ResponseMode: goidc.ResponseMode(s.Ask.ResponseMode),
		ResponseType: goidc.ResponseTypeCode, State: s.Ask.State, Nonce: s.Ask.Nonce, CodeChallenge: s.Ask.CodeChallenge}
}

// SaveSession implements goidc.AuthManager. The provider stores its sessions itself.
func (*protocol) SaveSession(context.Context, *goidc.AuthnSession) error { return nil }

// Session implements goidc.AuthManager. It returns the session that finish passed in.
func (pr *protocol) Session(ctx context.Context, _ string) (*goidc.AuthnSession, error) {
	s := exchangeOf(ctx).session
	if s == nil {
		return nil, goidc.ErrNotFound
	}
	as := &goidc.AuthnSession{ID: s.id, PolicyID: policyID, ClientID: s.Ask.ClientID, Status: goidc.StatusPending,
		ExpiresAt: pr.expiry(s), AuthorizationParameters: parametersOf(s)}
	if s.State == stateDenied {
		as.Status, as.ExpiresAt = goidc.StatusFailure, math.MaxInt
	}
	return as, nil
}

// SessionByAuthReqID implements goidc.CIBAManager. The library calls it after GrantByAuthReqID has found no grant.
func (pr *protocol) SessionByAuthReqID(ctx context.Context, _ string) (*goidc.AuthnSession, error) {
	return pr.Session(ctx, "")
}

// grant returns the library's view of an approved session, and makes it the session of the exchange.
func (pr *protocol) grant(ctx context.Context, s *session) *goidc.Grant {
	exchangeOf(ctx).session = s
	expiry := pr.expiry(s)
	g := &goidc.Grant{ID: s.id, Subject: s.Subject, ClientID: s.Ask.ClientID, Scopes: strings.Join(s.Scopes, " "),
		AuthParams: parametersOf(s), AuthCodeExpiresAt: expiry, AuthReqIDExpiresAt: expiry, RefreshTokenExpiresAt: expiry}
	if s.State == stateRedeemed {
		g.AuthCodeConsumedAt, g.AuthReqIDConsumedAt = 1, 1
	}
	return g
}

// redeemable returns the grant for a token request. It fetches the release first, so that a temporary failure does not
// use up the code.
func (pr *protocol) redeemable(ctx context.Context, s *session) (_ *goidc.Grant, err error) {
	if s.State != stateRedeemed {
		if exchangeOf(ctx).release, err = pr.release(ctx, s, true); err != nil {
			return nil, pr.protocolError(err)
		}
	}
	g := pr.grant(ctx, s)
	if !camara.VerifiesNumber(s.Scopes) {
		g.RefreshToken, _ = s.newToken()
	}
	return g, nil
}

// GrantByAuthCode implements goidc.AuthManager.
func (pr *protocol) GrantByAuthCode(ctx context.Context, code string) (*goidc.Grant, error) {
	s, err := pr.sessions.bySecret(ctx, flowCode, code)
	if err != nil {
		return nil, pr.protocolError(err)
	}
	return pr.redeemable(ctx, s)
}

// GrantByAuthReqID implements goidc.CIBAManager.
func (pr *protocol) GrantByAuthReqID(ctx context.Context, id string) (*goidc.Grant, error) {
	s, err := pr.sessions.bySecret(ctx, flowCIBA, id)
	if err != nil {
		return nil, pr.protocolError(err)
	}
	if s.State == stateWaiting || s.State == stateDenied {
		exchangeOf(ctx).session = s
		return nil, goidc.ErrNotFound
	}
	return pr.redeemable(ctx, s)
}

// GrantByRefreshToken implements goidc.RefreshTokenManager.
func (pr *protocol) GrantByRefreshToken(ctx context.Context, token string) (*goidc.Grant, error) {
	s, err := pr.sessions.named(ctx, token)
	if err != nil {
		return nil, pr.protocolError(err)
	}
	if !matches(s.Refresh, token) {
		return nil, goidc.ErrNotFound
	}
	return pr.grant(ctx, s), nil
}

// handleGrant fetches the release for a refresh, and drafts the session of a client credentials grant.
func (pr *protocol) handleGrant(ctx context.Context, kind goidc.GrantType, g *goidc.Grant) (err error) {
	switch x := exchangeOf(ctx); kind {
	case goidc.GrantRefreshToken:
		x.release, err = pr.release(ctx, x.session, false)
	case goidc.GrantClientCredentials:
		if !twoLegged(strings.Fields(g.Scopes)) {
			return goidc.NewError(goidc.ErrorCodeInvalidScope, "client_credentials allows the scopes of SIM Swap and one purpose")
		}
		x.session = pr.sessions.draft(flowClient, ask{ClientID: g.ClientID})
		g.ID = x.session.id
	}
	return pr.protocolError(err)
}

// Grant implements goidc.GrantManager. The library calls it with the id in a verified access token.
func (pr *protocol) Grant(ctx context.Context, id string) (*goidc.Grant, error) {
	s, err := pr.sessions.get(ctx, id)
	if err == nil && s.State != stateRedeemed {
		err = reason.New(reason.LoginEnded, "")
	}
	if x := exchangeOf(ctx); err == nil && x.r.URL.Path == userinfoPath {
		if s.Flow == flowClient {
			err = reason.New(reason.LoginEnded, "")
		} else if _, err = pr.client(ctx, s.Ask.ClientID); err == nil {
			x.release, err = pr.release(ctx, s, false)
		}
	}
	if err != nil {
		return nil, pr.protocolError(err)
	}
	return pr.grant(ctx, s), nil
}

// SaveGrant implements goidc.GrantManager. It stores the step that the library has taken.
func (pr *protocol) SaveGrant(ctx context.Context, g *goidc.Grant) error {
	s, now := exchangeOf(ctx).session, pr.cfg.Now()
	switch {
	case g.RevokedAt != 0:
		return pr.protocolError(pr.sessions.delete(ctx, s))
	case s.State == stateRedeemed: // A refresh changes nothing.
		return nil
	case s.Flow == flowClient:
		s.advance(stateRedeemed, now.Add(tokenLifetime))
	case g.AuthCodeConsumedAt != 0 || g.AuthReqIDConsumedAt != 0:
		s.Refresh = digest(g.RefreshToken)
		if s.Local != nil {
			s.Local.Signed = nil
		}
		s.advance(stateRedeemed, now.Add(grantLifetime(s.Scopes)))
	default:
		s.Secret = digest(g.AuthCode)
		s.advance(stateIssued, now.Add(answerLifetime))
	}
	return pr.protocolError(pr.sessions.save(ctx, s))
}

package oidc

// This file implements the library's storage interfaces. The library's sessions and grants are views of one session
// row.

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/luikyv/go-oidc/pkg/goidc"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/identity/camara"
	"github.com/quorate-pki/quorate/reason"
)

// Client implements goidc.DCRManager.
func (pr *protocol) Client(ctx context.Context, id string) (*goidc.Client, error) {
	record, err := pr.clients.get(ctx, id)
	if err != nil {
		return nil, pr.responder.protocolError(err)
	}
	x := exchangeOf(ctx)
	x.app = record
	x.appID = id
	if record.public() && x.r.URL.Path == introspectionPath { // RFC 7662, section 2.1
		return nil, goidc.ErrNotFound
	}
	hashes, keys := record.credentials(pr.cfg.Now())
	c := &goidc.Client{ID: id, Secret: string(hashes), ClientMeta: goidc.ClientMeta{
		ScopeIDs: pr.scopes, IDTokenSigAlg: goidc.SignatureAlgorithm(record.IDTokenAlg),
		GrantTypes:    []goidc.GrantType{goidc.GrantAuthorizationCode, goidc.GrantRefreshToken},
		ResponseTypes: []goidc.ResponseType{goidc.ResponseTypeCode}}}
	if uri := x.form.Get("redirect_uri"); redirectsTo(record.Kind, record.RedirectURIs, uri) {
		c.RedirectURIs = []string{uri}
	}
	if record.CIBA {
		c.GrantTypes = append(c.GrantTypes, goidc.GrantCIBA)
		c.CIBATokenDeliveryMode = goidc.CIBADeliveryModePoll
	}
	if record.SIMSwap {
		c.GrantTypes = append(c.GrantTypes, goidc.GrantClientCredentials)
	}
	// Client libraries differ in where they put a secret by default, so both places work.
	switch _, _, basic := x.r.BasicAuth(); {
	case record.public():
		c.TokenAuthnMethod = goidc.AuthnMethodNone
	case len(keys) > 0 && (len(hashes) == 0 || x.r.PostFormValue("client_assertion") != ""):
		c.TokenAuthnMethod = goidc.AuthnMethodPrivateKeyJWT
		c.JWKS = &goidc.JSONWebKeySet{Keys: signerOf(x.r.PostFormValue("client_assertion"), keys)}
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

// useAssertion accepts the id of a client assertion once for each app.
func (pr *protocol) useAssertion(ctx context.Context, jti string) error {
	fresh, err := pr.writer.Exec(ctx,
		`INSERT INTO oidc_assertions (id, purge_at) VALUES ($1, $2) ON CONFLICT DO NOTHING`,
		digest(exchangeOf(ctx).appID+" "+jti), pr.cfg.Now().Add(2*assertionLifetime).UnixMilli())
	if err != nil {
		return err
	}
	if !fresh {
		return errors.New("the assertion has been used before")
	}
	return nil
}

// expiry returns a time that makes the library, which has its own clock, agree on whether a session has expired.
func (pr *protocol) expiry(s *session) int {
	if pr.sessions.expired(s) {
		return 1
	}
	return int(time.Now().Add(s.Deadline.Sub(pr.cfg.Now())).Unix()) + 1
}

func parametersOf(s *session) goidc.AuthorizationParameters {
	return goidc.AuthorizationParameters{
		RedirectURI:   s.Ask.RedirectURI,
		Nonce:         s.Ask.Nonce,
		CodeChallenge: s.Ask.CodeChallenge,
	}
}

// SaveSession implements goidc.AuthManager. The provider stores its sessions itself.
func (*protocol) SaveSession(context.Context, *goidc.AuthnSession) error { return nil }

// Session implements goidc.AuthManager. The library never resumes a login in a browser.
func (*protocol) Session(context.Context, string) (*goidc.AuthnSession, error) {
	return nil, goidc.ErrNotFound
}

// SessionByAuthReqID implements goidc.CIBAManager. The library calls it after GrantByAuthReqID has found no grant.
func (pr *protocol) SessionByAuthReqID(ctx context.Context, _ string) (*goidc.AuthnSession, error) {
	x := exchangeOf(ctx)
	switch s := x.session; {
	case s == nil || s.Ask.ClientID != x.appID:
		return nil, goidc.ErrNotFound
	case s.State == stateDenied: // CIBA has only this error for a denial.
		return nil, goidc.WrapError(goidc.ErrorCodeAccessDenied, "", s.denial()).WithStatusCode(http.StatusBadRequest)
	default:
		return &goidc.AuthnSession{
			ID:        s.id,
			ClientID:  s.Ask.ClientID,
			Status:    goidc.StatusPending,
			ExpiresAt: pr.expiry(s),
		}, nil
	}
}

// grant returns the library's view of an approved session, and makes it the session of the exchange.
func (pr *protocol) grant(ctx context.Context, s *session) *goidc.Grant {
	exchangeOf(ctx).session = s
	expires := pr.expiry(s)
	g := &goidc.Grant{
		ID:                    s.id,
		Subject:               s.Subject,
		ClientID:              s.Ask.ClientID,
		Scopes:                strings.Join(s.Scopes, " "),
		AuthParams:            parametersOf(s),
		AuthCodeExpiresAt:     expires,
		AuthReqIDExpiresAt:    expires,
		RefreshTokenExpiresAt: expires,
	}
	if s.State == stateRedeemed {
		g.AuthCodeConsumedAt = 1
		g.AuthReqIDConsumedAt = 1
	}
	return g
}

// redeemable returns the grant for a token request. It fetches the release first, so that a temporary failure does not
// use up the code.
func (pr *protocol) redeemable(ctx context.Context, s *session) (*goidc.Grant, error) {
	if s.Ask.ClientID != exchangeOf(ctx).appID { // The library would end the login.
		return nil, goidc.ErrNotFound
	}
	if s.State != stateRedeemed {
		if err := pr.prepareTokens(ctx, s, true); err != nil {
			return nil, err
		}
	}
	g := pr.grant(ctx, s)
	if !camara.VerifiesNumber(s.Scopes) && s.Prompt.Method != methodToken {
		g.RefreshToken, _ = s.newToken()
		g.RefreshToken += rand.Text()
	}
	return g, nil
}

// prepareTokens finds the claims and the audience of the tokens for a session.
func (pr *protocol) prepareTokens(ctx context.Context, s *session, withProof bool) (err error) {
	x := exchangeOf(ctx)
	if err := x.app.checkRights(s); err != nil {
		return pr.responder.protocolError(err)
	}
	x.audience, err = resourcesOf(x.form, x.app.Origin, pr.cfg.Issuer)
	if err != nil {
		return err
	}
	if s.Flow == flowClient {
		return nil
	}
	if len(x.audience) == 0 {
		x.audience = s.Ask.Resources
	}
	if len(x.audience) == 0 {
		x.audience = []string{x.app.Origin}
	}
	x.release, err = pr.releaser.release(ctx, s, withProof)
	if err != nil {
		return pr.responder.protocolError(err)
	}
	if s.State != stateRedeemed {
		return nil
	}
	err = pr.audit.recordClaims(ctx, "app:"+x.appID, "refresh", x.release)
	return pr.responder.protocolError(err)
}

// familyOf returns the start of a refresh token, which all refresh tokens of one login share. It lets the provider
// recognise every replaced token without storing it. The session's id would not do, because it is no secret.
func familyOf(token string) string { return token[:min(len(token), idLength+secretLength)] }

// nextRefreshToken returns the refresh token for the response to a refresh. Only a public client's token rotates
// (RFC 9700, section 4.14.2), because another app's token is useless without its credentials.
// The new token derives from the old one, so that two tabs, or an app that lost the response, get the same one.
func (pr *protocol) nextRefreshToken(ctx context.Context) string {
	x := exchangeOf(ctx)
	token := x.form.Get("refresh_token")
	if !x.app.public() {
		return token
	}
	return familyOf(token) +
		hex.EncodeToString(digest(keyedHash(pr.keys.ring().cookie, "refresh "+token))[:secretLength/2])
}

// repeatsRefresh reports whether the request has the token that the session's latest refresh replaced a moment ago.
func (pr *protocol) repeatsRefresh(ctx context.Context, s *session) bool {
	return pr.cfg.Now().Sub(s.Refresh.RotatedAt) < refreshGrace && s.Refresh.isCurrent(pr.nextRefreshToken(ctx))
}

// refuseReuse ends a session whose refresh token two parties have used. One of them must have stolen it.
func (pr *protocol) refuseReuse(ctx context.Context, s *session) error {
	event := audittrail.Event{Actor: "app:" + s.Ask.ClientID, Action: "token.refresh", Target: "person:" + s.DID,
		Result: reason.RefreshTokenReused.String()}
	if err := pr.notices.endAndRecord(ctx, s, event); err != nil {
		return pr.responder.protocolError(err)
	}
	return pr.responder.protocolError(reason.New(reason.RefreshTokenReused, ""))
}

// GrantByAuthCode implements goidc.AuthManager. The library ends the login after any fault in the request, and checks
// for a replay before PKCE. Anybody who saw a public client's code could thus end the login, so PKCE comes first here.
func (pr *protocol) GrantByAuthCode(ctx context.Context, code string) (*goidc.Grant, error) {
	s, err := pr.sessions.bySecret(ctx, flowCode, code)
	if err != nil {
		return nil, pr.responder.protocolError(err)
	}
	challenge := ""
	if verifier := exchangeOf(ctx).form.Get("code_verifier"); verifier != "" {
		challenge = base64.RawURLEncoding.EncodeToString(digest(verifier))
	}
	if challenge != s.Ask.CodeChallenge {
		return nil, goidc.ErrNotFound
	}
	return pr.redeemable(ctx, s)
}

// GrantByAuthReqID implements goidc.CIBAManager.
func (pr *protocol) GrantByAuthReqID(ctx context.Context, id string) (*goidc.Grant, error) {
	s, err := pr.sessions.bySecret(ctx, flowCIBA, id)
	if err != nil {
		return nil, pr.responder.protocolError(err)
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
		return nil, pr.responder.protocolError(err)
	}
	switch x := exchangeOf(ctx); {
	case s.State == stateEnded:
		return nil, pr.responder.protocolError(reason.New(reason.LoginEnded, ""))
	case !s.Refresh.inFamily(token) || s.Ask.ClientID != x.appID:
		return nil, goidc.ErrNotFound
	case x.r.URL.Path == tokenPath && !s.Refresh.isCurrent(token) && !pr.repeatsRefresh(ctx, s):
		return nil, pr.refuseReuse(ctx, s)
	case x.r.URL.Path == introspectionPath:
		if !s.Refresh.isCurrent(token) {
			return nil, goidc.ErrNotFound
		}
		err = pr.inspect(ctx, s)
	}
	return pr.grant(ctx, s), pr.responder.protocolError(err)
}

// handleGrant prepares the tokens of a refresh, and drafts the session of a client credentials grant.
func (pr *protocol) handleGrant(ctx context.Context, kind goidc.GrantType, g *goidc.Grant) error {
	x := exchangeOf(ctx)
	if kind == goidc.GrantClientCredentials {
		if !twoLegged(strings.Fields(g.Scopes)) {
			return goidc.NewError(goidc.ErrorCodeInvalidScope,
				"client_credentials allows the scopes of SIM Swap and one purpose")
		}
		x.session = pr.sessions.draft(flowClient, ask{ClientID: g.ClientID, Epoch: x.app.Epoch})
		g.ID = x.session.id
	}
	return pr.prepareTokens(ctx, x.session, false)
}

// inspect fails with reason.LoginEnded unless a session's tokens are valid and the caller may know that. An app sees
// its own tokens, and the server of a site also sees those of the site's browser and native apps.
func (pr *protocol) inspect(ctx context.Context, s *session) error {
	x := exchangeOf(ctx)
	owner, err := pr.clients.get(ctx, s.Ask.ClientID)
	if err != nil {
		return err
	}
	if err := owner.checkRights(s); err != nil {
		return err
	}
	switch {
	case x.r.URL.Path == userinfoPath && s.Flow == flowClient,
		x.r.URL.Path == introspectionPath && x.appID != s.Ask.ClientID &&
			(!owner.public() || owner.Origin != x.app.Origin || owner.Sector != x.app.Sector):
		return reason.New(reason.LoginEnded, "")
	case s.Flow != flowClient:
		x.release, err = pr.releaser.release(ctx, s, false)
	}
	return err
}

// idToken returns the claims that the provider adds to the request's ID token.
func (pr *protocol) idToken(ctx context.Context, _ *goidc.Grant) map[string]any {
	x := exchangeOf(ctx)
	claims := x.release.idToken()
	claims["sid"] = pr.hasher.sessionID(x.session.appSession(), x.appID)
	return claims
}

// prepareUserinfo limits the release to the scope of the request's access token, which a refresh may have narrowed.
func (pr *protocol) prepareUserinfo(ctx context.Context, s *session) error {
	x := exchangeOf(ctx)
	var claims struct {
		Scope string `json:"scope"`
	}
	token, err := jwt.ParseSigned(strings.Fields(x.r.Header.Get("Authorization"))[1],
		[]jose.SignatureAlgorithm{jose.ES256})
	if err == nil {
		_ = token.UnsafeClaimsWithoutVerification(&claims) // The library has verified the token.
	}
	x.release.Claims = intersect(x.release.Claims, claimsOf(strings.Fields(claims.Scope)))
	return pr.audit.recordClaims(ctx, "app:"+s.Ask.ClientID, "userinfo", x.release)
}

func (*protocol) userinfo(ctx context.Context, _ *goidc.Grant) map[string]any {
	return exchangeOf(ctx).release.userinfo()
}

// Grant implements goidc.GrantManager. The library calls it with the id in a verified access token.
func (pr *protocol) Grant(ctx context.Context, id string) (*goidc.Grant, error) {
	s, err := pr.sessions.get(ctx, id)
	if err != nil {
		return nil, pr.responder.protocolError(err)
	}
	if s.State != stateRedeemed {
		return nil, pr.responder.protocolError(reason.New(reason.LoginEnded, ""))
	}
	path := exchangeOf(ctx).r.URL.Path
	if path == userinfoPath || path == introspectionPath {
		if err := pr.inspect(ctx, s); err != nil {
			return nil, pr.responder.protocolError(err)
		}
	}
	if path == userinfoPath {
		if err := pr.prepareUserinfo(ctx, s); err != nil {
			return nil, pr.responder.protocolError(err)
		}
	}
	return pr.grant(ctx, s), nil
}

// SaveGrant implements goidc.GrantManager. It stores the step that the library has taken.
func (pr *protocol) SaveGrant(ctx context.Context, g *goidc.Grant) error {
	s := exchangeOf(ctx).session
	now := pr.cfg.Now()
	switch {
	case g.RevokedAt != 0:
		return pr.responder.protocolError(pr.notices.endNow(ctx, s))
	case s.State == stateRedeemed && s.Refresh.isCurrent(g.RefreshToken):
		return nil // The refresh is repeated, or does not rotate.
	case s.State == stateRedeemed:
		s.Refresh.rotate(g.RefreshToken, now)
		err := pr.sessions.save(ctx, s)
		if is(err, reason.LoginNotPending) { // Another request has just used the same token.
			s, err = pr.sessions.get(ctx, s.id)
			if err != nil {
				return pr.responder.protocolError(err)
			}
			if s.State != stateRedeemed {
				return pr.responder.protocolError(reason.New(reason.LoginEnded, ""))
			}
			if !pr.repeatsRefresh(ctx, s) {
				return pr.refuseReuse(ctx, s)
			}
			return nil
		}
		return pr.responder.protocolError(err)
	case s.Flow == flowClient:
		s.advance(stateRedeemed, now.Add(tokenLifetime))
	default:
		if g.RefreshToken != "" {
			s.Refresh = newRefreshToken(g.RefreshToken)
		}
		if s.Local != nil {
			s.Local.Signed = nil
		}
		s.advance(stateRedeemed, now.Add(grantLifetime(s.Scopes)))
	}
	return pr.responder.protocolError(pr.sessions.save(ctx, s))
}

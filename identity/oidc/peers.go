package oidc

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/reason"
)

// An Operator is what an operator has published about its provider.
type Operator struct {
	Name   string // the organisation's short name
	Issuer string
	Keys   []jose.JSONWebKey // public token keys
}

// A Directory is the ledger's list of providers.
type Directory interface {
	// Operators returns all providers from verified local state, in order of name.
	Operators() ([]Operator, error)
	// LegalName returns the name under which the members registered an operator, or "" if that is not known.
	LegalName(operator string) string
	// Sync updates that state and publishes this operator's own entry. It writes nothing if the entry is current.
	Sync(ctx context.Context, self Operator) error
}

// An envelope carries a JWT over the back channel.
type envelope struct {
	JWT string `json:"jwt"`
}

// A question is a kind of request over the back channel: its path, and the JWT types of the request and the response.
type question struct{ path, request, response string }

// peers finds the other operators, and exchanges signed messages with them.
type peers struct {
	cfg  *Config
	web  *http.Client
	keys *tokenKeys
}

// others returns the other operators' providers.
func (p *peers) others() ([]Operator, error) {
	all, err := p.cfg.Directory.Operators()
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Clone(all), func(o Operator) bool {
		u, err := url.Parse(o.Issuer)
		return o.Name == p.cfg.Ledger.Operator() || err != nil || originOf(u) != o.Issuer
	}), nil
}

func (p *peers) other(name string) (*Operator, error) {
	others, err := p.others()
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(others, func(o Operator) bool { return o.Name == name }); i >= 0 {
		return &others[i], nil
	}
	return nil, reason.New(reason.UntrustedOperator, "%.64q has published no issuer", name)
}

// seal signs a message for another operator.
func (p *peers) seal(kind, to string, message any) (string, error) {
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: p.keys.ring().signer(jose.ES256)},
		new(jose.SignerOptions).WithType(jose.ContentType(kind)))
	if err != nil {
		return "", err
	}
	return jwt.Signed(signer).Claims(message).Claims(jwt.Claims{
		Issuer:   p.cfg.Ledger.Operator(),
		Audience: jwt.Audience{to},
		Expiry:   jwt.NewNumericDate(p.cfg.Now().Add(time.Minute)),
	}).Serialize()
}

// open verifies and decodes a message from another operator, and returns the sender.
func (p *peers) open(kind, sealed string, message any) (*Operator, error) {
	token, claims, err := parseSealed(kind, sealed)
	if err != nil {
		return nil, err
	}
	from, err := p.other(claims.Issuer)
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(from.Keys, func(k jose.JSONWebKey) bool { return token.Claims(k.Key, message) == nil }) {
		return nil, reason.New(reason.UntrustedOperator, "no token key of %s has signed the message", from.Name)
	}
	if claims.Expiry == nil ||
		claims.Validate(jwt.Expected{AnyAudience: jwt.Audience{p.cfg.Ledger.Operator()}, Time: p.cfg.Now()}) != nil {
		return nil, reason.New(reason.UntrustedOperator, "the message has expired or is for another operator")
	}
	return from, nil
}

// parseSealed parses a message of the given kind, without verifying it.
func parseSealed(kind, sealed string) (*jwt.JSONWebToken, jwt.Claims, error) {
	var claims jwt.Claims
	token, err := jwt.ParseSigned(sealed, []jose.SignatureAlgorithm{jose.ES256})
	if err != nil || token.Headers[0].ExtraHeaders[jose.HeaderType] != kind ||
		token.UnsafeClaimsWithoutVerification(&claims) != nil {
		return nil, claims, reason.New(reason.UntrustedOperator, "the message is not a %s", kind)
	}
	return token, claims, nil
}

// askHome sends a signed request to a home operator, and verifies and decodes the response. It returns the operator's
// refusal if that has one of the expected codes. Any other failure to get a response is reason.HomeUnavailable.
func (p *peers) askHome(
	ctx context.Context, name string, q question, request, response any, expected ...reason.Code,
) error {
	home, err := p.other(name)
	if err != nil {
		return err
	}
	sealed, err := p.seal(q.request, name, request)
	if err != nil {
		return err
	}
	sealed, err = p.post(ctx, home.Issuer+q.path, sealed)
	if is(err, expected...) {
		return err
	}
	if err != nil {
		p.cfg.Logger.Warn("a home operator does not answer", "home", name, "error", err)
		if !errors.Is(err, context.Canceled) && p.cfg.OnFailure != nil {
			p.cfg.OnFailure(name)
		}
		return reason.New(reason.HomeUnavailable, "%s", name)
	}
	from, err := p.open(q.response, sealed, response)
	if err != nil {
		return err
	}
	if from.Name != name {
		return reason.New(reason.UntrustedOperator, "%s has answered for %s", from.Name, name)
	}
	return nil
}

// post sends a sealed request and returns the sealed response.
func (p *peers) post(ctx context.Context, address, sealed string) (string, error) {
	body, err := json.Marshal(envelope{sealed})
	if err != nil {
		return "", err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(body))
	if err != nil {
		return "", err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := p.web.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return "", problem.Read(resp)
	}
	var out envelope
	err = json.NewDecoder(resp.Body).Decode(&out)
	return out.JWT, err
}

// signOutAtHome ends the session in which a visitor signed in at their home operator.
func (p *peers) signOutAtHome(ctx context.Context, v *visit) error {
	q := question{remoteLogoutPath, typeLogout, typeLoggedOut}
	return p.askHome(ctx, v.Operator, q, homeLogout{v.Session}, new(struct{}))
}

package acme

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/reason"
)

const tokenLifetime = 15 * time.Minute

// A TokenRequest asks for an NF certificate authority token (3GPP TS 33.310 Annex J).
type TokenRequest struct {
	// NFInstanceID is the UUID of the network function.
	NFInstanceID string `json:"nfInstanceId"`
	// NFTypes are the types in its certificate, for example "AMF". There must be at least one.
	NFTypes []string `json:"nfTypes"`
	// Fingerprint identifies the ACME account key that can use the token. It is the key's SHA-256 thumbprint (RFC
	// 7638), either in base64url or in the form "SHA256 56:3E:...". See [Fingerprint].
	Fingerprint string `json:"fingerprint"`
}

// A Token answers the tkauth-01 challenges (RFC 9447) of one NF instance and one account key until it expires.
type Token struct {
	Token   string    `json:"token"` // a JWT
	Expires time.Time `json:"expires"`
}

type tokenClaims struct {
	jwt.Claims
	ATC authorityClaim `json:"atc"`
}

// authorityClaim is the "atc" claim of RFC 9447 section 4.
type authorityClaim struct {
	Type        string `json:"tktype"`
	Value       string `json:"tkvalue"`
	Fingerprint string `json:"fingerprint"`
	// NFTypes has the type of an audience for its encoding: a string if there is one value, and an array otherwise.
	NFTypes jwt.Audience `json:"nftype"`
}

// Fingerprint returns the fingerprint of an account key for a [TokenRequest].
func Fingerprint(key crypto.PublicKey) (string, error) {
	return normalizeFingerprint(thumbprint(key))
}

// normalizeFingerprint returns a fingerprint in the form of the examples in RFC 9447.
func normalizeFingerprint(fingerprint string) (string, error) {
	sum, err := decode(fingerprint)
	if digits, ok := strings.CutPrefix(fingerprint, "SHA256 "); ok {
		sum, err = hex.DecodeString(strings.ReplaceAll(digits, ":", ""))
	}
	if err != nil || len(sum) != sha256.Size {
		return "", reason.New(reason.RequestMalformed, "%q is not the SHA-256 thumbprint of an account key",
			fingerprint)
	}
	return "SHA256 " + strings.ReplaceAll(fmt.Sprintf("% X", sum), " ", ":"), nil
}

// NewToken issues a token that is valid for 15 minutes. A refusal is a *reason.Error.
//
// The service is both the token authority and the only verifier, so a MAC protects the token.
func (s *Server) NewToken(ctx context.Context, req TokenRequest) (Token, error) {
	atc := authorityClaim{Type: identifierNF, NFTypes: slices.Compact(slices.Sorted(slices.Values(req.NFTypes)))}
	var err error
	if atc.Value, err = normalizeUUID(req.NFInstanceID); err != nil {
		return Token{}, err
	}
	if atc.Fingerprint, err = normalizeFingerprint(req.Fingerprint); err != nil {
		return Token{}, err
	}
	if len(atc.NFTypes) == 0 {
		return Token{}, reason.New(reason.RequestMalformed, "a token needs at least one NF type")
	}
	if err := s.issuer.CheckNames(ctx, "", enroll.Names{NFInstanceID: atc.Value, NFTypes: atc.NFTypes}); err != nil {
		return Token{}, err
	}
	key, err := s.secrets.Key(ctx, tokenKeyName)
	if err != nil {
		return Token{}, unavailable(err)
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.HS256, Key: key},
		new(jose.SignerOptions).WithType("JWT"))
	if err != nil {
		return Token{}, err
	}
	expires := s.now().Add(tokenLifetime).UTC().Truncate(time.Second)
	claims := tokenClaims{jwt.Claims{Issuer: s.base, ID: rand.Text(), Expiry: jwt.NewNumericDate(expires)}, atc}
	token, err := jwt.Signed(signer).Claims(claims).Serialize()
	return Token{Token: token, Expires: expires}, err
}

// tokenKeyName names the key of the tokens among the secrets. It is read for each token, because it may be replaced.
const tokenKeyName = "acme-token"

// ReplaceTokenKey makes all tokens invalid, on every instance.
func (s *Server) ReplaceTokenKey(ctx context.Context) error {
	return s.secrets.DeleteKey(ctx, tokenKeyName)
}

// verifyToken checks the answer to a tkauth-01 challenge, and returns the NF types that the token grants.
func (s *Server) verifyToken(key []byte, token, instance string, accountKey crypto.PublicKey) ([]string, *problem) {
	var claims tokenClaims
	parsed, err := jwt.ParseSigned(token, []jose.SignatureAlgorithm{jose.HS256})
	if err != nil || parsed.Claims(key, &claims) != nil {
		return nil, refuse(reason.ACMEChallengeFailed, `"tkauth" is not a token from this service`)
	}
	if !s.now().Before(claims.Expiry.Time()) {
		return nil, refuse(reason.ACMEChallengeFailed, "the token has expired")
	}
	if claims.ATC.Value != instance {
		return nil, refuse(reason.ACMEChallengeFailed, "the token is for another NF instance")
	}
	if fingerprint, err := Fingerprint(accountKey); err != nil || claims.ATC.Fingerprint != fingerprint {
		return nil, refuse(reason.ACMEChallengeFailed, "the token is for another account key; this key is %s",
			fingerprint)
	}
	return claims.ATC.NFTypes, nil
}

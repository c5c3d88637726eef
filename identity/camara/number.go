package camara

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"slices"
	"time"
)

// NumberTokenLifetime is the longest lifetime of an access token for Number Verification.
const NumberTokenLifetime = 300 * time.Second

// VerifiesNumber reports whether scopes include one of Number Verification. The authorisation server must then limit
// the access token to NumberTokenLifetime, and must not issue a refresh token.
func VerifiesNumber(scopes []string) bool {
	return slices.Contains(scopes, ScopeVerify) || slices.Contains(scopes, ScopeReadNumber)
}

// verify implements the operation phoneNumberVerify.
func (s *server) verify(ctx context.Context, a *Access, body []byte) (any, error) {
	claimed, err := claimedHash(body)
	if err != nil {
		return nil, err
	}
	number, err := s.deviceNumber(ctx, a, ScopeVerify)
	if err != nil {
		return nil, err
	}
	return map[string]bool{"devicePhoneNumberVerified": bytes.Equal(claimed, hash(number))}, nil
}

// claimedHash returns the SHA-256 of the number that a request asks about.
func claimedHash(body []byte) ([]byte, error) {
	request, err := decode[struct {
		Plain  *string `json:"phoneNumber"`
		Hashed *string `json:"hashedPhoneNumber"`
	}](body)
	switch {
	case err != nil:
		return nil, err
	case (request.Plain == nil) == (request.Hashed == nil):
		return nil, invalidArgument("The request needs exactly one of phoneNumber and hashedPhoneNumber.")
	case request.Plain != nil:
		return hash(*request.Plain), checkPhone(request.Plain)
	}
	sum, err := hex.DecodeString(*request.Hashed)
	if err != nil || len(sum) != sha256.Size {
		return nil, invalidArgument("hashedPhoneNumber must be a SHA-256 hash in 64 hexadecimal digits.")
	}
	return sum, nil
}

func hash(number string) []byte {
	sum := sha256.Sum256([]byte(number))
	return sum[:]
}

// devicePhoneNumber implements the operation phoneNumberShare.
func (s *server) devicePhoneNumber(ctx context.Context, a *Access, _ []byte) (any, error) {
	number, err := s.deviceNumber(ctx, a, ScopeReadNumber)
	if err != nil {
		return nil, err
	}
	return map[string]string{"devicePhoneNumber": number}, nil
}

// deviceNumber returns the number of the SIM that approved a login. It uses the token up, so that an app cannot find
// the number by guessing.
func (s *server) deviceNumber(ctx context.Context, a *Access, operation string) (string, error) {
	if a.Line == nil || !a.Line.BySIM {
		return "", &errorInfo{http.StatusForbidden, "NUMBER_VERIFICATION.USER_NOT_AUTHENTICATED_BY_MOBILE_NETWORK",
			"The access token must come from a login that the person approved with their SIM."}
	}
	if err := s.Backend.Spend(ctx, a.ID); err != nil {
		return "", err
	}
	return a.Line.Phone, s.Backend.Record(ctx, a, a.Line.DID, operation)
}

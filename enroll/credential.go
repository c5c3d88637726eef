package enroll

import (
	"context"

	"github.com/quorate-pki/quorate/reason"
)

// AuthenticateCredential implements [Issuer].
func (s *Service) AuthenticateCredential(context.Context, string, func(string) bool) (*Client, error) {
	return nil, reason.New(reason.CredentialRefused, "the credential is unknown or the secret is wrong")
}

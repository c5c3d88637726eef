package enrolltest

import (
	"context"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// The id and the secret of the credential that every Issuer accepts.
const (
	CredentialID     = "test-credential"
	CredentialSecret = "c2VjcmV0IG9mIHRoZSB0ZXN0IGNyZWRlbnRpYWwgMDEy"
)

// AuthenticateCredential accepts CredentialID with CredentialSecret.
func (i *Issuer) AuthenticateCredential(
	_ context.Context, id string, proves func(string) bool,
) (*enroll.Client, error) {
	if id != CredentialID || !proves(CredentialSecret) {
		return nil, reason.New(reason.CredentialRefused, "the credential is unknown or the secret is wrong")
	}
	return &enroll.Client{KeyID: ledger.Sum([]byte(id)), Credential: id}, nil
}

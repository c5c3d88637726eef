package authority

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
)

// challengeOnlyExtension returns the extension profile.ExtChallengeOnly.
func challengeOnlyExtension() pkix.Extension {
	return pkix.Extension{
		Id:    asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 32473, 1, 3},
		Value: []byte(profile.ChallengeOnlyValue),
	}
}

// IsChallengeOnly reports whether a certificate has the mark that [Request.ChallengeOnly] asks for.
func IsChallengeOnly(cert *x509.Certificate) bool {
	mark := challengeOnlyExtension().Id
	return slices.ContainsFunc(cert.Extensions, func(e pkix.Extension) bool { return e.Id.Equal(mark) })
}

package ocsp

import (
	"crypto"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/reason"
)

// MaxDelegation is the longest validity period of a responder certificate that a node accepts over the network. It is
// short because responder certificates cannot be revoked.
const MaxDelegation = 14 * 24 * time.Hour

// noCheck is id-pkix-ocsp-nocheck (RFC 6960 section 4.2.2.2.1).
var noCheck = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 48, 1, 5}

// ParseDelegated parses and validates a responder certificate that was received over the network. It rejects any
// certificate that standard clients would reject, because the sender could otherwise make the node's responses
// unusable. key is the responder's public key. The caller must check that a registered CA issued the certificate. Every
// error is a *reason.Error.
func ParseDelegated(der []byte, key crypto.PublicKey, now time.Time) (*x509.Certificate, error) {
	c, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, reason.New(reason.DelegationForm, "%v", err)
	}
	public, ok := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
	switch {
	case !ok || !public.Equal(key):
		return nil, reason.New(reason.DelegationKey, "")
	case c.IsCA:
		return nil, reason.New(reason.DelegationForm, "it is a CA certificate")
	case !slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageOCSPSigning):
		return nil, reason.New(reason.DelegationForm, "it lacks the extended key usage OCSPSigning")
	case !slices.ContainsFunc(c.Extensions, func(e pkix.Extension) bool { return e.Id.Equal(noCheck) }):
		return nil, reason.New(reason.DelegationForm, "it lacks id-pkix-ocsp-nocheck")
	case c.KeyUsage != 0 && c.KeyUsage&x509.KeyUsageDigitalSignature == 0:
		return nil, reason.New(reason.DelegationForm, "its key usage lacks digitalSignature")
	case len(c.UnhandledCriticalExtensions) > 0:
		return nil, reason.New(reason.DelegationForm, "it has the unsupported critical extension %v",
			c.UnhandledCriticalExtensions[0])
	case now.Before(c.NotBefore) || now.After(c.NotAfter):
		return nil, reason.New(reason.DelegationNotNow, "it is valid from %s to %s",
			c.NotBefore.Format(time.RFC3339), c.NotAfter.Format(time.RFC3339))
	case c.NotAfter.Sub(c.NotBefore) > MaxDelegation:
		return nil, reason.New(reason.DelegationTooLong, "it is valid for %v", c.NotAfter.Sub(c.NotBefore))
	}
	return c, nil
}

// Delegate installs or replaces the responder certificate for a CA. Cached HTTP responses can include the old one for
// up to a second. Cached signatures stay valid, because they do not cover the responder certificate.
func (r *Responder) Delegate(x Issuer) error {
	given, err := newAuthorities([]Issuer{x}, r.signer)
	if err != nil {
		return fmt.Errorf("installing a responder certificate: %w", err)
	}
	r.registering.Lock()
	defer r.registering.Unlock()
	next := maps.Clone(r.configured)
	maps.Copy(next, given)
	r.configured = next
	r.registered.Store(nil)
	return nil
}

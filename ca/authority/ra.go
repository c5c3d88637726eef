package authority

import (
	"crypto"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/ca"
)

// SignRA signs the certificate of the service's SCEP registration authority, which has an RSA key (RFC 8894 section
// 2.1.2). Like a listener's certificate, it is not meant to be published and cannot be revoked. It has no host name,
// and its extended key usage keeps TLS peers from accepting it. That usage is emailProtection, because OpenSSL accepts
// no other for a signed or encrypted PKCS #7 message.
func (a *Authority) SignRA(key crypto.PublicKey, validity time.Duration) (*x509.Certificate, error) {
	const name = "SCEP RA"
	subject, err := asn1.Marshal(pkix.Name{
		Organization: []string{a.cfg.Organization},
		CommonName:   name,
	}.ToRDNSequence())
	if err != nil {
		return nil, fmt.Errorf("encoding the subject: %w", err)
	}
	return a.sign(&x509.Certificate{SerialNumber: newSerial(), PublicKey: key, BasicConstraintsValid: true,
		RawSubject:  ca.PermittedSubject(subject, name, a.cfg.Chain...),
		KeyUsage:    x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageEmailProtection}}, validity, time.Time{})
}

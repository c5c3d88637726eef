package authority

import (
	"crypto"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.step.sm/crypto/x509util"

	"github.com/quorate-pki/quorate/ca"
)

// The common names of the service's registration authorities. No template can give them to a client.
const (
	// CMPSignerName is the whole subject, unless the chain's name constraints need attributes before it.
	CMPSignerName = "Quorate CMP RA"
	scepRAName    = "SCEP RA"
)

// OIDCMCRA is the extended key usage id-kp-cmcRA, which authorises a key to sign CMP responses for its CA (RFC 9810
// section 4.5).
var OIDCMCRA = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 3, 28}

// isRAName reports whether a client could take a common name for that of a registration authority. Clients ignore the
// case and repeated spaces (RFC 5280 section 7.1).
func isRAName(name string) bool {
	name = strings.Join(strings.Fields(name), " ")
	return strings.EqualFold(name, CMPSignerName) || strings.EqualFold(name, scepRAName)
}

// PosesAsRA reports whether a client could take a certificate for that of one of the service's registration
// authorities, because of its common name or its extended key usage.
func PosesAsRA(cert *x509.Certificate) bool {
	return isRAName(cert.Subject.CommonName) || slices.ContainsFunc(cert.UnknownExtKeyUsage, OIDCMCRA.Equal)
}

// SignRA signs the certificate of the service's SCEP registration authority, which has an RSA key (RFC 8894 section
// 2.1.2). Like a listener's certificate, it is not meant to be published and cannot be revoked. It has no host name,
// and its extended key usage keeps TLS peers from accepting it. That usage is emailProtection, because OpenSSL accepts
// no other for a signed or encrypted PKCS #7 message.
func (a *Authority) SignRA(key crypto.PublicKey, validity time.Duration) (*x509.Certificate, error) {
	return a.signRA(&x509.Certificate{
		Subject:     pkix.Name{Organization: []string{a.cfg.Organization}, CommonName: scepRAName},
		PublicKey:   key,
		KeyUsage:    x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageEmailProtection},
	}, validity)
}

// SignCMPSigner signs the certificate of a key that protects CMP responses. It is not meant to be published and cannot
// be revoked, so keep its validity short. It is valid for as long into the past, because a device that enrols often has
// a wrong clock.
func (a *Authority) SignCMPSigner(key crypto.PublicKey, validity time.Duration) (*x509.Certificate, error) {
	// A client finds the certificate by the senderKID of a response (RFC 9483 section 3.1).
	id, err := x509util.GenerateSubjectKeyID(key)
	if err != nil {
		return nil, fmt.Errorf("identifying the CMP signer's key: %w", err)
	}
	return a.signRA(&x509.Certificate{
		Subject:            pkix.Name{CommonName: CMPSignerName},
		PublicKey:          key,
		SubjectKeyId:       id,
		NotBefore:          a.cfg.Now().Add(-validity),
		KeyUsage:           x509.KeyUsageDigitalSignature,
		UnknownExtKeyUsage: []asn1.ObjectIdentifier{OIDCMCRA},
	}, validity)
}

func (a *Authority) signRA(cert *x509.Certificate, validity time.Duration) (*x509.Certificate, error) {
	subject, err := asn1.Marshal(cert.Subject.ToRDNSequence())
	if err != nil {
		return nil, fmt.Errorf("encoding the subject: %w", err)
	}
	cert.RawSubject = ca.PermittedSubject(subject, cert.Subject.CommonName, a.cfg.Chain...)
	cert.SerialNumber = newSerial()
	cert.BasicConstraintsValid = true
	return a.sign(cert, validity, time.Time{})
}

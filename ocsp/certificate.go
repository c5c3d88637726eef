package ocsp

import (
	"crypto"
	"crypto/sha1"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"io"
	"math/big"
	"slices"
	"time"
	"unicode/utf8"

	"golang.org/x/crypto/cryptobyte"

	quorateca "github.com/quorate-pki/quorate/ca"
)

const (
	serialOctets  = 16
	maxCommonName = 64 // characters, ub-common-name of RFC 5280
)

// SelfSignedResponder creates a self-signed responder certificate. Relying parties must be configured to trust it
// (`openssl ocsp -VAfile`, `ocsptool --load-signer`), because self-issued certificates have no common CA. name becomes
// the common name and must have 1 to 64 characters. The times are truncated to seconds. rand is used for the serial
// number and the signature.
//
// The certificate has the OCSPSigning extended key usage and id-pkix-ocsp-nocheck (RFC 6960 section 4.2.2.2.1), so it
// cannot be revoked. Keep its lifetime short, or be prepared to remove it from every relying party.
func SelfSignedResponder(
	key crypto.Signer, name string, notBefore, notAfter time.Time, rand io.Reader,
) ([]byte, error) {
	return issueResponder(nil, key, key.Public(), name, notBefore, notAfter, rand)
}

// DelegatedResponder creates a certificate with which a CA authorises a responder key to answer for the certificates
// that the CA issued (RFC 6960 section 4.2.2.2). key is the CA's key. The subject is the CA's subject with name as the
// common name. Like the result of SelfSignedResponder, the certificate cannot be revoked.
func DelegatedResponder(
	ca *x509.Certificate,
	key crypto.Signer,
	responder crypto.PublicKey,
	name string,
	notBefore, notAfter time.Time,
	rand io.Reader,
) ([]byte, error) {
	return issueResponder(ca, key, responder, name, notBefore, notAfter, rand)
}

// issueResponder creates a certificate for the responder key and signs it with key. It is self-signed if ca is nil.
func issueResponder(
	ca *x509.Certificate,
	key crypto.Signer,
	responder crypto.PublicKey,
	name string,
	notBefore, notAfter time.Time,
	rand io.Reader,
) ([]byte, error) {
	if _, err := algorithmOf(responder); err != nil {
		return nil, fmt.Errorf("making a responder certificate: %w", err)
	}
	if n := utf8.RuneCountInString(name); n < 1 || n > maxCommonName || !utf8.ValidString(name) {
		return nil, fmt.Errorf("making a responder certificate: the name must have 1 to %d characters", maxCommonName)
	}
	if !notAfter.After(notBefore) {
		return nil, errors.New("making a responder certificate: notAfter must be later than notBefore")
	}
	keyID, err := keyIdentifier(responder)
	if err != nil {
		return nil, fmt.Errorf("making a responder certificate: %w", err)
	}
	serial := make([]byte, serialOctets)
	if _, err := io.ReadFull(rand, serial); err != nil {
		return nil, fmt.Errorf("making a responder certificate: generating the serial number: %w", err)
	}
	serial[0] = serial[0]&0x7f | 0x40 // positive, and always of the same length
	template := &x509.Certificate{
		SerialNumber:          new(big.Int).SetBytes(serial),
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             notBefore,
		NotAfter:              notAfter,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageOCSPSigning},
		BasicConstraintsValid: true, // encode CA:FALSE explicitly
		SubjectKeyId:          keyID,
		ExtraExtensions:       []pkix.Extension{{Id: noCheck, Value: []byte(derNull)}},
	}
	if ca == nil {
		ca = template
		template.AuthorityKeyId = keyID
	} else {
		template.RawSubject, err = responderSubject(ca, name)
		if err != nil {
			return nil, fmt.Errorf("making a responder certificate: the name of its CA: %w", err)
		}
	}
	der, err := quorateca.CreateCertificate(rand, template, ca, responder, key)
	if err != nil {
		return nil, fmt.Errorf("making a responder certificate: %w", err)
	}
	return der, nil
}

// responderSubject returns the DER of the CA's subject with its common name replaced by name. The other attributes are
// kept because clients apply the CA's name constraints to the responder certificate too. If the CA's own
// subject is outside these constraints, the result is in a permitted subtree instead.
func responderSubject(ca *x509.Certificate, name string) ([]byte, error) {
	var all, own []asn1.RawValue // relative distinguished names
	if _, err := asn1.Unmarshal(ca.RawSubject, &all); err != nil {
		return nil, err
	}
	common, err := asn1.Marshal(pkix.Name{CommonName: name}.ToRDNSequence())
	if err != nil {
		return nil, err
	}
	if _, err := asn1.Unmarshal(common, &own); err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(rdn asn1.RawValue) bool {
		var set pkix.RelativeDistinguishedNameSET
		_, err := asn1.UnmarshalWithParams(rdn.FullBytes, &set, "set")
		return err != nil ||
			slices.ContainsFunc(set, func(a pkix.AttributeTypeAndValue) bool { return a.Type.Equal(commonName) })
	})
	subject, err := asn1.Marshal(append(all, own...))
	if err != nil {
		return nil, err
	}
	return quorateca.PermittedSubject(subject, name, ca), nil
}

var commonName = asn1.ObjectIdentifier{2, 5, 4, 3}

// keyIdentifier returns the SHA-1 hash of a public key's bits, which is the ResponderID byKey. It is also used as the
// subject key identifier, so that people can match a response with its certificate. Security does not depend on SHA-1
// here.
func keyIdentifier(public crypto.PublicKey) ([]byte, error) {
	der, err := x509.MarshalPKIXPublicKey(public)
	if err != nil {
		return nil, fmt.Errorf("encoding the public key: %w", err)
	}
	bits, err := keyBits(der)
	if err != nil {
		return nil, err
	}
	sum := sha1.Sum(bits)
	return sum[:], nil
}

// keyBits returns the bits of the key in a SubjectPublicKeyInfo.
func keyBits(spki []byte) ([]byte, error) {
	var bits []byte
	if s := cryptobyte.String(spki); !readKeyBits(&s, &bits) || !s.Empty() {
		return nil, errors.New("the public key is not a SubjectPublicKeyInfo")
	}
	return bits, nil
}

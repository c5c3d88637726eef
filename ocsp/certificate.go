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
)

const (
	serialOctets  = 16
	maxCommonName = 64 // characters, ub-common-name of RFC 5280
)

// SelfSignedResponder makes the certificate of a responder that relying parties trust by configuration
// (`openssl ocsp -VAfile`, `ocsptool --load-signer`), because no single CA stands behind the certificates it
// answers about. name becomes its common name, 1 to 64 characters; times are cut to seconds; randomness is for
// the serial and the signature.
//
// It carries OCSPSigning, and id-pkix-ocsp-nocheck (RFC 6960 section 4.2.2.2.1): nobody can ask a responder
// about itself. Danger: for the same reason it cannot be revoked, so let it be short-lived or be ready to have
// it taken out of every relying party.
func SelfSignedResponder(key crypto.Signer, name string, notBefore, notAfter time.Time, rand io.Reader) ([]byte, error) {
	return issueResponder(nil, key, key.Public(), name, notBefore, notAfter, rand)
}

// DelegatedResponder makes the certificate by which a CA has a responder's key answer about what it issued (RFC 6960
// section 4.2.2.2). See SelfSignedResponder for its form and its danger. key is the CA's. The rest of its name is the
// CA's.
func DelegatedResponder(ca *x509.Certificate, key crypto.Signer, responder crypto.PublicKey, name string, notBefore, notAfter time.Time, rand io.Reader) ([]byte, error) {
	return issueResponder(ca, key, responder, name, notBefore, notAfter, rand)
}

// issueResponder makes a certificate over a responder's key, signed by a CA's key; by its own when ca is nil.
func issueResponder(ca *x509.Certificate, key crypto.Signer, responder crypto.PublicKey, name string, notBefore, notAfter time.Time, rand io.Reader) ([]byte, error) {
	if _, err := algorithmOf(responder); err != nil {
		return nil, fmt.Errorf("making a responder certificate: %w", err)
	}
	if n := utf8.RuneCountInString(name); n < 1 || n > maxCommonName || !utf8.ValidString(name) {
		return nil, fmt.Errorf("making a responder certificate: the name must have 1 to %d characters", maxCommonName)
	}
	if !notAfter.After(notBefore) {
		return nil, errors.New("making a responder certificate: it would end before it begins")
	}
	keyID, err := keyIdentifier(responder)
	if err != nil {
		return nil, fmt.Errorf("making a responder certificate: %w", err)
	}
	serial := make([]byte, serialOctets)
	if _, err := io.ReadFull(rand, serial); err != nil {
		return nil, fmt.Errorf("making a responder certificate: drawing the serial: %w", err)
	}
	serial[0] = serial[0]&0x7f | 0x40 // positive, and always of the same length
	template := &x509.Certificate{
		SerialNumber:          new(big.Int).SetBytes(serial),
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             notBefore,
		NotAfter:              notAfter,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageOCSPSigning},
		BasicConstraintsValid: true, // CA:FALSE, said
		SubjectKeyId:          keyID,
		ExtraExtensions:       []pkix.Extension{{Id: noCheck, Value: []byte(derNull)}},
	}
	if ca == nil {
		ca, template.AuthorityKeyId = template, keyID
	} else if template.RawSubject, err = nameBeside(ca, name); err != nil {
		return nil, fmt.Errorf("making a responder certificate: the name of its CA: %w", err)
	}
	der, err := x509.CreateCertificate(rand, template, ca, responder, key)
	if err != nil {
		return nil, fmt.Errorf("making a responder certificate: %w", err)
	}
	return der, nil
}

// nameBeside is a CA's name with another common name, in DER. Where name constraints hold the CA to names of its
// organisation, clients hold the responder to them, too.
func nameBeside(ca *x509.Certificate, name string) ([]byte, error) {
	var all, own []asn1.RawValue // relative distinguished names
	if _, err := asn1.Unmarshal(ca.RawSubject, &all); err != nil {
		return nil, err
	}
	common, err := asn1.Marshal(pkix.Name{CommonName: name}.ToRDNSequence())
	if err == nil {
		_, err = asn1.Unmarshal(common, &own)
	}
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(rdn asn1.RawValue) bool {
		var set pkix.RelativeDistinguishedNameSET
		_, err := asn1.UnmarshalWithParams(rdn.FullBytes, &set, "set")
		return err != nil || slices.ContainsFunc(set, func(a pkix.AttributeTypeAndValue) bool { return a.Type.Equal(commonName) })
	})
	return asn1.Marshal(append(all, own...))
}

var commonName = asn1.ObjectIdentifier{2, 5, 4, 3}

// keyIdentifier is the SHA-1 of a key's bits, which is ResponderID byKey. As subject key identifier it lets people
// match an answer with a certificate. It only identifies: nothing rests on SHA-1.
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

// keyBits are the bits of the key in a SubjectPublicKeyInfo.
func keyBits(spki []byte) ([]byte, error) {
	var bits []byte
	if s := cryptobyte.String(spki); !readKeyBits(&s, &bits) || !s.Empty() {
		return nil, errors.New("the public key is not a SubjectPublicKeyInfo")
	}
	return bits, nil
}

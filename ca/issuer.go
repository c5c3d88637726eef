package ca

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/mldsa"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
)

// ParseIssuer is like x509.ParseCertificate, for the certificate of a CA. The ledger also registers CAs that
// crypto/x509 refuses or does not take for CAs, such as those of version 1 or with a negative serial number. For these
// the result has only the fields that are needed to issue and verify certificates and CRLs.
func ParseIssuer(der []byte) (*x509.Certificate, error) {
	const unrestricted = x509.KeyUsageCertSign | x509.KeyUsageCRLSign // applies to a CA without keyUsage
	cert, stdErr := ParseCertificate(der)
	if stdErr == nil && cert.IsCA {
		cert.KeyUsage = cmp.Or(cert.KeyUsage, unrestricted)
		return cert, nil
	}
	a, err := profile.ParseAuthority(der)
	if err != nil {
		return cert, stdErr
	}
	cert = &x509.Certificate{
		Raw:                     der,
		RawSubject:              a.Subject,
		RawIssuer:               a.Issuer,
		RawSubjectPublicKeyInfo: a.SPKI,
		SubjectKeyId:            a.KeyID(),
		NotBefore:               time.Unix(a.NotBefore, 0).UTC(),
		NotAfter:                time.Unix(a.NotAfter, 0).UTC(),
		Version:                 3,
		IsCA:                    true,
		BasicConstraintsValid:   true,
		MaxPathLen:              a.PathLen,
		KeyUsage:                cmp.Or(x509.KeyUsage(a.KeyUsage), unrestricted),
	}
	cert.PublicKey = a.Key.Public()
	switch cert.PublicKey.(type) {
	case *rsa.PublicKey:
		cert.PublicKeyAlgorithm = x509.RSA
	case *ecdsa.PublicKey:
		cert.PublicKeyAlgorithm = x509.ECDSA
	case ed25519.PublicKey:
		cert.PublicKeyAlgorithm = x509.Ed25519
	case *mldsa.PublicKey:
		cert.PublicKeyAlgorithm = x509.MLDSA
	}
	var name pkix.RDNSequence
	if _, err := asn1.Unmarshal(a.Subject, &name); err == nil { // the name is only for messages
		cert.Subject.FillFromRDNSequence(&name)
	}
	return cert, nil
}

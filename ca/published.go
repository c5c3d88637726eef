package ca

import (
	"crypto/x509"
	"math/big"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/reason"
)

// ParsePublished is like ParseCertificate, but also reads the CA-issued certificates that the ledger accepts and
// crypto/x509 refuses. For these the result has only the raw fields, the serial number, the dates and the key. That is
// enough to look the certificate up on the ledger. It has no signature, so it is part of no valid chain.
func ParsePublished(der []byte) (*x509.Certificate, error) {
	cert, stdErr := ParseCertificate(der)
	if stdErr == nil {
		return cert, nil
	}
	c, err := profile.ParseIssued(der)
	if err != nil {
		return nil, stdErr
	}
	serial := new(big.Int).SetBytes(c.Serial)
	if c.Serial[0] >= 0x80 { // An INTEGER is in two's complement.
		serial.Sub(serial, new(big.Int).Lsh(big.NewInt(1), uint(8*len(c.Serial))))
	}
	return &x509.Certificate{
		Raw: der, RawSubject: c.Subject, RawIssuer: c.Issuer, RawSubjectPublicKeyInfo: c.SPKI,
		SerialNumber: serial, PublicKey: c.Key.Public(),
		NotBefore: time.Unix(c.NotBefore, 0).UTC(), NotAfter: time.Unix(c.NotAfter, 0).UTC(),
	}, nil
}

// CheckReadable returns a refusal with reason.UnreadableByTLS if the ledger can read a CA-issued certificate and
// crypto/tls cannot. It returns nil for all other input, and does not object to SM2 keys.
//
// The check is advice for whoever publishes. Consensus must not use it, because the result depends on Go's version.
func CheckReadable(der []byte) *reason.Error {
	_, stdErr := ParseCertificate(der)
	if stdErr == nil {
		return nil
	}
	if _, err := profile.ParseIssued(der); err != nil {
		return nil
	}
	return reason.New(reason.UnreadableByTLS, "%v", stdErr)
}

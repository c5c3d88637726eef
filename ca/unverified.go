package ca

import (
	"crypto"
	"crypto/x509"
	"errors"
	"io"

	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/cryptobyte/asn1"
)

// createUnverified creates a self-signed certificate as x509.CreateCertificate does, but does not verify the new signature,
// which costs more than generating a P-256 key and signing together. crypto/x509 has no option for that, so the signer keeps
// its output and makes the call return early.
func createUnverified(rand io.Reader, template *x509.Certificate, key crypto.Signer) ([]byte, error) {
	s := &keepingSigner{Signer: key}
	if der, err := x509.CreateCertificate(rand, template, template, key.Public(), s); !errors.Is(err, errKept) {
		return der, err
	}
	// The certificate repeats the algorithm that follows the version and the serial number (RFC 5280 section 4.1).
	var fields, algorithm cryptobyte.String
	if tbs := cryptobyte.String(s.tbs); !tbs.ReadASN1(&fields, asn1.SEQUENCE) || !fields.SkipASN1(asn1.Tag(0).ContextSpecific().Constructed()) ||
		!fields.SkipASN1(asn1.INTEGER) || !fields.ReadASN1Element(&algorithm, asn1.SEQUENCE) {
		return nil, errors.New("crypto/x509 signed something other than a certificate")
	}
	var b cryptobyte.Builder
	b.AddASN1(asn1.SEQUENCE, func(b *cryptobyte.Builder) {
		b.AddBytes(s.tbs)
		b.AddBytes(algorithm)
		b.AddASN1BitString(s.signature)
	})
	return b.Bytes()
}

var errKept = errors.New("the signer kept its signature")

// keepingSigner is a crypto.MessageSigner that keeps the message and its signature, and then fails with errKept.
type keepingSigner struct {
	crypto.Signer
	tbs, signature []byte
}

func (s *keepingSigner) SignMessage(rand io.Reader, tbs []byte, opts crypto.SignerOpts) (_ []byte, err error) {
	s.tbs = tbs
	if s.signature, err = crypto.SignMessage(s.Signer, rand, tbs, opts); err != nil {
		return nil, err
	}
	return nil, errKept
}

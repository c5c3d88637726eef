package ca

import (
	"bytes"
	"crypto"
	"crypto/ed25519"
	"crypto/x509"
	"errors"
	"io"
	"slices"

	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/cryptobyte/asn1"

	"github.com/quorate-pki/quorate/ca/profile"
)

// This file extends crypto/x509 to SM2. Call these functions in place of those of crypto/x509 for the certificates of
// devices and of vendors' CAs.

// elements returns the elements of a SEQUENCE, with their headers. They alias der.
func elements(der []byte) (all [][]byte) {
	var seq, element cryptobyte.String
	in := cryptobyte.String(der)
	for ok := in.ReadASN1(&seq, asn1.SEQUENCE); ok && seq.ReadAnyASN1Element(&element, new(asn1.Tag)); {
		all = append(all, element)
	}
	return all
}

// first returns the first element of a SEQUENCE, or nil.
func first(der []byte) []byte {
	if all := elements(der); len(all) > 0 {
		return all[0]
	}
	return nil
}

func sequence(all ...[]byte) []byte {
	var b cryptobyte.Builder
	b.AddASN1(asn1.SEQUENCE, func(b *cryptobyte.Builder) { b.AddBytes(slices.Concat(all...)) })
	return b.BytesOrPanic()
}

// isSM2 reports whether a SubjectPublicKeyInfo has an SM2 key.
func isSM2(spki []byte) bool { return profile.KindOf(first(spki)) == profile.SM2 }

// parseSigned calls a parser of crypto/x509 on a certificate or a request. That refuses an unknown curve, but skips a
// key with an unknown OID, so parseSigned changes the OID of an SM2 key. The result aliases the parser's input, so its
// raw fields are correct once the OID is restored.
func parseSigned[T any](der []byte, parse func([]byte) (*T, error)) (*T, error) {
	der = bytes.Clone(der)
	for _, field := range elements(first(der)) {
		if isSM2(field) {
			algorithm := first(field)
			algorithm[5] ^= 1
			defer func() { algorithm[5] ^= 1 }()
		}
	}
	return parse(der)
}

// extendKey sets *key to the key in spki if that is SM2.
func extendKey(key *any, spki []byte) error {
	if !isSM2(spki) {
		return nil
	}
	parsed, err := profile.ParseCertifiedKey(spki)
	if err != nil {
		return err
	}
	*key = parsed.Public()
	return nil
}

// ParseCertificate is like x509.ParseCertificate. Verify the result's signature with CheckSignatureFrom or SignedBy.
func ParseCertificate(der []byte) (*x509.Certificate, error) {
	cert, err := parseSigned(der, x509.ParseCertificate)
	if err != nil {
		return nil, err
	}
	if err := extendKey(&cert.PublicKey, cert.RawSubjectPublicKeyInfo); err != nil {
		return nil, err
	}
	return cert, nil
}

// ParseCertificateRequest is like x509.ParseCertificateRequest. Verify the result's signature with SignedBy.
func ParseCertificateRequest(der []byte) (*x509.CertificateRequest, error) {
	csr, err := parseSigned(der, x509.ParseCertificateRequest)
	if err != nil {
		return nil, err
	}
	if err := extendKey(&csr.PublicKey, csr.RawSubjectPublicKeyInfo); err != nil {
		return nil, err
	}
	return csr, nil
}

// SignedBy reports whether the key spki has signed a certificate, a request or a CRL in DER.
func SignedBy(der, spki []byte) bool {
	parts := elements(der)
	key, err := profile.ParseCertifiedKey(spki)
	if err != nil || len(parts) != 3 {
		return false
	}
	var signature []byte
	bits := cryptobyte.String(parts[2])
	return bits.ReadASN1BitStringAsBytes(&signature) &&
		key.Verify(profile.ParseAnySigAlg(parts[1]), parts[0], signature)
}

// CheckSignatureFrom is like cert.CheckSignatureFrom(parent).
func CheckSignatureFrom(cert, parent *x509.Certificate) error {
	switch {
	case !isSM2(parent.RawSubjectPublicKeyInfo):
		return cert.CheckSignatureFrom(parent)
	case !parent.IsCA || parent.KeyUsage != 0 && parent.KeyUsage&x509.KeyUsageCertSign == 0:
		return x509.ConstraintViolationError{}
	case !SignedBy(cert.Raw, parent.RawSubjectPublicKeyInfo):
		return errors.New("the signature of the certificate is invalid")
	}
	return nil
}

// CreateCertificate is like x509.CreateCertificate. A CA's template must have a SubjectKeyId.
func CreateCertificate(
	rand io.Reader, template, parent *x509.Certificate, pub crypto.PublicKey, key crypto.Signer,
) ([]byte, error) {
	subject, _ := SPKI(pub) // Both ways of signing report an unsupported key.
	if signer, _ := SPKI(key.Public()); !isSM2(subject) && !isSM2(signer) {
		return x509.CreateCertificate(rand, template, parent, pub, key)
	}
	der, err := createUnverified(rand, template, parent, pub, key)
	return verified(der, err, key)
}

// createUnverified is like CreateCertificate, but does not verify the new signature, which costs more than generating a
// P-256 key and signing together.
func createUnverified(
	rand io.Reader, template, parent *x509.Certificate, pub crypto.PublicKey, key crypto.Signer,
) ([]byte, error) {
	spki, err := SPKI(pub)
	if err != nil {
		return nil, err
	}
	signer, _ := SPKI(key.Public())
	if parent.PublicKey != nil && !bytes.Equal(signer, parent.RawSubjectPublicKeyInfo) {
		return nil, errors.New("the key is not that of the issuer's certificate")
	}
	var d draft
	issuer := *parent
	issuer.PublicKey = nil
	if _, err := x509.CreateCertificate(rand, template, &issuer, d.Public(), &d); !errors.Is(err, errDrafted) {
		return nil, err
	}
	const algorithmField, keyField = 2, 6 // of a TBSCertificate (RFC 5280 section 4.1)
	d.fields[keyField] = spki
	return d.sign(algorithmField, key)
}

// CreateRevocationList is like x509.CreateRevocationList.
func CreateRevocationList(
	rand io.Reader, list *x509.RevocationList, issuer *x509.Certificate, key crypto.Signer,
) ([]byte, error) {
	if !isSM2(issuer.RawSubjectPublicKeyInfo) {
		return x509.CreateRevocationList(rand, list, issuer, key)
	}
	var d draft
	if _, err := x509.CreateRevocationList(rand, list, issuer, &d); !errors.Is(err, errDrafted) {
		return nil, err
	}
	const algorithmField = 1 // of a TBSCertList (RFC 5280 section 5.1)
	der, err := d.sign(algorithmField, key)
	return verified(der, err, key)
}

// verified passes on the result of signing if its signature is valid, because a hardware module can be faulty.
func verified(der []byte, err error, key crypto.Signer) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	if spki, _ := SPKI(key.Public()); !SignedBy(der, spki) {
		return nil, errors.New("the key returned an invalid signature")
	}
	return der, nil
}

var errDrafted = errors.New("the draft is complete")

// A draft lets crypto/x509 encode what another key will sign. It poses as an Ed25519 key, which is given the whole
// message, keeps that message, and fails with errDrafted.
type draft struct{ fields [][]byte }

func (*draft) Public() crypto.PublicKey { return make(ed25519.PublicKey, ed25519.PublicKeySize) }

func (d *draft) Sign(_ io.Reader, message []byte, _ crypto.SignerOpts) ([]byte, error) {
	d.fields = elements(message)
	return nil, errDrafted
}

// sign puts the key's algorithm into a field, and returns the signed structure.
func (d *draft) sign(algorithmField int, key crypto.Signer) ([]byte, error) {
	algorithm, err := SignatureAlgorithm(key.Public())
	if err != nil {
		return nil, err
	}
	d.fields[algorithmField] = algorithm.Identifier()
	tbs := sequence(d.fields...)
	signature, err := algorithm.Sign(key, tbs)
	if err != nil {
		return nil, err
	}
	var bits cryptobyte.Builder
	bits.AddASN1BitString(signature)
	return sequence(tbs, algorithm.Identifier(), bits.BytesOrPanic()), nil
}

// SignatureAlgorithm returns the algorithm with which a key signs certificates, CRLs and CMP messages.
func SignatureAlgorithm(pub crypto.PublicKey) (profile.SigAlg, error) {
	spki, err := SPKI(pub)
	if err != nil {
		return 0, err
	}
	if algorithm := profile.KindOf(first(spki)).Algorithm().Certificates; algorithm != 0 {
		return algorithm, nil
	}
	return 0, errors.New("the type of the key is not supported")
}

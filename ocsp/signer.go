package ocsp

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
)

// minRSABits is the smallest RSA key that may sign answers.
const minRSABits = 2048

// signer holds the responder's key. The key can have several certificates, one from each CA that delegates to it.
type signer struct {
	key       crypto.Signer
	random    io.Reader // nil for deterministic signatures
	algorithm algorithm
	keyHash   []byte // SHA-1 of the bits of the public key: ResponderID byKey
}

// algorithm describes a signature algorithm.
type algorithm struct {
	oid        string
	parameters string      // DER; "" for absent
	hash       crypto.Hash // zero if the key signs the unhashed message
	size       int         // maximum signature length in bytes
}

func newSigner(key crypto.Signer) (*signer, error) {
	alg, err := algorithmOf(key.Public())
	if err != nil {
		return nil, err
	}
	keyHash, err := keyIdentifier(key.Public())
	if err != nil {
		return nil, err
	}
	s := &signer{key: key, random: rand.Reader, algorithm: alg, keyHash: keyHash}
	if _, ok := key.(*ecdsa.PrivateKey); ok {
		// Deterministic ECDSA (RFC 6979) is about 20% faster and gives each answer a single signature. Other signers,
		// such as an HSM, may need the random source.
		s.random = nil
	}
	return s, nil
}

// certificate parses a responder certificate and checks that it is for this key and allows OCSP signing.
func (s *signer) certificate(der []byte) (*x509.Certificate, error) {
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("reading the responder certificate: %w", err)
	}
	public, ok := cert.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
	if !ok || !public.Equal(s.key.Public()) {
		return nil, errors.New("the responder certificate is for another key")
	}
	if !slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageOCSPSigning) {
		return nil, errors.New("the responder certificate has no OCSPSigning extended key usage (RFC 6960 section 4.2.2.2)")
	}
	return cert, nil
}

// algorithmOf returns the signature algorithm for a P-256, P-384, Ed25519 or RSA key. An RSA key must have at least
// minRSABits.
func algorithmOf(public crypto.PublicKey) (algorithm, error) {
	switch k := public.(type) {
	case *ecdsa.PublicKey:
		switch k.Curve {
		case elliptic.P256():
			// parameters absent, RFC 5758 3.2
			return algorithm{oid: oidECDSAWithSHA256, hash: crypto.SHA256, size: 72}, nil
		case elliptic.P384():
			return algorithm{oid: oidECDSAWithSHA384, hash: crypto.SHA384, size: 104}, nil
		}
		return algorithm{}, errors.New("an ECDSA key on a curve other than P-256 and P-384 cannot sign answers")
	case ed25519.PublicKey:
		return algorithm{oid: oidEd25519, size: ed25519.SignatureSize}, nil // parameters absent, RFC 8410 section 3
	case *rsa.PublicKey:
		if bits := k.N.BitLen(); bits < minRSABits {
			return algorithm{}, fmt.Errorf("an RSA key of %d bits is too small, at least %d", bits, minRSABits)
		}
		// NULL, RFC 4055 section 5
		return algorithm{oid: oidSHA256WithRSA, parameters: derNull, hash: crypto.SHA256, size: k.Size()}, nil
	}
	return algorithm{}, fmt.Errorf("a key of type %T cannot sign answers", public)
}

// sign returns a signature over a ResponseData.
func (s *signer) sign(d *responseData) ([]byte, error) {
	w := writers.Get().(*writer)
	defer writers.Put(w)
	w.reset()
	w.responseData(d)
	message, err := w.written()
	if err != nil {
		return nil, fmt.Errorf("encoding the response data: %w", err)
	}
	signature, err := crypto.SignMessage(s.key, s.random, message, s.algorithm.hash)
	if err != nil {
		return nil, fmt.Errorf("signing an answer: %w", err)
	}
	return signature, nil
}

// writers is a pool of *writer.
var writers = sync.Pool{New: func() any { return &writer{space: make([]byte, 4<<10)} }}

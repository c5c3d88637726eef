package cmp

import (
	"context"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"hash"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/reason"
)

// Anyone who knows a credential's id can make the service derive a key, so the work is limited. The secrets are random,
// and more iterations would add no security. OpenSSL uses 500.
const (
	maxIterations = 10_000
	maxSaltSize   = 128
	minMACKeySize = 16
	maxMACKeySize = 64
)

var (
	oidPasswordBasedMac = asn1.ObjectIdentifier{1, 2, 840, 113533, 7, 66, 13}
	oidPBKDF2           = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 5, 12}
	oidPBMAC1           = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 5, 14}
)

// The hash functions and the HMACs, by OID. HMAC-SHA-1 is OpenSSL's default, and is still a sound MAC.
var (
	oneWayFunctions = map[string]func() hash.Hash{
		"1.3.14.3.2.26": sha1.New, "2.16.840.1.101.3.4.2.1": sha256.New, "2.16.840.1.101.3.4.2.2": sha512.New384,
		"2.16.840.1.101.3.4.2.3": sha512.New,
	}
	hmacs = map[string]func() hash.Hash{
		"1.3.6.1.5.5.8.1.2": sha1.New, "1.2.840.113549.2.7": sha1.New, "1.2.840.113549.2.9": sha256.New,
		"1.2.840.113549.2.10": sha512.New384, "1.2.840.113549.2.11": sha512.New,
	}
)

// pbmParameter is defined by RFC 9810 section 5.1.3.1.
type pbmParameter struct {
	Salt       []byte
	OWF        pkix.AlgorithmIdentifier
	Iterations int
	MAC        pkix.AlgorithmIdentifier
}

// pbmac1Parameters and pbkdf2Parameters are defined by RFC 8018 appendices A.5 and A.2.
type pbmac1Parameters struct{ KDF, MAC pkix.AlgorithmIdentifier }

type pbkdf2Parameters struct {
	Salt       []byte
	Iterations int
	KeySize    int                      `asn1:"optional"`
	PRF        pkix.AlgorithmIdentifier `asn1:"optional"`
}

// A macScheme is a PasswordBasedMac or a PBMAC1 with its parameters.
type macScheme struct {
	salt       []byte
	iterations int
	kdf, mac   func() hash.Hash
	keySize    int // only for PBMAC1
}

// parseMACScheme decodes the protectionAlg of a message that has a MAC.
func parseMACScheme(id pkix.AlgorithmIdentifier) (s macScheme, err error) {
	if id.Algorithm.Equal(oidPBMAC1) {
		s, err = parsePBMAC1(id.Parameters.FullBytes)
	} else {
		var p pbmParameter
		err = unmarshal(id.Parameters.FullBytes, &p, "PBMParameter")
		s = macScheme{p.Salt, p.Iterations, oneWayFunctions[p.OWF.Algorithm.String()],
			hmacs[p.MAC.Algorithm.String()], 0}
	}
	switch {
	case err != nil:
	case s.kdf == nil || s.mac == nil:
		err = refuse(badAlg, reason.RequestUnsupported,
			"the MAC must use HMAC, with SHA-1, SHA-256, SHA-384 or SHA-512")
	case s.iterations < 1 || s.iterations > maxIterations || len(s.salt) > maxSaltSize:
		err = refuse(badAlg, reason.RequestUnsupported,
			"the MAC has %d iterations and %d bytes of salt; the limits are %d and %d",
			s.iterations, len(s.salt), maxIterations, maxSaltSize)
	}
	return s, err
}

func parsePBMAC1(der []byte) (macScheme, error) {
	var p pbmac1Parameters
	var kdf pbkdf2Parameters
	if unmarshal(der, &p, "") != nil || !p.KDF.Algorithm.Equal(oidPBKDF2) ||
		unmarshal(p.KDF.Parameters.FullBytes, &kdf, "") != nil ||
		kdf.KeySize < minMACKeySize || kdf.KeySize > maxMACKeySize {
		return macScheme{}, refuse(badAlg, reason.RequestUnsupported,
			"PBMAC1 must use PBKDF2 with a keyLength of %d to %d bytes",
			minMACKeySize, maxMACKeySize)
	}
	s := macScheme{kdf.Salt, kdf.Iterations, sha1.New, hmacs[p.MAC.Algorithm.String()], kdf.KeySize}
	if kdf.PRF.Algorithm != nil {
		s.kdf = hmacs[kdf.PRF.Algorithm.String()]
	}
	return s, nil
}

func (s macScheme) deriveKey(secret string) ([]byte, error) {
	if s.keySize != 0 {
		return pbkdf2.Key(s.kdf, secret, s.salt, s.iterations, s.keySize)
	}
	key := append([]byte(secret), s.salt...)
	h := s.kdf()
	for range s.iterations {
		h.Reset()
		h.Write(key)
		key = h.Sum(key[:0])
	}
	return key, nil
}

// A macKey is the key that a request derived from a credential. The response uses the same key and parameters.
type macKey struct {
	algorithm  pkix.AlgorithmIdentifier
	credential string
	hash       func() hash.Hash
	key        []byte
}

func (k *macKey) sum(data []byte) []byte {
	mac := hmac.New(k.hash, k.key)
	mac.Write(data)
	return mac.Sum(nil)
}

// protect encodes a message with a MAC. The sender is a name in DER, and the certificates go into extraCerts.
func (k *macKey) protect(h header, bodyType int, body any, sender []byte, certs []*x509.Certificate) ([]byte, error) {
	h.Sender = tagged(tagDirectoryName, sender)
	h.SenderKID = []byte(k.credential)
	h.ProtectionAlg = k.algorithm
	return encodeMessage(h, bodyType, body, certs, func(data []byte) (asn1.BitString, error) {
		sum := k.sum(data)
		return asn1.BitString{Bytes: sum, BitLength: 8 * len(sum)}, nil
	})
}

func (m *message) hasMAC() bool {
	id := m.header.ProtectionAlg.Algorithm
	return id.Equal(oidPasswordBasedMac) || id.Equal(oidPBMAC1)
}

// credentialID returns the id of the credential that the message claims to be protected with. RFC 9483 section 3.1 puts
// it into both senderKID and the sender's common name, but clients often set only one.
func (m *message) credentialID() string {
	if len(m.header.SenderKID) > 0 {
		return string(m.header.SenderKID)
	}
	return parseName(m.header.Sender.Bytes).CommonName
}

// verifyMAC checks that the message has a MAC under the secret of a credential, and sets m.mac.
func (s *server) verifyMAC(ctx context.Context, m *message, id string) (*enroll.Client, error) {
	if !m.hasMAC() {
		return nil, refuse(wrongIntegrity, reason.ClientUnauthenticated,
			"a transaction that began with a MAC must continue with one")
	}
	scheme, err := parseMACScheme(m.header.ProtectionAlg)
	if err != nil {
		return nil, err
	}
	protected, err := m.protectedPart()
	if err != nil {
		return nil, err
	}
	// The MAC is kept even if the credential is then refused, because the client may be unable to verify a signature.
	return s.Issuer.AuthenticateCredential(ctx, id, func(secret string) bool {
		key, err := scheme.deriveKey(secret)
		if err != nil {
			return false
		}
		mac := &macKey{m.header.ProtectionAlg, id, scheme.mac, key}
		if !hmac.Equal(mac.sum(protected), m.Protection.RightAlign()) {
			return false
		}
		m.mac = mac
		return true
	})
}

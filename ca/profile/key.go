package profile

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/sha256"
	"math/big"

	"github.com/quorate-pki/quorate/reason"
)

// KeyKind is a kind of public key.
type KeyKind uint8

// Supported kinds of key.
const (
	P256 KeyKind = iota + 1
	P384
	Ed25519
	RSA
	P521 // only in CA certificates and in those that CAs issue
	SM2  // only in certificates, and only with Grant.SM2
)

func (k KeyKind) String() string {
	switch k {
	case P256:
		return "P-256"
	case P384:
		return "P-384"
	case Ed25519:
		return "Ed25519"
	case RSA:
		return "RSA"
	case P521:
		return "P-521"
	case SM2:
		return "SM2"
	}
	return "unknown key"
}

// PublicKey is a key read from a strict SubjectPublicKeyInfo. Its methods are safe for concurrent use.
type PublicKey struct {
	Kind KeyKind
	Bits int    // size of the curve or the modulus
	SPKI []byte // DER of SubjectPublicKeyInfo
	Raw  []byte // content of its BIT STRING, without the octet that counts unused bits

	ecdsa    *ecdsa.PublicKey // P256, P384, P521, SM2
	rsa      *rsa.PublicKey   // RSA
	factored bool             // the RSA modulus can be factored because its primes are close
}

// ID returns the key id, which is the SHA-256 hash of the SPKI.
func (k *PublicKey) ID() [32]byte { return sha256.Sum256(k.SPKI) }

// AlgorithmIdentifiers of public keys (RFC 5480 section 2.1.1, RFC 8410 section 3, RFC 3279 section 2.3.1). They are
// compared as complete DER, because only one encoding of each is accepted.
const (
	keyP256    = "\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07"
	keyP384    = "\x30\x10\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x05\x2b\x81\x04\x00\x22"
	keyP521    = "\x30\x10\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x05\x2b\x81\x04\x00\x23"
	keySM2     = "\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x81\x1c\xcf\x55\x01\x82\x2d"
	keyEd25519 = "\x30\x05\x06\x03\x2b\x65\x70"
	keyRSA     = "\x30\x0d\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01\x05\x00"

	oidECPublicKey   OID = "\x2a\x86\x48\xce\x3d\x02\x01"
	oidEd25519       OID = "\x2b\x65\x70"
	oidRSAEncryption OID = "\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01"
)

// maxSPKI is the maximum size of a SubjectPublicKeyInfo in bytes. It is enough for RSA 8192.
const maxSPKI = 1200

// Limits on the size of an RSA modulus, in bits. Larger keys would make a block too slow to validate.
const (
	minModulus = 2048
	maxModulus = 8192
)

// ParseSPKI reads a SubjectPublicKeyInfo: P-256 and P-384 as uncompressed points on named curves, Ed25519 in
// canonical form, and RSA of 2048 to 8192 bits with the exponent 65537. Keys known to be breakable are refused.
// Every error is a *reason.Error. The result aliases spki.
func ParseSPKI(spki []byte) (*PublicKey, error) { return parseSPKI(spki, 0, ledgerKeys) }

// ParseCertifiedKey reads the key of a CA or of a published certificate. Besides the keys of ParseSPKI, it accepts
// P-521, SM2, and RSA with an exponent above 65537.
func ParseCertifiedKey(spki []byte) (*PublicKey, error) { return parseSPKI(spki, 0, certifiedKeys) }

// A keySet selects the keys that parseSPKI accepts. Each set includes the one before it.
type keySet int

const (
	ledgerKeys     keySet = iota // member, admin and line keys
	selfIssuedKeys               // adds SM2
	certifiedKeys                // adds P-521 and large RSA exponents
)

// parseSPKI parses a key of the given set. at is its offset in the certificate, for error messages.
func parseSPKI(spki []byte, at int, set keySet) (*PublicKey, error) {
	if len(spki) > maxSPKI {
		return nil, reason.New(reason.KeyForm, "SubjectPublicKeyInfo of %d bytes", len(spki))
	}
	d := &der{rest: spki, at: at}
	seq := d.inside(tagSequence)
	content, algorithm := seq.takeWhole(tagSequence)
	raw := seq.octets()
	seq.close(d)
	d.end()
	if d.err != nil {
		return nil, d.err
	}
	k := &PublicKey{SPKI: spki, Raw: raw}
	var fault *reason.Error
	switch a := string(algorithm); {
	case a == keyP521 && set >= certifiedKeys:
		fault = k.point(P521, elliptic.P521())
	case a == keySM2 && set >= selfIssuedKeys:
		fault = k.sm2Point()
	case a == keyP256:
		fault = k.point(P256, elliptic.P256())
	case a == keyP384:
		fault = k.point(P384, elliptic.P384())
	case a == keyEd25519:
		fault = k.edwards()
	case a == keyRSA:
		fault = k.modulus(set)
	default:
		fault = unknownKey(content)
	}
	if fault != nil {
		return nil, fault
	}
	return k, nil
}

// unknownKey returns the error for an unsupported key. It distinguishes an unknown algorithm from unsupported
// parameters.
func unknownKey(algorithm []byte) *reason.Error {
	d := &der{rest: algorithm}
	oid := d.oid()
	switch {
	case d.err != nil:
		return reason.New(d.err.Code, "in the key's algorithm identifier")
	case oid == oidECPublicKey:
		if curve := d.oid(); d.err == nil {
			return reason.New(reason.KeyUnknown, "the curve %s", describe(curve))
		}
		return reason.New(reason.KeyUnknown, "a curve with explicit parameters")
	case oid == oidEd25519, oid == oidRSAEncryption:
		return reason.New(reason.AlgorithmParameters, "the key algorithm %s has the parameters %x", oid, d.rest)
	}
	return reason.New(reason.KeyUnknown, "%s", describe(oid))
}

func (k *PublicKey) point(kind KeyKind, curve elliptic.Curve) *reason.Error {
	k.Kind, k.Bits = kind, curve.Params().BitSize
	pub, err := ecdsa.ParseUncompressedPublicKey(curve, k.Raw)
	if err != nil {
		return reason.New(reason.KeyForm, "not an uncompressed point on %s", kind)
	}
	k.ecdsa = pub
	return nil
}

// edwards checks an Ed25519 key. It does not decode the point, because no signature verifies under a key that is off
// the curve.
func (k *PublicKey) edwards() *reason.Error {
	k.Kind, k.Bits = Ed25519, 256
	switch {
	case len(k.Raw) != ed25519.PublicKeySize:
		return reason.New(reason.KeyForm, "Ed25519 key of %d octets", len(k.Raw))
	case !canonicalEdwards(k.Raw):
		// Otherwise one key could have two SPKIs and bypass the uniqueness check.
		return reason.New(reason.KeyForm, "Ed25519 key not in canonical form")
	case smallOrder(k.Raw):
		return reason.New(reason.KeyWeak, "Ed25519 point of small order")
	}
	return nil
}

func (k *PublicKey) modulus(set keySet) *reason.Error {
	k.Kind = RSA
	d := &der{rest: k.Raw}
	seq := d.inside(tagSequence)
	n, e := seq.integer(), seq.integer()
	seq.close(d)
	d.end()
	if d.err != nil {
		return reason.New(reason.KeyForm, "RSA key: %v", d.err)
	}
	if n[0] >= 0x80 {
		return reason.New(reason.KeyForm, "RSA modulus is negative")
	}
	m := new(big.Int).SetBytes(n)
	k.Bits = m.BitLen()
	exponent := new(big.Int).SetBytes(e)
	large := set >= certifiedKeys && len(e) <= 4 && e[0] < 0x80 && exponent.Bit(0) == 1 && exponent.Int64() > 65537
	switch {
	case k.Bits < minModulus || k.Bits > maxModulus:
		return reason.New(reason.KeySize, "%d bits", k.Bits)
	case !bytes.Equal(e, []byte{1, 0, 1}) && !large:
		return reason.New(reason.KeyWeak, "RSA exponent %.20s is not 65537", exponent.String())
	}
	if flaw := flawedModulus(m); flaw != "" {
		return reason.New(reason.KeyWeak, "RSA modulus %s", flaw)
	}
	k.rsa, k.factored = &rsa.PublicKey{N: m, E: int(exponent.Int64())}, closePrimes(m)
	return nil
}

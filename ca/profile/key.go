package profile

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/sha256"
	"math/big"

	"github.com/quorate-pki/quorate/reason"
)

// PublicKey is a key read from a strict SubjectPublicKeyInfo. Its methods are safe for concurrent use.
type PublicKey struct {
	Kind KeyKind
	Bits int    // size of the curve, the modulus or the ML-DSA key
	SPKI []byte // DER of SubjectPublicKeyInfo
	Raw  []byte // content of its BIT STRING, without the octet that counts unused bits

	ecdsa    *ecdsa.PublicKey // P256, P384, P521, SM2
	rsa      *rsa.PublicKey   // RSA
	factored bool             // the RSA modulus can be factored because its primes are close
}

// ID returns the key id, which is the SHA-256 hash of the SPKI.
func (k *PublicKey) ID() [32]byte { return sha256.Sum256(k.SPKI) }

// Public returns the key in the form of its library. An SM2 key is an *ecdsa.PublicKey.
func (k *PublicKey) Public() crypto.PublicKey {
	switch k.Kind.Algorithm().family {
	case familyEd25519:
		return ed25519.PublicKey(k.Raw)
	case familyRSA:
		return k.rsa
	case familyMLDSA:
		return k.mldsa()
	}
	return k.ecdsa
}

// Limits on the size of an RSA modulus, in bits. Larger keys would make a block too slow to validate.
const (
	minModulus = 2048
	maxModulus = 8192
)

// ParseSPKI reads a SubjectPublicKeyInfo: P-256 and P-384 as uncompressed points on named curves, Ed25519 in
// canonical form, ML-DSA, and RSA of 2048 to 8192 bits with the exponent 65537. Keys known to be breakable are refused.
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
	if len(spki) > MaxSPKI {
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
	k := &PublicKey{Kind: KindOf(algorithm), SPKI: spki, Raw: raw}
	var fault *reason.Error
	switch a := k.Kind.Algorithm(); {
	case a.Kind == 0 || a.set > set:
		fault = unknownKey(content)
	case a.family == familyECDSA:
		fault = k.point()
	case a.family == familySM2:
		fault = k.sm2Point()
	case a.family == familyEd25519:
		fault = k.edwards()
	case a.family == familyRSA:
		fault = k.modulus(set)
	default:
		fault = k.lattice()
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
	case oid == oidIn(keyP256):
		if curve := d.oid(); d.err == nil {
			return reason.New(reason.KeyUnknown, "the curve %s", describe(curve))
		}
		return reason.New(reason.KeyUnknown, "a curve with explicit parameters")
	}
	for _, a := range &algorithms {
		if oid == oidIn(a.Identifier) {
			return reason.New(reason.AlgorithmParameters, "the key algorithm %s has the parameters %x", oid, d.rest)
		}
	}
	return reason.New(reason.KeyUnknown, "%s", describe(oid))
}

// Curve returns the curve of an ECDSA key, and nil for other kinds.
func (k KeyKind) Curve() elliptic.Curve {
	return map[KeyKind]elliptic.Curve{P256: elliptic.P256(), P384: elliptic.P384(), P521: elliptic.P521()}[k]
}

func (k *PublicKey) point() *reason.Error {
	curve := k.Kind.Curve()
	k.Bits = curve.Params().BitSize
	pub, err := ecdsa.ParseUncompressedPublicKey(curve, k.Raw)
	if err != nil {
		return reason.New(reason.KeyForm, "not an uncompressed point on %s", k.Kind)
	}
	k.ecdsa = pub
	return nil
}

// edwards checks an Ed25519 key. It does not decode the point, because no signature verifies under a key that is off
// the curve.
func (k *PublicKey) edwards() *reason.Error {
	k.Bits = 256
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
	d := &der{rest: k.Raw}
	seq := d.inside(tagSequence)
	n := seq.integer()
	e := seq.integer()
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
	k.rsa = &rsa.PublicKey{N: m, E: int(exponent.Int64())}
	k.factored = closePrimes(m)
	return nil
}

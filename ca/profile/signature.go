package profile

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/mldsa"
	"crypto/rand"
	"crypto/rsa"
	_ "crypto/sha512" // registers SHA-384 and SHA-512
	"errors"
	"math/big"

	"github.com/emmansun/gmsm/sm2"
	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/cryptobyte/asn1"
)

// ParseSigAlg returns the algorithm that a DER AlgorithmIdentifier names. It returns 0 unless that is ECDSA or RSA
// PKCS#1 v1.5 with SHA-256 or SHA-384, Ed25519, SM2 with SM3, or ML-DSA.
func ParseSigAlg(whole []byte) SigAlg {
	for a := ECDSAWithSHA256; a < ECDSAWithSHA512 && len(whole) > 0; a++ {
		if schemes[a].identifier == string(whole) {
			return a
		}
	}
	return 0
}

// oidIn returns the OID of one of this package's AlgorithmIdentifiers. The two headers before it take four octets.
func oidIn(identifier string) OID {
	if identifier == "" {
		return ""
	}
	return OID(identifier[4 : 4+identifier[3]])
}

// knownSignatureOID reports whether ParseSigAlg would accept the algorithm if its parameters were correct.
func knownSignatureOID(oid OID) bool {
	for a := ECDSAWithSHA256; a < ECDSAWithSHA512; a++ {
		if oid == oidIn(a.scheme().identifier) {
			return true
		}
	}
	return false
}

// fits reports whether the algorithm can be used with a key of kind k.
func (a SigAlg) fits(k KeyKind) bool {
	key := k.Algorithm()
	return key.family != 0 && key.family == a.scheme().family && (key.family != familyMLDSA || a == key.Certificates)
}

// input returns what the algorithm's primitive signs: the hash of msg, or msg itself.
func (s scheme) input(msg []byte) []byte {
	if s.hash == 0 {
		return msg
	}
	h := s.hash.New()
	h.Write(msg)
	return h.Sum(nil)
}

// Sign signs msg with a key that fits the algorithm. ECDSA and SM2 signatures are DER.
func (a SigAlg) Sign(key crypto.Signer, msg []byte) ([]byte, error) {
	s := a.scheme()
	var opts crypto.SignerOpts = s.hash
	switch {
	case s.family == familySM2:
		opts = sm2.NewSM2SignerOption(true, []byte(sm2DefaultID))
	case s.identifier == "":
		opts = &rsa.PSSOptions{SaltLength: rsa.PSSSaltLengthEqualsHash, Hash: s.hash}
	}
	if s.family == familySM2 || s.hash == 0 {
		return key.Sign(rand.Reader, msg, opts)
	}
	return crypto.SignMessage(key, rand.Reader, msg, opts) // An SSH agent must hash the message itself.
}

// Verify reports whether sig is a valid signature of msg. ECDSA and SM2 signatures are DER (RFC 3279 section 2.2.3). It
// returns false if the algorithm does not match the key.
func (k *PublicKey) Verify(alg SigAlg, msg, sig []byte) bool {
	switch s := alg.scheme(); {
	case !alg.fits(k.Kind):
		return false
	case s.family == familyECDSA:
		return k.verifyECDSA(s.input(msg), sig)
	case s.family == familyEd25519:
		return ed25519.Verify(k.Raw, msg, sig)
	case s.family == familySM2:
		return k.verifySM2(msg, sig)
	case s.family == familyMLDSA:
		return len(sig) == k.Kind.Algorithm().SignatureSize && mldsa.Verify(k.mldsa(), msg, sig, nil) == nil
	case len(sig) != k.rsa.Size(): // Package rsa notices this only after it has prepared the modulus.
		return false
	case s.identifier != "":
		return rsa.VerifyPKCS1v15(k.rsa, s.hash, s.input(msg), sig) == nil
	case alg == RSAPSSSHA256:
		return rsa.VerifyPSS(k.rsa, s.hash, s.input(msg), sig, &rsa.PSSOptions{SaltLength: s.hash.Size()}) == nil
	default:
		return rsa.VerifyPSS(k.rsa, s.hash, s.input(msg), sig, nil) == nil
	}
}

// verifyECDSA checks a signature over a hash, in DER.
func (k *PublicKey) verifyECDSA(hash, sig []byte) bool {
	return strictECDSA(sig) && ecdsa.VerifyASN1(k.ecdsa, hash, sig)
}

// strictECDSA reports whether sig is the strict DER encoding of (r, s), so that the result does not depend on the Go
// release. It does not prevent malleability: (r, n-s) is also valid, and gives the certificate a different hash.
func strictECDSA(sig []byte) bool {
	d := &der{rest: sig}
	seq := d.inside(tagSequence)
	r := seq.integer()
	s := seq.integer()
	seq.close(d)
	d.end()
	return d.err == nil && r[0] < 0x80 && s[0] < 0x80
}

// isPair reports whether the key's signatures are two numbers. COSE has them as r||s of fixed size (RFC 9053 section
// 2.1).
func (a Algorithm) isPair() bool { return a.family == familyECDSA || a.family == familySM2 }

// SignCOSE signs msg with the key's COSE algorithm.
func (a Algorithm) SignCOSE(key crypto.Signer, msg []byte) ([]byte, error) {
	sig, err := a.transactions.Sign(key, msg)
	if err != nil {
		return nil, err
	}
	return a.ToCOSE(sig)
}

// ToCOSE converts an ECDSA or SM2 signature from DER, which OpenSSL and most hardware produce, to r||s. It returns the
// signatures of other keys unchanged.
func (a Algorithm) ToCOSE(sig []byte) ([]byte, error) {
	if !a.isPair() {
		return sig, nil
	}
	var r, s big.Int
	in := cryptobyte.String(sig)
	var seq cryptobyte.String
	size := a.SignatureSize / 2
	if !in.ReadASN1(&seq, asn1.SEQUENCE) || !in.Empty() || !seq.ReadASN1Integer(&r) || !seq.ReadASN1Integer(&s) ||
		!seq.Empty() ||
		r.Sign() <= 0 || s.Sign() <= 0 || r.BitLen() > 8*size || s.BitLen() > 8*size {
		return nil, errors.New("the signature is not the DER of two numbers of the key's size")
	}
	return append(r.FillBytes(make([]byte, size)), s.FillBytes(make([]byte, size))...), nil
}

// VerifyCOSE reports whether sig is a valid signature with the COSE algorithm alg, which must be the key's own.
func (k *PublicKey) VerifyCOSE(alg int64, msg, sig []byte) bool {
	a := k.Kind.Algorithm()
	if alg != a.COSE || a.isPair() && len(sig) != a.SignatureSize {
		return false
	}
	if a.isPair() {
		var b cryptobyte.Builder
		b.AddASN1(asn1.SEQUENCE, func(b *cryptobyte.Builder) {
			b.AddASN1BigInt(new(big.Int).SetBytes(sig[:len(sig)/2]))
			b.AddASN1BigInt(new(big.Int).SetBytes(sig[len(sig)/2:]))
		})
		sig, _ = b.Bytes() // a growing builder does not fail
	}
	return k.Verify(a.transactions, msg, sig)
}

// COSE returns the key's COSE algorithm.
func (k *PublicKey) COSE() int64 { return k.Kind.Algorithm().COSE }

// VerifySPKI parses spki and verifies a signature with that key's COSE algorithm.
func VerifySPKI(spki, msg, sig []byte) bool {
	k, err := ParseSPKI(spki)
	return err == nil && k.VerifyCOSE(k.COSE(), msg, sig)
}

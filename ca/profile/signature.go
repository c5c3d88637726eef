package profile

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/sha512"
	"math/big"

	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/cryptobyte/asn1"
)

// SigAlg is a signature algorithm.
type SigAlg uint8

// Supported signature algorithms.
const (
	ECDSAWithSHA256 SigAlg = iota + 1
	ECDSAWithSHA384
	Ed25519Sig
	RSAPKCS1SHA256
	RSAPKCS1SHA384
	RSAPSSSHA256 // salt of 32 octets; signs transactions, never certificates
	SM2WithSM3   // needs Grant.SM2

	// Only CAs sign with the algorithms below. PSS uses MGF1 with the same hash, and a salt of any length.
	ECDSAWithSHA512
	RSAPKCS1SHA512
	RSAPSSAnySaltSHA256
	RSAPSSAnySaltSHA384
	RSAPSSAnySaltSHA512
)

func (a SigAlg) String() string {
	switch a {
	case ECDSAWithSHA256:
		return "ECDSA with SHA-256"
	case ECDSAWithSHA384:
		return "ECDSA with SHA-384"
	case Ed25519Sig:
		return "Ed25519"
	case RSAPKCS1SHA256:
		return "RSA PKCS#1 v1.5 with SHA-256"
	case RSAPKCS1SHA384:
		return "RSA PKCS#1 v1.5 with SHA-384"
	case RSAPSSSHA256, RSAPSSAnySaltSHA256:
		return "RSA PSS with SHA-256"
	case RSAPSSAnySaltSHA384:
		return "RSA PSS with SHA-384"
	case RSAPSSAnySaltSHA512:
		return "RSA PSS with SHA-512"
	case ECDSAWithSHA512:
		return "ECDSA with SHA-512"
	case RSAPKCS1SHA512:
		return "RSA PKCS#1 v1.5 with SHA-512"
	case SM2WithSM3:
		return "SM2 with SM3"
	}
	return "unknown algorithm"
}

// AlgorithmIdentifiers of certificate signatures (RFC 5758 section 3.2, RFC 8410 section 3, RFC 4055 section 5). They
// are compared as complete DER, because only one encoding of each is accepted.
const (
	sigECDSA256 = "\x30\x0a\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x02"
	sigECDSA384 = "\x30\x0a\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x03"
	sigEd25519  = "\x30\x05\x06\x03\x2b\x65\x70"
	sigRSA256   = "\x30\x0d\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0b\x05\x00"
	sigRSA384   = "\x30\x0d\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0c\x05\x00"
)

// ParseSigAlg returns the algorithm that a DER AlgorithmIdentifier names. It returns 0 unless that is ECDSA or RSA
// PKCS#1 v1.5 with SHA-256 or SHA-384, or Ed25519.
func ParseSigAlg(whole []byte) SigAlg {
	switch string(whole) {
	case sigECDSA256:
		return ECDSAWithSHA256
	case sigECDSA384:
		return ECDSAWithSHA384
	case sigEd25519:
		return Ed25519Sig
	case sigRSA256:
		return RSAPKCS1SHA256
	case sigRSA384:
		return RSAPKCS1SHA384
	}
	return 0
}

// knownSignatureOID reports whether ParseSigAlg would accept the algorithm if its parameters were correct.
func knownSignatureOID(oid OID) bool {
	for _, whole := range [...]string{sigECDSA256, sigECDSA384, sigEd25519, sigRSA256, sigRSA384} {
		// SEQUENCE and OID headers take two octets each.
		if n := int(whole[3]); oid == OID(whole[4:4+n]) {
			return true
		}
	}
	return false
}

// fits reports whether the algorithm can be used with a key of kind k.
func (a SigAlg) fits(k KeyKind) bool {
	switch a {
	case ECDSAWithSHA256, ECDSAWithSHA384, ECDSAWithSHA512:
		return k == P256 || k == P384 || k == P521
	case SM2WithSM3:
		return k == SM2
	case Ed25519Sig:
		return k == Ed25519
	case RSAPKCS1SHA256, RSAPKCS1SHA384, RSAPKCS1SHA512, RSAPSSSHA256, RSAPSSAnySaltSHA256, RSAPSSAnySaltSHA384, RSAPSSAnySaltSHA512:
		return k == RSA
	}
	return false
}

// Verify reports whether sig is a valid signature of msg. ECDSA signatures are DER (RFC 3279 section 2.2.3). It returns
// false if the algorithm does not match the key.
func (k *PublicKey) Verify(alg SigAlg, msg, sig []byte) bool {
	if !alg.fits(k.Kind) {
		return false
	}
	switch alg {
	case ECDSAWithSHA256:
		h := sha256.Sum256(msg)
		return k.verifyECDSA(h[:], sig)
	case ECDSAWithSHA384:
		h := sha512.Sum384(msg)
		return k.verifyECDSA(h[:], sig)
	case Ed25519Sig:
		return ed25519.Verify(k.Raw, msg, sig)
	case RSAPKCS1SHA256:
		h := sha256.Sum256(msg)
		return rsa.VerifyPKCS1v15(k.rsa, crypto.SHA256, h[:], sig) == nil
	case RSAPKCS1SHA384:
		h := sha512.Sum384(msg)
		return rsa.VerifyPKCS1v15(k.rsa, crypto.SHA384, h[:], sig) == nil
	case RSAPSSSHA256:
		h := sha256.Sum256(msg)
		return rsa.VerifyPSS(k.rsa, crypto.SHA256, h[:], sig, &rsa.PSSOptions{SaltLength: len(h)}) == nil
	case ECDSAWithSHA512:
		h := sha512.Sum512(msg)
		return k.verifyECDSA(h[:], sig)
	case RSAPKCS1SHA512:
		h := sha512.Sum512(msg)
		return rsa.VerifyPKCS1v15(k.rsa, crypto.SHA512, h[:], sig) == nil
	case RSAPSSAnySaltSHA256:
		h := sha256.Sum256(msg)
		return rsa.VerifyPSS(k.rsa, crypto.SHA256, h[:], sig, nil) == nil
	case RSAPSSAnySaltSHA384:
		h := sha512.Sum384(msg)
		return rsa.VerifyPSS(k.rsa, crypto.SHA384, h[:], sig, nil) == nil
	case RSAPSSAnySaltSHA512:
		h := sha512.Sum512(msg)
		return rsa.VerifyPSS(k.rsa, crypto.SHA512, h[:], sig, nil) == nil
	case SM2WithSM3:
		return k.verifySM2(msg, sig)
	}
	return false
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
	r, s := seq.integer(), seq.integer()
	seq.close(d)
	d.end()
	return d.err == nil && r[0] < 0x80 && s[0] < 0x80
}

// COSE algorithm numbers (RFC 9053 section 2, RFC 8230 section 2).
const (
	coseES256 = -7
	coseEdDSA = -8
	coseES384 = -35
	cosePS256 = -37
)

// VerifyCOSE reports whether sig is a valid transaction signature with the COSE algorithm alg. It accepts only -7 with
// P-256, -35 with P-384, -8 with Ed25519 and -37 (32-byte salt) with RSA. ECDSA signatures are r||s of fixed size (RFC
// 9053 section 2.1).
func (k *PublicKey) VerifyCOSE(alg int64, msg, sig []byte) bool {
	switch {
	case alg == coseES256 && k.Kind == P256:
		h := sha256.Sum256(msg)
		return verifyRaw(k.ecdsa, h[:], sig, 32)
	case alg == coseES384 && k.Kind == P384:
		h := sha512.Sum384(msg)
		return verifyRaw(k.ecdsa, h[:], sig, 48)
	case alg == coseEdDSA && k.Kind == Ed25519:
		return k.Verify(Ed25519Sig, msg, sig)
	case alg == cosePS256 && k.Kind == RSA:
		return k.Verify(RSAPSSSHA256, msg, sig)
	}
	return false
}

// COSE returns the COSE algorithm for this kind of key, or 0 if such keys cannot sign transactions.
func (k *PublicKey) COSE() int64 {
	switch k.Kind {
	case P256:
		return coseES256
	case P384:
		return coseES384
	case Ed25519:
		return coseEdDSA
	case RSA:
		return cosePS256
	}
	return 0
}

// VerifySPKI parses spki and verifies a signature with that key's COSE algorithm.
func VerifySPKI(spki, msg, sig []byte) bool {
	k, err := ParseSPKI(spki)
	return err == nil && k.VerifyCOSE(k.COSE(), msg, sig)
}

func verifyRaw(pub *ecdsa.PublicKey, digest, sig []byte, size int) bool {
	if len(sig) != 2*size {
		return false
	}
	var b cryptobyte.Builder
	b.AddASN1(asn1.SEQUENCE, func(b *cryptobyte.Builder) {
		b.AddASN1BigInt(new(big.Int).SetBytes(sig[:size]))
		b.AddASN1BigInt(new(big.Int).SetBytes(sig[size:]))
	})
	enc, err := b.Bytes()
	return err == nil && ecdsa.VerifyASN1(pub, digest, enc)
}

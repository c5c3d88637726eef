package ledgertest

import (
	"crypto/ed25519"
	"crypto/sha512"
	"fmt"

	"filippo.io/edwards25519"

	"github.com/quorate-pki/quorate/ledger"
)

// SignAgain returns the same header with a different valid signature for each nonce. RFC 8032 and crypto/ed25519 derive
// the nonce from the message, but a dishonest signer can choose any.
func SignAgain(s ledger.SignedHeader, key ed25519.PrivateKey, nonce byte) ledger.SignedHeader {
	message := append([]byte(ledger.HeaderContext), s.Header...)
	secret := sha512.Sum512(key.Seed())
	a, err := edwards25519.NewScalar().SetBytesWithClamping(secret[:32])
	if err != nil {
		panic(err)
	}
	r := scalar([]byte{nonce}, secret[32:], message)
	pointR := edwards25519.NewIdentityPoint().ScalarBaseMult(r).Bytes()
	k := scalar(pointR, key.Public().(ed25519.PublicKey), message)
	out := ledger.SignedHeader{Header: s.Header, Signature: append(pointR, k.MultiplyAdd(k, a, r).Bytes()...)}
	if !out.VerifiedBy(key.Public().(ed25519.PublicKey)) {
		panic(fmt.Sprintf("signature %x does not verify", out.Signature))
	}
	return out
}

// scalar returns the SHA-512 hash of the parts, modulo the group order.
func scalar(parts ...[]byte) *edwards25519.Scalar {
	h := sha512.New()
	for _, p := range parts {
		h.Write(p)
	}
	s, err := edwards25519.NewScalar().SetUniformBytes(h.Sum(nil))
	if err != nil {
		panic(err)
	}
	return s
}

package esim

//lint:file-ignore SA1019 Only crypto/elliptic can add points. Every value in this file is public.

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/big"
)

// findPublic returns the public key that belongs to the private key.
//
// On a card, a public key is an object of its own. It may have another id than the private key, or not exist, and the
// object with the same id may be somebody else's key. So findPublic trusts only a key that verifies a trial signature.
// Unless the user has named such an object, it computes the key from a second signature.
func (k *key) findPublic(s *session) (*ecdsa.PublicKey, error) {
	// No protocol gives these messages a meaning.
	trialDigest := sha256.Sum256([]byte("Quorate checks the public key of this card."))
	secondDigest := sha256.Sum256([]byte("Quorate computes the public key of this card."))

	trial, err := k.sign(s, trialDigest[:])
	if err != nil {
		return nil, err
	}
	if k.publicKeyID != nil {
		public, err := readPublic(s, k.publicKeyID)
		if err == nil && ecdsa.Verify(public, trialDigest[:], trial.R, trial.S) {
			return public, nil
		}
	}
	second, err := k.sign(s, secondDigest[:])
	if err != nil {
		return nil, err
	}
	for _, public := range possibleSigners(secondDigest[:], second) {
		if ecdsa.Verify(public, trialDigest[:], trial.R, trial.S) {
			return public, nil
		}
	}
	return nil, fmt.Errorf("%w: its signatures are not those of a P-256 key", errMalformed)
}

var errNoPoint = errors.New("the object holds no P-256 key")

// readPublic reads a public key object.
func readPublic(s *session, id []byte) (*ecdsa.PublicKey, error) {
	response, err := s.applet(insReadPublicKey, 0, 0, tlv(tagPublicKeyID, id...))
	if err != nil {
		return nil, err
	}
	point := find(find(find(response, tagPublicKey), tagECCKey), tagPoint)
	public, err := ecdsa.ParseUncompressedPublicKey(elliptic.P256(), point)
	if err != nil {
		return nil, errNoPoint
	}
	return public, nil
}

// possibleSigners returns the P-256 keys under which a signature is valid (SEC 1, section 4.1.6). They are
// (s/r)R - (digest/r)G for the two points R whose x is r. It ignores the points whose x is r plus the group's order,
// because fewer than one in 2^128 signatures comes from those.
func possibleSigners(digest []byte, sig signature) []*ecdsa.PublicKey {
	curve := elliptic.P256()
	order := curve.Params().N
	if sig.R.Sign() <= 0 || sig.R.Cmp(order) >= 0 {
		return nil
	}
	inverse := new(big.Int).ModInverse(sig.R, order)
	divideByR := func(n *big.Int) []byte {
		product := new(big.Int).Mul(n, inverse)
		return product.Mod(product, order).Bytes()
	}
	minusDigest := new(big.Int).Neg(new(big.Int).SetBytes(digest))
	baseX, baseY := curve.ScalarBaseMult(divideByR(minusDigest))

	var keys []*ecdsa.PublicKey
	for _, parity := range []byte{2, 3} {
		compressed := append([]byte{parity}, sig.R.FillBytes(make([]byte, 32))...)
		x, y := elliptic.UnmarshalCompressed(curve, compressed)
		if x == nil {
			return nil
		}
		x, y = curve.ScalarMult(x, y, divideByR(sig.S))
		x, y = curve.Add(x, y, baseX, baseY)
		if curve.IsOnCurve(x, y) { // The sum can be the point at infinity, which is no key.
			keys = append(keys, &ecdsa.PublicKey{Curve: curve, X: x, Y: y})
		}
	}
	return keys
}

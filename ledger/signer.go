package ledger

import (
	"crypto"
	"fmt"

	"github.com/quorate-pki/quorate/ca/profile"
)

type keySigner struct {
	key       crypto.Signer
	id        Hash
	algorithm profile.Algorithm
}

// NewSigner returns a Signer for key, whose DER SubjectPublicKeyInfo is spki. The key may be of any kind that
// profile.Algorithms lists, and it may be held in hardware.
func NewSigner(key crypto.Signer, spki []byte) (Signer, error) {
	public, err := profile.ParseCertifiedKey(spki)
	if err != nil {
		return nil, fmt.Errorf("the key cannot sign transactions: %v", err) // %v drops the reason code, because no node refused
	}
	return &keySigner{key, Sum(spki), public.Kind.Algorithm()}, nil
}

func (s *keySigner) KeyID() Hash { return s.id }
func (s *keySigner) Alg() int64  { return s.algorithm.COSE }

func (s *keySigner) SignCOSE(tbs []byte) ([]byte, error) { return s.algorithm.SignCOSE(s.key, tbs) }

// EnvelopeRoom returns how many bytes a submission needs at most besides its bodies and their digests, if it has one
// signature for each of the COSE algorithms algs.
func EnvelopeRoom(algs ...int64) int {
	size := 512
	for _, alg := range algs {
		a, _ := profile.ByCOSE(alg)
		size += 96 + a.SignatureSize // the key's id is in the payload and in the signature's header
	}
	return size
}

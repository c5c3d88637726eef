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
		// %v drops the reason code, because no node refused
		return nil, fmt.Errorf("the key cannot sign transactions: %v", err)
	}
	return &keySigner{key, Sum(spki), public.Kind.Algorithm()}, nil
}

func (s *keySigner) KeyID() Hash { return s.id }
func (s *keySigner) Alg() int64  { return s.algorithm.COSE }

func (s *keySigner) SignCOSE(tbs []byte) ([]byte, error) { return s.algorithm.SignCOSE(s.key, tbs) }

// SignatureRoom is the space in bytes that clients leave in a submission for the envelope without its digests. It holds
// three signatures of any kind, or five of ML-DSA-44.
const SignatureRoom = MaxEnvelope - MaxOperations*digestSize

const digestSize = 34 // of a hash in CBOR

// OperationsFor returns how many operations fit in an envelope with a number of signers whose keys are not known. The
// result holds for ten keys of any kind, and for MaxSigners keys no larger than ML-DSA-44.
func OperationsFor(signers int) int {
	const fixed, perSigner, least = 128, 80 + profile.MaxSignature, 40
	return min(max((MaxEnvelope-fixed-signers*perSigner)/digestSize, least), MaxOperations)
}

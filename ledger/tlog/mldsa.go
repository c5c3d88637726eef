package tlog

import (
	"crypto"
	"crypto/mldsa"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
)

// CosignMLDSA returns an ML-DSA-44 cosignature (type 0x06) on c by the verifier key v, whose private half is key. time
// is in seconds since 1970 and must be from 1 to 2^63-1. It fails if the signer fails or has another key.
func CosignMLDSA(c Checkpoint, v VKey, time uint64, key crypto.Signer) (Signature, error) {
	sig, err := key.Sign(rand.Reader, cosignedMLDSA(c, v.Name, time), crypto.Hash(0))
	if err != nil {
		return Signature{}, fmt.Errorf("cosigning with ML-DSA: %w", err)
	}
	s := Signature{Name: v.Name, ID: v.ID(), Bytes: append(binary.BigEndian.AppendUint64(nil, time), sig...)}
	if _, ok := VerifyCosignature(c, v, s); !ok {
		return Signature{}, errors.New("cosigning with ML-DSA: the signer returned an invalid signature")
	}
	return s, nil
}

// verifyMLDSA reports whether sig is a signature by v on c at the given time.
func verifyMLDSA(c Checkpoint, v VKey, time uint64, sig []byte) bool {
	if len(sig) != mldsa.MLDSA44SignatureSize || len(v.Name) > maxName || len(c.Origin) > maxName {
		return false
	}
	key, err := mldsa.NewPublicKey(mldsa.MLDSA44(), v.Public)
	return err == nil && mldsa.Verify(key, cosignedMLDSA(c, v.Name, time), sig, nil) == nil
}

// cosignedMLDSA returns the message that an ML-DSA cosignature covers (c2sp.org/tlog-cosignature). It describes a
// subtree, which for a checkpoint starts at entry 0.
func cosignedMLDSA(c Checkpoint, name string, time uint64) []byte {
	b := []byte("subtree/v1\n\x00")
	b = append(append(b, byte(len(name))), name...)
	b = binary.BigEndian.AppendUint64(b, time)
	b = append(append(b, byte(len(c.Origin))), c.Origin...)
	b = binary.BigEndian.AppendUint64(b, 0)
	b = binary.BigEndian.AppendUint64(b, c.Size)
	return append(b, c.Root[:]...)
}

// PostQuantum reports whether the policy counts ML-DSA cosignatures. A policy counts either these or Ed25519
// cosignatures, and never both. A nil policy is not post-quantum.
func (p *Policy) PostQuantum() bool {
	return p != nil && len(p.Witnesses) > 0 && p.Witnesses[0].Key.Type == TypeMLDSA
}

// isMLDSA reports whether s has the length of an ML-DSA-44 cosignature.
func isMLDSA(s Signature) bool { return len(s.Bytes) == timeSize+mldsa.MLDSA44SignatureSize }

package tlog

import (
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/binary"
	"math"
	"strconv"
)

// timeSize is the length in bytes of a cosignature's timestamp, which is a big-endian count of seconds.
const timeSize = 8

// Sign returns a log signature on c: an Ed25519 signature (type 0x01) over the checkpoint's body. origin is
// the key name, and the signature verifies only if it equals c.Origin.
// It fails only if the key does.
func (c Checkpoint) Sign(origin string, key crypto.Signer) (Signature, error) {
	v := VKey{Name: origin, Type: TypeLog, Public: key.Public().(ed25519.PublicKey)}
	sig, err := key.Sign(rand.Reader, []byte(c.Body()), crypto.Hash(0))
	return Signature{Name: origin, ID: v.ID(), Bytes: sig}, err
}

// SignCheckpoint is like [Checkpoint.Sign], for a key in memory, which cannot fail.
func SignCheckpoint(c Checkpoint, origin string, key ed25519.PrivateKey) Signature {
	sig, _ := c.Sign(origin, key)
	return sig
}

// VerifyLogSignature reports whether s is a valid log signature on c by the key v, whose name must be c.Origin.
func VerifyLogSignature(c Checkpoint, v VKey, s Signature) bool {
	return v.Type == TypeLog && v.Name == c.Origin && v.matches(s) &&
		len(v.Public) == ed25519.PublicKeySize &&
		ed25519.Verify(v.Public, []byte(c.Body()), s.Bytes)
}

// Cosign returns a cosignature (type 0x04) on c under the key name name. It states that, at the given time, c is the
// largest tree that the cosigner has seen for this log, and is consistent with all that it signed before. time is in
// seconds since 1970 and must be from 1 to 2^63-1.
//
// The signed message does not include the name (c2sp.org/tlog-cosignature), so a key must never cosign under two names.
// The key must be an Ed25519 key. Cosign fails only if the key does.
func (c Checkpoint) Cosign(name string, time uint64, key crypto.Signer) (Signature, error) {
	v := VKey{Name: name, Type: TypeCosignature, Public: key.Public().(ed25519.PublicKey)}
	sig, err := key.Sign(rand.Reader, cosigned(c, time), crypto.Hash(0))
	if err != nil {
		return Signature{}, err
	}
	return Signature{Name: name, ID: v.ID(), Bytes: append(binary.BigEndian.AppendUint64(nil, time), sig...)}, nil
}

// Cosign is like [Checkpoint.Cosign], for a key in memory, which cannot fail.
func Cosign(c Checkpoint, name string, time uint64, key ed25519.PrivateKey) Signature {
	sig, _ := c.Cosign(name, time, key)
	return sig
}

// VerifyCosignature reports whether s is a valid cosignature on c by the key v, and returns its time in seconds since
// 1970. It rejects a time of 0 or above 2^63-1. The caller must check that the time is plausible.
func VerifyCosignature(c Checkpoint, v VKey, s Signature) (time uint64, ok bool) {
	if !v.matches(s) || len(s.Bytes) < timeSize {
		return 0, false
	}
	time = binary.BigEndian.Uint64(s.Bytes)
	sig := s.Bytes[timeSize:]
	switch v.Type {
	case TypeCosignature:
		ok = len(v.Public) == ed25519.PublicKeySize && ed25519.Verify(v.Public, cosigned(c, time), sig)
	case TypeMLDSA:
		ok = verifyMLDSA(c, v, time, sig)
	}
	if !ok || time == 0 || time > math.MaxInt64 {
		return 0, false
	}
	return time, true
}

// cosigned returns the message that a cosignature covers. Its second line is not a number, so it cannot be mistaken for
// a checkpoint body.
func cosigned(c Checkpoint, time uint64) []byte {
	return []byte("cosignature/v1\ntime " + strconv.FormatUint(time, 10) + "\n" + c.Body())
}

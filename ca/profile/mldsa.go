package profile

import (
	"bytes"
	"crypto/mldsa"

	"github.com/quorate-pki/quorate/reason"
)

// MLDSA returns the parameter set (FIPS 204 section 4) of a kind of key, which must be ML-DSA.
func (k KeyKind) MLDSA() mldsa.Parameters {
	return [...]mldsa.Parameters{mldsa.MLDSA44(), mldsa.MLDSA65(), mldsa.MLDSA87()}[k-MLDSA44]
}

// lattice checks an ML-DSA key. Every string of the right length encodes a key: a seed of 32 octets and the vector t1.
func (k *PublicKey) lattice() *reason.Error {
	switch size := k.Kind.MLDSA().PublicKeySize(); {
	case len(k.Raw) != size:
		return reason.New(reason.KeyForm, "%s key of %d octets, not %d", k.Kind, len(k.Raw), size)
	case len(bytes.TrimRight(k.Raw[32:], "\x00")) == 0:
		return reason.New(reason.KeyWeak, "anyone can sign with an ML-DSA key whose vector t1 is zero")
	}
	k.Bits = 8 * len(k.Raw)
	return nil
}

// mldsa decodes the key. Parsing does not, because most parsed keys verify nothing, and decoding copies and hashes
// them.
func (k *PublicKey) mldsa() *mldsa.PublicKey {
	key, _ := mldsa.NewPublicKey(k.Kind.MLDSA(), k.Raw) // lattice has checked the length
	return key
}

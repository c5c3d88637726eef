package profile

import (
	"encoding/binary"
	"math/big"

	"github.com/emmansun/gmsm/sm2"
	"github.com/emmansun/gmsm/sm3"

	"github.com/quorate-pki/quorate/reason"
)

// sm2DefaultID is the signer identity that GM/T 0009 prescribes. OpenSSL 3.0 uses an empty one unless it is given
// -sigopt distid, so certificates exist with both.
const sm2DefaultID = "1234567812345678"

func errNoSM2() *reason.Error {
	return reason.New(reason.AlgorithmUnknown, "SM2 with SM3 (1.2.156.10197.1.501) needs the grant sm2")
}

func (k *PublicKey) sm2Point() *reason.Error {
	k.Bits = 256
	pub, err := sm2.NewPublicKey(k.Raw)
	if err != nil || len(k.Raw) != 65 {
		return reason.New(reason.KeyForm, "not an uncompressed point on the SM2 curve")
	}
	k.ecdsa = pub
	return nil
}

// verifySM2 checks a DER signature by GB/T 32918.2 over a message.
func (k *PublicKey) verifySM2(msg, sig []byte) bool {
	if !strictECDSA(sig) {
		return false
	}
	for _, id := range []string{sm2DefaultID, ""} {
		if digest := sm3.Sum(append(k.sm2Identity(id), msg...)); sm2.VerifyASN1(k.ecdsa, digest[:], sig) {
			return true
		}
	}
	return false
}

// sm2Identity returns the hash Z of a signer's id and key (GB/T 32918.2 section 5.5). sm2.CalculateZA cannot be used,
// because it replaces an empty id with the default one.
func (k *PublicKey) sm2Identity(id string) []byte {
	curve := k.ecdsa.Params()
	in := append(binary.BigEndian.AppendUint16(nil, uint16(8*len(id))), id...)
	for _, n := range []*big.Int{new(big.Int).Sub(curve.P, big.NewInt(3)), curve.B, curve.Gx, curve.Gy} {
		in = append(in, n.FillBytes(make([]byte, 32))...)
	}
	z := sm3.Sum(append(in, k.Raw[1:]...))
	return z[:]
}

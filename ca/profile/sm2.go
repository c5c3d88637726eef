package profile

import (
	"github.com/emmansun/gmsm/sm2"
	"github.com/emmansun/gmsm/sm3"

	"github.com/quorate-pki/quorate/internal/reason"
)

// sm2DefaultID is the signer identity that GM/T 0009 prescribes. OpenSSL 3.0 uses an empty one unless it is given
// -sigopt distid, so certificates exist with both.
const sm2DefaultID = "1234567812345678"

func errNoSM2() *reason.Error {
	return reason.New(reason.AlgorithmUnknown, "SM2 with SM3 (1.2.156.10197.1.501) needs the grant sm2")
}

func (k *PublicKey) sm2Point() *reason.Error {
	k.Kind, k.Bits = SM2, 256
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
		za, err := sm2.CalculateZA(k.ecdsa, []byte(id))
		if err != nil {
			return false
		}
		if digest := sm3.Sum(append(za, msg...)); sm2.VerifyASN1(k.ecdsa, digest[:], sig) {
			return true
		}
	}
	return false
}

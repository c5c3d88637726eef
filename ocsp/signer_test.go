package ocsp

import (
	"bytes"
	"crypto"
	"io"
	"testing"
	"time"
)

// opaqueSigner is a key that is usable only through its interface, like one in an HSM.
type opaqueSigner struct {
	crypto.Signer
	t *testing.T
}

func (e opaqueSigner) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	if random == nil {
		e.t.Error("an opaque key got no source of random numbers")
	}
	return e.Signer.Sign(random, digest, opts)
}

// TestSignatureIsDeterministic checks that a local ECDSA key signs deterministically (RFC 6979), and that an opaque key
// still gets a random source.
func TestSignatureIsDeterministic(t *testing.T) {
	key := newP256(t)
	at := time.Unix(1_800_000_000, 0)
	data := responseData{
		keyHash:    make([]byte, 20),
		producedAt: at,
		responses: []singleResponse{
			{
				certID: certID(t, crypto.SHA1, device(t, "d", 1)).Raw, status: statusGood, thisUpdate: at,
				nextUpdate: at.Add(time.Minute),
			},
		},
	}
	sign := func(key crypto.Signer) []byte {
		s, err := newSigner(key)
		if err != nil {
			t.Fatal(err)
		}
		signature, err := s.sign(&data)
		if err != nil {
			t.Fatal(err)
		}
		return signature
	}
	if !bytes.Equal(sign(key), sign(key)) {
		t.Error("one answer has two different signatures")
	}
	sign(opaqueSigner{key, t})
}

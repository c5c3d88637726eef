package profile

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/x509"
	"math/big"
	"testing"
)

func TestWeightOfCertificateSignatures(t *testing.T) {
	for _, test := range []struct {
		alg  SigAlg
		size int
		want uint64
	}{
		{ECDSAWithSHA512, 72, 1}, {ECDSAWithSHA256, 73, 8}, {ECDSAWithSHA384, 104, 8}, {ECDSAWithSHA256, 105, 40},
		{ECDSAWithSHA256, 5000, 40}, {Ed25519Sig, 64, 1}, {SM2WithSM3, 72, 4}, {MLDSA65Sig, 3309, 6},
		{RSAPKCS1SHA256, 256, 2}, {RSAPKCS1SHA256, 384, 5}, {RSAPSSAnySaltSHA384, 512, 8}, {RSAPKCS1SHA512, 1024, 32},
	} {
		if got := test.alg.weight(test.size); got != test.want {
			t.Errorf("%s with %d bytes weighs %d, want %d", test.alg, test.size, got, test.want)
		}
	}
	for _, kind := range []KeyKind{P256, P384, P521} {
		key, err := ecdsa.GenerateKey(kind.Curve(), rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		template := &x509.Certificate{SerialNumber: big.NewInt(1)}
		der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
		if got := CertificateWeight(der); err != nil || got != kind.Algorithm().Cost {
			t.Errorf("a certificate of %s weighs %d, %v", kind, got, err)
		}
	}
}

// TestShortSignatureIsNotVerified checks that a signature cannot weigh less than verifying it costs. The key is empty,
// so verifying would panic.
func TestShortSignatureIsNotVerified(t *testing.T) {
	short := &Certificate{SigAlg: ECDSAWithSHA512, Signature: []byte("\x30\x06\x02\x01\x01\x02\x01\x01")}
	if short.IssuedBy(&PublicKey{Kind: P521}) {
		t.Error("the signature verifies")
	}
}

func FuzzCertificateWeight(f *testing.F) {
	f.Add([]byte("\x30\x11\x30\x00" + sigECDSA256 + "\x03\x01\x00"))
	f.Fuzz(func(t *testing.T, raw []byte) {
		if weight := CertificateWeight(raw); weight < 1 || weight > P521.Algorithm().Cost {
			t.Errorf("the weight is %d", weight)
		}
	})
}

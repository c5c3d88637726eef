package ca_test

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
)

func readKey(t testing.TB, der []byte) (crypto.Signer, error) {
	path := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(path, der, 0o600); err != nil {
		t.Fatal(err)
	}
	return ca.ReadSigner(path)
}

// TestMLDSAKeyFiles reads the private keys of RFC 9881 appendix C.1, and compares the hashes of the public keys in C.2.
func TestMLDSAKeyFiles(t *testing.T) {
	const seed = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f"
	for i, want := range []string{
		"837832708c5236d951581f1fddf2b79991b3424a0486d16da1ddad0fd69701be",
		"b8b62131bfbe84433efb2273d7f5b87f7a22854a2cfd366fc2aead86d837c52d",
		"07e57c4f14dbad1267f621ec3777b4e2e6c4fbc4c22fbb87510ff8e0b3c6a642",
	} {
		der, _ := hex.DecodeString(fmt.Sprintf("3034020100300b06096086480165030403%x04228020%s", 17+i, seed))
		key, err := readKey(t, der)
		testkit.Check(t, err)
		if id, err := ca.KeyID(key.Public()); err != nil || hex.EncodeToString(id[:]) != want {
			t.Errorf("key %d has the id %x: %v", i, id, err)
		}
		if again, err := ca.MarshalKey(key); err != nil || !bytes.Equal(again, der) {
			t.Errorf("key %d is written as %x: %v", i, again, err)
		}
	}
	for want, private := range map[string]any{
		"do not match": [][]byte{make([]byte, 32), make([]byte, 2560)},
		"has no seed":  make([]byte, 2560),
	} {
		inner, _ := asn1.Marshal(private)
		der, _ := asn1.Marshal([]any{
			0,
			asn1.RawValue{FullBytes: []byte(profile.MLDSA44.Algorithm().Identifier)},
			inner,
		})
		if _, err := readKey(t, pemOfKey(der)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func pemOfKey(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
}

// newRoot returns a CA whose key has been written to a file and read again.
func newRoot(t testing.TB, kind profile.KeyKind) (*x509.Certificate, crypto.Signer) {
	key, err := ca.GenerateKey(kind, rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	file, _ := ca.MarshalKey(key)
	if key, err = readKey(t, file); err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "CA"}, IsCA: true, BasicConstraintsValid: true, SubjectKeyId: []byte{1},
		NotBefore: time.Unix(1e9, 0), NotAfter: time.Unix(4e9, 0),
	}
	der, err := ca.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	root, err := ca.ParseIssuer(der)
	if err != nil || !bytes.Equal(root.Raw, der) {
		t.Fatalf("%s: %v", kind, err)
	}
	return root, key
}

func TestMixedAlgorithms(t *testing.T) {
	kinds := []profile.KeyKind{profile.P256, profile.P521, profile.SM2, profile.MLDSA44, profile.MLDSA87}
	for _, issuerKind := range kinds {
		root, key := newRoot(t, issuerKind)
		for _, kind := range kinds {
			other, device := newRoot(t, kind)
			template := &x509.Certificate{
				Subject: pkix.Name{SerialNumber: "A-1"}, NotBefore: root.NotBefore, NotAfter: root.NotAfter,
			}
			der, err := ca.CreateCertificate(rand.Reader, template, root, device.Public(), key)
			testkit.Check(t, err)
			strict, err := profile.ParseIssued(der)
			testkit.Check(t, err)
			cert, err := ca.ParseCertificate(der)
			testkit.Check(t, err)
			spki, _ := ca.SPKI(cert.PublicKey)
			if strict.Key.Kind != kind || !bytes.Equal(spki, strict.SPKI) ||
				!bytes.Equal(cert.RawSubjectPublicKeyInfo, spki) {
				t.Errorf("%s under %s: the certificate has another key", kind, issuerKind)
			}
			if err := ca.CheckSignatureFrom(cert, root); err != nil || ca.CheckSignatureFrom(cert, other) == nil {
				t.Errorf("%s under %s: only the issuer must verify the certificate: %v", kind, issuerKind, err)
			}
			if _, err := ca.CreateCertificate(rand.Reader, template, root, device.Public(), device); err == nil {
				t.Errorf("%s under %s: another key signed for the CA", kind, issuerKind)
			}
		}
		list, err := ca.CreateRevocationList(rand.Reader, &x509.RevocationList{
			Number: big.NewInt(1), ThisUpdate: root.NotBefore, NextUpdate: root.NotAfter,
		}, root, key)
		if err != nil || !ca.SignedBy(list, root.RawSubjectPublicKeyInfo) {
			t.Errorf("the CRL of %s: %v", issuerKind, err)
		}
	}
}

func FuzzParseCertificate(f *testing.F) {
	for _, kind := range []profile.KeyKind{profile.SM2, profile.MLDSA44} {
		root, _ := newRoot(f, kind)
		f.Add(root.Raw)
	}
	f.Fuzz(func(t *testing.T, der []byte) {
		_, _ = ca.ParseCertificateRequest(der)
		cert, err := ca.ParseCertificate(der)
		if err != nil {
			return
		}
		if !bytes.Equal(cert.Raw, der) {
			t.Error("parsing changed the certificate")
		}
		ca.SignedBy(der, cert.RawSubjectPublicKeyInfo)
	})
}

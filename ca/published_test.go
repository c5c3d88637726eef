package ca_test

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

func TestNegativeSerialNumber(t *testing.T) {
	key := testkit.Must(ca.GenerateKey(profile.P256, rand.Reader))
	device := &x509.Certificate{SerialNumber: big.NewInt(0x7ffb), Subject: pkix.Name{CommonName: "A-1"},
		NotBefore: time.Unix(1e9, 0), NotAfter: time.Unix(2e9, 0)}
	issuer := &x509.Certificate{Subject: pkix.Name{CommonName: "CA"}}
	positive := testkit.Must(x509.CreateCertificate(rand.Reader, device, issuer, key.Public(), key))
	negative := bytes.Replace(positive, []byte{2, 2, 0x7f, 0xfb}, []byte{2, 2, 0xfe, 0xfb}, 1)

	c, err := ca.ParsePublished(negative)
	testkit.Check(t, err)
	if c.SerialNumber.Int64() != -0x105 || !c.NotAfter.Equal(device.NotAfter) || c.PublicKey == nil {
		t.Errorf("serial number %v, notAfter %v, key %v", c.SerialNumber, c.NotAfter, c.PublicKey)
	}
	if refusal := ca.CheckReadable(negative); refusal == nil || refusal.Code != reason.UnreadableByTLS {
		t.Errorf("CheckReadable returns %v", refusal)
	}
	// The ledger refuses a truncated certificate with a reason of its own.
	for _, der := range [][]byte{positive, negative[:100]} {
		if refusal := ca.CheckReadable(der); refusal != nil {
			t.Errorf("CheckReadable returns %v for %x", refusal, der)
		}
	}
	if _, err := ca.ParsePublished(negative[:100]); err == nil {
		t.Error("ParsePublished reads a truncated certificate")
	}
}

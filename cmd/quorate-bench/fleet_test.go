package main

import (
	"bytes"
	"crypto/x509"
	"testing"
	"time"
)

// TestFleet checks that a device's certificate is valid and its own, and that a resumed run derives the same one.
func TestFleet(t *testing.T) {
	now := time.Now().Truncate(time.Second)
	first, err := newFleet(now)
	if err != nil {
		t.Fatal(err)
	}
	resumed, err := newFleet(now)
	if err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	for i, der := range first.certificates(300, func(i int) int { return i }) {
		cert, err := x509.ParseCertificate(der)
		if err == nil {
			err = cert.CheckSignature(cert.SignatureAlgorithm, cert.RawTBSCertificate, cert.Signature)
		}
		if err != nil || !bytes.Equal(der, resumed.certificate(i)) {
			t.Fatalf("device %d has a bad or changing certificate: %v", i, err)
		}
		for _, part := range []string{
			cert.Subject.SerialNumber, cert.DNSNames[0], cert.SerialNumber.String(),
			string(cert.RawSubjectPublicKeyInfo),
		} {
			if seen[part] {
				t.Errorf("device %d shares %q", i, part)
			}
			seen[part] = true
		}
	}
}

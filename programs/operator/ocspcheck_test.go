package operator

import (
	"crypto/x509"
	"math/big"
	"testing"

	xocsp "golang.org/x/crypto/ocsp"
)

// FuzzRequestedIDs checks that the relay finds a certificate in every request that another parser accepts.
func FuzzRequestedIDs(f *testing.F) {
	issuer := &x509.Certificate{RawSubjectPublicKeyInfo: []byte("\x30\x0b\x30\x05\x06\x03\x2b\x65\x70\x03\x02\x00\x01")}
	seed, err := xocsp.CreateRequest(&x509.Certificate{SerialNumber: big.NewInt(7)}, issuer, nil)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(seed)
	f.Fuzz(func(t *testing.T, der []byte) {
		ids := requestedIDs(der)
		want, err := xocsp.ParseRequest(der)
		if err == nil && (len(ids) == 0 || ids[0].Serial.Cmp(want.SerialNumber) != 0) {
			t.Errorf("got %v, want the serial number %v", ids, want.SerialNumber)
		}
	})
}

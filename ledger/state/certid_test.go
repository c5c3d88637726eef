package state_test

import (
	"crypto"
	"crypto/x509"
	"encoding/asn1"
	"math/big"
	"testing"

	_ "crypto/sha1"
	_ "crypto/sha512"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
)

// TestLookupByCertID checks that every publication is found by the CertID that an OCSP client computes with SHA-1,
// SHA-256 or SHA-384 (RFC 6960, section 4.1.1). It covers batches, shared serial numbers and restarts. The test
// computes the CertID from what crypto/x509 parses.
func TestLookupByCertID(t *testing.T) {
	const longSerial = 1 << 60
	x := start(t, 1, plenty, nil)
	year := ledgertest.Start.AddDate(1, 0, 0)
	ders := [][]byte{x.c.Device("ACME-1", dns, 0), x.c.Device("ACME-2", dns, 0), x.c.Device("ACME-1", dns, 1),
		withSerialNumber(t, x, "ACME-3", 5, year), withSerialNumber(t, x, "ACME-4", 5, year),
		withSerialNumber(t, x, "ACME-7", longSerial, year), withSerialNumber(t, x, "ACME-8", longSerial, year)}
	var bodies [][]byte
	for _, d := range ders {
		bodies = append(bodies, ledgertest.Publish(d))
	}
	var indexes []uint64
	for _, v := range x.block(x.tx(bodies, "acme-cells/line")).Results[0].Verdicts {
		indexes = append(indexes, v.LogIndex)
	}
	x.reload()
	for device, serial := range map[string]int64{"ACME-5": 5, "ACME-6": longSerial} {
		ders = append(ders, withSerialNumber(t, x, device, serial, year))
		indexes = append(indexes, x.publish(ders[len(ders)-1]))
	}
	for i, der := range ders {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			t.Fatal(err)
		}
		var spki struct {
			Algorithm asn1.RawValue
			Key       asn1.BitString
		}
		if _, err := asn1.Unmarshal(cert.RawSubjectPublicKeyInfo, &spki); err != nil {
			t.Fatal(err)
		}
		for alg, h := range map[uint8]crypto.Hash{1: crypto.SHA1, 2: crypto.SHA256, 3: crypto.SHA384} {
			sum := func(b []byte) []byte { d := h.New(); d.Write(b); return d.Sum(nil) }
			find := func(name, key []byte) (index uint64, found bool, reads int) {
				index, found, err := record.FindCertID(func(kind record.Kind, key []byte) ([]byte, error) {
					reads++
					return x.store.Get(state.Key(kind, key))
				}, alg, sum(name), sum(key), testkit.Must(profile.Parse(der)).Serial)
				if err != nil {
					t.Fatal(err)
				}
				return index, found, reads
			}
			wantReads := 1
			if cert.SerialNumber.Cmp(big.NewInt(longSerial)) == 0 && cert.Subject.SerialNumber != "ACME-7" {
				wantReads = 2 // It has copied a long serial number.
			}
			index, found, reads := find(cert.RawIssuer, spki.Key.Bytes)
			if !found || index != indexes[i] || reads != wantReads {
				t.Errorf("certificate %d by %s: index %d, found %t, %d reads", i, h, index, found, reads)
			}
			if index, found, _ := find(cert.RawSubject[1:], spki.Key.Bytes); found {
				t.Errorf("another issuer's certificate by %s: index %d", h, index)
			}
			if index, found, _ := find(cert.RawIssuer, spki.Key.Bytes[1:]); found {
				t.Errorf("another key's certificate by %s: index %d", h, index)
			}
		}
	}
}

package main

import (
	"bytes"
	"crypto/ecdh"
	"crypto/elliptic"
	"crypto/sha256"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"math/big"
	"time"

	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/cryptobyte/asn1"

	"github.com/quorate-pki/quorate/ca/profile"
)

// A fleet derives the certificate of a device from its number, so that a benchmark need not store any. It changes the
// bytes of one model certificate, which takes an eighth of the time of ca.SelfIssue. Everybody knows the private keys.
type fleet struct{ model *x509.Certificate }

const (
	modelNumber = 99999999
	pointSize   = 65 // an uncompressed P-256 point, which ends the SPKI
)

func newFleet(notBefore time.Time) (*fleet, error) {
	d, err := newDevice(profile.P256, modelNumber, notBefore)
	if err != nil {
		return nil, err
	}
	model, err := x509.ParseCertificate(d.der)
	return &fleet{model}, err
}

func deviceSeed(number int) [32]byte { return sha256.Sum256(fmt.Append(nil, "device ", number)) }

// isRevoked selects one device in a hundred at random.
func isRevoked(number int) bool {
	seed := deviceSeed(number)
	return binary.BigEndian.Uint32(seed[16:])%100 == 0
}

// certificate returns a device's certificate in DER.
func (f *fleet) certificate(number int) []byte {
	seed := deviceSeed(number)
	// As a scalar it is below the group's order, and as a serial it is positive.
	seed[0] = seed[0]&0x7f | 0x40
	key, _ := ecdh.P256().NewPrivateKey(seed[:]) // The scalar is in range.
	old := f.model.RawSubjectPublicKeyInfo
	spki := append(bytes.Clone(old[:len(old)-pointSize]), key.PublicKey().Bytes()...)
	id := sha256.Sum256(spki)
	tbs := bytes.ReplaceAll(f.model.RawTBSCertificate, fmt.Append(nil, modelNumber), fmt.Appendf(nil, "%08d", number))
	tbs = bytes.Replace(tbs, old, spki, 1)
	tbs = bytes.Replace(tbs, f.model.SerialNumber.Bytes(), seed[:16], 1)
	tbs = bytes.ReplaceAll(tbs, f.model.SubjectKeyId, id[:20])

	// With the nonce 1, an ECDSA signature needs no curve arithmetic. It costs as much to verify as any other.
	curve, hash := elliptic.P256().Params(), sha256.Sum256(tbs)
	s := new(big.Int).SetBytes(seed[:])
	s.Mul(s, curve.Gx).Add(s, new(big.Int).SetBytes(hash[:])).Mod(s, curve.N)
	var signature, out cryptobyte.Builder
	signature.AddASN1(asn1.SEQUENCE, func(b *cryptobyte.Builder) {
		b.AddASN1BigInt(curve.Gx)
		b.AddASN1BigInt(s)
	})
	out.AddASN1(asn1.SEQUENCE, func(b *cryptobyte.Builder) {
		b.AddBytes(tbs)
		b.AddBytes([]byte("\x30\x0a\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x02")) // ecdsa-with-SHA256
		b.AddASN1BitString(signature.BytesOrPanic())
	})
	return out.BytesOrPanic()
}

// certificates returns the certificates of the devices number(0) to number(n-1), using all cores.
func (f *fleet) certificates(n int, number func(i int) int) [][]byte {
	ders := make([][]byte, n)
	_, _ = onAllCores(n, func(i int) error { // It cannot fail.
		ders[i] = f.certificate(number(i))
		return nil
	})
	return ders
}

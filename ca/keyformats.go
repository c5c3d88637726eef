package ca

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/mldsa"
	"crypto/sha3"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"

	"github.com/emmansun/gmsm/sm2"

	"github.com/quorate-pki/quorate/ca/profile"
)

// This file encodes the keys that crypto/x509 does not know: SM2, and ML-DSA in OpenSSL's default form.

// pkcs8 is a PrivateKeyInfo (RFC 5208 section 5).
type pkcs8 struct {
	Version   int
	Algorithm asn1.RawValue
	Key       []byte
}

// ecPrivateKey is an ECPrivateKey (RFC 5915 section 3).
type ecPrivateKey struct {
	Version int
	Scalar  []byte
	Curve   asn1.ObjectIdentifier `asn1:"optional,explicit,tag:0"`
}

func sm2Identifier() asn1.RawValue {
	return asn1.RawValue{FullBytes: []byte(profile.SM2.Algorithm().Identifier)}
}

// SPKI returns a public key as a DER SubjectPublicKeyInfo.
func SPKI(pub crypto.PublicKey) ([]byte, error) {
	if !sm2.IsSM2PublicKey(pub) {
		return x509.MarshalPKIXPublicKey(pub)
	}
	key := pub.(*ecdsa.PublicKey)
	point := make([]byte, 65)
	point[0] = 4 // uncompressed
	//lint:ignore SA1019 PublicKey.Bytes supports only the NIST curves.
	x, y := key.X, key.Y
	x.FillBytes(point[1:33])
	y.FillBytes(point[33:])
	return asn1.Marshal([]any{sm2Identifier(), asn1.BitString{Bytes: point, BitLength: 8 * len(point)}})
}

// MarshalKey returns a private key as PKCS#8 in DER. An ML-DSA key has only its seed, as RFC 9881 section 6 recommends.
func MarshalKey(key crypto.Signer) ([]byte, error) {
	private, ok := key.(*sm2.PrivateKey)
	if !ok {
		return x509.MarshalPKCS8PrivateKey(key)
	}
	inner, err := asn1.Marshal(ecPrivateKey{Version: 1, Scalar: private.D.FillBytes(make([]byte, 32))})
	if err != nil {
		return nil, fmt.Errorf("encoding the private key: %w", err)
	}
	return asn1.Marshal(pkcs8{Algorithm: sm2Identifier(), Key: inner})
}

var errOtherKey = errors.New("the key is neither ML-DSA nor SM2")

// parseMLDSAOrSM2 reads an ML-DSA key in PKCS#8, or an SM2 key in PKCS#8 or SEC 1. It returns errOtherKey for other
// input.
func parseMLDSAOrSM2(der []byte) (crypto.Signer, error) {
	var info pkcs8
	var kind profile.KeyKind
	if _, err := asn1.Unmarshal(der, &info); err == nil {
		der = info.Key
		kind = profile.KindOf(info.Algorithm.FullBytes)
	}
	if kind.PostQuantum() {
		return parseMLDSA(kind, der)
	}
	var ec ecPrivateKey
	_, err := asn1.Unmarshal(der, &ec)
	if err != nil || kind != profile.SM2 && ec.Curve.String() != "1.2.156.10197.1.301" {
		return nil, errOtherKey
	}
	return sm2.NewPrivateKey(append(make([]byte, max(0, 32-len(ec.Scalar))), ec.Scalar...))
}

// parseMLDSA reads an ML-DSA-PrivateKey (RFC 9881 section 6) that has the seed. By default, OpenSSL writes the expanded
// key after it.
func parseMLDSA(kind profile.KeyKind, der []byte) (crypto.Signer, error) {
	var both struct{ Seed, Expanded []byte }
	if _, err := asn1.UnmarshalWithParams(der, &both.Seed, "tag:0"); err != nil {
		if _, err := asn1.Unmarshal(der, &both); err != nil {
			return nil, fmt.Errorf("the %s key has no seed; export it with its seed, or generate a new key", kind)
		}
	}
	key, err := mldsa.NewPrivateKey(kind.MLDSA(), both.Seed)
	if err != nil {
		return nil, err
	}
	// Octets 64 to 127 of an expanded key are the hash of its public key (FIPS 204 algorithm 24).
	e := both.Expanded
	if e != nil && (len(e) < 128 || !bytes.Equal(e[64:128], sha3.SumSHAKE256(key.PublicKey().Bytes(), 64))) {
		return nil, fmt.Errorf("the seed and the expanded form of the %s key do not match", kind)
	}
	return key, nil
}

package profile

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

func TestCheckShape(t *testing.T) {
	encoded := func(der []byte, err error) []byte {
		t.Helper()
		testkit.Check(t, err)
		return der
	}
	ec, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	testkit.Check(t, err)
	rsa := rsaKey(t, 2048)
	// The profiles refuse this certificate: it is a CA's, and it has no device serial number and no dates.
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "ca"}, IsCA: true,
		BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCRLSign, SubjectKeyId: []byte{1}}
	cert := encoded(x509.CreateCertificate(rand.Reader, template, template, ec.Public(), ec))
	pkcs8 := encoded(x509.MarshalPKCS8PrivateKey(ec))

	empty, one, bits := tlv(tagSequence), tlv(tagInteger, []byte{1}), tlv(tagBitString, []byte{0, 1})
	version1 := tlv(tagSequence, one, empty, empty, empty, empty, empty)
	pbes2 := tlv(tagSequence, oid("\x2a\x86\x48\x86\xf7\x0d\x01\x05\x0d"), empty)
	pkcs7 := tlv(tagSequence, oid("\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01"),
		tlv(tagConstructed, tlv(tagOctetString, pkcs8)))

	for _, c := range []struct {
		name string
		der  []byte
		want reason.Code // 0 if the shape is right
	}{
		{"certificate", good(t, ed(t), Ed25519Sig).build(t), 0},
		{"certificate that breaks the profiles", cert, 0},
		{"version 1 outline", tlv(tagSequence, version1, empty, bits), 0},
		{"PKCS#8 ECDSA", pkcs8, reason.DERTag},
		{"PKCS#8 Ed25519", encoded(x509.MarshalPKCS8PrivateKey(ed(t))), reason.DERTag},
		{"PKCS#8 RSA", encoded(x509.MarshalPKCS8PrivateKey(rsa)), reason.DERTag},
		{"encrypted PKCS#8", tlv(tagSequence, pbes2, tlv(tagOctetString, pkcs8)), reason.DERTag},
		{"SEC 1", encoded(x509.MarshalECPrivateKey(ec)), reason.DERTag},
		{"PKCS#1", x509.MarshalPKCS1PrivateKey(rsa), reason.DERTag},
		{"PKCS#12", tlv(tagSequence, tlv(tagInteger, []byte{3}), pkcs7), reason.DERTag},
		{"public key", spkiOf(t, ec.Public()), reason.DERTag},
		{"certificate request", encoded(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, ec)),
			reason.DERTag},
		{"CRL", encoded(x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(1)}, template,
			ec)), reason.DERTag},
		{"key before a certificate", slices.Concat(pkcs8, cert), reason.DERTag},
		{"key after a certificate", slices.Concat(cert, pkcs8), reason.DERTrailing},
		{"key after the signature", tlv(tagSequence, version1, empty, bits, pkcs8), reason.DERTrailing},
		{"no signature", tlv(tagSequence, version1, empty), reason.DERTruncated},
		{"truncated", cert[:len(cert)-1], reason.DERTruncated},
		{"empty", nil, reason.DERTruncated},
	} {
		err := CheckShape(c.der)
		if got, _ := reason.CodeOf(err); got != c.want || (err == nil) != (c.want == 0) {
			t.Errorf("%s: got %v, want code %d", c.name, err, c.want)
		}
	}
}

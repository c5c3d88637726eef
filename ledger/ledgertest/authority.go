package ledgertest

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"crypto/x509/pkix"
	"iter"
	"math/big"
	"strings"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// Authority is an organisation's own CA, built with the standard library.
type Authority struct {
	DER  []byte
	key  crypto.Signer
	cert *x509.Certificate
}

// Authority creates a self-signed CA certificate for a named key.
func (c *Consortium) Authority(key string) *Authority {
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: key},
		NotBefore:             Start,
		NotAfter:              Start.AddDate(10, 0, 0),
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
		SubjectKeyId:          []byte(key),
	}
	a := &Authority{key: c.Key(key)}
	a.DER = sign(template, template, a.key.Public(), a.key)
	var err error
	if a.cert, err = x509.ParseCertificate(a.DER); err != nil {
		panic(err)
	}
	return a
}

// Delegate issues a delegated OCSP responder certificate for key.
func (a *Authority) Delegate(key crypto.PublicKey) []byte {
	return sign(&x509.Certificate{
		SerialNumber: big.NewInt(2),
		Subject:      pkix.Name{CommonName: "responder"},
		KeyUsage:     x509.KeyUsageDigitalSignature,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageOCSPSigning},
		NotBefore:    Start,
		NotAfter:     Start.AddDate(0, 0, 7),
	}, a.cert, key, a.key)
}

// Issue issues a device certificate for a named key. The certificate's serial number is number, and the device's is
// serial.
func (c *Consortium) Issue(a *Authority, number int64, serial, dns, key string) []byte {
	return sign(&x509.Certificate{
		SerialNumber: big.NewInt(number),
		Subject:      pkix.Name{SerialNumber: serial},
		DNSNames:     []string{strings.ToLower(serial) + "." + dns},
		KeyUsage:     x509.KeyUsageDigitalSignature,
		NotBefore:    Start,
		NotAfter:     Start.AddDate(1, 0, 0),
	}, a.cert, c.Key(key).Public(), a.key)
}

// Sign issues a certificate from a template.
func (a *Authority) Sign(template *x509.Certificate, key crypto.PublicKey) []byte {
	return sign(template, a.cert, key, a.key)
}

func sign(template, parent *x509.Certificate, key crypto.PublicKey, by crypto.Signer) []byte {
	der, err := x509.CreateCertificate(bytes.NewReader(make([]byte, 64)), template, parent, key, by)
	if err != nil {
		panic(err)
	}
	return der
}

// Register returns the operation body that registers a CA for some of an organisation's namespaces.
func (c *Consortium) Register(a *Authority, key string, owner ledger.OrgID, namespaces ...ledger.OrgID) []byte {
	s := c.Signer(key)
	sig, err := s.SignCOSE(ledger.CAMessage(owner, a.DER))
	if err != nil {
		panic(err)
	}
	return ledger.EncodeBody(ledger.OpCA, ledger.CA{
		Owner:       owner,
		Certificate: a.DER,
		Alg:         s.Alg(),
		Possession:  sig,
		Namespaces:  namespaces,
	})
}

// Registered maps the name of each record to its ID.
func Registered[T any](records iter.Seq2[record.Record, error], name func(*T) string) map[string]ledger.OrgID {
	out := map[string]ledger.OrgID{}
	for rec, err := range records {
		if err != nil {
			panic(err)
		}
		var v T
		if err := ledger.Decode(rec.Value, &v); err != nil {
			panic(err)
		}
		out[name(&v)] = ledger.OrgID(rec.Key)
	}
	return out
}

// PublishBy returns the operation body that publishes a certificate issued by this CA.
func (a *Authority) PublishBy(der []byte) []byte {
	id := ledger.Sum(a.DER)
	return ledger.EncodeBody(ledger.OpPublish, ledger.Publish{Profile: 1, Certificate: der, CA: &id})
}

package mirror

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"math/big"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
)

// An issuer is one of Config.CAs.
type issuer struct {
	cert *x509.Certificate
	hash ledger.Hash
	key  *profile.PublicKey
}

func newIssuers(cas []*x509.Certificate) (out []issuer, err error) {
	for _, cert := range cas {
		key, err := profile.ParseCertifiedKey(cert.RawSubjectPublicKeyInfo)
		if err != nil {
			return nil, fmt.Errorf("reading the key of the CA %q: %w", cert.Subject, err)
		}
		out = append(out, issuer{cert, ledger.Sum(cert.Raw), key})
	}
	return out, nil
}

// identity returns a hash of the CA's name and key, which stay the same when its certificate is renewed.
func (i issuer) identity() ledger.Hash {
	return ledger.Sum(slices.Concat(i.cert.RawSubject, i.cert.RawSubjectPublicKeyInfo))
}

// issued reports whether the CA issued a certificate that was published under the CA certificate with the hash ca. Any
// CA can take this CA's name, so only the signature shows that another CA certificate has the same key.
func (i issuer) issued(cert *profile.Certificate, ca ledger.Hash) bool {
	return ca == i.hash || bytes.Equal(cert.Issuer, i.cert.RawSubject) && cert.IssuedBy(i.key)
}

// serialNumber decodes the content octets of an INTEGER. Some CAs issue negative serial numbers.
func serialNumber(content []byte) *big.Int {
	n := new(big.Int).SetBytes(content)
	if len(content) > 0 && content[0] >= 0x80 {
		n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(8*len(content))))
	}
	return n
}

package operator

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"

	"github.com/quorate-pki/quorate/client/input"
)

// RootCRLName is the file in the state directory that has the root's first CRL.
const RootCRLName = "root.crl"

// EncodeChain returns certificates in PEM.
func EncodeChain(chain ...*x509.Certificate) (out []byte) {
	for _, cert := range chain {
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})...)
	}
	return out
}

// ReadCRL reads a CRL in PEM or DER.
func ReadCRL(path string) (*x509.RevocationList, error) {
	data, err := input.ReadSmall(path, 1<<20)
	if err != nil {
		return nil, err
	}
	if block, _ := pem.Decode(data); block != nil {
		data = block.Bytes
	}
	list, err := x509.ParseRevocationList(data)
	if err != nil {
		return nil, input.Usage(fmt.Errorf("%s is not a CRL: %w", path, err))
	}
	return list, nil
}

// EncodeCRL returns a CRL in PEM.
func EncodeCRL(list *x509.RevocationList) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: list.Raw})
}

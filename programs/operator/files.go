package operator

import (
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable"
)

// The files that Init writes to a service's directory.
const (
	ConfigName    = "service.json"
	AdminName     = "admin.json"
	SecretKeyName = "secret.key"
	RootName      = "root.pem"
	RootCRLName   = "root.crl"
	ChainName     = "chain.pem"
	CAKeyName     = "ca.key"
	CSRName       = "ca.csr"
)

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

// writeJSON writes a file that only its owner can read.
func writeJSON(path string, v any) error {
	data, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(path, append(data, '\n'), 0o600)
}

package input

import (
	"crypto/x509"
	"fmt"

	"github.com/quorate-pki/quorate/ca"
)

// ReadChain reads the certificates in PEM files. Each file must have at least one.
func ReadChain(files ...string) (chain []*x509.Certificate, err error) {
	for _, file := range files {
		data, err := ReadSmall(file, 4<<20)
		if err != nil {
			return nil, err
		}
		blocks, err := ca.PEMBlocks(data)
		if err != nil {
			return nil, Usage(fmt.Errorf("%s: %w", file, err))
		}
		before := len(chain)
		for _, block := range blocks {
			if block.Type != "CERTIFICATE" {
				continue
			}
			c, err := x509.ParseCertificate(block.Bytes)
			if err != nil {
				return nil, Usage(fmt.Errorf("%s: %w", file, err))
			}
			chain = append(chain, c)
		}
		if len(chain) == before {
			return nil, Usage(fmt.Errorf("%s has no certificate in PEM", file))
		}
	}
	return chain, nil
}

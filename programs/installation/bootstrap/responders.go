package bootstrap

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"encoding/pem"
	"errors"
	"os"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ocsp"
)

// ResponderCertificate returns a self-signed OCSP responder certificate in DER that is valid for 7 days.
func ResponderCertificate(key crypto.Signer, member string, now time.Time) ([]byte, error) {
	return ocsp.SelfSignedResponder(key, member+" OCSP responder", now.Add(-time.Hour),
		now.Add(responderLifetime), rand.Reader)
}

// ReadResponders returns the DER certificates of a PEM file. It fails if the file contains anything else.
func ReadResponders(path string) (ders [][]byte, err error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var again []byte
	for rest := data; ; {
		block, more := pem.Decode(rest)
		if block == nil {
			break
		}
		ders = append(ders, block.Bytes)
		rest = more
		again = append(again, ca.EncodeCertificate(block.Bytes)...)
	}
	if len(ders) == 0 || !bytes.Equal(again, data) {
		return nil, errors.New("the file must contain only PEM certificates")
	}
	return ders, nil
}

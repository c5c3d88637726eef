//go:build !cgo || !pkcs11

package keystore

import (
	"crypto"
	"errors"

	"github.com/quorate-pki/quorate/ca/profile"
)

var errNoPKCS11 = errors.New("this build has no PKCS#11 support; build it with CGO_ENABLED=1 go build -tags pkcs11 ./cmd/quorate")

func openPKCS11(string) (crypto.Signer, error) { return nil, errNoPKCS11 }

func createPKCS11(string, profile.KeyKind) error { return errNoPKCS11 }

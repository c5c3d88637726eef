//go:build cgo && pkcs11

package keystore

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"io/fs"

	"go.step.sm/crypto/kms/apiv1"
	"go.step.sm/crypto/kms/pkcs11"

	"github.com/quorate-pki/quorate/ca/profile"
)

func openPKCS11(name string) (crypto.Signer, error) {
	token, err := pkcs11.New(context.Background(), apiv1.Options{URI: name})
	if err != nil {
		return nil, err
	}
	key, err := token.CreateSigner(&apiv1.CreateSignerRequest{SigningKey: name})
	if err != nil {
		return nil, errors.Join(err, token.Close())
	}
	return key, nil
}

func createPKCS11(name string, kind profile.KeyKind) (crypto.Signer, error) {
	req := &apiv1.CreateKeyRequest{Name: name}
	switch kind {
	case profile.P256:
		req.SignatureAlgorithm = apiv1.ECDSAWithSHA256
	case profile.P384:
		req.SignatureAlgorithm = apiv1.ECDSAWithSHA384
	case profile.Ed25519:
		req.SignatureAlgorithm = apiv1.PureEd25519
	case profile.RSA:
		req.SignatureAlgorithm, req.Bits = apiv1.SHA256WithRSA, 3072
	default:
		return nil, fmt.Errorf("unknown key type %s", kind)
	}
	token, err := pkcs11.New(context.Background(), apiv1.Options{URI: name})
	if err != nil {
		return nil, err
	}
	created, err := token.CreateKey(req)
	if _, exists := errors.AsType[apiv1.AlreadyExistsError](err); exists {
		err = fs.ErrExist
	}
	if err != nil {
		return nil, errors.Join(err, token.Close())
	}
	key, err := token.CreateSigner(&created.CreateSignerRequest)
	if err != nil {
		return nil, errors.Join(err, token.Close())
	}
	return key, nil
}

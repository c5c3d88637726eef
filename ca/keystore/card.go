package keystore

import (
	"crypto"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/quorate-pki/quorate/ca/esim"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/reason"
)

// cardTimeout replaces signTimeout for a card. It is longer than the wait for a silent modem, so that a command does
// not exit before it has closed its channel to the card.
const cardTimeout = 2 * time.Minute

// isCard reports whether a name refers to a SIM in a modem or in a reader.
func isCard(name string) bool { return scheme(name) == "at" || scheme(name) == "pcsc" }

// A cardKey is a key in a SIM. It fails with [ErrUnavailable] while the card is out of reach.
type cardKey struct{ crypto.Signer }

// Sign implements crypto.Signer.
func (k cardKey) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	signature, err := k.Signer.Sign(random, digest, opts)
	return signature, cardError(err)
}

func openCard(name string) (crypto.Signer, error) {
	key, err := esim.Open(name)
	if err != nil {
		return nil, tokenError(name, cardError(err))
	}
	return newExternalKey(name, cardKey{key}), nil
}

func createOnCard(name string, kind profile.KeyKind) (crypto.Signer, error) {
	if kind != profile.P256 {
		return nil, tokenError(name, fmt.Errorf("%w: a card keeps only P-256 keys", errors.ErrUnsupported))
	}
	key, generated, err := esim.OpenOrGenerate(name)
	if err != nil {
		return nil, tokenError(name, cardError(err))
	}
	if !generated {
		return nil, tokenError(name, fs.ErrExist)
	}
	return newExternalKey(name, cardKey{key}), nil
}

func cardError(err error) error {
	if code, _ := reason.CodeOf(err); code == reason.CardUnreachable {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return err
}

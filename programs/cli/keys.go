package cli

import (
	"crypto"
	"errors"
	"fmt"
	"os"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/spf13/cobra"
)

// NewKeyFile describes a key to generate, as the files NAME.key and NAME.pub.
type NewKeyFile struct {
	Name   string // the path without .key or .pub
	Kind   profile.KeyKind
	URI    string // if set, NAME.key refers to this existing key, and none is generated
	OrFile bool   // the key goes into the file if a token cannot keep its algorithm
	// Passphrase encrypts a key that goes into the file, unless it is empty. See [PassphraseFor].
	Passphrase []byte
}

// A GeneratedKey is a key that [GenerateKeys] has written.
type GeneratedKey struct {
	Private string `json:"private"` // path of the private key
	Public  string `json:"public"`  // path of the public key
	ID      string `json:"key_id"`  // SHA-256 of the SubjectPublicKeyInfo, in hex
	// External is true if the private key's file only refers to a key in a module or an agent.
	External bool `json:"external"`
}

// GenerateKeys generates keys and creates their directories. If any of the files exists, it generates none. token
// is the value of [TokenFlag].
func GenerateKeys(token string, files ...NewKeyFile) (keys []GeneratedKey, _ error) {
	for _, f := range files {
		if err := durable.RefuseRoot(durable.Dir(f.Name)); err != nil {
			return nil, input.Usage(err)
		}
		for _, path := range []string{f.Name + ".key", f.Name + ".pub"} {
			if _, err := os.Lstat(path); err == nil {
				return nil, input.Usage(fmt.Errorf("%s already exists; no keys were generated", path))
			}
		}
	}
	for _, f := range files {
		if err := durable.MkdirAll(durable.Dir(f.Name), 0o700); err != nil {
			return nil, input.Usage(err)
		}
		key, err := f.create(token)
		if err != nil {
			return nil, input.Usage(err)
		}
		spki, err := ca.SPKI(key.Public())
		if err != nil {
			return nil, err
		}
		if err := input.WriteNamed(f.Name+".pub", input.EncodePublic(spki)); err != nil {
			return nil, err
		}
		keys = append(keys, GeneratedKey{f.Name + ".key", f.Name + ".pub", fmt.Sprintf("%x", ledger.Sum(spki)),
			keystore.Reference(f.Name+".key") != ""})
	}
	return keys, nil
}

// create writes NAME.key.
func (f NewKeyFile) create(token string) (crypto.Signer, error) {
	path := f.Name + ".key"
	if f.URI != "" {
		return keystore.Refer(path, f.URI)
	}
	if token != "" {
		if key, err := keystore.CreateIn(token, path, f.Kind); !errors.Is(err, errors.ErrUnsupported) || !f.OrFile {
			return key, err
		}
	}
	return keystore.CreateEncrypted(path, f.Kind, f.Passphrase)
}

// TokenFlag adds --pkcs11 to a command that generates keys.
func TokenFlag(cmd *cobra.Command, token *string) {
	cmd.Flags().StringVar(token, "pkcs11", "",
		"generate the keys in the token with this PKCS#11 `URI`; the .key files then only refer to them")
}

// NewKey returns a function that generates one key as name.key and name.pub. It uses the PKCS#11 token if there is one
// and it supports the algorithm.
func NewKey(token string) func(name string, kind profile.KeyKind) error {
	return func(name string, kind profile.KeyKind) error {
		_, err := GenerateKeys(token, NewKeyFile{Name: name, Kind: kind, OrFile: true})
		return err
	}
}

package sealedvalue

import (
	"crypto/hpke"
	"crypto/sha256"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"

	"github.com/quorate-pki/quorate/internal/durable"
)

const pemType = "MLKEM768-X25519 PRIVATE KEY"

// A Keyring is the path of a directory with an organisation's private encryption keys, one file for each. It must keep
// the replaced keys, because they open the older values. A running program finds a key as soon as its file exists.
type Keyring string

func (k Keyring) file(id Digest) string {
	return filepath.Join(string(k), fmt.Sprintf("%x.key", id[:]))
}

// generate stores a new key durably, and returns its public key.
func (k Keyring) generate() (public []byte, _ error) {
	key, err := hpke.MLKEM768X25519().GenerateKey()
	if err != nil {
		return nil, err
	}
	seed, err := key.Bytes()
	if err != nil {
		return nil, err
	}
	if err := durable.MkdirAll(string(k), 0o700); err != nil {
		return nil, err
	}
	public = key.PublicKey().Bytes()
	if err := durable.Create(k.file(sha256.Sum256(public)), pem.EncodeToMemory(&pem.Block{Type: pemType, Bytes: seed}),
		0o600); err != nil {
		return nil, err
	}
	return public, durable.SyncDir(filepath.Dir(filepath.Clean(string(k))))
}

// Key returns the private key with this id. The error wraps fs.ErrNotExist if the directory does not have it.
func (k Keyring) Key(id Digest) (hpke.PrivateKey, error) {
	data, err := os.ReadFile(k.file(id))
	if err != nil {
		return nil, err
	}
	if block, _ := pem.Decode(data); block != nil && block.Type == pemType {
		key, err := hpke.MLKEM768X25519().NewPrivateKey(block.Bytes)
		if err == nil && sha256.Sum256(key.PublicKey().Bytes()) == id {
			return key, nil
		}
	}
	return nil, fmt.Errorf("%s is damaged; restore it from a backup", k.file(id))
}

package member

import (
	"bytes"
	"crypto"
	"crypto/ed25519"
	"fmt"
	"path/filepath"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

// nodeKeys holds the six private keys that a node uses. The node never has the member's governance key.
type nodeKeys struct {
	Log, Cosigning, Block crypto.Signer // Ed25519
	tls, Responder        crypto.Signer
	mldsa                 crypto.Signer
	dir                   *keyDirectory // also has the keys of rotations; nil for a replica
}

// nodePurposes lists the purposes of the keys in nodeKeys.
var nodePurposes = []uint64{
	ledger.KeyLog, ledger.KeyCosigning, ledger.KeyBlock, ledger.KeyTLS, ledger.KeyResponder, ledger.KeyMLDSA,
}

// ReadKeys reads a node's keys from dir, with any next keys for a rotation. The log determines which of them are
// active.
func ReadKeys(dir string) (*nodeKeys, error) {
	k := nodeKeys{dir: &keyDirectory{path: dir, opened: map[string]crypto.Signer{}}}
	for _, purpose := range nodePurposes {
		now, _ := bootstrap.KeyFiles(dir, purpose)
		if err := k.read(now, purpose); err != nil {
			return nil, err
		}
	}
	return &k, k.dir.openNext()
}

func (k *nodeKeys) read(path string, purpose uint64) error {
	key, err := keystore.Open(path)
	if err != nil {
		return err
	}
	if k.dir != nil {
		k.dir.opened[path] = key
	}
	switch purpose { // All other purposes require Ed25519.
	case ledger.KeyTLS:
		k.tls = key
		return nil
	case ledger.KeyResponder:
		k.Responder = key
		return nil
	case ledger.KeyMLDSA:
		k.mldsa = key
		return nil
	}
	if _, ok := key.Public().(ed25519.PublicKey); !ok {
		return fmt.Errorf("%s is not an Ed25519 key", filepath.Base(path))
	}
	switch purpose {
	case ledger.KeyLog:
		k.Log = key
	case ledger.KeyCosigning:
		k.Cosigning = key
	case ledger.KeyBlock:
		k.Block = key
	}
	return nil
}

// find returns the key with a SubjectPublicKeyInfo, or nil.
func (k *nodeKeys) find(spki []byte) crypto.Signer {
	for _, key := range append(k.dir.keys(), k.Responder) {
		if bytes.Equal(spkiOf(key), spki) {
			return key
		}
	}
	return nil
}

// spkiOf returns the SubjectPublicKeyInfo of a key from a key file.
func spkiOf(key crypto.Signer) []byte {
	spki, _ := ca.SPKI(key.Public()) // The key store opens only algorithms that it can encode.
	return spki
}

// keyIn returns the key that a member's entry in a member set names for a purpose.
func (k *nodeKeys) keyIn(m *ledger.Member, purpose uint64) (crypto.Signer, error) {
	if key := k.find(m.Keys[purpose]); key != nil {
		return key, nil
	}
	return nil, fmt.Errorf("%w: %s of %s", node.ErrKeys, bootstrap.MemberKeys[purpose], m.Name)
}

// check returns an error, and the name of the key's file, if one of the keys in a member's entry cannot sign. A replica
// has no entry.
func (k *nodeKeys) check(row *ledger.Member) (file string, err error) {
	if row == nil {
		return bootstrap.MemberKeys[ledger.KeyResponder], keystore.Check(k.Responder)
	}
	for _, purpose := range nodePurposes {
		if err := keystore.Check(k.find(row.Keys[purpose])); err != nil {
			return bootstrap.MemberKeys[purpose], err
		}
	}
	return "", nil
}

// withResponderKey returns a copy of cfg whose responder key matches the member's entry in a member set.
func (cfg MemberConfig) withResponderKey(row *ledger.Member) (MemberConfig, error) {
	if cfg.replica != nil {
		return cfg, nil
	}
	key, err := cfg.Keys.keyIn(row, ledger.KeyResponder)
	if err != nil {
		return cfg, input.Usage(fmt.Errorf("keys: %w", err))
	}
	keys := *cfg.Keys
	keys.Responder = key
	cfg.Keys = &keys
	return cfg, nil
}

// absenceSigner returns the signer of statements that a certificate is not published. It uses the member's responder
// key.
func absenceSigner(cfg MemberConfig, row *ledger.Member) (api.AbsenceSigner, error) {
	cfg, err := cfg.withResponderKey(row)
	if err != nil {
		return api.AbsenceSigner{}, err
	}
	key, err := ledger.NewSigner(cfg.Keys.Responder, row.Keys[ledger.KeyResponder])
	if err != nil {
		return api.AbsenceSigner{}, fmt.Errorf("the responder key: %w", err)
	}
	return api.AbsenceSigner{Member: row.Number, Key: key}, nil
}

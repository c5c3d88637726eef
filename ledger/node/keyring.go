package node

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/cosign"
	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// ErrKeys means that the node lacks a private key that the active member set assigns to this member.
var ErrKeys = errors.New("this node lacks a key that the member set requires")

// A keyring picks this member's Ed25519 keys for a member set. It is safe for concurrent use.
type keyring struct {
	cfg    *Config
	roster *roster
	found  sync.Map // the results of find, by key id

	patience context.Context // ends when the loop must stop waiting for a key
}

// withMore returns the given keys and the Ed25519 keys of Config.MoreKeys. They wait for a module that is away.
func (ring *keyring) withMore(keys ...crypto.Signer) (out []crypto.Signer) {
	for _, k := range append(keys, ring.cfg.moreKeys()...) {
		if k == nil {
			continue
		}
		if _, ok := k.Public().(ed25519.PublicKey); ok {
			out = append(out, ring.withRetries(k))
		}
	}
	return out
}

// find returns this member's Ed25519 key with an id, or nil.
func (ring *keyring) find(id ledger.Hash) crypto.Signer {
	if k, ok := ring.found.Load(id); ok {
		return k.(crypto.Signer)
	}
	for _, k := range ring.withMore(ring.cfg.LogKey, ring.cfg.CosigningKey, ring.cfg.BlockKey) {
		if cosign.KeyID(k) == id {
			ring.found.Store(id, k)
			return k
		}
	}
	return nil
}

// keyIn returns this member's private key for a purpose in the set m. It returns nil if the member is not in m or the
// node lacks the key.
func (ring *keyring) keyIn(m *ledger.MemberSet, purpose uint64) crypto.Signer {
	row := m.ByName(ring.cfg.Member)
	if row == nil {
		return nil
	}
	return ring.find(ledger.Sum(row.Keys[purpose]))
}

// haveKeys returns ErrKeys if the node lacks a key that the newest verified member set assigns to this member. A node
// that is not yet a member needs no keys.
func (ring *keyring) haveKeys() error { return ring.haveKeysIn(ring.roster.sets.Load().newest) }

// haveKeysIn is like haveKeys for the set m.
func (ring *keyring) haveKeysIn(m *ledger.MemberSet) error {
	if m.ByName(ring.cfg.Member) == nil {
		return nil
	}
	for purpose, name := range map[uint64]string{
		ledger.KeyLog:       "log",
		ledger.KeyCosigning: "cosigning",
		ledger.KeyBlock:     "block",
	} {
		if ring.keyIn(m, purpose) == nil {
			return fmt.Errorf("%w: the %s key of %s in member set %d", ErrKeys, name, ring.cfg.Member, m.Number)
		}
	}
	return nil
}

// note formats a checkpoint as a signed note with the given cosignatures and this member's log signature. If its log
// key changes with this state, it signs with both keys.
func (ring *keyring) note(cp tlog.Checkpoint, cosigners []tlog.Signature, st *state.State) ([]byte, error) {
	electors, after, err := final.SetsOf(st)
	if err != nil {
		return nil, err
	}
	var sigs []tlog.Signature
	var last ed25519.PublicKey
	for _, m := range []*ledger.MemberSet{electors, after} {
		key := ring.keyIn(m, ledger.KeyLog)
		if key == nil || last.Equal(key.Public()) {
			continue
		}
		sig, err := cp.Sign(cp.Origin, key)
		if err != nil {
			return nil, fmt.Errorf("signing a checkpoint: %w", err)
		}
		sigs = append(sigs, sig)
		last = key.Public().(ed25519.PublicKey)
	}
	switch {
	case last == nil && electors.ByName(ring.cfg.Member) == nil && after.ByName(ring.cfg.Member) == nil:
		// The remaining members publish later heights.
		return nil, fmt.Errorf("%w by member set %d", ErrRemoved, electors.Number)
	case last == nil:
		return nil, fmt.Errorf("this node lacks its log key for member set %d", after.Number)
	}
	return tlog.FormatNote(cp, append(sigs, cosigners...)), nil
}

// retryKeyAfter is the pause before the node asks a key again.
const retryKeyAfter = 250 * time.Millisecond

// A retryingKey is an Ed25519 key outside the process. It asks the key until it gets a valid signature or the node
// closes.
//
// The loop waits meanwhile, as it does for a disk that hangs. Readers keep their views, revocations are still accepted
// as pending, and a leader gives way. Running on would gain nothing, because the node can neither vote nor publish a
// checkpoint without its keys.
type retryingKey struct {
	crypto.Signer
	log      *slog.Logger
	patience context.Context
}

// withRetries returns a key that fails only when the node closes.
func (ring *keyring) withRetries(key crypto.Signer) crypto.Signer {
	if _, inMemory := key.(ed25519.PrivateKey); inMemory {
		return key
	}
	return retryingKey{key, ring.cfg.Log, ring.patience}
}

// Sign implements crypto.Signer.
func (k retryingKey) Sign(random io.Reader, message []byte, opts crypto.SignerOpts) ([]byte, error) {
	for first := true; ; first = false {
		sig, err := k.signOnce(random, message, opts)
		if err == nil {
			if !first {
				k.log.Warn("the key signs again, and this member resumes")
			}
			return sig, nil
		}
		if first {
			k.log.Error("a key does not sign, and this member waits for it", "err", err)
		}
		if !sleep(k.patience, retryKeyAfter, nil) {
			return nil, err
		}
	}
}

// signOnce asks the key for a signature, and verifies it.
func (k retryingKey) signOnce(random io.Reader, message []byte, opts crypto.SignerOpts) ([]byte, error) {
	sig, err := k.Signer.Sign(random, message, opts)
	if err != nil {
		return nil, err
	}
	if !ed25519.Verify(k.Public().(ed25519.PublicKey), message, sig) {
		return nil, errors.New("the key made an invalid signature")
	}
	return sig, nil
}

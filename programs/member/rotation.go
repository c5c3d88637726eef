package member

import (
	"bytes"
	"context"
	"crypto"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

// This file rotates a node's keys while it runs. A command adds new keys to the key directory, the node finds them when
// a member set names them, and it later moves them over the old ones. Only the log decides which keys are deleted, so
// neither a repeated command nor a rejected proposal can cost a member its keys.

// rotationInterval is how often a node looks for new keys, and for old ones that it can delete.
const rotationInterval = time.Second

// UnopenedName is the name of a file beside new keys. The running node deletes it once it has opened them.
const UnopenedName = "unopened"

// AddNextKeys generates six new keys for the node with the key directory dir, and returns their SubjectPublicKeyInfos
// by purpose. It replaces no key. generate must write name.key, which succeeds the file old, and name.pub.
//
// Unless wait is 0, the running node must open the keys within that time. After an error, the new files are gone.
func AddNextKeys(
	ctx context.Context, dir string, wait time.Duration, generate func(name, old string, purpose uint64) error,
) (_ map[uint64][]byte, err error) {
	// The node sees the keys only once all are whole. A file that it cannot open would stop every later rotation.
	const prefix, suffix = ".", ".tmp"
	next, err := os.MkdirTemp(dir, prefix+bootstrap.NextKeysPattern+suffix)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.RemoveAll(next))
		}
	}()
	public := map[uint64][]byte{}
	for _, purpose := range nodePurposes {
		file := bootstrap.MemberKeys[purpose]
		old := filepath.Join(dir, file)
		path := filepath.Join(next, file)
		if err := generate(strings.TrimSuffix(path, ".key"), old, purpose); err != nil {
			return nil, err
		}
		if public[purpose], err = input.ReadPublic(publicFile(path)); err != nil {
			return nil, err
		}
	}
	whole := filepath.Join(dir, strings.TrimSuffix(strings.TrimPrefix(filepath.Base(next), prefix), suffix))
	if err := os.Rename(next, whole); err != nil {
		return nil, err
	}
	next = whole
	for _, purpose := range nodePurposes {
		file := bootstrap.MemberKeys[purpose]
		if err := fillIn(filepath.Join(dir, file), filepath.Join(next, file)); err != nil {
			return nil, err
		}
	}
	if wait > 0 {
		if err := awaitOpened(ctx, next, wait); err != nil {
			return nil, err
		}
	}
	if err := durable.SyncDir(dir); err != nil {
		return nil, err
	}
	return public, nil
}

// awaitOpened waits until the node has opened the new keys in the directory next. Only the node can tell, because it
// may run as another user, with other libraries, or from another folder.
func awaitOpened(ctx context.Context, next string, wait time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	file := filepath.Join(next, UnopenedName)
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		return err
	}
	for daemon.Sleep(ctx, rotationInterval/20) {
		_, err := os.Lstat(file)
		if errors.Is(err, os.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return fmt.Errorf("the node has not opened the new keys in %s within %s, and the ledger would stop without them; start the node, or search its log for \"new keys\"", filepath.Dir(next), wait)
}

// fillIn copies a new key file to the place of an old one that is lost, because a node needs all six to start.
func fillIn(old, next string) error {
	if _, err := os.Lstat(old); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	data, err := os.ReadFile(next)
	if err != nil {
		return err
	}
	return durable.WriteFile(old, data, 0o600)
}

// A keyDirectory has the keys that a node has opened. It is safe for concurrent use.
type keyDirectory struct {
	path string

	mu     sync.Mutex
	opened map[string]crypto.Signer // by path
}

// openNext opens the new keys that have appeared since the last call. One that fails does not stop the others.
func (d *keyDirectory) openNext() (failures error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, purpose := range nodePurposes {
		_, next := bootstrap.KeyFiles(d.path, purpose)
		for _, path := range next {
			if d.opened[path] != nil {
				continue
			}
			key, err := keystore.Open(path)
			if err != nil {
				failures = errors.Join(failures, err)
				continue
			}
			d.opened[path] = key
		}
	}
	return failures
}

// confirmNext is like openNext, and also tells the commands that wait in awaitOpened.
func (d *keyDirectory) confirmNext() error {
	// A command writes its file after its keys, so the files must be listed first.
	waiting, _ := fs.Glob(os.DirFS(d.path), bootstrap.NextKeysPattern+"/"+UnopenedName) // The pattern is valid.
	if err := d.openNext(); err != nil {
		return err
	}
	for _, name := range waiting {
		if err := os.Remove(filepath.Join(d.path, name)); err != nil {
			return err
		}
	}
	return nil
}

// keys returns all keys that are in the directory now. A nil directory has none.
func (d *keyDirectory) keys() []crypto.Signer {
	if d == nil {
		return nil
	}
	_ = d.openNext() // finishRotations logs the error.
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Collect(maps.Values(d.opened))
}

// nextTLSKeys returns the new TLS keys that wait in the directory. A nil directory has none.
func (d *keyDirectory) nextTLSKeys() (keys []crypto.Signer) {
	if d == nil {
		return nil
	}
	_ = d.openNext() // finishRotations logs the error.
	d.mu.Lock()
	defer d.mu.Unlock()
	_, next := bootstrap.KeyFiles(d.path, ledger.KeyTLS)
	for _, path := range next {
		if key := d.opened[path]; key != nil {
			keys = append(keys, key)
		}
	}
	return keys
}

// behind reports whether one of the directory's own six files has another key than a member's entry.
func (d *keyDirectory) behind(row *ledger.Member) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.ContainsFunc(nodePurposes, func(purpose uint64) bool {
		key := d.opened[filepath.Join(d.path, bootstrap.MemberKeys[purpose])]
		return !bytes.Equal(spkiOf(key), row.Keys[purpose])
	})
}

// retire deletes the keys for a purpose that are in past, and moves the current key into the place of the first. It
// returns the URIs of the deleted keys that are in a module or an agent, where they still exist.
func (d *keyDirectory) retire(purpose uint64, current []byte, past *ledger.MemberHistory) (uris []string, _ error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	isOld := func(path string) bool {
		key := d.opened[path]
		return key != nil && !bytes.Equal(spkiOf(key), current) && past.Has(ledger.Sum(spkiOf(key)))
	}
	first, next := bootstrap.KeyFiles(d.path, purpose)
	for _, path := range next {
		var uri string
		switch key := d.opened[path]; {
		case isOld(path):
			uri = keystore.Reference(path)
			if err := os.Remove(path); err != nil {
				return uris, err
			}
		case key != nil && bytes.Equal(spkiOf(key), current) && isOld(first):
			_ = os.Rename(publicFile(path), publicFile(first)) // The node does not read these files.
			uri = keystore.Reference(first)
			if err := os.Rename(path, first); err != nil {
				return uris, err
			}
			d.opened[first] = key
		default:
			continue
		}
		delete(d.opened, path)
		_ = os.Remove(publicFile(path))
		_ = os.Remove(filepath.Dir(path)) // This succeeds after the directory's last key.
		if uri != "" {
			uris = append(uris, keystore.Redact(uri))
		}
	}
	return uris, nil
}

func publicFile(key string) string { return strings.TrimSuffix(key, ".key") + ".pub" }

// finishRotations deletes the member's old keys whenever the node no longer needs them, until ctx ends. It also opens
// new keys as soon as they appear, so that the log shows a fault in one before the members vote.
func (m *Member) finishRotations(ctx context.Context) {
	dir := m.cfg.Keys.dir
	daemon.Every(ctx, m.cfg.Log, "take over the new keys", rotationInterval, func(ctx context.Context) error {
		if err := dir.confirmNext(); err != nil {
			return err
		}
		set, err := setNow(ctx, m.Node)
		if err != nil {
			return err
		}
		row := set.ByName(m.Name)
		// The old responder key must stay until the responder certificate is for the new one.
		if row == nil || !dir.behind(row) ||
			!bytes.Equal(m.status.progress.Load().row.Keys[ledger.KeyResponder], row.Keys[ledger.KeyResponder]) {
			return nil
		}
		past, err := m.signing.SettledSets(ctx, set.Number)
		if err != nil {
			return err
		}
		if past == nil {
			return nil
		}
		for _, purpose := range nodePurposes {
			uris, err := dir.retire(purpose, row.Keys[purpose], past)
			for _, uri := range uris { // These keys were retired, even if a later one has failed.
				m.cfg.Log.Warn("an old key is no longer needed; delete it from its module or agent", "key", uri)
			}
			if err != nil {
				return fmt.Errorf("replacing %s: %w", bootstrap.MemberKeys[purpose], err)
			}
		}
		return nil
	})
}

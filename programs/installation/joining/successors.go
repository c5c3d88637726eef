package joining

import (
	"crypto"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/disk"
)

// This file keeps the line keys that uniting generates. They are all in the directory of the offline keys, so a run
// from a restored backup finds those that an earlier run has registered.

const (
	successorPrefix = "line-after-"
	// temporaryKey publishes the lots that no successor can. It stands for the line key with the id zero.
	temporaryKey = installation.OfflineDir + "/" + successorPrefix + "none.key"
)

// successorFile returns the path under which a line key's successor is generated.
func (u *uniter) successorFile(old ledger.Hash) string {
	if old == (ledger.Hash{}) {
		return u.path(temporaryKey)
	}
	return u.path(fmt.Sprintf("%s/%s%x.key", installation.OfflineDir, successorPrefix, old[:8]))
}

// publicFile returns the path of the public key that goes with a key file.
func publicFile(key string) string { return strings.TrimSuffix(key, ".key") + ".pub" }

// generateSuccessors generates the keys before the point of no return, so that a missing passphrase, token or disk
// shows in time.
func (u *uniter) generateSuccessors(o *origin) error {
	ids := o.inventory.LineKeys
	if len(ids) == 0 && o.org.Roles&ledger.RoleVendor != 0 {
		ids = []ledger.Hash{{}} // The temporary key will publish all lots.
	}
	for _, id := range ids {
		if _, _, err := u.successor(id); err != nil {
			return err
		}
	}
	return nil
}

// successor implements uniting.Config.Successor.
func (u *uniter) successor(old ledger.Hash) (ledger.Signer, []byte, error) {
	if key, ok := u.successors[old]; ok {
		return key.Signer, key.SPKI, nil
	}
	file, err := u.locate(u.successorFile(old))
	if err != nil {
		return nil, nil, err
	}
	var private crypto.Signer
	if file == "" {
		private, err = u.generate(u.successorFile(old))
	} else {
		private, err = keystore.Open(file)
	}
	if err != nil {
		return nil, nil, err
	}
	signer, spki, err := input.SignerOf(private)
	if err != nil {
		return nil, nil, err
	}
	u.successors[old] = Key{signer, spki}
	return signer, spki, nil
}

// locate returns the present path of the successor that was generated as file, or "" if the folder does not have it.
// installLineKey renames one successor, but leaves its public key under the first name too.
func (u *uniter) locate(file string) (string, error) {
	present, err := disk.Exists(file)
	if err != nil {
		return "", err
	}
	if present {
		return file, nil
	}
	line := u.path(installation.LineKey)
	successorID, err := keyIDOf(file)
	if err != nil {
		return "", err
	}
	lineID, err := keyIDOf(line)
	if err != nil {
		return "", err
	}
	if successorID == (ledger.Hash{}) || successorID != lineID {
		return "", nil
	}
	return line, nil
}

// keyIDOf returns the id of the public key beside a key file, or zero if there is none. It needs no passphrase.
func keyIDOf(file string) (ledger.Hash, error) {
	present, err := disk.Exists(publicFile(file))
	if err != nil {
		return ledger.Hash{}, err
	}
	if !present {
		return ledger.Hash{}, nil
	}
	spki, err := input.ReadPublic(publicFile(file))
	if err != nil {
		return ledger.Hash{}, err
	}
	return ledger.Sum(spki), nil
}

// generate generates a key. Its file gets its name only when both it and the public key are complete.
func (u *uniter) generate(file string) (crypto.Signer, error) {
	if err := disk.CheckTarget(filepath.Dir(file)); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return nil, err
	}
	draft := file + ".tmp"
	if err := remove(draft); err != nil {
		return nil, err
	}
	key, err := u.createKey(draft)
	if err != nil {
		return nil, err
	}
	spki, err := ca.SPKI(key.Public())
	if err != nil {
		return nil, err
	}
	if err := durable.WriteFile(publicFile(file), input.EncodePublic(spki), 0o644); err != nil {
		return nil, err
	}
	if err := disk.Rename(draft, file); err != nil {
		return nil, err
	}
	return key, nil
}

func (u *uniter) createKey(file string) (crypto.Signer, error) {
	if u.Token != "" {
		return keystore.CreateIn(u.Token, file, profile.P256)
	}
	passphrase, err := u.Passphrase()
	if err != nil {
		return nil, err
	}
	return keystore.CreateEncrypted(file, profile.P256, passphrase)
}

// findSuccessors returns the files of the successors that the folder has.
func (u *uniter) findSuccessors() ([]string, error) {
	dir := u.path(installation.OfflineDir)
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // An operator needs none of its offline keys in the folder.
		return nil, err
	}
	var files []string
	for _, e := range entries {
		name, isPublic := strings.CutSuffix(e.Name(), ".pub")
		if !isPublic || !strings.HasPrefix(name, successorPrefix) {
			continue
		}
		file, err := u.locate(filepath.Join(dir, name+".key"))
		if err != nil {
			return nil, err
		}
		if file != "" {
			files = append(files, file)
		}
	}
	return files, nil
}

// successorIDs returns the ids of the successors that the folder has.
func (u *uniter) successorIDs() ([]ledger.Hash, error) {
	files, err := u.findSuccessors()
	if err != nil {
		return nil, err
	}
	ids := make([]ledger.Hash, len(files))
	for i, file := range files {
		if ids[i], err = keyIDOf(file); err != nil {
			return nil, err
		}
	}
	return ids, nil
}

// installLineKey gives the name of the folder's own line key to its successor, so that the owner's commands still work.
// It copies the key before it deletes the first name, so that locate finds it at every moment.
func (u *uniter) installLineKey() error {
	line := u.path(installation.LineKey)
	lineID, err := keyIDOf(line)
	if err != nil {
		return err
	}
	files, err := u.findSuccessors()
	if err != nil {
		return err
	}
	for _, file := range files {
		id, err := keyIDOf(file)
		if err != nil {
			return err
		}
		succeedsLine := lineID != (ledger.Hash{}) && file == u.successorFile(lineID)
		halfInstalled := id == lineID && file != line
		if !succeedsLine && !halfInstalled {
			continue
		}
		if err := u.copyKey(file, line); err != nil {
			return err
		}
		if err := disk.Copy(publicFile(file), publicFile(line)); err != nil {
			return err
		}
		return remove(file)
	}
	return nil
}

// copyKey replaces a key file. It encrypts a plain key if there is a passphrase, because the owner may have encrypted
// the other keys since an earlier run generated this one.
func (u *uniter) copyKey(from, to string) error {
	encrypted, err := keystore.IsEncrypted(from)
	if err != nil {
		return err
	}
	if encrypted || keystore.Reference(from) != "" {
		return disk.Copy(from, to)
	}
	passphrase, err := u.Passphrase()
	if err != nil {
		return err
	}
	key, err := keystore.Open(from)
	if err != nil {
		return err
	}
	draft := to + ".tmp"
	if err := remove(draft); err != nil {
		return err
	}
	if err := keystore.Write(draft, key, passphrase); err != nil {
		return err
	}
	return disk.Rename(draft, to)
}

func (u *uniter) deleteTemporaryKey() error {
	if err := remove(u.path(temporaryKey)); err != nil {
		return err
	}
	return remove(u.path(publicFile(temporaryKey)))
}

package installation

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

// stagingName is the directory within a folder in which the folder is built. It is not beside the folder, because the
// folder may be a mount point, or the only directory that its user may write.
const stagingName = ".staging"

// A Staging is a folder that is being built. Write its files below Dir, and then call Commit. Defer a call of Discard.
type Staging struct {
	// Dir stands for the folder until Commit. It has the empty directories OfflineDir and NodeKeysDir.
	Dir string

	target  string
	created bool      // Stage made the target
	lock    io.Closer // nil after Commit or Discard
	moved   []string  // the paths in the target that an unfinished Commit has made
}

// Stage begins to build a folder at dir, which must be empty or absent. It removes what a killed process has staged
// there. Its errors are usage errors.
func Stage(dir string) (_ *Staging, err error) {
	s := &Staging{target: filepath.Clean(dir), Dir: filepath.Join(dir, stagingName, "new")}
	if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, input.Usage(err)
	} else if s.created = err == nil; !s.created {
		if err := checkEmpty(dir); err != nil {
			return nil, input.Usage(err)
		}
	}
	if err := os.MkdirAll(filepath.Dir(s.Dir), 0o700); err != nil {
		if s.created {
			err = errors.Join(err, os.Remove(dir))
		}
		return nil, input.Usage(err)
	}
	if s.lock, err = vfs.Default.Lock(filepath.Join(dir, stagingName, "lock")); err != nil {
		return nil, input.Usage(fmt.Errorf("another command is creating %s; wait until it ends: %w", dir, err))
	}
	// Another command may have committed between the first check and the lock.
	err = errors.Join(checkEmpty(dir), os.RemoveAll(s.Dir),
		os.MkdirAll(in(s.Dir, OfflineDir), 0o700), os.MkdirAll(in(s.Dir, NodeKeysDir), 0o700))
	if err != nil {
		return nil, input.Usage(errors.Join(err, s.Discard()))
	}
	return s, nil
}

// checkEmpty checks that a directory has nothing but what a new file system or an earlier Stage has put there.
func checkEmpty(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == ConfigName }) {
		return fmt.Errorf("%s exists already; run quorate serve with it, or choose another directory",
			in(dir, ConfigName))
	}
	for _, e := range entries {
		if e.Name() != stagingName && e.Name() != "lost+found" {
			return fmt.Errorf("%s is not empty, because it has %s; choose a new or empty directory", dir, e.Name())
		}
	}
	return nil
}

// Protect encrypts the key files in OfflineDir with a passphrase. It does nothing if the passphrase is empty. It passes
// over a file that only refers to a key in a module.
func (s *Staging) Protect(passphrase []byte) error {
	entries, err := os.ReadDir(in(s.Dir, OfflineDir))
	for _, e := range entries {
		path := filepath.Join(s.Dir, OfflineDir, e.Name())
		if len(passphrase) > 0 && filepath.Ext(path) == ".key" && keystore.Reference(path) == "" {
			err = errors.Join(err, keystore.Encrypt(path, passphrase))
		}
	}
	return err
}

// Commit writes the configuration, and moves everything into the folder. The configuration moves last, so a folder that
// has one is complete. No process may have a file below Dir open. f is nil for a folder without a daemon.
func (s *Staging) Commit(f *File) error {
	entries, err := os.ReadDir(s.Dir)
	if err != nil {
		return err
	}
	var names []string
	for _, e := range entries {
		if e.Name() != ConfigName {
			names = append(names, e.Name())
		}
	}
	if f != nil {
		names, err = append(names, ConfigName), f.Write(in(s.Dir, ConfigName))
	}
	if err := errors.Join(err, bootstrap.SyncDirs(s.Dir)); err != nil {
		return err
	}
	for _, name := range names {
		if err := s.move(name); err != nil {
			return err
		}
	}
	if s.created {
		if err := durable.SyncDir(filepath.Dir(s.target)); err != nil {
			return err
		}
	}
	s.created, s.moved = false, nil
	return s.Discard()
}

func (s *Staging) move(name string) error {
	if err := os.Rename(in(s.Dir, name), in(s.target, name)); err != nil {
		return err
	}
	s.moved = append(s.moved, in(s.target, name))
	return durable.SyncDir(s.target)
}

// Discard leaves the folder as Stage found it. After a successful Commit it does nothing.
func (s *Staging) Discard() (err error) {
	if s.lock == nil {
		return nil
	}
	for _, path := range slices.Backward(s.moved) {
		err = errors.Join(err, os.RemoveAll(path))
	}
	err = errors.Join(err, os.RemoveAll(s.Dir), s.lock.Close(), os.RemoveAll(filepath.Dir(s.Dir)))
	if s.lock = nil; s.created {
		err = errors.Join(err, os.Remove(s.target))
	}
	return err
}

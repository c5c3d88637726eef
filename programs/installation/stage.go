package installation

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/installation/disk"
)

const (
	// stagingName is the directory within a folder in which the folder is built. It is not beside the folder, because
	// the folder may be a mount point, or the only directory that its user may write.
	stagingName = ".staging"
	stagedDir   = stagingName + "/new"
	// movesFile lists the paths that Commit moves into the folder, in their order and one on each line.
	movesFile = stagingName + "/moves"
)

// mountPoints returns the directories of a folder that may each be on a disk of their own, with parents first.
func mountPoints() []string { return []string{OfflineDir, StateDir, NodeDir} }

// A Staging is a folder that is being built. Write its files below Dir, and then call Commit. Defer a call of Discard.
type Staging struct {
	// Dir stands for the folder until Commit. It has the empty directories OfflineDir and NodeKeysDir. If the folder
	// already has OfflineDir, StateDir or NodeDir, then Dir has a link into it, so that each file is on the right disk
	// from the start. Do not rename a file from one of those into another.
	Dir string

	target     string
	passphrase []byte
	created    bool      // Stage made the target
	lock       io.Closer // nil after Commit or Discard
}

// Stage begins to build a folder at dir, which must be absent, or have only empty mount points. It removes what a
// killed process has staged there. If passphrase is not empty, Commit encrypts the keys in OfflineDir with it. The
// errors of Stage are usage errors.
func Stage(dir string, passphrase []byte) (_ *Staging, err error) {
	s := &Staging{target: filepath.Clean(dir), Dir: in(dir, stagedDir), passphrase: passphrase}
	moves, err := unfinishedMoves(dir)
	if err != nil {
		return nil, input.Usage(err)
	}
	if err := checkEmpty(dir, moves); err != nil {
		return nil, input.Usage(err)
	}
	err = os.Mkdir(dir, 0o755)
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, input.Usage(err)
	}
	s.created = err == nil
	if err := os.MkdirAll(in(dir, stagingName), 0o700); err != nil {
		if s.created {
			err = errors.Join(err, os.Remove(dir))
		}
		return nil, input.Usage(err)
	}
	if s.lock, err = vfs.Default.Lock(filepath.Join(dir, stagingName, "lock")); err != nil {
		return nil, input.Usage(fmt.Errorf("another command is creating %s; wait until it ends: %w", dir, err))
	}
	if err := s.prepare(); err != nil {
		discardErr := s.Discard()
		return nil, input.Usage(errors.Join(err, discardErr))
	}
	return s, nil
}

// prepare creates s.Dir. The caller holds the lock.
func (s *Staging) prepare() error {
	if err := s.clear(); err != nil {
		return err
	}
	// Another command may have committed between the first check and the lock.
	if err := checkEmpty(s.target, nil); err != nil {
		return err
	}
	if err := os.Mkdir(s.Dir, 0o700); err != nil {
		return err
	}
	for _, name := range mountPoints() {
		if name == OfflineDir && len(s.passphrase) > 0 {
			continue // The keys are plain at first, and even a deleted file can be read from a lost stick.
		}
		inside, err := filepath.Abs(in(s.target, name+"/"+stagingName))
		if err != nil {
			return err
		}
		err = os.Mkdir(inside, 0o700)
		if errors.Is(err, fs.ErrNotExist) {
			continue // The folder lacks this directory, so Commit moves all of it there.
		}
		if err != nil {
			return err
		}
		if err := os.Symlink(inside, in(s.Dir, name)); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(in(s.Dir, OfflineDir), 0o700); err != nil {
		return err
	}
	return os.MkdirAll(in(s.Dir, NodeKeysDir), 0o700)
}

// checkEmpty checks that a folder has nothing but empty mount points, and what an earlier Stage has put there. moves is
// the result of unfinishedMoves.
func checkEmpty(dir string, moves []string) error {
	for _, parent := range append([]string{"."}, mountPoints()...) {
		if slices.Contains(moves, parent) || slices.Contains(moves, path.Dir(parent)) {
			continue
		}
		names, err := disk.Children(in(dir, parent))
		if err != nil {
			return err
		}
		if parent == "." && slices.Contains(names, ConfigName) {
			return fmt.Errorf("%s exists already; run quorate serve with it, or choose another directory",
				in(dir, ConfigName))
		}
		for _, name := range names {
			found := path.Join(parent, name)
			if name != stagingName && !slices.Contains(mountPoints(), found) && !slices.Contains(moves, found) {
				return fmt.Errorf("%s is not empty, because it has %s; choose a new or empty directory", dir, found)
			}
		}
	}
	return nil
}

// HalfCreated reports whether a command was killed while it moved a new folder's files into place. Such a folder counts
// as empty, because nobody has used its keys yet.
func HalfCreated(dir string) (bool, error) {
	moves, err := unfinishedMoves(dir)
	return len(moves) > 0, err
}

// unfinishedMoves returns the paths in a folder's movesFile. It returns none once the last of them has left the staging
// directory, because the folder is then complete and may be in use.
func unfinishedMoves(dir string) ([]string, error) {
	list, err := os.ReadFile(in(dir, movesFile))
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	moves := strings.Split(string(list), "\n")
	for _, name := range moves {
		if !filepath.IsLocal(name) {
			return nil, fmt.Errorf("%s is damaged; choose a new or empty directory", in(dir, movesFile))
		}
	}
	waiting, err := disk.Exists(in(dir, stagedDir+"/"+moves[len(moves)-1]))
	if err != nil {
		return nil, err
	}
	if !waiting {
		return nil, nil
	}
	return moves, nil
}

// protect encrypts the key files in OfflineDir, and only then takes them to the folder's disk for them, if it has one.
// It passes over a file that only refers to a key in a module.
func (s *Staging) protect() error {
	staged := in(s.Dir, OfflineDir)
	names, err := disk.Children(staged)
	if err != nil {
		return err
	}
	for _, name := range names {
		file := filepath.Join(staged, name)
		if filepath.Ext(file) != ".key" || keystore.Reference(file) != "" {
			continue
		}
		if err := keystore.Encrypt(file, s.passphrase); err != nil {
			return err
		}
	}
	exists, err := disk.Exists(in(s.target, OfflineDir))
	if err != nil {
		return err
	}
	if !exists {
		return nil
	}
	inside, err := filepath.Abs(in(s.target, OfflineDir+"/"+stagingName))
	if err != nil {
		return err
	}
	if err := os.Mkdir(inside, 0o700); err != nil {
		return err
	}
	for _, name := range names {
		if err := disk.Copy(filepath.Join(staged, name), filepath.Join(inside, name)); err != nil {
			return err
		}
	}
	if err := os.RemoveAll(staged); err != nil {
		return err
	}
	return os.Symlink(inside, staged)
}

// Commit writes the configuration, and moves everything into the folder. The configuration moves last, so a folder that
// has one is complete. No process may have a file below Dir open. f is nil for a folder without a daemon.
func (s *Staging) Commit(f *File) error {
	if len(s.passphrase) > 0 {
		if err := s.protect(); err != nil {
			return err
		}
	}
	moves, err := s.listMoves(".")
	if err != nil {
		return err
	}
	if f != nil {
		if err := f.Write(in(s.Dir, ConfigName)); err != nil {
			return err
		}
		moves = append(moves, ConfigName)
	}
	if err := durable.WriteFile(in(s.target, movesFile), []byte(strings.Join(moves, "\n")), 0o600); err != nil {
		return err
	}
	for _, name := range mountPoints() {
		// Everybody can read a new file system. This fails where its mount options or its owner decide the mode.
		_ = os.Chmod(in(s.target, name), 0o700)
	}
	if s.created {
		if err := durable.SyncDir(filepath.Dir(s.target)); err != nil {
			return err
		}
	}
	for _, name := range moves {
		if err := bootstrap.SyncDirs(in(s.Dir, name)); err != nil {
			return err
		}
		if err := disk.Rename(in(s.Dir, name), in(s.target, name)); err != nil {
			return err
		}
	}
	s.created = false
	return s.Discard()
}

// listMoves returns the staged paths in a directory, apart from the configuration. In place of the link to a mount
// point, it lists what is in there.
func (s *Staging) listMoves(dir string) (moves []string, _ error) {
	entries, err := os.ReadDir(in(s.Dir, dir))
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		name := path.Join(dir, e.Name())
		if e.Type() == fs.ModeSymlink {
			inside, err := s.listMoves(name)
			if err != nil {
				return nil, err
			}
			moves = append(moves, inside...)
		} else if name != ConfigName {
			moves = append(moves, name)
		}
	}
	return moves, nil
}

// clear removes all that is staged, and what an unfinished Commit has moved. It can be repeated after a crash.
func (s *Staging) clear() error {
	paths, err := unfinishedMoves(s.target)
	if err != nil {
		return err
	}
	paths = append(paths, movesFile, stagedDir)
	for _, name := range mountPoints() {
		paths = append(paths, name+"/"+stagingName)
	}
	for _, name := range paths {
		if err := os.RemoveAll(in(s.target, name)); err != nil {
			return err
		}
	}
	return nil
}

// Discard leaves the folder as Stage found it. After a successful Commit it does nothing.
func (s *Staging) Discard() error {
	if s.lock == nil {
		return nil
	}
	lock := s.lock
	s.lock = nil
	if err := s.clear(); err != nil {
		return errors.Join(err, lock.Close())
	}
	if err := lock.Close(); err != nil {
		return err
	}
	if err := os.RemoveAll(in(s.target, stagingName)); err != nil {
		return err
	}
	if s.created {
		return os.Remove(s.target)
	}
	return nil
}

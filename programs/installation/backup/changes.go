package backup

import (
	"archive/zip"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/programs/installation/disk"
	"github.com/quorate-pki/quorate/programs/installation/recovery"
)

// changes makes changes to a folder that can be undone. It deletes nothing that was there before.
type changes struct {
	undos []func() error
	aside []string // the new names of what was replaced
}

// undo undoes all changes, newest first.
func (c *changes) undo() (err error) {
	for _, undo := range slices.Backward(c.undos) {
		err = errors.Join(err, undo())
	}
	c.undos = nil
	return err
}

// keep makes the changes so far final.
func (c *changes) keep() { c.undos = nil }

// mkdir creates a directory and its missing parents.
func (c *changes) mkdir(dir string, mode fs.FileMode) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := disk.CheckTarget(dir); err != nil {
		return err
	}
	if err := c.mkdir(filepath.Dir(dir), mode); err != nil {
		return err
	}
	if err := os.Mkdir(dir, mode); err != nil {
		return err
	}
	c.undos = append(c.undos, func() error { return os.Remove(dir) })
	return durable.SyncDir(filepath.Dir(dir))
}

// rename gives a file or directory a name that is not in use.
func (c *changes) rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	c.undos = append(c.undos, func() error { return os.Rename(to, from) })
	return durable.SyncDir(filepath.Dir(to))
}

// setAside renames a path if it exists, and lists the new name.
func (c *changes) setAside(path string) error {
	if !exists(path) {
		return nil
	}
	c.aside = append(c.aside, recovery.AsideName(path, "restore"))
	return c.rename(path, c.aside[len(c.aside)-1])
}

// create writes a file that does not exist.
func (c *changes) create(path string, mode fs.FileMode, content io.Reader) error {
	if err := c.mkdir(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	if err := removeLeftovers(path); err != nil {
		return err
	}
	c.undos = append(c.undos, func() error { return os.RemoveAll(path) })
	return durable.Write(path, mode, func(w io.Writer) error {
		_, err := io.Copy(w, content)
		return err
	})
}

// extract writes an entry to a path that is not in use. Other users can at most read the file, and nobody can run it.
func (c *changes) extract(f *zip.File, path string) error {
	return read(f, func(r io.Reader) error { return c.create(path, f.Mode()&0o644|0o600, r) })
}

// exists also returns true for a path that cannot be examined, so that nobody takes it for lost.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// removeLeftovers deletes the temporary files that a killed command has left beside a path, including SQLite's. They
// may have keys or subscribers' data, and they take the space that the next attempt needs.
func removeLeftovers(path string) error {
	dir := filepath.Dir(path)
	names, err := disk.Children(dir)
	if errors.Is(err, fs.ErrPermission) {
		return nil // A directory for backups may allow only writing.
	}
	if err != nil {
		return err
	}
	temporary := regexp.MustCompile(`^\.[A-Z2-7]{26,}\.tmp`) // The random part is from rand.Text.
	for _, name := range names {
		rest, found := strings.CutPrefix(name, filepath.Base(path))
		if !found || !temporary.MatchString(rest) {
			continue
		}
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return nil
}

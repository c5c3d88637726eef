// Package durable writes files atomically, so that a crash leaves either the old content or the new. Package durablefs
// does the same on the file system of a node, which tests can crash at any step.
package durable

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"runtime"
)

// WriteFile atomically replaces the named file with data. When it returns nil, the new content is durable. The file
// gets the permissions perm, before the umask, also if it existed.
func WriteFile(name string, data []byte, perm fs.FileMode) error {
	return Write(name, perm, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

// Write is like WriteFile, but fill streams the content. If fill fails, the old content remains. Concurrent calls for
// the same name are safe, and the last one to finish wins. A crash may leave a file whose name ends in ".tmp".
func Write(name string, perm fs.FileMode, fill func(io.Writer) error) error {
	if err := RefuseRoot(Dir(name)); err != nil {
		return err
	}
	tmp := name + "." + rand.Text() + ".tmp"
	f, err := os.OpenFile(tmp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, perm)
	if err != nil {
		return fmt.Errorf("replacing %s: %w", name, err)
	}
	if err := fillAndClose(f, fill); err != nil {
		return fmt.Errorf("replacing %s: %w", name, errors.Join(err, os.Remove(tmp)))
	}
	if err := os.Rename(tmp, name); err != nil {
		return fmt.Errorf("replacing %s: %w", name, errors.Join(err, os.Remove(tmp)))
	}
	return SyncDir(Dir(name))
}

// fillAndClose writes and syncs a file. It closes the file after a failure too.
func fillAndClose(f *os.File, fill func(io.Writer) error) error {
	if err := fill(f); err != nil {
		return errors.Join(err, f.Close())
	}
	if err := f.Sync(); err != nil {
		return errors.Join(err, f.Close())
	}
	return f.Close()
}

// WriteFileUnsynced is like WriteFile, but does not wait for the disk. Other processes see the whole file or none, but
// a power cut may lose it. It suits many small files that can be written again.
func WriteFileUnsynced(name string, data []byte, perm fs.FileMode) error {
	if err := RefuseRoot(Dir(name)); err != nil {
		return err
	}
	tmp := name + "." + rand.Text() + ".tmp"
	f, err := os.OpenFile(tmp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, perm)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	err = errors.Join(err, f.Close())
	if err != nil {
		_ = os.Remove(tmp) // A full disk may have left a partial file.
		return err
	}
	if err := os.Rename(tmp, name); err != nil {
		_ = os.Remove(tmp) // The first error is the one to report.
		return err
	}
	return nil
}

// Create writes and syncs a new file. If the file exists, the error wraps fs.ErrExist. A crash may leave the file
// incomplete, but a failure does not.
func Create(name string, data []byte, perm fs.FileMode) error {
	if err := RefuseRoot(Dir(name)); err != nil {
		return err
	}
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, perm)
	if err != nil {
		return err
	}
	err = fillAndClose(f, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
	if err != nil {
		return errors.Join(err, os.Remove(name))
	}
	return SyncDir(Dir(name))
}

// SyncDir makes a directory's entries durable.
func SyncDir(dir string) error {
	if runtime.GOOS == "windows" { // Windows refuses to sync a directory that is open for reading.
		return nil
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	err = d.Sync()
	return errors.Join(err, d.Close())
}

// Package durablefs writes files atomically, so that a crash leaves either the old content or the new. All I/O goes
// through Pebble's vfs.FS, which lets tests simulate a crash at any step.
package durablefs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// category labels writes in Pebble's disk statistics.
const category = vfs.WriteCategoryUnspecified

// Replace atomically replaces the named file with data. It writes and syncs a temporary file, renames it and syncs the
// directory. When it returns nil, the new content is durable. An earlier crash may leave a temporary file, which the
// next Replace overwrites.
func Replace(fsys vfs.FS, name string, data []byte) error {
	dir := path.Dir(name)
	tmp := name + ".tmp"
	if err := writeSynced(fsys, tmp, bytes.Clone(data)); err != nil {
		return fmt.Errorf("replacing %s: %w", name, err)
	}
	// A crash here leaves the old file and a complete temporary one.
	if err := fsys.Rename(tmp, name); err != nil {
		return fmt.Errorf("replacing %s: %w", name, err)
	}
	// A crash here leaves either the old or the new file, complete.
	if err := SyncDir(fsys, dir); err != nil {
		return fmt.Errorf("replacing %s: %w", name, err)
	}
	return nil
}

// File is a file's name and content.
type File struct {
	Name  string
	Data  []byte
	Given bool // the caller does not use Data afterwards, so it need not be copied
}

// ReplaceAll is like Replace for several files, but syncs each directory only once. The files are not replaced as a
// unit: after a crash, any of them may still have its old content.
func ReplaceAll(fsys vfs.FS, files []File) error {
	var dirs []string
	for _, f := range files {
		tmp := f.Name + ".tmp"
		if !f.Given {
			f.Data = bytes.Clone(f.Data)
		}
		if err := writeSynced(fsys, tmp, f.Data); err != nil {
			return fmt.Errorf("replacing %s: %w", f.Name, err)
		}
		if err := fsys.Rename(tmp, f.Name); err != nil {
			return fmt.Errorf("replacing %s: %w", f.Name, err)
		}
		if dir := path.Dir(f.Name); !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	for _, dir := range dirs {
		if err := SyncDir(fsys, dir); err != nil {
			return fmt.Errorf("replacing files in %s: %w", dir, err)
		}
	}
	return nil
}

// writeSynced writes and syncs a new file. It may modify data, as vfs.File.Write does.
func writeSynced(fsys vfs.FS, name string, data []byte) error {
	f, err := fsys.Create(name, category)
	if err != nil {
		return err
	}
	if _, err := f.Write(data); err != nil {
		return errors.Join(err, f.Close(), fsys.Remove(name))
	}
	err = f.Sync()
	return errors.Join(err, f.Close())
}

// SyncDir makes a directory's entries durable.
func SyncDir(fsys vfs.FS, dir string) error {
	d, err := fsys.OpenDir(dir)
	if err != nil {
		return err
	}
	err = d.Sync()
	return errors.Join(err, d.Close())
}

// MkdirAll creates a directory and its parents, and syncs each parent up to root.
func MkdirAll(fsys vfs.FS, root, dir string) error {
	if err := fsys.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("creating %s: %w", dir, err)
	}
	for d := dir; d != root && d != "." && d != "/"; {
		d = path.Dir(d)
		if err := SyncDir(fsys, d); err != nil {
			return fmt.Errorf("creating %s: %w", dir, err)
		}
	}
	return nil
}

// ErrTooLarge means that a file exceeds the limit given to Read.
var ErrTooLarge = errors.New("file is too large")

// Read returns a file's content. The error wraps ErrTooLarge if the file has more than limit bytes, and fs.ErrNotExist
// if it is missing.
func Read(fsys vfs.FS, name string, limit int64) ([]byte, error) {
	f, err := fsys.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err != nil {
		return nil, fmt.Errorf("reading %s: %w", name, err)
	}
	if int64(len(data)) > limit {
		return nil, fmt.Errorf("reading %s: %w", name, ErrTooLarge)
	}
	return data, nil
}

// Exists reports whether the named file exists.
func Exists(fsys vfs.FS, name string) (bool, error) {
	_, err := fsys.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// OpenAppend opens an existing file for appending.
func OpenAppend(fsys vfs.FS, name string) (vfs.File, error) {
	f, err := fsys.OpenReadWrite(name, category)
	if err != nil {
		return nil, fmt.Errorf("opening %s: %w", name, err)
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &appendFile{File: f, end: info.Size()}, nil
}

// appendFile implements Write with WriteAt, because a vfs file that is opened read-write starts at offset zero.
type appendFile struct {
	vfs.File
	end int64
}

func (a *appendFile) Write(p []byte) (int, error) {
	n, err := a.File.WriteAt(p, a.end)
	a.end += int64(n)
	return n, err
}

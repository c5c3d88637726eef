package disk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/quorate-pki/quorate/internal/durable"
)

// Copy copies a file or a directory with its permissions, also to another disk. The copy is durable, and gets its name
// only when it is complete. It replaces a file of that name, but not a directory. Copy follows links in the source. A
// crash may leave to+".tmp", which the next call removes.
func Copy(from, to string) error { return copyAtomically(from, to, copyFile) }

// Link is like [Copy], but makes hard links where the file system allows that, which takes neither time nor space. Use
// it only for files that nobody changes under their old names any more.
func Link(from, to string) error {
	return copyAtomically(from, to, func(from, to string, perm fs.FileMode) error {
		if os.Link(from, to) == nil {
			return nil
		}
		return copyFile(from, to, perm)
	})
}

// A fileCopier copies one regular file to a new name.
type fileCopier func(from, to string, perm fs.FileMode) error

func copyAtomically(from, to string, copyFile fileCopier) error {
	tmp := to + ".tmp"
	if err := os.RemoveAll(tmp); err != nil {
		return err
	}
	if err := copyTree(from, tmp, copyFile); err != nil {
		return errors.Join(err, os.RemoveAll(tmp))
	}
	if err := Rename(tmp, to); err != nil {
		return errors.Join(err, os.RemoveAll(tmp))
	}
	return nil
}

func copyTree(from, to string, copyFile fileCopier) error {
	info, err := os.Stat(from)
	if err != nil {
		return err
	}
	if info.Mode().IsRegular() {
		return copyFile(from, to, info.Mode().Perm())
	}
	if !info.IsDir() {
		return fmt.Errorf("%s is neither a file nor a directory; move it away", from)
	}
	names, err := Children(from)
	if err != nil {
		return err
	}
	if err := os.Mkdir(to, info.Mode().Perm()|0o700); err != nil {
		return err
	}
	for _, name := range names {
		if err := copyTree(filepath.Join(from, name), filepath.Join(to, name), copyFile); err != nil {
			return err
		}
	}
	return durable.SyncDir(to)
}

func copyFile(from, to string, perm fs.FileMode) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, perm)
	if err != nil {
		return err
	}
	defer target.Close()
	if _, err := io.Copy(target, source); err != nil {
		return err
	}
	return target.Sync()
}

// Rename renames a file or a directory durably. Both names must be on one mount.
func Rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(to))
}

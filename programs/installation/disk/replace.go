package disk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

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

// Clear durably deletes all that is in a directory, except LostAndFound and the names in keep. The directory itself
// stays, and may be absent.
func Clear(dir string, keep ...string) error {
	names, err := Children(dir)
	if err != nil || len(names) == 0 {
		return err
	}
	for _, name := range names {
		if slices.Contains(keep, name) {
			continue
		}
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return durable.SyncDir(dir)
}

// Replace keeps the new content in a subdirectory, whose name records how far it has come.
const (
	copied    = ".replace-copied"     // The new content is complete, and its siblings are old.
	oldIsGone = ".replace-old-erased" // The siblings are new.
)

// Replace replaces all that is in dir with a copy of all that is in source. It creates dir if that is absent, and never
// renames it. It deletes nothing until the copy is complete, so a full disk leaves dir as it was.
//
// After a crash, dir may have only a part of the old content or of the new, but never parts of both. Another call
// finishes the work. So keep source, and let nothing use dir, until you have recorded that Replace has succeeded.
func Replace(dir, source string) error {
	names, err := Children(dir)
	if err != nil {
		return err
	}
	if !slices.Contains(names, copied) && !slices.Contains(names, oldIsGone) {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
		if err := durable.SyncDir(filepath.Dir(dir)); err != nil {
			return err
		}
		if err := Copy(source, filepath.Join(dir, copied)); err != nil {
			return err
		}
	}
	staged := filepath.Join(dir, oldIsGone)
	if !slices.Contains(names, oldIsGone) {
		if err := Clear(dir, copied); err != nil {
			return err
		}
		if err := Rename(filepath.Join(dir, copied), staged); err != nil {
			return err
		}
	}
	rest, err := Children(staged)
	if err != nil {
		return err
	}
	for _, name := range rest {
		if err := Rename(filepath.Join(staged, name), filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	if err := os.Remove(staged); err != nil {
		return err
	}
	return durable.SyncDir(dir)
}

package durablefs

import (
	"errors"
	"io/fs"
	"path"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// CheckReadable returns an error that wraps fs.ErrPermission if this process may not read the named file, or anything
// below the named directory. It ignores all other errors, so name need not exist. Call it before code that tolerates
// missing or damaged files, which would take a forbidden file for one of those.
//
// It passes over entries with one of the names in skip, and over two more. Closing a LOCK file would release this
// process's lock on it, and lost+found always belongs to root.
func CheckReadable(fsys vfs.FS, name string, skip ...string) error {
	entries, err := entriesOf(fsys, name)
	if errors.Is(err, fs.ErrPermission) {
		return err
	}
	for _, entry := range entries {
		if entry == "LOCK" || entry == "lost+found" || slices.Contains(skip, entry) {
			continue
		}
		if err := CheckReadable(fsys, path.Join(name, entry), skip...); err != nil {
			return err
		}
	}
	return nil
}

// entriesOf lists a directory, or opens and closes a regular file.
func entriesOf(fsys vfs.FS, name string) ([]string, error) {
	info, err := fsys.Stat(name)
	switch {
	case err != nil:
		return nil, err
	case info.IsDir():
		return fsys.List(name)
	case !info.Mode().IsRegular():
		return nil, nil // Opening a pipe could block.
	}
	f, err := fsys.Open(name)
	if err != nil {
		return nil, err
	}
	return nil, f.Close()
}

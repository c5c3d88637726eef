package input

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/durable"
)

// SparesKeys refuses the name of a private key for a file to write.
func SparesKeys(path string) error {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil // a pipe would have to be waited for
	}
	if there, err := ReadSmall(path, 64<<10); err == nil && bytes.Contains(there, []byte("PRIVATE KEY-----")) {
		return Usage(fmt.Errorf("%s is a private key: it is not written over", path))
	}
	return nil
}

// WriteNamed writes a public file that the user named: that it cannot is a mistake of the command line's, and so is the
// name of a private key.
func WriteNamed(path string, data []byte) error {
	if err := SparesKeys(path); err != nil {
		return err
	}
	if err := WriteThrough(path, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	}); err != nil {
		return Usage(err)
	}
	return nil
}

// WriteThrough replaces a file that others may read by what fill writes, or leaves it as it is. It keeps its mode and
// owner, and a link to it stays one. A device or a pipe is written to.
func WriteThrough(path string, fill func(io.Writer) error) error {
	info, err := os.Stat(path)
	switch {
	case err != nil || info.IsDir(): // it is not there, or replacing says why not
		return durable.Write(vfs.Default, path, fill)
	case !info.Mode().IsRegular():
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		return errors.Join(fill(f), f.Close())
	}
	if path, err = filepath.EvalSymlinks(path); err != nil {
		return err
	}
	if err := durable.Write(vfs.Default, path, fill); err != nil {
		return err
	}
	owner, group := giveTo(path, info)
	if !owner {
		return nil // it is as a new one, which those who read the old one may mostly read
	}
	mode := info.Mode().Perm()
	if !group { // another one has it, which may do with it what all may
		mode = mode&^0o070 | mode&0o007<<3
	}
	return os.Chmod(path, mode)
}

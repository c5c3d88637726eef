package input

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/internal/durable"
)

// CheckNotPrivateKey returns an error if path is a private key file, so that a command does not overwrite it.
func CheckNotPrivateKey(path string) error {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil // Reading a pipe could block.
	}
	there, err := ReadSmall(path, 64<<10)
	if err == nil && bytes.Contains(there, []byte("PRIVATE KEY-----")) || keystore.Reference(path) != "" {
		return Usage(fmt.Errorf("%s is a private key and will not be overwritten; choose another file", path))
	}
	return nil
}

// WriteNamed writes a public file that the user named. It never overwrites a private key. All errors are usage errors.
func WriteNamed(path string, data []byte) error {
	if err := CheckNotPrivateKey(path); err != nil {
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

// WriteThrough atomically replaces a public file with the output of fill. It keeps the file's mode and owner where it
// can, and follows a symbolic link. It writes directly to a device or a pipe. [durable.RefuseRoot] applies.
func WriteThrough(path string, fill func(io.Writer) error) error {
	if err := durable.RefuseRoot(path); err != nil {
		return err
	}
	info, err := os.Lstat(path)
	isLink := err == nil && info.Mode()&os.ModeSymlink != 0
	if isLink {
		info, err = os.Stat(path)
	}
	switch {
	case err != nil || info.IsDir(): // The file is new, or Write will report the problem.
		return durable.Write(path, 0o666, fill)
	case !info.Mode().IsRegular():
		return writeDevice(path, info, fill)
	}
	if isLink {
		if path, err = filepath.EvalSymlinks(path); err != nil {
			return err
		}
	}
	return durable.Write(path, 0o666, func(w io.Writer) error {
		if err := fill(w); err != nil {
			return err
		}
		return inherit(w.(*os.File), info)
	})
}

// writeDevice writes to the device or the pipe that info describes.
func writeDevice(path string, info os.FileInfo, fill func(io.Writer) error) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	opened, err := f.Stat()
	if err != nil {
		return err
	}
	if opened.Mode().Type() != info.Mode().Type() {
		return fmt.Errorf("another program has just replaced %s; choose another file", path)
	}
	return fill(f)
}

// inherit gives a new file the owner and the mode of the one that it replaces. It does not use the file's path, at
// which the directory's owner could have put a link by now.
func inherit(f *os.File, info os.FileInfo) error {
	owner, group := giveTo(f, info)
	if !owner {
		return nil // Keep the default mode, so that the previous owner can usually still read the file.
	}
	mode := info.Mode().Perm()
	if !group { // The file has a different group now, which gets only the rights that everyone has.
		mode = mode&^0o070 | mode&0o007<<3
	}
	return f.Chmod(mode)
}

// WriteEach calls [WriteNamed] for each path that is not empty.
func WriteEach(files map[string][]byte) error {
	for path, data := range files {
		if path == "" {
			continue
		}
		if err := WriteNamed(path, data); err != nil {
			return err
		}
	}
	return nil
}

// RemoveEmpty removes a file if it is empty. A command that is killed or finds the disk full can leave such a file,
// which must not make the next run refuse the name.
func RemoveEmpty(path string) error {
	if err := durable.RefuseRoot(path); err != nil {
		return err
	}
	info, err := os.Lstat(path)
	if err != nil || !info.Mode().IsRegular() || info.Size() > 0 {
		return nil // Creating the file reports any obstacle.
	}
	return os.Remove(path)
}

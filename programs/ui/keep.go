package ui

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/quorate-pki/quorate/client/input"
)

// keepUploads copies the uploads of the fields that have Keep into a directory.
func (j *job) keepUploads(dir string) error {
	for _, f := range j.form.Fields {
		if names := f.entered(j.values); f.Keep != "" && len(names) > 0 {
			if err := copyOnce(filepath.Join(j.dir, fileName(names[0])), dir, f.Keep); err != nil {
				return fmt.Errorf("keeping %s: %w", names[0], err)
			}
		}
	}
	return nil
}

// copyOnce copies a file into a directory, unless it is there already. It never replaces a file, and follows no
// link.
func copyOnce(upload, dir, extension string) error {
	want, err := digestOf(upload)
	stem := filepath.Join(dir, strings.TrimSuffix(filepath.Base(upload), extension))
	for n, path := 2, stem+extension; err == nil; n, path = n+1, fmt.Sprintf("%s-%d%s", stem, n, extension) {
		if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
			continue
		}
		var got string
		if got, err = digestOf(path); errors.Is(err, fs.ErrNotExist) {
			return input.WriteThrough(path, func(w io.Writer) error { return copyFile(w, upload) })
		}
		if got == want {
			break
		}
	}
	return err
}

func digestOf(path string) (string, error) {
	digest := sha256.New()
	err := copyFile(digest, path)
	return string(digest.Sum(nil)), err
}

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
	if err != nil {
		return err
	}
	stem := filepath.Join(dir, strings.TrimSuffix(filepath.Base(upload), extension))
	for n := 1; ; n++ {
		path := stem + extension
		if n > 1 {
			path = fmt.Sprintf("%s-%d%s", stem, n, extension)
		}
		if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
			continue
		}
		got, err := digestOf(path)
		if errors.Is(err, fs.ErrNotExist) {
			return input.WriteThrough(path, func(w io.Writer) error { return copyFile(w, upload) })
		}
		if err != nil {
			return err
		}
		if got == want {
			return nil
		}
	}
}

func digestOf(path string) (string, error) {
	digest := sha256.New()
	if err := copyFile(digest, path); err != nil {
		return "", err
	}
	return string(digest.Sum(nil)), nil
}

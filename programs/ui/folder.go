package ui

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
)

// Dir returns the absolute path of the directory for files that must outlast the pages. An action lists such a file in
// its Files. Dir refuses a directory that another user can write, who could replace a file at any moment.
func (r *Request) Dir() (string, error) { return ownDirectory(r.s.cfg.Dir) }

func ownDirectory(dir string) (string, error) {
	dir, err := cli.OwnDirectory(dir)
	if err != nil {
		return "", reason.New(reason.NotAuthorised,
			"%v; keep batches in a folder that only you can write, and name it with quorate ui --dir DIR", err)
	}
	return dir, nil
}

// Open opens a regular file for reading. It refuses a symbolic link, which may have come with a line's archive and
// lead to a key.
func Open(path string) (*os.File, error) {
	if err := checkRegular(path); err != nil {
		return nil, err
	}
	return os.Open(path)
}

func checkRegular(path string) error {
	info, err := os.Lstat(path)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return reason.New(reason.NotAuthorised,
			"%s is a link or another special file, and the pages use only regular files; remove it", path)
	}
	return nil
}

// checkFiles returns an error unless the action's command can safely use its files. dir gets the uploads that it keeps.
func (a *Action) checkFiles(dir string) error {
	if slices.ContainsFunc(a.Fields, func(f Field) bool { return f.Keep != "" }) {
		if _, err := ownDirectory(dir); err != nil {
			return err
		}
	}
	for _, path := range a.Files {
		if _, err := ownDirectory(filepath.Dir(path)); err != nil {
			return err
		}
		if err := checkRegular(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

package backup

import (
	"archive/zip"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"

	"github.com/quorate-pki/quorate/ca/keystore"
)

// A key's URI names a library to load, or a socket to connect to. A backup may be forged, so a restore uses no such
// key, and writes no library that the daemon could load later.

// isProgram reports whether a file begins like a library or a program in the format ELF, Mach-O or PE.
func isProgram(r io.ReaderAt) bool {
	at := func(offset int64) []byte {
		word := make([]byte, 4)
		_, _ = r.ReadAt(word, offset) // The zeros match nothing.
		return word
	}
	switch magic := string(at(0)); magic {
	case "\x7fELF", "\xce\xfa\xed\xfe", "\xcf\xfa\xed\xfe", "\xca\xfe\xba\xbe", "\xca\xfe\xba\xbf":
		return true
	default:
		return magic[:2] == "MZ" && string(at(int64(binary.LittleEndian.Uint32(at(0x3c))))) == "PE\x00\x00"
	}
}

// hasProgram is like isProgram for a path. It returns false if the file cannot be opened.
func hasProgram(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	return isProgram(f)
}

// checkNoPrograms refuses an archive that has a library among its uncompressed entries, or is one itself.
func checkNoPrograms(r io.ReaderAt, size int64, entries []*zip.File) error {
	if isProgram(r) {
		return errors.New("it is a program or a library")
	}
	for _, f := range entries {
		offset, err := f.DataOffset()
		if err != nil {
			return err
		}
		if isProgram(io.NewSectionReader(r, offset, min(size, int64(f.UncompressedSize64)))) {
			return fmt.Errorf("%q is a program or a library", f.Name)
		}
	}
	return nil
}

// URIOf returns the URI that a key's name is, or that its file holds, without the PIN. It returns "" for a plain file.
func URIOf(name string) string {
	if !keystore.IsURI(name) {
		name = keystore.Reference(name)
	}
	return regexp.MustCompile(`pin-value=[^;&?]*`).ReplaceAllString(name, "pin-value=...") // A module may follow it.
}

// checkFiles checks that the daemon can start with the restored files. If they name a module or an agent, it only
// lists those.
func (r *restore) checkFiles(ctx context.Context) error {
	current, err := readFolder(r.Config)
	if err != nil {
		return err
	}
	names, _ := current.named(ctx) // A new database has no issuers yet, and the check below opens none of them.
	for _, name := range names {
		if uri := URIOf(name); uri != "" && !slices.Contains(r.result.Modules, uri) {
			r.result.Modules = append(r.result.Modules, uri)
		}
	}
	slices.Sort(r.result.Modules)
	if len(r.result.Modules) > 0 {
		return nil
	}
	if err := r.cfg.CheckFiles(); err != nil {
		return explainFiles(err)
	}
	return nil
}

package backup

import (
	"archive/zip"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/recovery"
)

// A backup is a ZIP file with these entries. Their names begin with a character that no channel's name has. The log is
// in a directory with the channel's name, as in an export of package recovery.
const (
	configEntry   = recovery.ConfigEntry
	databaseEntry = "_service.db"
	filesPrefix   = "_files/"        // followed by a path within the folder
	manifestEntry = "_manifest.json" // the last entry
)

// The limits of an archive. No entry is compressed, so together they are never larger than the file.
const (
	maxFiles    = 10_000
	maxManifest = 1 << 20 // bytes
	maxConfig   = 1 << 20 // bytes
)

// A manifest describes a backup.
type manifest struct {
	Time    time.Time `json:"time"`              // when the backup began
	Channel string    `json:"channel,omitempty"` // the id in hex; empty without a node
	Member  string    `json:"member,omitempty"`  // the node's name; empty for a replica
	Trail   string    `json:"trail,omitempty"`   // the name of the audit trail; empty without a service
	// Sum is a SHA-256 over all other entries, in hex. It shows damage, also to their names, but not forgery.
	Sum string `json:"sum"`
}

// A digest computes manifest.Sum.
type digest struct{ hash.Hash }

// copy copies an entry's content, and adds the entry to the digest.
func (d digest) copy(w io.Writer, h *zip.FileHeader, r io.Reader) error {
	n, err := io.Copy(io.MultiWriter(w, d), r)
	if err != nil {
		return err
	}
	fmt.Fprintf(d, "%q %o %d\n", h.Name, h.Mode(), n)
	return nil
}

func (d digest) String() string { return fmt.Sprintf("%x", d.Sum(nil)) }

// A writer writes an archive.
type writer struct {
	zip *zip.Writer
	sum digest
}

func newWriter(w io.Writer) *writer { return &writer{zip.NewWriter(w), digest{sha256.New()}} }

func (w *writer) add(name string, mode fs.FileMode, content io.Reader) error {
	h := &zip.FileHeader{Name: name, Method: zip.Store}
	h.SetMode(mode)
	entry, err := w.zip.CreateHeader(h)
	if err != nil {
		return err
	}
	return w.sum.copy(entry, h, content)
}

// finish adds the manifest, and ends the archive.
func (w *writer) finish(m manifest) error {
	m.Sum = w.sum.String()
	data, err := json.Marshal(m)
	if err != nil {
		return err
	}
	if err := w.add(manifestEntry, 0o600, strings.NewReader(string(data))); err != nil {
		return err
	}
	return w.zip.Close()
}

// An archive is a backup whose names and contents have been checked.
type archive struct {
	manifest
	config   *zip.File
	database *zip.File   // nil if the backup has none
	files    []*zip.File // the entries below filesPrefix
}

// pathOf returns where an entry of archive.files belongs in a folder.
func pathOf(dir string, f *zip.File) string {
	return filepath.Join(dir, filepath.FromSlash(strings.TrimPrefix(f.Name, filesPrefix)))
}

// restorable reports whether a restore may write to a slash-separated path within the folder. Hidden names are not
// allowed, because the folder may be a home directory.
func restorable(name string) bool {
	first, _, _ := strings.Cut(name, "/")
	_, err := filepath.Localize(name)
	return err == nil && !strings.Contains("/"+name, "/.") && !strings.EqualFold(first, installation.OfflineDir)
}

// readArchive reads a whole backup of the given size in bytes, and checks it. It trusts nothing in it.
func readArchive(r io.ReaderAt, size int64) (*archive, error) {
	z, err := zip.NewReader(r, size)
	if err != nil {
		return nil, err
	}
	last := len(z.File) - 1
	if last < 0 || z.File[last].Name != manifestEntry {
		return nil, errors.New("it has no manifest; if it is an export of a log, pass it with --source")
	}
	if err := checkEntries(z.File, uint64(size)); err != nil {
		return nil, err
	}
	if err := checkNoPrograms(r, size, z.File); err != nil {
		return nil, err
	}
	a := new(archive)
	sum := digest{sha256.New()}
	for _, f := range z.File[:last] {
		if err := read(f, func(r io.Reader) error { return sum.copy(io.Discard, &f.FileHeader, r) }); err != nil {
			return nil, err
		}
		switch {
		case f.Name == configEntry:
			a.config = f
		case f.Name == databaseEntry:
			a.database = f
		case strings.HasPrefix(f.Name, filesPrefix):
			a.files = append(a.files, f)
		}
	}
	err = read(z.File[last], func(r io.Reader) error {
		data, err := io.ReadAll(io.LimitReader(r, maxManifest)) // Only the end of an entry shows a wrong CRC.
		if err != nil {
			return err
		}
		return json.Unmarshal(data, &a.manifest)
	})
	switch {
	case err != nil:
		return nil, err
	case a.Sum != sum.String():
		return nil, errors.New("its checksum is wrong")
	case a.config == nil:
		return nil, errors.New("it has no configuration")
	case len(a.files) > maxFiles:
		return nil, fmt.Errorf("it has more than %d files", maxFiles)
	}
	return a, nil
}

// checkEntries checks the names and kinds of all entries, and that together they have at most limit bytes.
func checkEntries(entries []*zip.File, limit uint64) error {
	seen := map[string]bool{}
	for _, f := range entries {
		switch {
		case seen[f.Name] || !restorable(strings.TrimPrefix(f.Name, filesPrefix)):
			return fmt.Errorf("the name %q is not allowed", f.Name)
		case !f.Mode().IsRegular() || f.Method != zip.Store:
			return fmt.Errorf("%q is not a plain, uncompressed file", f.Name)
		case f.UncompressedSize64 > limit:
			return fmt.Errorf("%q is larger than the backup", f.Name)
		}
		seen[f.Name] = true
		limit -= f.UncompressedSize64
	}
	return nil
}

// read calls use with an entry's content.
func read(f *zip.File, use func(io.Reader) error) error {
	r, err := f.Open()
	if err != nil {
		return fmt.Errorf("%q: %w", f.Name, err)
	}
	err = use(r)
	if err := errors.Join(err, r.Close()); err != nil {
		return fmt.Errorf("%q: %w", f.Name, err)
	}
	return nil
}

package factory

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/programs/ui"
)

// The ends of the names of a lot's files. They agree with the guides and with the default of "batch submit".
const (
	batchSuffix    = ".batch"
	receiptsSuffix = ".receipts"
	reportSuffix   = "-report.csv"
	keysSuffix     = "-keys.tar"
)

// A stem is the path of a lot's files without their suffixes.
type stem string

func (s stem) name() string { return filepath.Base(s.path(batchSuffix)) }

func (s stem) path(suffix string) string { return string(s) + suffix }

// paths returns the paths of all files that the lot can have.
func (s stem) paths() []string {
	return []string{s.path(batchSuffix), s.path(receiptsSuffix), s.path(reportSuffix), s.path(keysSuffix)}
}

// changed returns when one of the files was last written, or the zero time if it is absent, empty or not regular.
func (s stem) changed(suffix string) time.Time {
	info, err := os.Lstat(s.path(suffix))
	if s == "" || err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return time.Time{}
	}
	return info.ModTime()
}

func (s stem) has(suffix string) bool { return !s.changed(suffix).IsZero() }

// A batchFile is a batch file in the folder.
type batchFile struct {
	stem
	batch.Label
	written time.Time
}

// batchFiles returns the batch files in the folder, newest first. Of several with the same id it returns the newest. It
// skips a file that it cannot read.
func batchFiles(r *ui.Request) (files []batchFile, _ error) {
	dir, err := r.Dir()
	if err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("%w; choose another folder with quorate ui --dir", err)
	}
	for _, entry := range entries {
		name, isBatch := strings.CutSuffix(filepath.Join(dir, entry.Name()), batchSuffix)
		if !isBatch {
			continue
		}
		f := batchFile{stem: stem(name), written: stem(name).changed(batchSuffix)}
		if !f.written.IsZero() && f.read(batchSuffix, func(file *os.File) (err error) {
			f.Label, err = batch.ReadLabel(file)
			return err
		}) == nil {
			files = append(files, f)
		}
	}
	slices.SortStableFunc(files, func(a, b batchFile) int { return b.written.Compare(a.written) })
	seen := map[string]bool{}
	return slices.DeleteFunc(files, func(f batchFile) bool {
		older := seen[f.ID.String()]
		seen[f.ID.String()] = true
		return older
	}), nil
}

// read keeps one of the files open while use runs.
func (s stem) read(suffix string, use func(*os.File) error) error {
	f, err := ui.Open(s.path(suffix))
	if err != nil {
		return err
	}
	defer f.Close()
	return use(f)
}

// freeStem returns the first of batch-1, batch-2 and so on that no file in the folder uses.
func freeStem(r *ui.Request) (stem, error) {
	dir, err := r.Dir()
	if err != nil {
		return "", err
	}
	exists := func(path string) bool {
		_, err := os.Lstat(path)
		return err == nil
	}
	for n := 1; ; n++ {
		s := stem(filepath.Join(dir, fmt.Sprint("batch-", n)))
		if !slices.ContainsFunc(s.paths(), exists) {
			return s, nil
		}
	}
}

// folder returns the path of the folder for a text, once batchFiles has accepted it.
func folder(r *ui.Request) string {
	dir, _ := r.Dir()
	return dir
}

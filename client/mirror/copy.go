package mirror

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/quorate-pki/quorate/internal/durable"
)

// exportsName is the directory, inside a mirror's own, that has the Pebble checkpoints of the exports in progress.
const exportsName = "exports"

// Export writes a consistent copy of the mirror for [Import], as a tar archive. The mirror keeps following the log.
func (m *Mirror) Export(w io.Writer) error {
	exports := filepath.Join(m.cfg.Dir, exportsName)
	if err := durable.MkdirAll(exports, 0o700); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(exports, "")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	dir = filepath.Join(dir, "checkpoint")
	if err := m.Read(func(*State) error { return m.db.Checkpoint(dir) }); err != nil {
		return fmt.Errorf("copying the mirror: %w", err)
	}
	archive := tar.NewWriter(w)
	if err := archive.AddFS(os.DirFS(dir)); err != nil {
		return err
	}
	return archive.Close()
}

// Import creates cfg.Dir from what [Mirror.Export] wrote, and returns the number of log entries that it then covers. It
// fails and creates nothing unless the copy was built for the same CAs and hooks, and its position is part of the log
// that the trust policy accepts. Only reading the whole log could check the records, so the source must be trusted.
func Import(ctx context.Context, cfg Config, from io.Reader) (size uint64, err error) {
	dir := filepath.Clean(cfg.Dir)
	if _, err := os.Stat(dir); err == nil {
		return 0, fmt.Errorf("%s exists already; to replace it, stop the program that uses it and delete it", dir)
	}
	cfg.Dir = dir + ".new"
	cfg.Rebuild = false
	if err := durable.RefuseRoot(cfg.Dir); err != nil {
		return 0, err
	}
	defer os.RemoveAll(cfg.Dir)
	if err := os.RemoveAll(cfg.Dir); err != nil {
		return 0, err
	}
	if err := durable.MkdirAll(cfg.Dir, 0o700); err != nil {
		return 0, err
	}
	if err := extract(tar.NewReader(from), cfg.Dir); err != nil {
		return 0, fmt.Errorf("reading the copy of the mirror: %w", err)
	}
	m, err := Open(cfg)
	if err != nil {
		return 0, err
	}
	if m.at.Size == 0 {
		err = errors.New("it is empty")
	} else {
		err = m.Sync(ctx)
	}
	if err := errors.Join(err, m.Close()); err != nil {
		return 0, fmt.Errorf("checking the copy of the mirror: %w", err)
	}
	if err := os.Rename(cfg.Dir, dir); err != nil {
		return 0, err
	}
	return m.at.Size, durable.SyncDir(filepath.Dir(dir))
}

// extract writes the files of an archive without subdirectories to dir.
func extract(archive *tar.Reader, dir string) error {
	for {
		header, err := archive.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		name := header.Name
		if header.Typeflag != tar.TypeReg || name != filepath.Base(name) || !filepath.IsLocal(name) {
			return fmt.Errorf("%.100q is not a file of a mirror", name)
		}
		err = durable.Write(filepath.Join(dir, header.Name), 0o600, func(w io.Writer) error {
			_, err := io.Copy(w, archive)
			return err
		})
		if err != nil {
			return err
		}
	}
}

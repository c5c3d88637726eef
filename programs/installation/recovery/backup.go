package recovery

import (
	"archive/zip"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/tilestore"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// An export is a ZIP file with one directory, which has the channel's name. That directory has the checkpoint and the
// entry bundles under their names in a data directory, the file certifiedFile, and keptFiles. Nothing else is copied,
// so no private key can get into an export. A backup of a whole installation has the same directory.

// ConfigEntry is the entry of the configuration in a backup. It tells a backup, which has private keys, from an export.
const ConfigEntry = "_config.json"

// keptFiles are the patterns of a data directory's files that cannot be derived from the log.
var keptFiles = []string{layout.Addresses, layout.Delegations + "/*", layout.Evidence + "/*", layout.Handovers + "/*"}

// maxSmallFile limits the files that match those patterns, in bytes.
const maxSmallFile = max(ledger.MaxBlock, ledger.MaxMemberChain)

// A Copied describes the log that was copied.
type Copied struct {
	Channel string `json:"channel"`
	Log     uint64 `json:"log"`
	Entries uint64 `json:"entries"`
}

// Export writes an export of a channel to w. It only reads the data directory, and the node may be running. It fails
// with reason.BadCopy if the entries do not match their checkpoint.
func Export(ctx context.Context, w io.Writer, c Channel) (Copied, error) {
	archive := zip.NewWriter(w)
	done, err := Copy(ctx, c, writeArchive(archive, c.Name))
	if err != nil {
		return Copied{}, err
	}
	return done, archive.Close()
}

// Copy is like [Export], but passes each file to write, under its name within the channel's directory.
func Copy(ctx context.Context, c Channel, write func(name string, data []byte) error) (Copied, error) {
	s, err := openDirectory(c.Data)
	if err != nil {
		return Copied{}, err
	}
	cp := checkpointOf(s.note)
	return Copied{Channel: c.Name, Log: cp.Log(), Entries: cp.Size}, writeBackup(ctx, s, write)
}

// A writeFile stores a file under a slash-separated relative name.
type writeFile func(name string, data []byte) error

// writeBackup writes the files of an export.
func writeBackup(ctx context.Context, s *source, write writeFile) error {
	if s.note == nil {
		return reason.New(reason.BadCopy, "%s has no checkpoint; start a new node first, and restore one that has lost its data", s.name)
	}
	cp, _, err := tlog.ParseNote(s.note)
	if err != nil {
		return reason.New(reason.BadCopy, "%s has no valid checkpoint: %v", s.name, err)
	}
	if err := copyEntries(ctx, s, cp, write); err != nil {
		return err
	}
	if err := write(path.Join(layout.Log(0), layout.Checkpoint), s.note); err != nil {
		return err
	}
	if err := write(certifiedFile, ledger.Encode(s.certified)); err != nil {
		return err
	}
	return copyFiles(s.files, keptFiles, write)
}

// copyEntries copies the entries below a checkpoint, and checks that they have its root.
func copyEntries(ctx context.Context, s *source, cp tlog.Checkpoint, write writeFile) error {
	return readEntries(ctx, s, cp, func(tile tlog.Tile, bundle []byte, entries [][]byte) error {
		if tile.Width < tlog.TileWidth {
			return write(edgeFile, append(binary.BigEndian.AppendUint64(nil, tile.Index), bundle...))
		}
		compressed, err := tilestore.Compress(entries)
		if err != nil {
			return err
		}
		return write(bundleFile(tile), compressed)
	})
}

// A bundleFunc gets a bundle of entries, both whole and split.
type bundleFunc func(tile tlog.Tile, bundle []byte, entries [][]byte) error

// readEntries passes the entries below a checkpoint to use, and then checks that they have its root.
func readEntries(ctx context.Context, s *source, cp tlog.Checkpoint, use bundleFunc) error {
	var tree tlog.Frontier
	for index := uint64(0); index*tlog.TileWidth < cp.Size; index++ {
		tile, _ := tlog.TileAt(tlog.EntriesLevel, index, cp.Size)
		data, err := s.bundles.ReadTile(tile)
		if err != nil {
			return reason.New(reason.BadCopy, "%s: bundle %d: %v", s.name, index, err)
		}
		entries, _ := tlog.SplitBundle(data) // A malformed bundle gives another root.
		for _, entry := range entries {
			tree.Append(tlog.LeafHash(entry))
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := use(tile, data, entries); err != nil {
			return err
		}
	}
	if tree.Root() != cp.Root {
		return reason.New(reason.BadCopy,
			"the entries in %s do not match its checkpoint; stop the node and run quorate node check", s.name)
	}
	return nil
}

// copyFiles copies the files that match one of the patterns.
func copyFiles(from fs.FS, patterns []string, write writeFile) error {
	for _, pattern := range patterns {
		names, _ := fs.Glob(from, pattern) // The patterns are valid.
		for _, name := range names {
			data, err := readFile(from, name, maxSmallFile)
			if errors.Is(err, fs.ErrNotExist) || path.Ext(name) == layout.Temporary {
				continue // The running node is replacing or removing it.
			}
			if err != nil {
				return err
			}
			if err := write(name, data); err != nil {
				return err
			}
		}
	}
	return nil
}

// writeArchive returns a function that adds files to a directory of an archive.
func writeArchive(archive *zip.Writer, dir string) writeFile {
	return func(name string, data []byte) error {
		f, err := archive.Create(path.Join(dir, name))
		if err != nil {
			return err
		}
		_, err = f.Write(data)
		return err
	}
}

// writeInto returns a function that writes durable files below dir.
func writeInto(dir string) writeFile {
	return func(name string, data []byte) error {
		if !filepath.IsLocal(name) {
			return reason.New(reason.BadCopy, "invalid file name %q", name)
		}
		name = filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			return err
		}
		if err := durable.WriteFile(name, data, 0o600); err != nil {
			return err
		}
		return durable.SyncDir(dir)
	}
}

package recovery

import (
	"archive/zip"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/reason"
)

// A backup is a ZIP file with one directory, which has the channel's name. That directory has the checkpoint and the
// entry bundles under their names in a data directory, the file certifiedFile, and keptFiles. Nothing else is copied,
// so no private key can get into a backup.

// keptFiles are the patterns of a data directory's files that cannot be derived from the log.
var keptFiles = []string{layout.Addresses, layout.Delegations + "/*", layout.Evidence + "/*", layout.Handovers + "/*"}

// maxSmallFile limits the files that match those patterns, in bytes.
const maxSmallFile = max(ledger.MaxBlock, ledger.MaxMemberChain)

// A Copied describes the log that was backed up or restored.
type Copied struct {
	Channel string `json:"channel"`
	Log     uint64 `json:"log"`
	Entries uint64 `json:"entries"`
}

func copied(channel string, s *source) Copied {
	cp := checkpointOf(s.note)
	return Copied{Channel: channel, Log: cp.Log(), Entries: cp.Size}
}

// Backup writes a backup of a channel to w. It only reads the data directory, and the node may be running. It fails
// with reason.BadCopy if the entries do not match their checkpoint.
func Backup(ctx context.Context, w io.Writer, c Channel) (Copied, error) {
	archive := zip.NewWriter(w)
	done, err := Copy(ctx, c, writeArchive(archive, c.Name))
	if err != nil {
		return Copied{}, err
	}
	return done, archive.Close()
}

// Copy is like [Backup], but passes each file to write, under its name within the channel's directory.
func Copy(ctx context.Context, c Channel, write func(name string, data []byte) error) (Copied, error) {
	s, err := openDirectory(c.Data)
	if err != nil {
		return Copied{}, err
	}
	return copied(c.Name, s), writeBackup(ctx, s, write)
}

// NoteBackup records the time of a complete backup, for the node's metrics.
func (c Channel) NoteBackup() error {
	return durable.WriteFile(filepath.Clean(c.Data)+member.BackupSuffix, nil, 0o600)
}

// A writeFile stores a file under a slash-separated relative name.
type writeFile func(name string, data []byte) error

// writeBackup writes the files of a backup.
func writeBackup(ctx context.Context, s *source, write writeFile) error {
	cp, _, err := tlog.ParseNote(s.note)
	if err != nil {
		return reason.New(reason.BadCopy, "%s has no valid checkpoint: %v", s.name, err)
	}
	if err := copyEntries(ctx, s, cp, write); err != nil {
		return err
	}
	return errors.Join(write(path.Join(layout.Log(0), layout.Checkpoint), s.note),
		write(certifiedFile, ledger.Encode(s.certified)),
		copyFiles(s.files, keptFiles, write))
}

// copyEntries copies the entries below a checkpoint, and checks that they have its root.
func copyEntries(ctx context.Context, s *source, cp tlog.Checkpoint, write writeFile) error {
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
		name := bundleFile(tile)
		if tile.Width < tlog.TileWidth {
			name, data = edgeFile, append(binary.BigEndian.AppendUint64(nil, index), data...)
		}
		if err := errors.Join(ctx.Err(), write(name, data)); err != nil {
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
			if err == nil {
				err = write(name, data)
			}
			if err != nil {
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
		if err == nil {
			_, err = f.Write(data)
		}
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
		return errors.Join(durable.WriteFile(name, data, 0o600), durable.SyncDir(dir))
	}
}

// Restore creates a node's data directory from a backup, after validating every block. A restored node signs nothing
// until a quorum has reported what the member signed before, so the only member of a channel must also apply a plan.
// Restore fails with a usage error if the node has data, and with reason.BadCopy if the backup is damaged or from
// another channel.
func Restore(ctx context.Context, c Channel, backup string) (Copied, error) {
	archive, err := openBackup(backup)
	if err != nil {
		return Copied{}, err
	}
	defer archive.Close()
	s, err := channelIn(&archive.Reader, backup, c.Name)
	if err != nil {
		return Copied{}, err
	}
	if bootstrap.RemoveIfEmpty(c.Data) != nil {
		return Copied{}, input.Usage(fmt.Errorf("nothing was restored, because %s exists; move it away first", c.Data))
	}
	return copied(c.Name, s), c.restore(ctx, s)
}

// restore creates c.Data from a source, and marks a member's for recovery from the peers.
func (c Channel) restore(ctx context.Context, s *source) error {
	defer os.RemoveAll(c.scratch())
	r, err := c.rebuild(ctx, s, true)
	if err != nil && !isSourceFault(ctx, err) {
		return err
	}
	if err != nil {
		return reason.New(reason.BadCopy, "%s: %v", s.name, err)
	}
	if err := errors.Join(r.Close(), copyFiles(s.files, keptFiles, writeInto(c.scratch()))); err != nil {
		return err
	}
	return rename(c.scratch(), c.Data)
}

// rename renames a directory durably.
func rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(to))
}

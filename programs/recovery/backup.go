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
	"slices"

	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/programs/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/reason"
)

// A backup is a ZIP file with one directory for each channel. That directory has the checkpoint and the entry bundles
// under their names in a data directory, the file certifiedFile, and the files that match the patterns below. Nothing
// else is copied, so no private key can get into a backup.
var (
	// keptFiles are the files of a data directory that cannot be derived from the log.
	keptFiles = []string{layout.Delegations + "/*", layout.Evidence + "/*", layout.Handovers + "/*"}
	// settingsFiles are the files in the directory of a further channel.
	settingsFiles = []string{bootstrap.GenesisName, bootstrap.PolicyName, member.ChannelConfig, member.ChannelSets}
)

// maxSmallFile limits the files that match those patterns, in bytes.
const maxSmallFile = max(ledger.MaxBlock, ledger.MaxMemberChain, layout.MaxPendingRevocation)

// A Copied is one channel that was backed up or restored.
type Copied struct {
	Channel string `json:"channel"`
	Log     uint64 `json:"log"`
	Entries uint64 `json:"entries"`
	Skipped string `json:"skipped,omitempty"` // why nothing was copied
}

func copied(channel string, s *source) Copied {
	cp := checkpointOf(s.note)
	return Copied{Channel: channel, Log: cp.Log(), Entries: cp.Size}
}

// Backup writes a backup of the channels to w. It only reads their directories, and their nodes may be running. It skips
// a further channel that has no checkpoint yet. It fails with reason.BadCopy if the entries do not match their checkpoint.
func Backup(ctx context.Context, w io.Writer, channels []Channel) (done []Copied, err error) {
	archive := zip.NewWriter(w)
	for _, c := range channels {
		s := openDirectory(c.Data)
		if s.note == nil && c.settings != "" {
			done = append(done, Copied{Channel: c.Name, Skipped: "it has no checkpoint yet"})
			continue
		}
		if err := c.backup(ctx, s, writeArchive(archive, c.Name)); err != nil {
			return nil, fmt.Errorf("channel %s: %w", c.Name, err)
		}
		done = append(done, copied(c.Name, s))
	}
	return done, archive.Close()
}

// A writeFile stores a file under a slash-separated relative name.
type writeFile func(name string, data []byte) error

func (c Channel) backup(ctx context.Context, s *source, write writeFile) error {
	cp, _, err := tlog.ParseNote(s.note)
	if err != nil {
		return reason.New(reason.BadCopy, "%s has no valid checkpoint: %v", s.name, err)
	}
	if err := copyEntries(ctx, s, cp, write); err != nil {
		return err
	}
	if c.settings != "" {
		if err := copyFiles(os.DirFS(c.settings), settingsFiles, write); err != nil {
			return err
		}
	}
	return errors.Join(write(path.Join(layout.Log(0), layout.Checkpoint), s.note), write(certifiedFile, ledger.Encode(s.certified)),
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
		return reason.New(reason.BadCopy, "the entries in %s do not match its checkpoint; stop the node and run quorate fsck", s.name)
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

// Restore creates a member's data directories from a backup, after validating every block. It skips the channels that
// have data, so it can be repeated after an interruption. A restored node signs nothing until a quorum has reported what
// the member signed before, so the only member of a channel must also apply a plan. Restore fails with reason.BadCopy if
// the backup is damaged or from another consortium.
func Restore(ctx context.Context, c *member.Config, backup string) (done []Copied, err error) {
	archive, err := openBackup(backup)
	if err != nil {
		return nil, err
	}
	defer archive.Close()
	entries, err := fs.ReadDir(archive, ".")
	if err != nil {
		return nil, reason.New(reason.BadCopy, "%s: %v", backup, err)
	}
	names := []string{c.Set.Channel}
	for _, e := range entries {
		if ledger.ValidName(e.Name()) && !slices.Contains(names, e.Name()) {
			names = append(names, e.Name())
		}
	}
	for _, name := range names {
		s, err := channelIn(&archive.Reader, backup, name)
		if err != nil {
			return done, err
		}
		result := copied(name, s)
		if result.Skipped, err = restoreChannel(ctx, c, name, s); err != nil {
			return done, fmt.Errorf("channel %s: %w", name, err)
		}
		done = append(done, result)
	}
	return done, nil
}

// restoreChannel restores one channel, or says why it skips it.
func restoreChannel(ctx context.Context, c *member.Config, name string, s *source) (skipped string, err error) {
	target := c.Data
	if name != c.Set.Channel {
		if c.Channels == "" {
			return `the configuration has no "channels" setting`, nil
		}
		target = filepath.Join(c.Channels, name)
	}
	if bootstrap.RemoveIfEmpty(target) != nil {
		return target + " already exists", nil
	}
	if name == c.Set.Channel {
		return "", Channel{Genesis: c.GenesisBlock, Data: c.Data, replica: c.Replica != nil}.restore(ctx, s)
	}
	// The node starts every channel that it finds, so the directory must appear complete.
	scratch := target + bootstrap.RecoveringSuffix
	defer os.RemoveAll(scratch)
	if err := errors.Join(os.RemoveAll(scratch), copyFiles(s.files, settingsFiles, writeInto(scratch))); err != nil {
		return "", err
	}
	further, err := readFurther(c, scratch, name)
	if err != nil {
		return err.Error(), nil // The backup may be from another member.
	}
	if err := further.restore(ctx, s); err != nil {
		return "", err
	}
	return "", errors.Join(rename(scratch, target), durable.SyncDir(filepath.Dir(c.Channels)))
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

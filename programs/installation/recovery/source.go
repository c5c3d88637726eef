package recovery

import (
	"archive/zip"
	"cmp"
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
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/cosign"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/tilestore"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/reason"
)

// A source is an unverified copy of a channel's log: an export, a backup, a directory or a running node.
type source struct {
	name      string
	note      []byte // its newest checkpoint; nil if it has none
	target    []byte // a later checkpoint, if the source is a node that was stopped while it was catching up
	bundles   tlog.TileReader
	certified certified
	files     fs.FS         // laid out like a data directory; nil for a URL
	running   bool          // a node has locked the directory
	sound     bool          // the directory has a readable index, and no damage to its entries is known
	seen      node.Sighting // the member set in the directory's index
	close     func() error
}

// certified is a member's newest quorum certificate, with the blocks that are not final at that member. They may have
// been final at a member that has lost its data.
type certified struct {
	Certificate *ledger.QuorumCertificate `cbor:"1,keyasint,omitempty"`
	Blocks      [][]byte                  `cbor:"2,keyasint,omitempty"`
}

// certifiedFile is the name of the encoded certified in a backup.
const certifiedFile = "certified"

// openSource opens a URL, a directory, an export or the node's own backup. The caller must close the result.
func (c Channel) openSource(ctx context.Context, name string) (*source, error) {
	if strings.HasPrefix(name, "http://") || strings.HasPrefix(name, "https://") {
		return openNode(ctx, name, c.Name)
	}
	info, err := os.Stat(name)
	if err != nil {
		return nil, err
	}
	if info.IsDir() {
		return openDirectory(name)
	}
	archive, err := openBackup(name)
	if err != nil {
		return nil, err
	}
	if _, err := fs.Stat(archive, ConfigEntry); err == nil && name != c.OwnBackup {
		err = reason.New(reason.BadCopy, "%s is a backup with its owner's private keys, which nobody else may have; its owner restores it with quorate restore, and shares only the file from quorate node continue export",
			name)
		return nil, errors.Join(err, archive.Close())
	}
	s, err := channelIn(&archive.Reader, name, c.Name)
	if err != nil {
		return nil, errors.Join(err, archive.Close())
	}
	s.close = archive.Close
	return s, nil
}

func openNode(ctx context.Context, url, channel string) (*source, error) {
	c, err := client.New(client.Config{Nodes: []string{url}, Channel: channel})
	if err != nil {
		return nil, err
	}
	head, err := c.Head(ctx)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", client.RedactURL(url), err)
	}
	return &source{
		name:    client.RedactURL(url),
		note:    head.Note,
		bundles: nodeTiles{ctx, c},
		close:   func() error { return nil },
	}, nil
}

type nodeTiles struct {
	ctx    context.Context
	client *client.Client
}

// ReadTile implements tlog.TileReader.
func (n nodeTiles) ReadTile(t tlog.Tile) ([]byte, error) { return n.client.Tile(n.ctx, t) }

func openBackup(name string) (*zip.ReadCloser, error) {
	archive, err := zip.OpenReader(name)
	if errors.Is(err, fs.ErrPermission) {
		return nil, err
	}
	if err != nil {
		return nil, reason.New(reason.BadCopy, "%s is not an export of a log: %v", name, err)
	}
	return archive, nil
}

// channelIn returns the log in the backup with the given name, which must be a backup of that channel.
func channelIn(archive *zip.Reader, name, channel string) (*source, error) {
	files, err := fs.Sub(archive, channel)
	if err != nil {
		return nil, fmt.Errorf("opening channel %s in the backup: %w", channel, err)
	}
	s := openFiles(name, files)
	if s.note == nil {
		return nil, reason.New(reason.BadCopy, "%s has no checkpoint of channel %s", name, channel)
	}
	raw, err := readFile(files, certifiedFile, layout.MaxOpened)
	if err != nil {
		return nil, reason.New(reason.BadCopy, "%s: %v", name, err)
	}
	if err := ledger.Decode(raw, &s.certified); err != nil {
		return nil, reason.New(reason.BadCopy, "%s: %v", name, err)
	}
	return s, nil
}

// openFiles returns the source whose checkpoint is the newest readable checkpoint file.
func openFiles(name string, files fs.FS) *source {
	s := &source{name: name, files: files, bundles: bundleFiles{files}, close: func() error { return nil }}
	names, _ := fs.Glob(files, path.Join("log", "*", layout.Checkpoint)) // The pattern is valid.
	for _, name := range names {
		note, err := readFile(files, name, tlog.MaxNote)
		if err == nil && (s.note == nil || compareNotes(note, s.note) > 0) {
			s.note = note
		}
	}
	return s
}

// openDirectory opens an auditor's copy or a node's data directory, and writes nothing. A running node updates its
// checkpoint file within a second. A stopped node's index and Raft log may know more than that file.
//
// It tolerates missing and damaged files. It fails if it may not read one, because a plan would then discard entries
// that still exist.
func openDirectory(dir string) (*source, error) {
	if err := durablefs.CheckReadable(vfs.Default, dir, member.ConsoleDir); err != nil {
		return nil, err
	}
	s := openFiles(dir, os.DirFS(dir))
	final, err := fsck.Final(vfs.Default, dir)
	if errors.Is(err, fs.ErrPermission) {
		return nil, err
	}
	s.running = errors.Is(err, fsck.ErrInUse)
	if err != nil || len(final.Checkpoint) == 0 {
		return s, nil
	}
	s.sound = true
	if set, err := fsck.MemberSet(vfs.Default, dir); err == nil {
		s.seen = node.Sighting{Set: set.Number, Source: dir}
	}
	if checkpointOf(final.Checkpoint).Size > final.Size {
		s.target = final.Checkpoint
	} else if compareNotes(final.Checkpoint, s.note) >= 0 {
		s.note = final.Checkpoint
	}
	if c := s.promises().Certificate; c != nil && !s.crashes() {
		s.certified = certified{Certificate: c}
		if c.Height > final.Height {
			s.certified.Blocks = s.blocksAbove(final.Height, c)
		}
	}
	return s, nil
}

// promises returns the promises in a directory's signer memory. They are empty if the memory is lost.
func (s *source) promises() commit.Promises {
	raw, _ := readFile(s.files, layout.Signer, cosign.MaxFile)
	if p, _ := cosign.ParsePromises(raw); p != nil {
		return *p
	}
	return commit.Promises{}
}

// crashes reports whether one of a directory's blocks above the final one has crashed its node.
func (s *source) crashes() bool {
	raw, _ := readFile(s.files, layout.Executing, layout.MaxAttempt)
	statements, _ := fs.ReadDir(s.files, layout.Statements)
	return layout.ParseAttempt(raw).Count > 1 || len(statements) > 0
}

// blocksAbove returns a stopped node's blocks between a height and a certificate, as far as its files are readable. If
// one is missing in all sources, the survey reports that.
func (s *source) blocksAbove(height uint64, c *ledger.QuorumCertificate) [][]byte {
	blocks, _ := order.StoredBlocks(filepath.Join(s.name, layout.OrdererOf(c.Log)), layout.MaxOpenedBlocks)
	var opened layout.OpenedLog
	if raw, _ := readFile(s.files, layout.Opened, layout.MaxOpened); ledger.Decode(raw, &opened) == nil {
		blocks = append(blocks, opened.Blocks...)
	}
	raw, _ := readFile(s.files, layout.Continued, layout.MaxContinued)
	if applied, err := layout.ParseContinued(raw); err == nil {
		blocks = append(blocks, applied.Blocks...)
	}
	return slices.DeleteFunc(blocks, func(raw []byte) bool {
		b, err := ledger.ParseBlock(raw)
		return err != nil || b.Header.Height <= height || b.Header.Height > c.Height
	})
}

// checkpointOf returns what a note claims, or a zero checkpoint if the note is malformed.
func checkpointOf(note []byte) tlog.Checkpoint {
	cp, _, _ := tlog.ParseNote(note)
	return cp
}

// compareNotes orders unverified checkpoints by log, and then by size.
func compareNotes(a, b []byte) int {
	x := checkpointOf(a)
	y := checkpointOf(b)
	return cmp.Or(cmp.Compare(x.Log(), y.Log()), cmp.Compare(x.Size, y.Size))
}

// readFile reads a file of at most limit bytes.
func readFile(files fs.FS, name string, limit int64) ([]byte, error) {
	f, err := files.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err != nil {
		return data, err
	}
	if int64(len(data)) > limit {
		return data, fmt.Errorf("%s has more than %d bytes", name, limit)
	}
	return data, nil
}

// bundleFiles reads the entry bundles of a tilestore, which a node may be appending to.
type bundleFiles struct{ files fs.FS }

var edgeFile = path.Join(layout.Log(0), layout.Edge)

func bundleFile(t tlog.Tile) string { return path.Join(layout.Log(0), tilestore.FileName(t)) }

// ReadTile implements tlog.TileReader for entry bundles. It tries the edge file first, because a node writes the full
// bundle before it replaces that file.
func (b bundleFiles) ReadTile(t tlog.Tile) ([]byte, error) {
	if t.Width < tlog.TileWidth {
		edge, _ := readFile(b.files, edgeFile, layout.EdgeHeader+tilestore.MaxBundle)
		if len(edge) >= layout.EdgeHeader && binary.BigEndian.Uint64(edge) == t.Index {
			return firstEntries(edge[layout.EdgeHeader:], t.Width)
		}
	}
	data, err := readFile(b.files, bundleFile(t), tilestore.MaxFile)
	if err != nil {
		return nil, err
	}
	if data, err = tilestore.Decompress(data); err != nil {
		return nil, err
	}
	return firstEntries(data, t.Width)
}

// firstEntries returns the part of a bundle that holds its first n entries.
func firstEntries(bundle []byte, n int) ([]byte, error) {
	end := 0
	for i := range n {
		if len(bundle) < end+2 || len(bundle) < end+2+int(binary.BigEndian.Uint16(bundle[end:])) {
			return nil, fmt.Errorf("the bundle has %d of %d entries", i, n)
		}
		end += 2 + int(binary.BigEndian.Uint16(bundle[end:]))
	}
	return bundle[:end], nil
}

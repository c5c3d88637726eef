package audit

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tilestore"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/policies"
	"github.com/quorate-pki/quorate/reason"
)

// Keys of the auditor's own records. Their first bytes differ from every record kind of the state.
const (
	progressKey = "\x00audit" // progress
	bodyKey     = "\x01"      // || SHA-256 of an accepted operation's body -> u64 log index
	alarmKey    = "\x02"      // || u64 number -> Alarm
)

// Names in a copy's directory.
const (
	indexDir    = "index"
	checkpoint  = layout.Checkpoint
	alarmsFile  = "alarms.jsonl"
	evidenceDir = "evidence"
)

// progress records the size of the copy and everything else that the auditor remembers. It is written in the same batch
// as the blocks.
type progress struct {
	Version  uint64         `cbor:"1,keyasint"`
	Origin   string         `cbor:"2,keyasint"` // origin in the policy that the copy was created with
	Channel  string         `cbor:"3,keyasint"`
	Size     uint64         `cbor:"4,keyasint"`
	Root     ledger.Hash    `cbor:"5,keyasint"`
	Note     []byte         `cbor:"6,keyasint"` // the checkpoint of exactly this size; empty while catching up
	Checked  Checked        `cbor:"7,keyasint"`
	Nodes    []seenNode     `cbor:"8,keyasint"`
	Members  []seenName     `cbor:"9,keyasint"`
	Recent   []uint64       `cbor:"10,keyasint"` // log indexes whose status changed recently, oldest first
	Alarms   uint64         `cbor:"11,keyasint"` // number of alarms raised so far
	Events   uint64         `cbor:"12,keyasint"` // number of lines in the alarms file
	Halted   string         `cbor:"13,keyasint,omitempty"`
	Begun    int64          `cbor:"14,keyasint"`           // Unix time when the audit began
	Last     int64          `cbor:"15,keyasint"`           // Unix time of the last round
	Unproven []unprovenTree `cbor:"16,keyasint,omitempty"` // smallest tree first
}

const progressVersion = 1

// seenNode is the largest checkpoint that a node has returned.
type seenNode struct {
	URL  string `cbor:"1,keyasint"`
	Size uint64 `cbor:"2,keyasint"`
	Note []byte `cbor:"3,keyasint"`
	Time uint64 `cbor:"4,keyasint"` // the checkpoint's time, in Unix seconds
}

// seenName is the time of the latest cosignature seen from a member.
type seenName struct {
	Name string `cbor:"1,keyasint"`
	Time uint64 `cbor:"2,keyasint"` // Unix seconds
}

// unprovenTree is a cosigned tree, larger than the copy, that its node did not prove to be consistent with the copy.
type unprovenTree struct {
	URL     string      `cbor:"1,keyasint"`
	Size    uint64      `cbor:"2,keyasint"`
	Root    ledger.Hash `cbor:"3,keyasint"`
	Note    []byte      `cbor:"4,keyasint"`
	Members []string    `cbor:"5,keyasint"` // the cosigners
}

// ledgerCopy is the auditor's copy of a log, with the state that results from it.
type ledgerCopy struct {
	fs    vfs.FS
	dir   string
	index *index
	tiles *tilestore.Store
	state *state.State
	facts state.Facts
	progress

	fresh map[ledger.Hash][]byte // operation bodies that are not yet durable
}

// openCopy opens the copy in dir, or creates an empty one. It discards entries that a crash left beyond the size
// recorded in the index.
func openCopy(fsys vfs.FS, dir string) (*ledgerCopy, error) {
	bad := func(err error) (*ledgerCopy, error) { return nil, fmt.Errorf("opening the copy in %s: %w", dir, err) }
	if err := mayBeCopy(fsys, dir); err != nil {
		return bad(err)
	}
	if err := durablefs.MkdirAll(fsys, path.Dir(dir), dir); err != nil {
		return bad(err)
	}
	c := &ledgerCopy{fs: fsys, dir: dir, facts: state.Direct(policies.NewEngines()), fresh: map[ledger.Hash][]byte{}}
	var err error
	if c.index, err = openIndex(fsys, path.Join(dir, indexDir)); err != nil {
		return bad(err)
	}
	if err := c.load(); err != nil {
		return bad(errors.Join(err, c.close()))
	}
	return c, nil
}

// load reads the progress from the open index, and then opens the tiles and the state at that size.
func (c *ledgerCopy) load() error {
	raw, err := c.index.Get([]byte(progressKey))
	if err != nil {
		return err
	}
	if raw != nil {
		if err := ledger.Decode(raw, &c.progress); err != nil {
			return err
		}
		if c.Version != progressVersion {
			return fmt.Errorf("the copy has format version %d, but this build reads version %d; start a new copy in another directory", c.Version, progressVersion)
		}
	}

	c.tiles, err = tilestore.Open(c.fs, c.dir, path.Join(c.dir, layout.Log(0)), c.Size)
	if err != nil {
		return damaged(err)
	}
	if c.Size == 0 {
		c.state = state.Empty(c.index)
		return nil
	}
	if c.tiles.Root() != c.Root {
		return reason.New(reason.CopyDamaged, "the tiles do not match the root recorded at size %d", c.Size)
	}
	c.state, err = state.Load(c.index, c.tiles.Frontier())
	if err != nil {
		return damaged(err)
	}
	return nil
}

// damaged gives an error from loading the copy the code reason.CopyDamaged, unless a file could not be read at all.
func damaged(err error) error {
	if durable.Unreadable(err) {
		return err
	}
	return reason.New(reason.CopyDamaged, "%v", err)
}

// mayBeCopy returns an error if dir is neither empty nor a copy. It runs before anything is opened, because opening a
// member's directory as a copy would truncate that member's log.
func mayBeCopy(fsys vfs.FS, dir string) error {
	names, err := fsys.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if len(names) == 0 {
		return nil
	}
	for _, name := range []string{layout.Genesis, layout.Signer, layout.Orderer} {
		if slices.Contains(names, name) {
			return fmt.Errorf("the directory contains %s, so it belongs to a member or a consortium; use a separate directory for the copy", name)
		}
	}
	if !slices.Contains(names, indexDir) {
		return errors.New("the directory contains other files; use a separate directory for the copy")
	}
	return nil
}

// checkChannel returns an error if the copy belongs to another channel. It assigns a new copy to the given one.
func (c *ledgerCopy) checkChannel(origin, channel string) error {
	if c.Version == 0 {
		c.Version = progressVersion
		c.Origin = origin
		c.Channel = channel
	}
	if c.Channel != channel || path.Dir(c.Origin) != path.Dir(origin) { // The last path element is the log number.
		return fmt.Errorf("the copy in %s belongs to %s, not to %s", c.dir, path.Dir(c.Origin), path.Dir(origin))
	}
	return nil
}

func (c *ledgerCopy) close() (err error) {
	if c.tiles != nil {
		err = c.tiles.Close()
	}
	if c.index != nil {
		err = errors.Join(err, c.index.db.Close())
	}
	c.tiles = nil
	c.index = nil
	return err
}

// ReadTile implements tlog.TileReader.
func (c *ledgerCopy) ReadTile(t tlog.Tile) ([]byte, error) { return c.tiles.ReadTile(t) }

// rootAt returns the Merkle root of the first size entries of the copy.
func (c *ledgerCopy) rootAt(size uint64) (ledger.Hash, error) {
	if size == c.Size {
		return c.Root, nil
	}
	return tlog.TreeRoot(c, size)
}

// bodies returns the body with the given digest, or nil if no accepted operation had it. The log has only the digest of
// a rejected operation, but a repeated publication has the same bytes as an accepted one.
func (c *ledgerCopy) bodies(digest ledger.Hash) []byte {
	if body, ok := c.fresh[digest]; ok {
		return body
	}
	raw, err := c.index.Get(append([]byte(bodyKey), digest[:]...))
	if err != nil || len(raw) != 8 {
		return nil
	}
	entry, err := c.tiles.Entry(binary.BigEndian.Uint64(raw))
	if err != nil {
		return nil
	}
	e, err := ledger.ParseEntry(entry)
	if err != nil || e.Op == nil || ledger.Sum(e.Op.Body) != digest {
		return nil
	}
	return e.Op.Body
}

// validated is the result of validating consecutive blocks that are not yet stored.
type validated struct {
	entries [][]byte
	layers  []*state.State
	out     state.Revalidation
	changed []uint64 // log indexes whose status changed
	bodies  map[string][]byte
	blocks  uint64
}

// invalidBlock is the error for a block that is proved to be on the log, but that no correct execution produces.
type invalidBlock struct {
	logIndex uint64 // log index of the block's first entry
	err      error
}

func (u *invalidBlock) Error() string {
	return fmt.Sprintf("invalid block at entry %d: %v", u.logIndex, u.err)
}

// maxLayers limits the blocks that are validated before they are stored. Each adds a state layer that slows reads.
const maxLayers = 64

// validate validates the complete blocks at the start of entries, which must be proved to extend the copy. If it
// returns an *invalidBlock or state.ErrNewerProtocol, the result covers the blocks before the failing one. With any
// other error the result is nil.
func (c *ledgerCopy) validate(entries [][]byte) (*validated, error) {
	j := &validated{bodies: map[string][]byte{}}
	st := c.state
	for len(j.layers) < maxLayers {
		rest := entries[len(j.entries):]
		end := slices.IndexFunc(rest, ledger.IsEpoch)
		if end < 0 {
			return j, nil
		}
		block := rest[:end+1]
		next, out, err := state.Revalidate(st, block, c.facts, c.bodies)
		switch {
		case errors.Is(err, state.ErrNewerProtocol):
			return j, err
		case errors.Is(err, state.ErrBadEntries), errors.Is(err, state.ErrInvalidBlock):
			return j, &invalidBlock{st.Size(), err}
		case err != nil:
			return nil, err
		}
		if err := c.noteChanges(j, next, st, block); err != nil {
			return nil, err
		}
		j.out.Add(out)
		j.layers = append(j.layers, next)
		j.entries = entries[:len(j.entries)+len(block)]
		st = next
		j.blocks++
	}
	return j, nil
}

// noteChanges records a block's operation bodies, and the earlier entries whose status it changed. It compares the
// status bits, so it works for every kind of operation.
func (c *ledgerCopy) noteChanges(j *validated, next, before *state.State, block [][]byte) error {
	first := before.Size()
	for i, raw := range block {
		e, err := ledger.ParseEntry(raw)
		if err != nil || e.Op == nil {
			continue
		}
		digest := ledger.Sum(e.Op.Body)
		c.fresh[digest] = e.Op.Body
		j.bodies[bodyKey+string(digest[:])] = binary.BigEndian.AppendUint64(nil, first+uint64(i))
	}
	for key, raw := range next.Writes() {
		if record.Kind(key[0]) != record.KindChunk || len(key) != 9 || len(raw) != ledger.ChunkSize {
			continue
		}
		old, err := before.Chunk(binary.BigEndian.Uint64([]byte(key[1:])))
		if err != nil {
			return err
		}
		now := ledger.Chunk(raw)
		base := binary.BigEndian.Uint64([]byte(key[1:])) * ledger.ChunkEntries
		for index := base; index < min(base+ledger.ChunkEntries, first); index++ {
			if now.Get(index) != old.Get(index) {
				j.changed = append(j.changed, index)
			}
		}
	}
	return nil
}

// store makes validated blocks durable. It writes the tiles first, and then one batch with the state's records and the
// auditor's. If it crashes in between, openCopy discards the extra tiles.
func (c *ledgerCopy) store(j *validated, staged map[string][]byte) error {
	if err := c.tiles.Append(j.entries); err != nil {
		return fmt.Errorf("writing the copy: %w", err)
	}
	records := []map[string][]byte{}
	for _, st := range j.layers {
		records = append(records, st.Writes())
	}
	last := j.layers[len(j.layers)-1]
	c.Size = last.Size()
	c.Root = last.Root()
	c.Note = nil
	if c.tiles.Root() != c.Root {
		return errors.New("writing the copy: the roots of the tiles and the state differ")
	}
	c.Checked.add(j)
	slices.Sort(j.changed)
	c.Recent = append(c.Recent, slices.Compact(j.changed)...)
	c.Recent = c.Recent[max(0, len(c.Recent)-maxRecent):]
	if err := c.write(append(records, j.bodies, staged)...); err != nil {
		return err
	}
	last.Detach()
	c.state = last
	clear(c.fresh)
	return nil
}

// maxRecent limits the length of progress.Recent.
const maxRecent = 64

// write makes the records and the current progress durable in one batch.
func (c *ledgerCopy) write(records ...map[string][]byte) error {
	if err := c.index.write(append(records, map[string][]byte{progressKey: ledger.Encode(c.progress)})...); err != nil {
		return fmt.Errorf("writing the copy's index: %w", err)
	}
	return nil
}

func (c *ledgerCopy) checkpointFile() string { return path.Join(c.dir, layout.Log(0), checkpoint) }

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
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tilestore"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/policies"
	starlark "github.com/quorate-pki/quorate/policies/contract"
)

// Keys of the auditor's own records, which no kind of the state's begins with.
const (
	progressKey = "\x00audit" // progress
	bodyKey     = "\x01"      // || SHA-256 of an accepted operation's body -> u64 leaf
	alarmKey    = "\x02"      // || u64 number -> Alarm
)

// Names in a copy's directory.
const (
	indexDir    = "index"
	checkpoint  = layout.Checkpoint
	alarmsFile  = "alarms.jsonl"
	evidenceDir = "evidence"
)

// progress is how far the copy is, and what the auditor remembers; written with every block, in the same batch.
type progress struct {
	Version uint64      `cbor:"1,keyasint"`
	Origin  string      `cbor:"2,keyasint"` // of the policy that the copy began with
	Channel string      `cbor:"3,keyasint"`
	Size    uint64      `cbor:"4,keyasint"`
	Root    ledger.Hash `cbor:"5,keyasint"`
	Note    []byte      `cbor:"6,keyasint"` // the checkpoint of exactly this size; empty while it is being caught up with
	Checked Checked     `cbor:"7,keyasint"`
	Nodes   []seenNode  `cbor:"8,keyasint"`
	Members []seenName  `cbor:"9,keyasint"`
	Recent  []uint64    `cbor:"10,keyasint"` // leaves whose status changed lately, oldest first
	Alarms  uint64      `cbor:"11,keyasint"` // numbers given
	Events  uint64      `cbor:"12,keyasint"` // lines of the alarms file
	Halted  string      `cbor:"13,keyasint,omitempty"`
	Begun   int64       `cbor:"14,keyasint"` // seconds since 1970
	Last    int64       `cbor:"15,keyasint"` // of the last round
	Doubts  []doubt     `cbor:"16,keyasint"`
	Owed    []owed      `cbor:"17,keyasint,omitempty"` // smallest first
}

const progressVersion = 1

// seenNode is what a node showed last.
type seenNode struct {
	URL  string `cbor:"1,keyasint"`
	Size uint64 `cbor:"2,keyasint"`
	Note []byte `cbor:"3,keyasint"`
	Time uint64 `cbor:"4,keyasint"` // of the checkpoint, seconds since 1970
}

// seenName is when a member cosigned last, as far as was seen.
type seenName struct {
	Name string `cbor:"1,keyasint"`
	Time uint64 `cbor:"2,keyasint"` // seconds since 1970
}

// doubt is an answer that may be the truth for a while: a revocation that a node holds before it is final.
type doubt struct {
	URL   string `cbor:"1,keyasint"`
	Leaf  uint64 `cbor:"2,keyasint"`
	Since int64  `cbor:"3,keyasint"` // seconds since 1970, when it was first seen
}

// owed is a tree larger than the copy that a quorum signed, and whose node did not show whether it continues the copy.
type owed struct {
	URL     string      `cbor:"1,keyasint"`
	Size    uint64      `cbor:"2,keyasint"`
	Root    ledger.Hash `cbor:"3,keyasint"`
	Note    []byte      `cbor:"4,keyasint"`
	Members []string    `cbor:"5,keyasint"` // who cosigned it
}

// ledgerCopy is a copy of a log and of the state that it folds to.
type ledgerCopy struct {
	fs    vfs.FS
	dir   string
	index *index
	tiles *tilestore.Store
	state *state.State
	facts state.Facts
	progress

	fresh map[ledger.Hash][]byte // bodies of operations that are not durable yet
}

// openCopy opens the copy in a directory, or begins an empty one. What a crash left beyond what the index says is cut.
func openCopy(fsys vfs.FS, dir string) (*ledgerCopy, error) {
	bad := func(err error) (*ledgerCopy, error) { return nil, fmt.Errorf("opening the copy in %s: %w", dir, err) }
	if err := mayBeCopy(fsys, dir); err != nil {
		return bad(err)
	}
	if err := durable.MkdirAll(fsys, path.Dir(dir), dir); err != nil {
		return bad(err)
	}
	c := &ledgerCopy{fs: fsys, dir: dir, facts: state.Direct{Rules: policies.NewEngine(), Contracts: contract.NewCache(starlark.New())}, fresh: map[ledger.Hash][]byte{}}
	var err error
	if c.index, err = openIndex(fsys, path.Join(dir, indexDir)); err != nil {
		return bad(err)
	}
	raw, err := c.index.Get([]byte(progressKey))
	if err == nil && raw != nil {
		if err = ledger.Decode(raw, &c.progress); err == nil && c.Version != progressVersion {
			err = fmt.Errorf("its version is %d, this build reads %d: begin a new one", c.Version, progressVersion)
		}
	}
	if err != nil {
		return bad(errors.Join(err, c.close()))
	}
	if c.tiles, err = tilestore.Open(fsys, dir, path.Join(dir, layout.Log(0)), c.Size); err != nil {
		return bad(errors.Join(reason.New(reason.CopyDamaged, "%v", err), c.close()))
	}
	if c.Size > 0 && c.tiles.Root() != c.Root {
		return bad(errors.Join(reason.New(reason.CopyDamaged, "the tiles have another root than was recorded at %d leaves", c.Size), c.close()))
	}
	if c.Size == 0 {
		c.state = state.Empty(c.index)
	} else if c.state, err = state.Load(c.index, c.tiles.Frontier()); err != nil {
		return bad(errors.Join(reason.New(reason.CopyDamaged, "%v", err), c.close()))
	}
	return c, nil
}

// mayBeCopy refuses a directory that holds something else, before anything in it is opened: a member's, whose log would
// be cut to what the copy knows of it, or whatever is no copy.
func mayBeCopy(fsys vfs.FS, dir string) error {
	names, err := fsys.List(dir)
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(names) == 0 {
		return nil
	}
	if err != nil {
		return err
	}
	for _, name := range []string{layout.Genesis, layout.Signer, layout.Orderer} {
		if slices.Contains(names, name) {
			return fmt.Errorf("it holds %s: it is a member's directory, or a consortium's, and no copy; name one of the copy's own", name)
		}
	}
	if !slices.Contains(names, indexDir) {
		return errors.New("it is not empty and no copy; name one of the copy's own")
	}
	return nil
}

// of holds the copy to the log that it began with.
func (c *ledgerCopy) of(origin, channel string) error {
	if c.Version == 0 {
		c.Version, c.Origin, c.Channel = progressVersion, origin, channel
	}
	if c.Channel != channel || path.Dir(c.Origin) != path.Dir(origin) { // the last part is the log's number
		return fmt.Errorf("the copy in %s is of %s, not of %s", c.dir, path.Dir(c.Origin), path.Dir(origin))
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
	c.tiles, c.index = nil, nil
	return err
}

// ReadTile implements tlog.TileReader.
func (c *ledgerCopy) ReadTile(t tlog.Tile) ([]byte, error) { return c.tiles.ReadTile(t) }

// rootAt is the root of the copy's first leaves.
func (c *ledgerCopy) rootAt(size uint64) (ledger.Hash, error) {
	if size == c.Size {
		return c.Root, nil
	}
	return tlog.TreeRoot(c, size)
}

// bodies finds a refused operation's body when the same bytes were accepted before: who publishes again what is
// published sends those.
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

// judged is what a run of blocks came to, before it is kept.
type judged struct {
	leaves  [][]byte
	layers  []*state.State
	out     state.Judgement
	changed []uint64 // leaves whose status changed
	bodies  map[string][]byte
	blocks  uint64
}

// unfoldable is a block, proved to be on the log, that cannot have come from an honest execution.
type unfoldable struct {
	leaf uint64 // first of the block
	err  error
}

func (u *unfoldable) Error() string {
	return fmt.Sprintf("the block that begins at leaf %d: %v", u.leaf, u.err)
}

// maxLayers bounds the blocks that are judged before they are kept: each is a layer that reads go through.
const maxLayers = 64

// judge judges the blocks that leaves begin with, which were proved to follow the copy. The error is an *unfoldable, of
// the block after those in what is returned, or the copy's own trouble, or state.ErrNewerRules.
func (c *ledgerCopy) judge(leaves [][]byte) (*judged, error) {
	j := &judged{bodies: map[string][]byte{}}
	st := c.state
	for len(j.layers) < maxLayers {
		rest := leaves[len(j.leaves):]
		end := slices.IndexFunc(rest, ledger.IsEpoch)
		if end < 0 {
			return j, nil
		}
		block := rest[:end+1]
		next, out, err := state.Rejudge(st, block, c.facts, c.bodies)
		switch {
		case errors.Is(err, state.ErrNewerRules):
			return j, err
		case errors.Is(err, state.ErrBadLeaves), errors.Is(err, state.ErrInvalidBlock):
			return j, &unfoldable{st.Size(), err}
		case err != nil:
			return nil, err
		}
		if err := c.note(j, next, st, block); err != nil {
			return nil, err
		}
		j.out.Add(out)
		j.layers, j.leaves, st, j.blocks = append(j.layers, next), leaves[:len(j.leaves)+len(block)], next, j.blocks+1
	}
	return j, nil
}

// note remembers a block's bodies, and the leaves whose status it changed: whatever operation did it, the status bits
// show.
func (c *ledgerCopy) note(j *judged, next, before *state.State, block [][]byte) error {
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
		if ledger.RecordKind(key[0]) != ledger.RecordChunk || len(key) != 9 || len(raw) != ledger.ChunkSize {
			continue
		}
		old, err := before.Chunk(binary.BigEndian.Uint64([]byte(key[1:])))
		if err != nil {
			return err
		}
		now, base := ledger.Chunk(raw), binary.BigEndian.Uint64([]byte(key[1:]))*ledger.ChunkLeaves
		for leaf := base; leaf < min(base+ledger.ChunkLeaves, first); leaf++ {
			if now.Get(leaf) != old.Get(leaf) {
				j.changed = append(j.changed, leaf)
			}
		}
	}
	return nil
}

// keep makes judged blocks durable: first the tiles, then one batch with the records, the auditor's own among them. A
// crash between leaves tiles beyond what the index says, which are cut.
func (c *ledgerCopy) keep(j *judged, staged map[string][]byte) error {
	if err := c.tiles.Append(j.leaves); err != nil {
		return fmt.Errorf("writing the copy: %w", err)
	}
	records := []map[string][]byte{}
	for _, st := range j.layers {
		records = append(records, st.Writes())
	}
	last := j.layers[len(j.layers)-1]
	c.Size, c.Root, c.Note = last.Size(), last.Root(), nil
	if c.tiles.Root() != c.Root {
		return errors.New("writing the copy: the tiles have another root than the state")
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

// maxRecent bounds the leaves that are remembered as changed lately.
const maxRecent = 64

// write makes records durable with the progress as it is now.
func (c *ledgerCopy) write(records ...map[string][]byte) error {
	if err := c.index.write(append(records, map[string][]byte{progressKey: ledger.Encode(c.progress)})...); err != nil {
		return fmt.Errorf("writing the copy's index: %w", err)
	}
	return nil
}

func (c *ledgerCopy) checkpointFile() string { return path.Join(c.dir, layout.Log(0), checkpoint) }

package final

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/klauspost/compress/gzip"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// These limits keep an update cheap to serve. A reader who is further behind downloads a snapshot.
const (
	maxUpdateChunks  = 4096   // chunks in one update, which is 1 MiB before compression
	maxUpdateChanges = 50_000 // changes of chunks that the node reads for one update
)

// Epoch returns the receipt of the newest epoch entry, which is the last entry under the newest checkpoint.
func (r *Reader) Epoch(ctx context.Context) ([]byte, error) {
	v, err := r.viewFor(ctx)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	return v.Epoch()
}

// Snapshot returns the status snapshot of the newest epoch (see docs/reference/formats/snapshots.md).
func (r *Reader) Snapshot(ctx context.Context) ([]byte, error) {
	v, err := r.viewFor(ctx)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	proof, err := v.Epoch()
	if err != nil {
		return nil, err
	}
	chunks, err := r.compressed.of(ctx, v)
	if err != nil {
		return nil, fmt.Errorf("compressing the status chunks: %w", err)
	}
	return append(ledger.SnapshotHead(proof), chunks...), nil
}

// compressedChunks keeps the body of the last snapshot. Its lock lets all readers together use one processor at most.
type compressedChunks struct {
	mu   sync.Mutex
	root ledger.Hash
	body []byte
}

func (c *compressedChunks) of(ctx context.Context, v *View) ([]byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.body != nil && c.root == v.State.Chunks().Root() {
		return c.body, nil
	}
	var body bytes.Buffer
	zip := gzip.NewWriter(&body)
	w := bufio.NewWriterSize(zip, 64<<10)
	written := uint64(0)
	padTo := func(number uint64) { // A chunk in which no entry has a status has no record.
		for ; written < number; written++ {
			w.Write(make([]byte, ledger.ChunkSize))
		}
	}
	for rec, err := range records(v.snap, record.KindChunk, nil, nil) {
		if err != nil {
			return nil, err
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		padTo(binary.BigEndian.Uint64(rec.Key))
		w.Write(rec.Value) // Writes to memory cannot fail.
		written++
	}
	padTo(v.State.Chunks().Len())
	w.Flush()
	zip.Close()
	c.root = v.State.Chunks().Root()
	c.body = body.Bytes()
	return c.body, nil
}

// SnapshotUpdate returns the update from the snapshot of the tree with size entries to the newest one. It returns
// [ledger.ErrNotFound] if so much has changed that the reader should download a snapshot. If the node's own tree is
// smaller, the update has only its epoch, from which the reader learns that.
func (r *Reader) SnapshotUpdate(ctx context.Context, size uint64) ([]byte, error) {
	v, err := r.viewFor(ctx)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	size = min(size, v.Head.Size)
	changed, err := v.changedChunks(size)
	if err != nil {
		return nil, err
	}
	proof, err := v.Epoch()
	if err != nil {
		return nil, err
	}
	path, err := tlog.ConsistencyProof(r.tiles, size, v.Head.Size)
	if err != nil {
		return nil, err
	}
	body := []byte{byte(len(path))}
	for _, h := range path {
		body = append(body, h[:]...)
	}
	for _, number := range changed {
		c, err := v.chunk(number)
		if err != nil {
			return nil, fmt.Errorf("reading status chunk %d: %w", number, err)
		}
		body = append(binary.BigEndian.AppendUint64(body, number), c[:]...)
	}
	out := bytes.NewBuffer(ledger.SnapshotHead(proof))
	// The other levels allocate a megabyte for each writer, and every light gateway asks after every block.
	// The level is valid, and writes to memory cannot fail.
	zip, _ := gzip.NewWriterLevel(out, gzip.StatelessCompression)
	zip.Write(body)
	zip.Close()
	return out.Bytes(), nil
}

// noteChangedChunks records which status chunks the blocks wrote, under the size of the tree after them.
func noteChangedChunks(b *pebble.Batch, blocks []*commit.Pending, size uint64) error {
	var numbers [][]byte
	for _, p := range blocks {
		for key := range p.State.Writes() {
			if record.Kind(key[0]) == record.KindChunk {
				numbers = append(numbers, []byte(key[1:]))
			}
		}
	}
	if len(numbers) == 0 {
		return nil
	}
	slices.SortFunc(numbers, bytes.Compare)
	return b.Set(changedKey(size), bytes.Join(slices.CompactFunc(numbers, bytes.Equal), nil), nil)
}

func changedKey(size uint64) []byte {
	return append([]byte(layout.ChangedPrefix), state.Uint64Key(size)...)
}

// changedChunks returns the numbers of the chunks that were added or written after the tree had size entries, in order.
// If size lies within a part that the node fetched as a whole, that includes all chunks of that part.
func (v *View) changedChunks(size uint64) ([]uint64, error) {
	it, err := v.snap.NewIter(&pebble.IterOptions{
		LowerBound: changedKey(size + 1),
		UpperBound: after([]byte(layout.ChangedPrefix)),
	})
	if err != nil {
		return nil, fmt.Errorf("reading the changed status chunks: %w", err)
	}
	defer it.Close()
	changed := map[uint64]bool{}
	read := 0
	// No status may be set in a new chunk.
	for number := ledger.Chunks(max(size, 1) - 1); number < v.State.Chunks().Len(); number++ {
		changed[number] = true
		if len(changed) > maxUpdateChunks {
			return nil, ledger.ErrNotFound
		}
	}
	for ok := it.First(); ok; ok = it.Next() {
		for list := it.Value(); len(list) >= 8; list = list[8:] {
			changed[binary.BigEndian.Uint64(list)] = true
			read++
			if read > maxUpdateChanges || len(changed) > maxUpdateChunks {
				return nil, ledger.ErrNotFound
			}
		}
	}
	return slices.Sorted(maps.Keys(changed)), it.Error()
}

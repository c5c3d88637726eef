package final

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"path"
	"sync"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tilestore"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// A Reader answers from the newest published checkpoint of a [Store]. Its methods return ledger.ErrStopping before the
// first checkpoint and after the store has stopped serving. It is safe for concurrent use.
type Reader struct {
	cfg        Config
	tiles      *tilestore.Store
	compressed compressedChunks
	wanted     chan struct{} // signals that a reader needs a newer post-quantum view

	mu          sync.Mutex // guards the fields below
	view        *View
	postQuantum *View         // nil until a quorum has cosigned with ML-DSA
	changed     chan struct{} // closed on the next view or on Close; nil if nobody waits
	closing     bool
}

var _ record.Reader = (*Reader)(nil)

// Head implements record.Reader.
func (r *Reader) Head(ctx context.Context) (ledger.Head, error) {
	v, err := r.viewFor(ctx)
	if err != nil {
		return ledger.Head{}, err
	}
	defer v.Release()
	return v.Head, nil
}

// Sealed returns the last checkpoint that this node published for a sealed log. It returns ledger.ErrNotFound if the
// log is not sealed or the node has no such checkpoint.
func (r *Reader) Sealed(ctx context.Context, log uint64) ([]byte, error) {
	h, err := r.Head(ctx)
	if err != nil {
		return nil, err
	}
	if _, newest, _ := tlog.LogNumber(h.Origin); log >= newest {
		return nil, ledger.ErrNotFound
	}
	note, err := durablefs.Read(r.cfg.FS, path.Join(r.cfg.Dir, layout.Log(log), layout.Checkpoint), tlog.MaxNote)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ledger.ErrNotFound
	}
	return note, err
}

// Entry implements record.Reader.
func (r *Reader) Entry(ctx context.Context, index uint64) ([]byte, error) {
	v, err := r.viewFor(ctx)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	return v.entry(index)
}

// Tile implements record.Reader.
func (r *Reader) Tile(ctx context.Context, t tlog.Tile) ([]byte, error) {
	v, err := r.viewFor(ctx)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	if !t.In(v.Head.Size) {
		return nil, ledger.ErrNotFound
	}
	return r.tiles.ReadTile(t)
}

// CompressedBundle returns a full entry bundle as a gzip stream, or ledger.ErrNotFound if it is not final.
func (r *Reader) CompressedBundle(ctx context.Context, number uint64) ([]byte, error) {
	h, err := r.Head(ctx)
	if err != nil {
		return nil, err
	}
	if number >= h.Size/tlog.TileWidth {
		return nil, ledger.ErrNotFound
	}
	return r.tiles.Compressed(number)
}

// Receipt implements record.Reader.
func (r *Reader) Receipt(ctx context.Context, index uint64) ([]byte, error) {
	v, err := r.viewFor(ctx)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	entry, err := v.entry(index)
	if err != nil {
		return nil, err
	}
	extra, _, err := ledger.ReceiptOf(entry)
	if err != nil {
		return nil, err
	}
	return v.prove(index, extra)
}

// Status implements record.Reader.
func (r *Reader) Status(ctx context.Context, index uint64) (ledger.StatusAnswer, error) {
	v, err := r.viewFor(ctx)
	if err != nil {
		return ledger.StatusAnswer{}, err
	}
	defer v.Release()
	epoch := v.Head.Size - 1
	if index >= epoch {
		return ledger.StatusAnswer{}, ledger.ErrNotFound
	}
	x := ledger.StatusExtra{Version: 1, Number: index / ledger.ChunkEntries}
	chunk, err := v.chunk(x.Number)
	if err != nil {
		return ledger.StatusAnswer{}, err
	}
	x.Chunk = chunk[:]
	x.Path = v.State.Chunks().Path(x.Number)
	if x.Path == nil {
		x.Path = []ledger.Hash{}
	}
	if x.Epoch, err = v.entry(epoch); err != nil {
		return ledger.StatusAnswer{}, err
	}
	if x.Cause, err = v.cause(index, chunk.Get(index)); err != nil {
		return ledger.StatusAnswer{}, err
	}
	proof, err := v.prove(epoch, ledger.Encode(x))
	if err != nil {
		return ledger.StatusAnswer{}, err
	}
	return ledger.StatusAnswer{LogIndex: index, Status: chunk.Get(index), Proof: proof}, nil
}

// ChunkHash returns the leaf hash of a status chunk in the final state, or ledger.ErrNotFound. It does not read the
// index, so a caller can cheaply check whether its copy of the chunk is current.
func (r *Reader) ChunkHash(ctx context.Context, number uint64) (ledger.Hash, error) {
	v, err := r.viewFor(ctx)
	if err != nil {
		return ledger.Hash{}, err
	}
	defer v.Release()
	if number >= v.State.Chunks().Len() {
		return ledger.Hash{}, ledger.ErrNotFound
	}
	return v.State.Chunks().Leaf(number), nil
}

// Result implements record.Reader.
func (r *Reader) Result(ctx context.Context, id ledger.Hash) (ledger.Result, error) {
	v, err := r.viewFor(ctx)
	if err != nil {
		return ledger.Result{}, err
	}
	defer v.Release()
	raw, err := v.Record(record.KindTx, id[:])
	if err != nil {
		return ledger.Result{}, err
	}
	if raw == nil {
		return ledger.Result{}, ledger.ErrNotFound
	}
	var rec record.Tx
	if err := ledger.Decode(raw, &rec); err != nil {
		return ledger.Result{}, fmt.Errorf("decoding the record of transaction %x: %w", id, err)
	}
	return v.recorded(id, rec)
}

// Record returns the record with exactly the given key, or nil if there is none. It is faster than Records.
func (r *Reader) Record(ctx context.Context, kind record.Kind, key []byte) ([]byte, error) {
	v, err := r.viewFor(ctx)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	return v.Record(kind, key)
}

// Records implements record.Reader.
func (r *Reader) Records(ctx context.Context, kind record.Kind, prefix, after []byte) iter.Seq2[record.Record, error] {
	return func(yield func(record.Record, error) bool) {
		v, err := r.viewFor(ctx)
		if err != nil {
			yield(record.Record{}, err)
			return
		}
		defer v.Release()
		records(v.snap, kind, prefix, after)(yield)
	}
}

// Changed returns a channel that is closed when the head changes or the node closes. To miss no change, call Changed
// before reading the head.
func (r *Reader) Changed() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.changed == nil {
		r.changed = make(chan struct{})
	}
	return r.changed
}

// notifyChanged closes the channel that Changed returned. The caller must hold r.mu.
func (r *Reader) notifyChanged() {
	if r.changed != nil {
		close(r.changed)
		r.changed = nil
	}
}

// Reached waits until the final tree has at least the given number of entries.
func (r *Reader) Reached(ctx context.Context, entries uint64) error {
	return r.Until(ctx, func(h ledger.Head) bool { return h.Size >= entries })
}

// Until waits for a final head for which enough returns true.
func (r *Reader) Until(ctx context.Context, enough func(ledger.Head) bool) error {
	for {
		changed := r.Changed() // before reading the head, so that no change is missed
		h, err := r.Head(ctx)
		if err != nil {
			return err
		}
		if enough(h) {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// acquire returns the newest view. The caller must release it.
func (r *Reader) acquire() (*View, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.view == nil || r.closing {
		return nil, ledger.ErrStopping
	}
	r.view.Retain()
	return r.view, nil
}

// viewFor returns the view that a reader asked for with [ledger.WithPostQuantum], or else the newest one. The caller
// must release it.
func (r *Reader) viewFor(ctx context.Context) (*View, error) {
	if !ledger.WantsPostQuantum(ctx) {
		return r.acquire()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	v := r.postQuantum
	if r.view == nil || r.closing {
		return nil, ledger.ErrStopping
	}
	if v == nil || !SameTree(v.Head, r.view.Head) {
		select {
		case r.wanted <- struct{}{}:
		default:
		}
	}
	if v == nil {
		return nil, reason.New(reason.PostQuantumBehind, "")
	}
	v.Retain()
	return v, nil
}

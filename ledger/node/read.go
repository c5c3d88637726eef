package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"path"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

var _ record.Reader = (*Node)(nil)

// Head implements record.Reader.
func (n *Node) Head(ctx context.Context) (ledger.Head, error) {
	v, err := n.viewFor(ctx)
	if err != nil {
		return ledger.Head{}, err
	}
	defer v.release()
	return v.head, nil
}

// Sealed returns the last checkpoint that this node published for a sealed log. It returns ledger.ErrNotFound if the
// log is not sealed or the node has no such checkpoint.
func (n *Node) Sealed(ctx context.Context, log uint64) ([]byte, error) {
	h, err := n.Head(ctx)
	if err != nil {
		return nil, err
	}
	if _, newest, _ := tlog.LogNumber(h.Origin); log >= newest {
		return nil, ledger.ErrNotFound
	}
	note, err := durablefs.Read(n.cfg.FS, path.Join(n.cfg.Dir, layout.Log(log), layout.Checkpoint), tlog.MaxNote)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ledger.ErrNotFound
	}
	return note, err
}

// Entry implements record.Reader.
func (n *Node) Entry(ctx context.Context, index uint64) ([]byte, error) {
	v, err := n.viewFor(ctx)
	if err != nil {
		return nil, err
	}
	defer v.release()
	return n.entry(v, index)
}

func (n *Node) entry(v *view, index uint64) ([]byte, error) {
	if index >= v.head.Size {
		return nil, ledger.ErrNotFound
	}
	return n.tiles.Entry(index)
}

// Tile implements record.Reader.
func (n *Node) Tile(ctx context.Context, t tlog.Tile) ([]byte, error) {
	v, err := n.viewFor(ctx)
	if err != nil {
		return nil, err
	}
	defer v.release()
	if !t.In(v.head.Size) {
		return nil, ledger.ErrNotFound
	}
	return n.tiles.ReadTile(t)
}

// Receipt implements record.Reader.
func (n *Node) Receipt(ctx context.Context, index uint64) ([]byte, error) {
	v, err := n.viewFor(ctx)
	if err != nil {
		return nil, err
	}
	defer v.release()
	entry, err := n.entry(v, index)
	if err != nil {
		return nil, err
	}
	extra, _, err := ledger.ReceiptOf(entry)
	if err != nil {
		return nil, err
	}
	return n.prove(v, index, extra)
}

func (n *Node) prove(v *view, index uint64, extra []byte) ([]byte, error) {
	path, err := tlog.InclusionProof(n.tiles, index, v.head.Size)
	if err != nil {
		return nil, fmt.Errorf("proving log entry %d: %w", index, err)
	}
	return (&tlog.Proof{Extra: extra, Index: index, Path: path, Note: v.head.Note}).Format(), nil
}

// Status implements record.Reader.
func (n *Node) Status(ctx context.Context, index uint64) (ledger.StatusAnswer, error) {
	v, err := n.viewFor(ctx)
	if err != nil {
		return ledger.StatusAnswer{}, err
	}
	defer v.release()
	epoch := v.head.Size - 1
	if index >= epoch {
		return ledger.StatusAnswer{}, ledger.ErrNotFound
	}
	x := ledger.StatusExtra{Version: 1, Number: index / ledger.ChunkEntries}
	chunk, err := n.chunk(v, x.Number)
	if err != nil {
		return ledger.StatusAnswer{}, err
	}
	x.Chunk, x.Path = chunk[:], v.state.Chunks().Path(x.Number)
	if x.Path == nil {
		x.Path = []ledger.Hash{}
	}
	if x.Epoch, err = n.entry(v, epoch); err != nil {
		return ledger.StatusAnswer{}, err
	}
	if x.Cause, err = n.cause(v, index, chunk.Get(index)); err != nil {
		return ledger.StatusAnswer{}, err
	}
	proof, err := n.prove(v, epoch, ledger.Encode(x))
	return ledger.StatusAnswer{LogIndex: index, Status: chunk.Get(index), Proof: proof}, err
}

// ChunkHash returns the leaf hash of a status chunk in the final state, or ledger.ErrNotFound. It does not read the
// index, so a caller can cheaply check whether its copy of the chunk is current.
func (n *Node) ChunkHash(ctx context.Context, number uint64) (ledger.Hash, error) {
	v, err := n.viewFor(ctx)
	if err != nil {
		return ledger.Hash{}, err
	}
	defer v.release()
	if number >= v.state.Chunks().Len() {
		return ledger.Hash{}, ledger.ErrNotFound
	}
	return v.state.Chunks().Leaf(number), nil
}

func (n *Node) chunk(v *view, number uint64) (c ledger.Chunk, err error) {
	raw, err := v.record(record.KindChunk, state.Uint64Key(number))
	copy(c[:], raw)
	return c, err
}

// cause returns an inclusion proof for the entry that set the status at index. It returns nil if that entry is the
// publication itself, which the receipt already proves.
func (n *Node) cause(v *view, index uint64, s ledger.Status) (*ledger.StatusCause, error) {
	if s == ledger.NoStatus {
		return nil, nil
	}
	at, err := n.causeIndex(v, index)
	if err != nil || at == index {
		return nil, err
	}
	entry, err := n.entry(v, at)
	if err != nil {
		return nil, err
	}
	path, err := tlog.InclusionProof(n.tiles, at, v.head.Size)
	return &ledger.StatusCause{Index: at, Entry: entry, Path: path}, err
}

// causeIndex returns the log index of the entry that set the status at index, or index itself if the status never
// changed.
func (n *Node) causeIndex(v *view, index uint64) (uint64, error) {
	var p record.Publication
	published, err := record.Getter(v.record).Into(record.KindPublication, record.PublicationKey(index), &p)
	if err != nil {
		return 0, err
	}
	if !published {
		// The entry is an activation. The device record drops it when the device is transferred, so use the status
		// history.
		for rec, err := range records(v.snap, record.KindChange, record.ChangeKey(index, 0)[:8], nil) {
			if err != nil {
				return 0, err
			}
			_, change, err := record.ParseChangeKey(rec.Key)
			return change, err // the newest change comes first
		}
		return index, nil
	}
	if c, err := record.ReadOperatorCertificate(v.record, index, record.Getter(v.record).BulkRevocations); err != nil {
		return 0, err
	} else if c != nil {
		return c.Cause, nil
	}
	k, err := record.ReadKey(v.record, p.Key)
	if err != nil || k == nil {
		return index, err
	}
	if err := k.ApplyBulkRevocations(record.Getter(v.record).BulkRevocations); err != nil {
		return 0, err
	}
	for i := range k.Certificates {
		if k.Certificates[i].LogIndex == index {
			return k.Certificates[i].Cause, nil
		}
	}
	return index, nil
}

// Result implements record.Reader.
func (n *Node) Result(ctx context.Context, id ledger.Hash) (ledger.Result, error) {
	v, err := n.viewFor(ctx)
	if err != nil {
		return ledger.Result{}, err
	}
	defer v.release()
	raw, err := v.record(record.KindTx, id[:])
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
	return n.recorded(v, id, rec)
}

// recorded rebuilds a transaction's result from the log.
func (n *Node) recorded(v *view, id ledger.Hash, rec record.Tx) (ledger.Result, error) {
	out := ledger.Result{ID: id, LogIndex: rec.LogIndex, Height: rec.Height}
	raw, err := n.entry(v, rec.LogIndex)
	if err != nil {
		return out, err
	}
	e, err := ledger.ParseEntry(raw)
	if err != nil || e.Tx == nil {
		return out, errors.Join(fmt.Errorf("log entry %d is not a transaction", rec.LogIndex), err)
	}
	out.Verdicts = e.Tx.Verdicts(rec.LogIndex)
	return out, n.addOutcomes(v, e.Tx, out.Verdicts)
}

// Record returns the record with exactly the given key, or nil if there is none. It is faster than Records.
func (n *Node) Record(ctx context.Context, kind record.Kind, key []byte) ([]byte, error) {
	v, err := n.viewFor(ctx)
	if err != nil {
		return nil, err
	}
	defer v.release()
	return v.record(kind, key)
}

// Records implements record.Reader.
func (n *Node) Records(ctx context.Context, kind record.Kind, prefix, after []byte) iter.Seq2[record.Record, error] {
	return func(yield func(record.Record, error) bool) {
		v, err := n.viewFor(ctx)
		if err != nil {
			yield(record.Record{}, err)
			return
		}
		defer v.release()
		records(v.snap, kind, prefix, after)(yield)
	}
}

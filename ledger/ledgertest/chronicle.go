package ledgertest

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// Chronicle is an in-memory log that implements record.Reader. The test chooses the blocks and the cosigners, so it can
// build any log that colluding members could. It is not safe to read while it changes.
type Chronicle struct {
	C       *Consortium
	State   *state.State
	Entries [][]byte

	store       *MemStore
	set         *ledger.MemberSet // the member set whose keys cosign
	origin      string
	note        []byte
	signed      time.Time  // the time of the note's cosignatures
	epochSource *Chronicle // if not nil, Epoch returns this log's newest epoch
}

var _ record.Reader = (*Chronicle)(nil)

// NewChronicle returns a log that contains only the genesis block.
func NewChronicle(c *Consortium) *Chronicle {
	b, err := ledger.ParseBlock(c.Genesis)
	if err != nil {
		panic(err)
	}
	x := &Chronicle{C: c, store: &MemStore{}, set: c.Set, origin: c.Set.Policy(0).Origin}
	x.State = state.Empty(x.store)
	x.extend(b, state.Direct{})
	return x
}

// Fork returns an independent copy of the log.
func (x *Chronicle) Fork() *Chronicle {
	y := *x
	y.store, y.Entries = x.store.Clone(), slices.Clone(x.Entries)
	var edge tlog.Frontier
	for _, l := range y.Entries {
		edge.Append(tlog.LeafHash(l))
	}
	var err error
	if y.State, err = state.Load(y.store, edge); err != nil {
		panic(err)
	}
	return &y
}

// Block executes a block of transactions with the given facts, appends it, and returns the results.
func (x *Chronicle) Block(at time.Time, facts state.Facts, txs ...[]byte) []ledger.Result {
	b, _, err := x.C.Block(x.State.Channel(), at, 1, txs...)
	if err != nil {
		panic(err)
	}
	return x.extend(b, facts)
}

func (x *Chronicle) extend(b *ledger.Block, facts state.Facts) []ledger.Result {
	e, err := state.Execute(x.State, b, facts)
	if err != nil {
		panic(err)
	}
	x.keep(e.State, e.Entries)
	return e.Results
}

func (x *Chronicle) keep(st *state.State, entries [][]byte) {
	x.store.Put(st.Writes())
	st.Detach()
	x.State, x.Entries = st, append(slices.Clip(x.Entries), entries...)
}

// AppendUnchecked appends entries without executing them. They are served even if they are invalid.
func (x *Chronicle) AppendUnchecked(entries ...[]byte) {
	x.Entries = append(slices.Clip(x.Entries), entries...)
}

// Elect selects the member set whose keys cosign from now on.
func (x *Chronicle) Elect(m *ledger.MemberSet) { x.set = m }

// Reopen makes the members cosign under another log number from now on, as they do after sealing a log.
func (x *Chronicle) Reopen(log uint64) { x.origin = x.set.Origin(log) }

// Continue makes the next block the first after a loss of data. The members open a later log for it.
func (x *Chronicle) Continue(at time.Time, txs ...[]byte) []ledger.Result {
	on := x.State.Channel()
	log := on.Log + ledger.ContinuationGap
	b, _, err := x.C.BlockBy("ca-a", x.C.Opening(on, log), on, at, 1, txs...)
	if err != nil {
		panic(err)
	}
	x.Reopen(log)
	return x.extend(b, state.Direct{})
}

// WithRecordsOf returns a log that serves the entries and signatures of x, but the records and newest epoch of y.
func (x *Chronicle) WithRecordsOf(y *Chronicle) *Chronicle {
	z := *x
	z.store, z.epochSource = y.store, y
	return &z
}

// Cosign makes the whole log final with cosignatures of the named members at the given time.
func (x *Chronicle) Cosign(at time.Time, members ...string) {
	var edge tlog.Frontier
	for _, l := range x.Entries {
		edge.Append(tlog.LeafHash(l))
	}
	cp := tlog.Checkpoint{Origin: x.origin, Size: edge.Size(), Root: edge.Root()}
	var sigs []tlog.Signature
	for _, name := range members {
		m := x.set.ByName(name)
		if len(sigs) == 0 {
			sigs = append(sigs, tlog.SignCheckpoint(cp, x.origin, x.C.Key(x.C.nameOf(m, ledger.KeyLog))))
		}
		sigs = append(sigs,
			tlog.Cosign(cp, x.set.CosignerName(name), uint64(at.Unix()), x.C.Key(x.C.nameOf(m, ledger.KeyCosigning))))
	}
	x.note, x.signed = tlog.FormatNote(cp, sigs), at
}

// Head implements record.Reader.
func (x *Chronicle) Head(context.Context) (ledger.Head, error) {
	ch := x.State.Channel()
	cp, _, err := tlog.ParseNote(x.note)
	return ledger.Head{
		Channel: ch.Channel,
		Origin:  x.origin,
		Height:  ch.Height,
		Size:    cp.Size,
		Root:    cp.Root,
		Note:    x.note,
		Time:    x.signed,
	}, err
}

// Entry implements record.Reader.
func (x *Chronicle) Entry(_ context.Context, index uint64) ([]byte, error) {
	if index >= uint64(len(x.Entries)) {
		return nil, ledger.ErrNotFound
	}
	return x.Entries[index], nil
}

// ReadTile implements tlog.TileReader.
func (x *Chronicle) ReadTile(t tlog.Tile) (out []byte, err error) {
	if !t.In(uint64(len(x.Entries))) {
		return nil, ledger.ErrNotFound
	}
	span := uint64(1) << (8 * max(t.Level, 0)) // leaves below one hash
	for i := range uint64(t.Width) {
		first := (t.Index*tlog.TileWidth + i) * span
		if t.Level < 0 {
			if out, err = tlog.AppendBundleEntry(out, x.Entries[first]); err != nil {
				return nil, err
			}
			continue
		}
		var hashes []tlog.Hash
		for _, l := range x.Entries[first : first+span] {
			hashes = append(hashes, tlog.LeafHash(l))
		}
		root := tlog.Root(hashes)
		out = append(out, root[:]...)
	}
	return out, nil
}

// Tile implements record.Reader.
func (x *Chronicle) Tile(_ context.Context, t tlog.Tile) ([]byte, error) { return x.ReadTile(t) }

func (x *Chronicle) prove(index uint64, extra []byte) ([]byte, error) {
	path, err := tlog.InclusionProof(x, index, uint64(len(x.Entries)))
	return (&tlog.Proof{Extra: extra, Index: index, Path: path, Note: x.note}).Format(), err
}

// Receipt implements record.Reader.
func (x *Chronicle) Receipt(ctx context.Context, index uint64) ([]byte, error) {
	entry, err := x.Entry(ctx, index)
	if err != nil {
		return nil, err
	}
	extra, _, err := ledger.ReceiptOf(entry)
	if err != nil {
		return nil, err
	}
	return x.prove(index, extra)
}

// Epoch implements api.Epochs.
func (x *Chronicle) Epoch(ctx context.Context) ([]byte, error) {
	if x.epochSource != nil {
		return x.epochSource.Epoch(ctx)
	}
	return x.Receipt(ctx, uint64(len(x.Entries))-1)
}

// Snapshot implements api.Epochs. It always returns ledger.ErrNotFound.
func (x *Chronicle) Snapshot(context.Context) ([]byte, error) {
	return nil, fmt.Errorf("the snapshot of a chronicle: %w", ledger.ErrNotFound)
}

// SnapshotUpdate implements api.Epochs. It always returns ledger.ErrNotFound.
func (x *Chronicle) SnapshotUpdate(ctx context.Context, _ uint64) ([]byte, error) {
	return x.Snapshot(ctx)
}

// Status implements record.Reader. It supports only publications.
func (x *Chronicle) Status(ctx context.Context, index uint64) (ledger.StatusAnswer, error) {
	out := ledger.StatusAnswer{LogIndex: index}
	chunk, err := x.State.Chunk(index / ledger.ChunkEntries)
	if err != nil {
		return out, err
	}
	out.Status = chunk.Get(index)
	extra := ledger.StatusExtra{
		Version: 1,
		Number:  index / ledger.ChunkEntries,
		Chunk:   chunk[:],
		Path:    x.State.Chunks().Path(index / ledger.ChunkEntries),
		Epoch:   x.Entries[len(x.Entries)-1],
	}
	if extra.Path == nil {
		extra.Path = []ledger.Hash{}
	}
	if out.Status == ledger.NoStatus && index < uint64(len(x.Entries)-1) {
		out.Proof, err = x.prove(uint64(len(x.Entries)-1), ledger.Encode(extra))
		return out, err
	}
	p, err := record.ReadPublication(x.record, index)
	if err != nil {
		return out, ledger.ErrNotFound
	}
	k, err := x.State.Key(p.Key)
	if err != nil {
		return out, err
	}
	for _, c := range k.Certificates {
		if c.LogIndex != index || c.Cause == index {
			continue
		}
		path, err := tlog.InclusionProof(x, c.Cause, uint64(len(x.Entries)))
		if err != nil {
			return out, err
		}
		extra.Cause = &ledger.StatusCause{Index: c.Cause, Entry: x.Entries[c.Cause], Path: path}
	}
	out.Proof, err = x.prove(uint64(len(x.Entries)-1), ledger.Encode(extra))
	return out, err
}

func (x *Chronicle) record(kind record.Kind, key []byte) ([]byte, error) {
	return x.store.Get(state.Key(kind, key))
}

// Result implements record.Reader. It always returns ledger.ErrNotFound.
func (x *Chronicle) Result(context.Context, ledger.Hash) (ledger.Result, error) {
	return ledger.Result{}, fmt.Errorf("results of a chronicle: %w", ledger.ErrNotFound)
}

// Records implements record.Reader.
func (x *Chronicle) Records(_ context.Context, kind record.Kind, prefix, after []byte) iter.Seq2[record.Record, error] {
	return func(yield func(record.Record, error) bool) {
		for rec, err := range x.store.Records(kind, prefix) {
			if (after == nil || bytes.Compare(rec.Key, after) > 0) && !yield(rec, err) {
				return
			}
		}
	}
}

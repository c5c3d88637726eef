package audit

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// pieceBundles is the number of entry bundles (4,096 entries) that are fetched, proved and validated at a time.
const pieceBundles = 16

// remoteTiles reads a node's tiles and caches the hash tiles. They are untrusted, so callers must verify anything
// derived from them against a cosigned root.
type remoteTiles struct {
	ctx   context.Context
	n     *node
	tiles map[tlog.Tile][]byte
}

func (n *node) tiles(ctx context.Context) *remoteTiles {
	return &remoteTiles{ctx, n, map[tlog.Tile][]byte{}}
}

// maxTiles limits the cache of hash tiles to 4 MiB. Proofs read the same few tiles repeatedly.
const maxTiles = 512

// ReadTile implements tlog.TileReader.
func (t *remoteTiles) ReadTile(tile tlog.Tile) ([]byte, error) {
	if data, ok := t.tiles[tile]; ok {
		return data, nil
	}
	data, err := t.n.client.Tile(t.ctx, tile)
	if err != nil {
		return nil, err
	}
	if len(t.tiles) >= maxTiles {
		clear(t.tiles)
	}
	if tile.Level >= 0 {
		t.tiles[tile] = data
	}
	return data, nil
}

// entries returns the node's entries in [from, to) of a tree of the given size. It extends the range to the end of a
// bundle or of the tree.
func (t *remoteTiles) entries(from, to uint64, size uint64) (out [][]byte, err error) {
	for at := from; at < to; {
		tile, ok := tlog.TileAt(tlog.EntriesLevel, at/tlog.TileWidth, size)
		if !ok {
			return nil, fmt.Errorf("entry %d is outside the tree of size %d", at, size)
		}
		data, err := t.ReadTile(tile)
		if err != nil {
			return nil, fmt.Errorf("bundle %d: %w", tile.Index, err)
		}
		entries, err := tlog.SplitBundle(data)
		if err != nil || len(entries) != tile.Width {
			return nil, fmt.Errorf("bundle %d has %d of %d entries (%v)", tile.Index, len(entries), tile.Width, err)
		}
		out = append(out, entries[at%tlog.TileWidth:]...)
		at = (tile.Index + 1) * tlog.TileWidth
	}
	return out, nil
}

// pieceTime is the time limit for fetching one piece. If a node is slower, the auditor tries another.
const pieceTime = time.Minute

// piece calls entries with a timeout of pieceTime.
func (t *remoteTiles) piece(ctx context.Context, from, to, size uint64) ([][]byte, error) {
	short, cancel := context.WithTimeout(ctx, pieceTime)
	defer cancel()
	t.ctx = short
	defer func() { t.ctx = ctx }()
	return t.entries(from, to, size)
}

// consistency verifies, using the node's tiles, that the first size entries of the checkpoint's tree have the given
// root.
func (t *remoteTiles) consistency(v *tlog.Verified, size uint64, root ledger.Hash) error {
	if size == 0 {
		return nil
	}
	path, err := tlog.ConsistencyProof(t, size, v.Size)
	if err != nil {
		return err
	}
	return tlog.VerifyConsistency(path, size, v.Size, root, v.Root)
}

// otherHistory tries to prove that the checkpoint's tree does not begin with the copy. The proof is text with that
// tree's root at the given size, and a consistency proof from it to the checkpoint. It returns nil if it cannot prove a
// fork.
func (t *remoteTiles) otherHistory(v *tlog.Verified, size uint64, root ledger.Hash) []byte {
	if size == 0 || size > v.Size {
		return nil
	}
	other, err := tlog.TreeRoot(t, size)
	if err != nil || other == root {
		return nil
	}
	path, err := tlog.ConsistencyProof(t, size, v.Size)
	if err != nil || tlog.VerifyConsistency(path, size, v.Size, other, v.Root) != nil {
		return nil
	}
	out := fmt.Appendf(nil, "Root of the first %d entries of checkpoint-shown, then the consistency proof (RFC 9162 section 2.1.4) to size %d\n%s\n",
		size, v.Size, base64.StdEncoding.EncodeToString(other[:]))
	for _, h := range path {
		out = fmt.Appendf(out, "%s\n", base64.StdEncoding.EncodeToString(h[:]))
	}
	return out
}

// errWrongEntries means that a node's entries or tiles do not match the checkpoint. Another node may have the right
// ones.
var errWrongEntries = errors.New("the node did not return the entries of the checkpoint")

// errHalted means that the log has an invalid block and cannot be followed further. An alarm has been raised.
var errHalted = errors.New("the log contains an invalid block")

// errForked means that the checkpoint conflicts with the copy.
type errForked struct{ proof []byte }

func (errForked) Error() string { return "the checkpoint conflicts with the auditor's copy" }

// follow extends the copy to a trusted checkpoint with entries from one node. It fetches, proves, validates and stores
// them piece by piece.
func (a *Auditor) follow(ctx context.Context, n *node, note []byte, v *tlog.Verified) error {
	c := a.copy
	t := n.tiles(ctx)
	if err := t.consistency(v, c.Size, c.Root); err != nil {
		if proof := t.otherHistory(v, c.Size, c.Root); proof != nil {
			return errForked{proof}
		}
		return fmt.Errorf("%w: %w", errWrongEntries, err)
	}
	edge := c.tiles.Frontier()
	var pending [][]byte // proved entries of a block that is not yet complete
	for edge.Size() < v.Size {
		end := min(v.Size, (edge.Size()/tlog.TileWidth+pieceBundles)*tlog.TileWidth)
		entries, err := t.piece(ctx, edge.Size(), end, v.Size)
		if err != nil {
			return fmt.Errorf("%w: %w", errWrongEntries, err)
		}
		for _, l := range entries {
			edge.Append(tlog.LeafHash(l))
		}
		if err := t.consistency(v, edge.Size(), edge.Root()); err != nil {
			return fmt.Errorf("%w: %w", errWrongEntries, err)
		}
		if pending, err = a.extend(t, note, v, append(pending, entries...)); err != nil {
			return err
		}
	}
	if len(pending) > 0 {
		return a.halt(t, note, v, &invalidBlock{c.Size, errors.New("the checkpoint ends inside the block")})
	}
	c.Note = note
	return c.write()
}

// extend validates and stores the complete blocks at the start of the proved entries, and returns the remaining
// entries.
func (a *Auditor) extend(t *remoteTiles, note []byte, v *tlog.Verified, entries [][]byte) (rest [][]byte, err error) {
	for {
		j, err := a.copy.validate(entries)
		if j == nil {
			return nil, err
		}
		for _, d := range j.out.Differs {
			if err := a.alarms.raise(a.differs(t, note, v, d, entries)); err != nil {
				return nil, err
			}
		}
		if len(j.layers) > 0 {
			if err := a.copy.store(j, a.alarms.staged); err != nil {
				return nil, err
			}
			if err := a.alarms.flush(); err != nil {
				return nil, err
			}
			entries = entries[len(j.entries):]
		}
		if u, ok := errors.AsType[*invalidBlock](err); ok {
			return nil, a.halt(t, note, v, u)
		}
		if err != nil {
			return entries, err
		}
		if len(j.layers) == 0 {
			return entries, nil
		}
	}
}

// halt records that the log cannot be followed further, and raises an alarm.
func (a *Auditor) halt(t *remoteTiles, note []byte, v *tlog.Verified, u *invalidBlock) error {
	a.copy.Halted = u.Error()
	f := problem{
		code:     reason.LogDoesNotFold,
		subject:  fmt.Sprintf("entry %d", u.logIndex),
		text:     u.Error(),
		logIndex: &u.logIndex,
		rule:     codeOf(u.err),
		evidence: []durablefs.File{{Name: "checkpoint", Data: note}},
	}
	f.evidence = append(f.evidence, t.inclusionEvidence(note, v, u.logIndex)...)
	if err := a.alarms.raise(f); err != nil {
		return err
	}
	if err := a.copy.write(a.alarms.staged); err != nil {
		return err
	}
	if err := a.alarms.flush(); err != nil {
		return errors.Join(errHalted, err)
	}
	return errHalted
}

func codeOf(err error) reason.Code {
	c, _ := reason.CodeOf(err)
	return c
}

// differs describes a difference between the log and the rules, with proofs that the entries are on the log.
func (a *Auditor) differs(t *remoteTiles, note []byte, v *tlog.Verified, d state.Difference, entries [][]byte) problem {
	f := problem{
		code:     d.Code,
		subject:  fmt.Sprintf("entry %d", d.LogIndex),
		text:     d.String(),
		logIndex: &d.LogIndex,
		rule:     d.Ruled,
	}
	if d.Operation != nil {
		f.subject += fmt.Sprintf(", operation %d", *d.Operation)
	}
	if d.Ruled != reason.Accepted {
		f.text += ". The rule: " + reason.Of(d.Ruled).Sentence
	}
	at := []uint64{d.LogIndex}
	if i := d.LogIndex - a.copy.Size; i < uint64(len(entries)) {
		if e, err := ledger.ParseEntry(entries[i]); err == nil && e.Op != nil {
			at = append(at, e.Op.Tx)
		}
	}
	for _, index := range at {
		f.evidence = append(f.evidence, t.inclusionEvidence(note, v, index)...)
	}
	return f
}

// inclusionEvidence returns the receipt of an entry (a C2SP tlog-proof with ReceiptExtra), and the certificate if the
// entry publishes one. It returns nil if the node's tiles give no valid proof.
func (t *remoteTiles) inclusionEvidence(note []byte, v *tlog.Verified, index uint64) []durablefs.File {
	entries, err := t.entries(index, index+1, v.Size)
	if err != nil {
		return nil
	}
	entry := entries[0]
	path, err := tlog.InclusionProof(t, index, v.Size)
	if err != nil || tlog.VerifyInclusion(path, index, v.Size, tlog.LeafHash(entry), v.Root) != nil {
		return nil
	}
	extra, der, err := ledger.ReceiptOf(entry)
	if err != nil {
		return nil
	}
	var out []durablefs.File
	if der != nil {
		out = append(out, durablefs.File{Name: fmt.Sprintf("entry-%d.der", index), Data: der})
	}
	proof := (&tlog.Proof{Extra: extra, Index: index, Path: path, Note: note}).Format()
	return append(out, durablefs.File{Name: fmt.Sprintf("entry-%d.tlog-proof", index), Data: proof})
}

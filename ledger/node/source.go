package node

import (
	"errors"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// source is an untrusted copy of the log: a checkpoint and the tiles below it.
type source struct {
	note   []byte
	target *tlog.Verified // the note, verified against the trust policy
	tiles  tlog.TileReader
	until  time.Time // after this time a part ends at the next block boundary; zero means no deadline
}

// part is a run of whole blocks from a source, with a consistency proof to the source's cosigned checkpoint.
type part struct {
	from    *state.State
	entries [][]byte
	proof   []tlog.Hash // from the end of the part to the checkpoint; nil for the last part
}

// A part ends with the block in which it reaches one of these limits. Catching up therefore needs a few hundred MiB of
// memory at most, however large the gap is.
const (
	defaultPart = 1 << 15 // log entries
	partBytes   = 32 << 20
)

// next reads the part that follows the state from. The part has about most entries, or defaultPart if most is 0.
func (s *source) next(from *state.State, most int) (*part, error) {
	entries, err := s.read(from, most)
	if err != nil {
		return nil, err
	}
	return s.upTo(&part{from: from, entries: entries}, len(entries))
}

// read returns the entries of the next part, without a proof.
func (s *source) read(from *state.State, most int) ([][]byte, error) {
	if most == 0 {
		most = defaultPart
	}
	var logEntries [][]byte
	whole := 0 // the number of entries up to the last block boundary
	bytes := 0
	late := func() bool { return !s.until.IsZero() && time.Now().After(s.until) }
	for at := from.Size(); at < s.target.Size &&
		(whole == 0 || len(logEntries) < most && bytes < partBytes && !late()); {
		tile, _ := tlog.TileAt(tlog.EntriesLevel, at/tlog.TileWidth, s.target.Size)
		data, err := s.tiles.ReadTile(tile)
		if err != nil {
			return nil, fmt.Errorf("bundle %d: %w", tile.Index, err)
		}
		entries, err := tlog.SplitBundle(data)
		if err != nil || len(entries) != tile.Width {
			return nil, errors.Join(fmt.Errorf("bundle %d has %d entries, not %d",
				tile.Index, len(entries), tile.Width), err)
		}
		for _, raw := range entries[at%tlog.TileWidth:] {
			logEntries = append(logEntries, raw)
			bytes += len(raw)
			if bytes > 2*partBytes {
				return nil, fmt.Errorf("a block of more than %d bytes", partBytes)
			}
			if ledger.IsEpoch(raw) {
				whole = len(logEntries)
			}
		}
		at = tile.Index*tlog.TileWidth + uint64(tile.Width)
	}
	if whole == 0 {
		return nil, errors.New("the log entries do not end at a block boundary")
	}
	return logEntries[:whole], nil
}

// upTo truncates p to the given number of entries and proves the result. The last entry must end a block.
func (s *source) upTo(p *part, entries int) (*part, error) {
	end := p.from.Size() + uint64(entries)
	proof, err := tlog.ConsistencyProof(s.tiles, end, s.target.Size)
	if err != nil {
		return nil, fmt.Errorf("proving consistency from log index %d: %w", end, err)
	}
	return &part{from: p.from, entries: p.entries[:entries], proof: proof}, nil
}

// partialError is the error for a part that could be applied only up to a number of entries, because the next block
// uses a protocol version that this build does not support.
type partialError struct {
	entries int
	err     error
}

func (f *partialError) Error() string { return f.err.Error() }

func (f *partialError) Unwrap() error { return f.err }

// applyEntries applies a part and returns the state after each block. It fails unless the last state is consistent with
// the cosigned checkpoint.
func (s *source) applyEntries(p *part) ([]*commit.Pending, error) {
	blocks, err := applyEntries(p.from, p.entries)
	if err != nil {
		return nil, err
	}
	last := blocks[len(blocks)-1].State
	if err := tlog.VerifyConsistency(p.proof, last.Size(), s.target.Size, last.Root(), s.target.Root); err != nil {
		return nil, fmt.Errorf("the log entries are inconsistent with the checkpoint that a quorum cosigned at size %d: %w", s.target.Size, err)
	}
	return blocks, nil
}

// final returns the Final record for the end of a part. Its checkpoint may be of a larger tree. In that case the node
// is still catching up, and shows readers nothing newer until it reaches the checkpoint.
func (s *source) final(last *state.State) *layout.Final {
	ch := last.Channel()
	return &layout.Final{
		Version:    layout.FinalVersion,
		Height:     ch.Height,
		Size:       last.Size(),
		Root:       last.Root(),
		Index:      ch.Height,
		View:       ch.View,
		Header:     ch.Header,
		Checkpoint: s.note,
	}
}

// applyEntries applies log entries to a state and returns one state per block.
func applyEntries(from *state.State, entries [][]byte) ([]*commit.Pending, error) {
	var blocks []*commit.Pending
	st := from
	begin := 0
	for i, l := range entries {
		if !ledger.IsEpoch(l) {
			continue
		}
		var err error
		st, err = state.Fold(st, entries[begin:i+1])
		if errors.Is(err, state.ErrNewerProtocol) {
			return nil, &partialError{begin, err}
		}
		if err != nil {
			return nil, fmt.Errorf("the block that ends at log index %d: %w", from.Size()+uint64(i), err)
		}
		blocks = append(blocks, &commit.Pending{Executed: &state.Executed{State: st, Entries: entries[begin : i+1]}})
		begin = i + 1
	}
	if begin != len(entries) || len(blocks) == 0 {
		return nil, errors.New("the log entries do not end at a block boundary")
	}
	return blocks, nil
}

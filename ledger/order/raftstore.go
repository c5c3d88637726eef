package order

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// pieces is a raft.LogStore that splits each entry into raft-boltdb records of at most pieceSize bytes, written in one
// transaction. Bolt keeps at least two records in each B-tree leaf and rewrites the last leaf on every append. With one
// record per block, it would write each block three times.
//
// A record's index consists of a set top bit, the entry's index, and the piece number in the low pieceBits bits.
type pieces struct{ *raftboltdb.BoltStore }

const (
	pieceSize = 32 << 10
	pieceBits = 16
	inPieces  = 1 << 63
	// maxIndex is the largest entry index. The records of a much larger index would collide with those of other
	// entries.
	maxIndex = 1 << 46
)

func pieceIndex(entry uint64, piece int) uint64 { return inPieces | entry<<pieceBits | uint64(piece) }

// entryIndex returns the index of the entry that a record belongs to.
func entryIndex(record uint64) uint64 { return record &^ inPieces >> pieceBits }

// FirstIndex implements raft.LogStore.
func (p pieces) FirstIndex() (uint64, error) {
	record, err := p.BoltStore.FirstIndex()
	if err != nil {
		return 0, err
	}
	return entryIndex(record), nil
}

// LastIndex implements raft.LogStore.
func (p pieces) LastIndex() (uint64, error) {
	record, err := p.BoltStore.LastIndex()
	if err != nil {
		return 0, err
	}
	return entryIndex(record), nil
}

// StoreLog implements raft.LogStore.
func (p pieces) StoreLog(l *raft.Log) error { return p.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore. It stores all entries or none.
func (p pieces) StoreLogs(logs []*raft.Log) error {
	var records []*raft.Log
	for _, l := range logs {
		if l.Index > maxIndex {
			return fmt.Errorf("entry %d: the index is too large", l.Index)
		}
		// The first piece starts with the total length.
		first := *l
		rest := l.Data[min(len(l.Data), pieceSize):]
		first.Index = pieceIndex(l.Index, 0)
		first.Data = append(binary.AppendUvarint(make([]byte, 0, binary.MaxVarintLen64+len(l.Data)-len(rest)),
			uint64(len(l.Data))), l.Data[:len(l.Data)-len(rest)]...)
		records = append(records, &first)
		for n := 1; len(rest) > 0; n++ {
			end := min(len(rest), pieceSize)
			records = append(records, &raft.Log{Index: pieceIndex(l.Index, n), Term: l.Term, Data: rest[:end]})
			rest = rest[end:]
		}
	}
	return p.BoltStore.StoreLogs(records)
}

// GetLog implements raft.LogStore.
func (p pieces) GetLog(index uint64, l *raft.Log) error {
	if index > maxIndex {
		return raft.ErrLogNotFound // a leader can make the library ask for any index
	}
	if err := p.BoltStore.GetLog(pieceIndex(index, 0), l); err != nil {
		return err
	}
	size, n := binary.Uvarint(l.Data)
	if n <= 0 || size > 1<<pieceBits*pieceSize {
		return fmt.Errorf("entry %d: its first piece has an invalid length", index)
	}
	l.Index = index
	l.Data = append(make([]byte, 0, size), l.Data[n:]...)
	for k := 1; uint64(len(l.Data)) < size; k++ {
		var next raft.Log
		// Each piece is read in its own transaction, so the entry may have been replaced by one of another term.
		err := p.BoltStore.GetLog(pieceIndex(index, k), &next)
		if err != nil || next.Term != l.Term || len(next.Data) == 0 {
			return fmt.Errorf("entry %d, piece %d: %w", index, k, errors.Join(err, errPiece))
		}
		l.Data = append(l.Data, next.Data...)
	}
	return nil
}

var errPiece = errors.New("the stored entry is incomplete")

// DeleteRange implements raft.LogStore.
func (p pieces) DeleteRange(first, last uint64) error {
	last = min(last, maxIndex)
	if first > last {
		return nil
	}
	return p.BoltStore.DeleteRange(pieceIndex(first, 0), pieceIndex(last, 1<<pieceBits-1))
}

package record

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// A Record is one record of the final state. Its value is canonical CBOR, except that a status chunk is raw bytes.
type Record struct {
	Key   []byte // without the kind
	Value []byte
}

// A Reader reads the final state of a channel. It is safe for concurrent use.
//
// A call never sees a state older than a Head that was returned before it. A caller that needs to know how recent a
// result is should therefore call Head first.
type Reader interface {
	// Head returns the latest final checkpoint.
	Head(ctx context.Context) (ledger.Head, error)
	// Entry returns the encoded log entry at index, or ErrNotFound if that entry is not final.
	Entry(ctx context.Context, index uint64) ([]byte, error)
	// Receipt returns the receipt of the entry at index: a tlog-proof with ReceiptExtra under the latest checkpoint.
	Receipt(ctx context.Context, index uint64) ([]byte, error)
	// Status returns the status of the entry at the given log index, with a proof under the latest checkpoint.
	Status(ctx context.Context, index uint64) (ledger.StatusAnswer, error)
	// Result returns the result of the transaction with the given id, or ErrNotFound if the transaction is not final.
	Result(ctx context.Context, id ledger.Hash) (ledger.Result, error)
	// Records iterates in key order over the records of a kind whose keys start with prefix. If after is not nil, it
	// yields only keys greater than after. All records come from the same height.
	Records(ctx context.Context, kind Kind, prefix, after []byte) iter.Seq2[Record, error]
	// Tile returns a tile of the log (C2SP tlog-tiles). The tile may have any width that the final tree covers.
	Tile(ctx context.Context, t tlog.Tile) ([]byte, error)
}

// A Getter function returns a record of the final state, or nil if there is none.
type Getter func(kind Kind, key []byte) ([]byte, error)

// Into decodes a record into v and reports whether the record exists. If it does not decode, the error wraps
// [ErrBadRecord].
func (get Getter) Into(kind Kind, key []byte, v any) (bool, error) {
	raw, err := get(kind, key)
	if err != nil {
		return false, err
	}
	if raw == nil {
		return false, nil
	}
	if err := ledger.Decode(raw, v); err != nil {
		return false, fmt.Errorf("reading a %q record: %w: %w", kind, ErrBadRecord, err)
	}
	return true, nil
}

// getter is an optional interface of a Reader. Record looks up one record by its full key, which is faster than
// iterating. It returns nil if there is no such record.
type getter interface {
	Record(ctx context.Context, kind Kind, key []byte) ([]byte, error)
}

// GetterOf returns a Getter that reads from r, usually a [Reader]. Successive reads may see different heights.
func GetterOf(ctx context.Context, r interface {
	Records(ctx context.Context, kind Kind, prefix, after []byte) iter.Seq2[Record, error]
}) Getter {
	if g, ok := r.(getter); ok {
		return func(kind Kind, key []byte) ([]byte, error) { return g.Record(ctx, kind, key) }
	}
	return func(kind Kind, key []byte) ([]byte, error) {
		for rec, err := range r.Records(ctx, kind, key, nil) {
			if err != nil {
				return nil, err
			}
			if len(rec.Key) == len(key) {
				return rec.Value, nil
			}
			break // an exact match would have come first
		}
		return nil, nil
	}
}

// ErrBadRecord means that a record cannot be decoded or contradicts another record. Either the store is corrupt or the
// node that served the record is dishonest.
var ErrBadRecord = errors.New("a state record is malformed or inconsistent")

package layout

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"path"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// MaxPendingRevocation is the maximum size of a PendingRevocation file, in bytes.
const MaxPendingRevocation = ledger.MaxSubmission + MaxPendingIndexes*8 + ledger.MaxOperations*64 + 1<<10

// MaxPendingIndexes is the maximum number of log entries that one transaction can revoke individually. Each of its
// operations can revoke all certificates of one key.
const MaxPendingIndexes = ledger.MaxOperations * record.MaxCertificatesPerKey

// A PendingRevocation is a file that stores a pending revocation, which the node has accepted but which is not yet
// final. The node already reports the certificates as on hold, and must continue to do so after a restart.
type PendingRevocation struct {
	Version    uint64        `cbor:"1,keyasint"` // 2 if BulkRevocations is set, otherwise 1
	Since      ledger.Millis `cbor:"2,keyasint"` // when it was accepted, by the node's clock
	Tx         []byte        `cbor:"3,keyasint"` // the submission
	LogIndexes []byte        `cbor:"4,keyasint"` // log indexes of the certificates on hold; see EncodeIndexes
	// Sum is the SHA-256 of the record's encoding without this field.
	Sum []byte `cbor:"5,keyasint,omitempty"`
	// BulkRevocations put further certificates on hold: all that an endorser published, or all of one key.
	BulkRevocations []ledger.BulkRevocation `cbor:"6,keyasint,omitempty"`
}

// EncodeIndexes encodes log indexes for PendingRevocation.LogIndexes, as 8 big-endian bytes each.
func EncodeIndexes(indexes []uint64) []byte {
	out := make([]byte, 0, 8*len(indexes))
	for _, index := range indexes {
		out = binary.BigEndian.AppendUint64(out, index)
	}
	return out
}

// Indexes decodes h.LogIndexes and returns the log indexes of the certificates on hold.
func (h PendingRevocation) Indexes() (out []uint64) {
	for b := h.LogIndexes; len(b) >= 8; b = b[8:] {
		out = append(out, binary.BigEndian.Uint64(b))
	}
	return out
}

// PendingFile returns the path of a transaction's PendingRevocation file, relative to the data directory.
func PendingFile(id ledger.Hash) string { return path.Join(Pending, fmt.Sprintf("%x", id)) }

// Encode returns the file's bytes.
func (h PendingRevocation) Encode() []byte {
	h.Version = h.version()
	h.Sum = h.sum()
	return ledger.Encode(h)
}

// version returns the format version that h requires.
func (h PendingRevocation) version() uint64 {
	if len(h.BulkRevocations) > 0 {
		return 2
	}
	return 1
}

func (h PendingRevocation) sum() []byte {
	h.Sum = nil
	return sumOf(h)
}

// sumOf returns the checksum of a record whose Sum field is empty.
func sumOf(record any) []byte {
	h := ledger.Sum(ledger.Encode(record))
	return h[:]
}

// ParsePendingRevocation decodes a PendingRevocation file, whose path relative to the data directory is name. It does
// not verify the transaction's signatures.
func ParsePendingRevocation(name string, raw []byte) (*PendingRevocation, *ledger.Parsed, error) {
	var h PendingRevocation
	if err := ledger.Decode(raw, &h); err != nil {
		return nil, nil, err
	}
	if h.Version != h.version() || len(h.LogIndexes)%8 != 0 || len(h.LogIndexes) > 8*MaxPendingIndexes ||
		!bytes.Equal(h.Sum, h.sum()) {
		return nil, nil, errors.New("the file is damaged or has an unsupported version")
	}
	tx, err := ledger.ParseSubmission(h.Tx, ledger.ForLedger)
	if err != nil {
		return nil, nil, fmt.Errorf("the file's transaction: %w", err)
	}
	if name != PendingFile(tx.ID) {
		return nil, nil, errors.New("the file name does not match the transaction in the file")
	}
	return &h, tx, nil
}

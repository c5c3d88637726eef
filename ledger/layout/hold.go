package layout

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"path"

	"github.com/quorate-pki/quorate/ledger"
)

// MaxHold is the maximum size of a Hold file, in bytes.
const MaxHold = ledger.MaxSubmission + MaxHeldLeaves*8 + ledger.MaxOperations*64 + 1<<10

// MaxHeldLeaves is the maximum number of log entries that one transaction can revoke individually. Each of its
// operations can revoke all certificates of one key.
const MaxHeldLeaves = ledger.MaxOperations * ledger.MaxCertificatesPerKey

// A Hold is a file that stores a pending revocation, which the node has accepted but which is not yet final. The node
// already reports the certificates as on hold, and must continue to do so after a restart.
type Hold struct {
	Version uint64        `cbor:"1,keyasint"` // 2 if Cuts is set, otherwise 1
	Since   ledger.Millis `cbor:"2,keyasint"` // when it was accepted, by the node's clock
	Tx      []byte        `cbor:"3,keyasint"` // the submission
	Leaves  []byte        `cbor:"4,keyasint"` // log indexes of the certificates on hold; see LeavesOf
	// Sum is the SHA-256 of the record's encoding without this field.
	Sum []byte `cbor:"5,keyasint,omitempty"`
	// Cuts put further certificates on hold: all that an endorser published, or all of one key.
	Cuts []ledger.CutOff `cbor:"6,keyasint,omitempty"`
}

// LeavesOf encodes log indexes for Hold.Leaves, as 8 big-endian bytes each.
func LeavesOf(leaves []uint64) []byte {
	out := make([]byte, 0, 8*len(leaves))
	for _, leaf := range leaves {
		out = binary.BigEndian.AppendUint64(out, leaf)
	}
	return out
}

// Held decodes h.Leaves and returns the log indexes of the certificates on hold.
func (h Hold) Held() (out []uint64) {
	for b := h.Leaves; len(b) >= 8; b = b[8:] {
		out = append(out, binary.BigEndian.Uint64(b))
	}
	return out
}

// HoldOf returns the path of a transaction's Hold file, relative to the data directory.
func HoldOf(id ledger.Hash) string { return path.Join(Holds, fmt.Sprintf("%x", id)) }

// Encode returns the file's bytes.
func (h Hold) Encode() []byte {
	h.Version = h.version()
	h.Sum = h.sum()
	return ledger.Encode(h)
}

// version returns the format version that h requires.
func (h Hold) version() uint64 {
	if len(h.Cuts) > 0 {
		return 2
	}
	return 1
}

func (h Hold) sum() []byte {
	h.Sum = nil
	return sumOf(h)
}

// sumOf returns the checksum of a record whose Sum field is empty.
func sumOf(record any) []byte {
	h := ledger.Sum(ledger.Encode(record))
	return h[:]
}

// ParseHold decodes a Hold file, whose path relative to the data directory is name. It does not verify the
// transaction's signatures.
func ParseHold(name string, raw []byte) (*Hold, *ledger.Parsed, error) {
	var h Hold
	if err := ledger.Decode(raw, &h); err != nil {
		return nil, nil, err
	}
	if h.Version != h.version() || len(h.Leaves)%8 != 0 || len(h.Leaves) > 8*MaxHeldLeaves || !bytes.Equal(h.Sum, h.sum()) {
		return nil, nil, errors.New("the file is damaged or has an unsupported version")
	}
	tx, err := ledger.ParseSubmission(h.Tx, ledger.ForLedger)
	if err != nil {
		return nil, nil, err
	}
	if name != HoldOf(tx.ID) {
		return nil, nil, errors.New("the file name does not match the transaction in the file")
	}
	return &h, tx, nil
}

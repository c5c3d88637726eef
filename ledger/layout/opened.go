package layout

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
)

// MaxOpened is the maximum size of the Opened file, in bytes.
const MaxOpened = ledger.MaxOpeningMessage + MaxOpenedBlocks*(ledger.MaxBlock+16) + 1<<10

// MaxOpenedBlocks is the maximum number of blocks between a node's last final block and the start of a new log.
const MaxOpenedBlocks = 4 * ledger.MaxPending

// OpenedLog is the content of the Opened file. It records how the latest log began on this node.
type OpenedLog struct {
	Version uint64   `cbor:"1,keyasint"` // 1
	Message []byte   `cbor:"2,keyasint"` // an encoded ledger.OpeningMessage, with its quorum certificate
	Blocks  [][]byte `cbor:"3,keyasint"` // the blocks up to the log's start that were not yet final
	// Sum is the SHA-256 of the record's encoding without this field.
	Sum []byte `cbor:"4,keyasint,omitempty"`
}

// Encode returns the file's bytes.
func (o OpenedLog) Encode() []byte {
	o.Version = 1
	o.Sum = o.sum()
	return ledger.Encode(o)
}

func (o OpenedLog) sum() []byte {
	o.Version = 1
	o.Sum = nil
	return sumOf(o)
}

// ParseOpened decodes the Opened file. It checks that the opening has a quorum certificate and that the blocks lead to
// the log's start. It does not verify signatures.
func ParseOpened(raw []byte) (*ledger.OpeningMessage, []*ledger.Block, error) {
	var o OpenedLog
	if err := ledger.Decode(raw, &o); err != nil {
		return nil, nil, err
	}
	if o.Version != 1 || len(o.Blocks) > MaxOpenedBlocks || !bytes.Equal(o.Sum, o.sum()) {
		return nil, nil, errors.New("the file is damaged or has an unsupported version")
	}
	m, err := ledger.ParseOpeningMessage(o.Message)
	if err != nil {
		return nil, nil, fmt.Errorf("the file's opening: %w", err)
	}
	if m.Certificate == nil {
		return nil, nil, errors.New("the opening has no quorum certificate")
	}
	var blocks []*ledger.Block
	for i, raw := range o.Blocks {
		b, err := ledger.ParseBlock(raw)
		if err != nil {
			return nil, nil, fmt.Errorf("block %d: %w", i, err)
		}
		h := b.Header
		if h.Height != m.Decoded.Start.Height-uint64(len(o.Blocks)-1-i) || i > 0 && h.Previous != blocks[i-1].Hash {
			return nil, nil, fmt.Errorf("block %d is not part of the chain that leads to the log's start", i)
		}
		blocks = append(blocks, b)
	}
	if n := len(blocks); n > 0 && blocks[n-1].Hash != m.Decoded.Start.Header {
		return nil, nil, errors.New("the last block is not the log's start")
	}
	return m, blocks, nil
}

// sumOf returns the checksum of a record whose Sum field is empty.
func sumOf(record any) []byte {
	h := ledger.Sum(ledger.Encode(record))
	return h[:]
}

// Package frozentest keeps the frozen blocks, which guard the ledger's rules against a change by accident.
//
// Members that execute one block differently cannot agree on a checkpoint, so the ledger halts. The files in testdata
// therefore hold blocks as an earlier build encoded them, each with the root and the results that this build computed.
// TestFrozenBlocks requires the same of every later build. See docs/testing.md.
//
// A file is compressed with Zstandard. For each block it has one line with the JSON of a [Block], and then the block's
// bytes. The blocks of a file form trees: each one names its parent, and several may continue from the same state.
package frozentest

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/klauspost/compress/zstd"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// A Block is an encoded block with the outcome of its execution.
type Block struct {
	Name    string        `json:"name"`             // where the block came from, for the message of a failed test
	Parent  int           `json:"parent"`           // number of the block before it, from 1; 0 for the empty state
	Refuse  []ledger.Hash `json:"refuse,omitempty"` // see state.Supervision
	Outcome Outcome       `json:"outcome"`
	Size    int           `json:"size"` // length of Raw in bytes; Write sets it
	Raw     []byte        `json:"-"`
}

// An Outcome is what a member concludes from a block. It has reason codes and no messages, which may be reworded.
type Outcome struct {
	Root     string        `json:"root,omitempty"`     // of the log, in hexadecimal; empty if the block is invalid
	Results  [][]Verdict   `json:"results,omitempty"`  // of the operations of each transaction that has a log entry
	Unlogged []reason.Code `json:"unlogged,omitempty"` // why each other transaction has none
	Invalid  reason.Code   `json:"invalid,omitempty"`  // why the block is invalid, if that rule has a code
}

// A Verdict is the result of one operation.
type Verdict struct {
	Code     reason.Code `json:"code"`
	LogIndex uint64      `json:"index,omitempty"`
}

// Execute parses a block and executes it on parent. It returns a nil result if the block is invalid. An error means
// that the block has no outcome, for example because this build does not know its protocol version.
func (b *Block) Execute(parent *state.State, facts state.Facts) (Outcome, *state.Executed, error) {
	parsed, err := ledger.ParseBlock(b.Raw)
	if err != nil {
		code, _ := reason.CodeOf(err)
		return Outcome{Invalid: code}, nil, nil
	}
	x, err := state.ExecuteSupervised(parent, parsed, facts, state.Supervision{Refuse: b.Refuse})
	if errors.Is(err, state.ErrInvalidBlock) {
		code, _ := reason.CodeOf(err)
		return Outcome{Invalid: code}, nil, nil
	}
	if err != nil {
		return Outcome{}, nil, err
	}
	return OutcomeOf(x), x, nil
}

// OutcomeOf returns the outcome of a valid block.
func OutcomeOf(x *state.Executed) Outcome {
	root := x.State.Root()
	o := Outcome{Root: hex.EncodeToString(root[:])}
	for _, result := range x.Results {
		var verdicts []Verdict
		for _, v := range result.Verdicts {
			verdicts = append(verdicts, Verdict{v.Code, v.LogIndex})
		}
		o.Results = append(o.Results, verdicts)
	}
	for _, r := range x.Refused {
		o.Unlogged = append(o.Unlogged, r.Why.Code)
	}
	return o
}

// Read decodes the content of a file.
func Read(file []byte) ([]Block, error) {
	plain, err := zstd.NewReader(bytes.NewReader(file))
	if err != nil {
		return nil, err
	}
	defer plain.Close()
	var blocks []Block
	for r := bufio.NewReader(plain); ; {
		line, err := r.ReadBytes('\n')
		if errors.Is(err, io.EOF) && len(line) == 0 {
			return blocks, nil
		}
		var b Block
		if err == nil {
			err = json.Unmarshal(line, &b)
		}
		if err == nil {
			b.Raw = make([]byte, b.Size)
			_, err = io.ReadFull(r, b.Raw)
		}
		if err != nil {
			return nil, fmt.Errorf("reading block %d: %w", len(blocks)+1, err)
		}
		blocks = append(blocks, b)
	}
}

// Write stores blocks in a new file. It fails if the file exists, because a build that could record its own outcomes
// over the old ones would always pass.
func Write(path string, blocks []Block) error {
	var plain bytes.Buffer
	for _, b := range blocks {
		b.Size = len(b.Raw)
		if err := json.NewEncoder(&plain).Encode(b); err != nil {
			return err
		}
		plain.Write(b.Raw)
	}
	compressor, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedBestCompression))
	if err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return fmt.Errorf("frozen blocks can only be added as a new file: %w", err)
	}
	_, err = f.Write(compressor.EncodeAll(plain.Bytes(), nil))
	return errors.Join(err, f.Close())
}

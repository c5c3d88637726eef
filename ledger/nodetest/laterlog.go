package nodetest

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// LaterLog wraps a node so that readers see a channel that has moved on to a later log. It cosigns every checkpoint
// again under that log's number, as members do when a log begins. It does not run the recovery protocol. If Number is
// 0, it changes nothing.
type LaterLog struct {
	*node.Member
	C      *ledgertest.Consortium
	Number uint64
}

// recosign cosigns a checkpoint again under the later log's number, with the same time.
func (l *LaterLog) recosign(note []byte) ([]byte, error) {
	if l.Number == 0 {
		return note, nil
	}
	v, err := l.C.Policy().Verify(note)
	if err != nil {
		return nil, fmt.Errorf("cosigning again: %w", err)
	}
	v.Origin = l.C.Set.Origin(l.Number)
	return l.C.Cosign(v.Checkpoint, v.Time), nil
}

func (l *LaterLog) proof(raw []byte, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	p, err := tlog.ParseProof(raw)
	if err != nil {
		return nil, err
	}
	p.Note, err = l.recosign(p.Note)
	return p.Format(), err
}

// Head implements record.Reader.
func (l *LaterLog) Head(ctx context.Context) (ledger.Head, error) {
	h, err := l.Member.Head(ctx)
	if err != nil {
		return h, err
	}
	h.Origin = l.C.Set.Origin(l.Number)
	h.Note, err = l.recosign(h.Note)
	return h, err
}

// Receipt implements record.Reader.
func (l *LaterLog) Receipt(ctx context.Context, index uint64) ([]byte, error) {
	return l.proof(l.Member.Receipt(ctx, index))
}

// Status implements record.Reader.
func (l *LaterLog) Status(ctx context.Context, index uint64) (ledger.StatusAnswer, error) {
	a, err := l.Member.Status(ctx, index)
	a.Proof, err = l.proof(a.Proof, err)
	return a, err
}

// Epoch implements api.Epochs.
func (l *LaterLog) Epoch(ctx context.Context) ([]byte, error) { return l.proof(l.Member.Epoch(ctx)) }

// Snapshot implements api.Epochs.
func (l *LaterLog) Snapshot(ctx context.Context) ([]byte, error) {
	return l.snapshot(l.Member.Snapshot(ctx))
}

// SnapshotUpdate implements api.Epochs.
func (l *LaterLog) SnapshotUpdate(ctx context.Context, size uint64) ([]byte, error) {
	return l.snapshot(l.Member.SnapshotUpdate(ctx, size))
}

func (l *LaterLog) snapshot(file []byte, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	rest := bufio.NewReader(bytes.NewReader(file))
	receipt, err := l.proof(ledger.ReadSnapshotHead(rest))
	if err != nil {
		return nil, err
	}
	chunks, err := io.ReadAll(rest)
	return append(ledger.SnapshotHead(receipt), chunks...), err
}

// Sealed implements api.Sealed. The previous log ends with the node's newest tree, and earlier logs have no checkpoint.
func (l *LaterLog) Sealed(ctx context.Context, log uint64) ([]byte, error) {
	if l.Number == 0 || log != l.Number-1 {
		return nil, ledger.ErrNotFound
	}
	before := *l
	before.Number = log
	h, err := before.Head(ctx)
	return h.Note, err
}

package did

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// Ledger is the part of [record.Reader] that a resolver reads. The resolver trusts it.
type Ledger interface {
	Head(ctx context.Context) (ledger.Head, error)
	Entry(ctx context.Context, index uint64) ([]byte, error)
	Receipt(ctx context.Context, index uint64) ([]byte, error)
	Status(ctx context.Context, index uint64) (ledger.StatusAnswer, error)
	Records(ctx context.Context, kind record.Kind, prefix, after []byte) iter.Seq2[record.Record, error]
}

// resolve derives a document from a node's own ledger, in a state that is at least as new as head.
func resolve(ctx context.Context, l Ledger, head ledger.Head, u URL) (result *Result, err error) {
	if own := consortiumOf(head.Origin); u.Consortium != own {
		return nil, reason.New(reason.DIDNotFound, "this node belongs to the consortium %s", own)
	}
	// The reads are not one snapshot. If a block changes the subject between two of them, the derivation notices.
	for range 3 {
		x := &index{ctx: ctx, ledger: l, get: record.GetterOf(ctx, l)}
		r := &resolution{URL: u, evidence: x, asOf: head.Time.UTC().Truncate(time.Second)}
		result, err = r.run()
		if err == nil {
			result.Metadata.Proof = proofsOf(x.used)
			return result, nil
		}
		if code, _ := reason.CodeOf(err); code != reason.DIDNotProved {
			break
		}
	}
	return nil, err
}

func proofsOf(entries []*entry) (proofs []Proof) {
	for _, e := range entries {
		proofs = append(proofs, *e.proof)
	}
	return proofs
}

// An index implements evidence on a node. It finds log entries through the ledger's records.
type index struct {
	ctx    context.Context
	ledger Ledger
	get    record.Getter
	used   []*entry
}

// entry reads an entry without adding it to the proof.
func (x *index) entry(at uint64) (*entry, error) {
	raw, err := x.ledger.Entry(x.ctx, at)
	if err != nil {
		return nil, fmt.Errorf("reading entry %d: %w", at, err)
	}
	return parseEntry(at, raw)
}

const proofType = "QuorateLogEntry"

func (x *index) entries(role string, search func(*index) ([]uint64, error)) ([]*entry, error) {
	found, err := search(x)
	if err != nil {
		return nil, err
	}
	entries := make([]*entry, len(found))
	for i, at := range found {
		e, err := x.entry(at)
		if err != nil {
			return nil, err
		}
		receipt, err := x.ledger.Receipt(x.ctx, at)
		if err != nil {
			return nil, fmt.Errorf("proving entry %d: %w", at, err)
		}
		e.proof = &Proof{Type: proofType, Role: role, Receipt: string(receipt), Certificate: ledger.PublishedIn(e.raw)}
		entries[i] = e
	}
	x.used = append(x.used, entries...)
	return entries, nil
}

// lastChange returns the entry that last changed the status of e, or nil if none has.
func (x *index) lastChange(e *entry) (*entry, error) {
	status, err := x.ledger.Status(x.ctx, e.index)
	if err != nil {
		return nil, fmt.Errorf("proving the status of entry %d: %w", e.index, err)
	}
	e.proof.StatusProof = string(status.Proof)
	proof, err := tlog.ParseProof(status.Proof)
	if err != nil {
		return nil, err
	}
	extra, err := ledger.ParseStatusExtra(proof.Extra)
	if err != nil {
		return nil, err
	}
	if extra.Cause == nil {
		return nil, nil
	}
	return parseEntry(extra.Cause.Index, extra.Cause.Entry)
}

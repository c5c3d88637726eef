package final

import (
	"errors"
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

func (v *View) entry(index uint64) ([]byte, error) {
	if index >= v.Head.Size {
		return nil, ledger.ErrNotFound
	}
	return v.tiles.Entry(index)
}

func (v *View) prove(index uint64, extra []byte) ([]byte, error) {
	path, err := v.prover.InclusionProof(v.tiles, index, v.Head.Size)
	if err != nil {
		return nil, fmt.Errorf("proving log entry %d: %w", index, err)
	}
	return (&tlog.Proof{Extra: extra, Index: index, Path: path, Note: v.Head.Note}).Format(), nil
}

// Epoch returns the receipt of the last entry under the view's checkpoint.
func (v *View) Epoch() ([]byte, error) {
	last := v.Head.Size - 1
	entry, err := v.entry(last)
	if err != nil {
		return nil, err
	}
	return v.prove(last, ledger.Encode(ledger.ReceiptExtra{Version: 1, Before: entry, After: []byte{}}))
}

func (v *View) chunk(number uint64) (c ledger.Chunk, err error) {
	raw, err := v.Record(record.KindChunk, state.Uint64Key(number))
	if err != nil {
		return c, err
	}
	copy(c[:], raw)
	return c, nil
}

// cause returns an inclusion proof for the entry that set the status at index. It returns nil if that entry is the
// publication itself, which the receipt already proves.
func (v *View) cause(index uint64, s ledger.Status) (*ledger.StatusCause, error) {
	if s == ledger.NoStatus {
		return nil, nil
	}
	at, err := v.causeIndex(index)
	if err != nil {
		return nil, err
	}
	if at == index {
		return nil, nil
	}
	entry, err := v.entry(at)
	if err != nil {
		return nil, err
	}
	path, err := v.prover.InclusionProof(v.tiles, at, v.Head.Size)
	if err != nil {
		return nil, err
	}
	return &ledger.StatusCause{Index: at, Entry: entry, Path: path}, nil
}

// causeIndex returns the log index of the entry that set the status at index, or index itself if the status never
// changed.
func (v *View) causeIndex(index uint64) (uint64, error) {
	var p record.Publication
	published, err := record.Getter(v.Record).Into(record.KindPublication, record.PublicationKey(index), &p)
	if err != nil {
		return 0, err
	}
	if !published {
		// The entry is an activation. The device record drops it when the device is transferred, so use the status
		// history.
		for rec, err := range records(v.snap, record.KindChange, record.ChangeKey(index, 0)[:8], nil) {
			if err != nil {
				return 0, err
			}
			_, change, err := record.ParseChangeKey(rec.Key)
			return change, err // the newest change comes first
		}
		return index, nil
	}
	c, err := record.ReadOperatorCertificate(v.Record, index, record.Getter(v.Record).BulkRevocations)
	if err != nil {
		return 0, err
	}
	if c != nil {
		return c.Cause, nil
	}
	k, err := record.ReadKey(v.Record, p.Key)
	if err != nil {
		return index, err
	}
	if k == nil {
		return index, nil
	}
	if err := k.ApplyBulkRevocations(record.Getter(v.Record).BulkRevocations); err != nil {
		return 0, err
	}
	for i := range k.Certificates {
		if k.Certificates[i].LogIndex == index {
			return k.Certificates[i].Cause, nil
		}
	}
	return index, nil
}

// recorded rebuilds a transaction's result from the log.
func (v *View) recorded(id ledger.Hash, rec record.Tx) (ledger.Result, error) {
	out := ledger.Result{ID: id, LogIndex: rec.LogIndex, Height: rec.Height}
	raw, err := v.entry(rec.LogIndex)
	if err != nil {
		return out, err
	}
	e, err := ledger.ParseEntry(raw)
	if err != nil || e.Tx == nil {
		return out, errors.Join(fmt.Errorf("log entry %d is not a transaction", rec.LogIndex), err)
	}
	out.Verdicts = e.Tx.Verdicts(rec.LogIndex)
	return out, v.addOutcomes(e.Tx, out.Verdicts)
}

// addOutcomes completes the recorded verdicts of accepted calls from their entries.
func (v *View) addOutcomes(tx *ledger.TxEntry, verdicts []ledger.Verdict) error {
	env, err := ledger.ParseEnvelope(tx.Envelope, ledger.ForLedger)
	if err != nil {
		return err
	}
	if env.Tx.Work == 0 {
		return nil
	}
	for i, verdict := range verdicts {
		if verdict.Code != reason.Accepted {
			continue
		}
		raw, err := v.entry(verdict.LogIndex)
		if err != nil {
			return err
		}
		e, err := ledger.ParseEntry(raw)
		if err != nil {
			return fmt.Errorf("parsing log entry %d: %w", verdict.LogIndex, err)
		}
		if e.Op != nil && e.Op.Effects.Call != nil {
			c := e.Op.Effects.Call
			verdicts[i].Call = &ledger.CallOutcome{Work: c.Work, Writes: c.Writes, Result: c.Result}
		}
	}
	return nil
}

// LogOfEpoch returns the number of the log in which the block that ends at a log index was ordered.
func (v *View) LogOfEpoch(index uint64) (uint64, error) {
	raw, err := v.entry(index)
	if err != nil {
		return 0, err
	}
	e, err := ledger.ParseEntry(raw)
	if err != nil || e.Epoch == nil {
		return 0, errors.Join(fmt.Errorf("%w: a block does not end with an epoch", layout.ErrDamaged), err)
	}
	header, err := ledger.ParseHeader(e.Epoch.Header.Header)
	if err != nil {
		return 0, fmt.Errorf("parsing the header in an epoch entry: %w", err)
	}
	return header.Log, nil
}

// BlockWith returns the block that has the entry at index, or the newest block if none has it.
func (v *View) BlockWith(index uint64) (b record.Block, err error) {
	get := record.Getter(v.Record)
	lo, hi := uint64(0), v.Head.Height
	for lo < hi {
		mid := (lo + hi) / 2
		if _, err := get.Into(record.KindHeight, state.Uint64Key(mid), &b); err != nil {
			return b, err
		}
		if b.Epoch < index {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	_, err = get.Into(record.KindHeight, state.Uint64Key(lo), &b)
	return b, err
}

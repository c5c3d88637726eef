package state

import (
	"errors"
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// An operation is one operation of a transaction, while it is validated or applied.
type operation struct {
	ledger.OpEntry                // validation fills in its Effects
	at             uint64         // the log index that the entry has or will have
	tx             *ledger.Parsed // set only for the handler's validate
	parsed         *Examined
	handler        *handler

	// writes are the entries that follow a contract call. Its validation sets them.
	writes []ledger.WriteEntry
	// consequences are the status runs of operator certificates and of a key's other records. The handler's apply sets
	// them; see operatorstatus.go.
	consequences []ledger.Run
}

// newOperation returns the operation of an entry whose body parses as x.
func (f *applier) newOperation(entry ledger.OpEntry, x *Examined, at uint64) operation {
	return operation{OpEntry: entry, at: at, parsed: x, handler: f.handlers[x.Op]}
}

// checkPosition checks that the operation may have a log entry at its position, in the genesis block or after it.
func (op *operation) checkPosition(inGenesis bool) error {
	switch {
	case !inGenesis && op.handler.validate == nil:
		return fmt.Errorf("the operation %s cannot have a log entry after genesis", op.parsed.Op)
	case inGenesis && op.handler.genesis == nil:
		return fmt.Errorf("the operation %s is not allowed in genesis", op.parsed.Op)
	case inGenesis && (op.parsed.Op == ledger.OpConsortium) != (op.Position == 0):
		return errors.New("the first operation must create the consortium, and no other may")
	}
	return nil
}

// operation validates one operation. If it is accepted, operation applies it and returns its log entry.
func (val *validator) operation(tx *ledger.Parsed, position int, txIndex, at uint64) ([]byte, *outcome, error) {
	val.called = nil
	val.writes = nil
	body := tx.Bodies[position]
	x := val.facts.Operation(tx.Tx.Bodies[position], body)
	if x.Err != nil {
		return nil, refuseError(x.Err), nil
	}
	if refusal := val.fold.st.registry.checkQuarantine(&tx.Tx, body, x.Args); refusal != nil {
		return nil, refuse(refusal), nil
	}
	op := &val.op
	*op = val.fold.newOperation(ledger.OpEntry{Tx: txIndex, Position: uint64(position), Body: body}, x, at)
	if op.handler.validate == nil { // It belongs in genesis or in a proposal.
		return nil, &outcome{code: reason.NotGenesis}, nil
	}
	op.tx = tx
	op.Effects.Time = val.header.Time
	op.Effects.ProtocolVersion = val.fold.st.channel.ProtocolVersion
	if refused, err := op.handler.validate(val, op, x.Args); refused != nil || err != nil {
		return nil, refused, err
	}
	entry, err := val.accept(op)
	return entry, nil, err
}

// accept applies a valid operation, adds the results to its effects, and returns its log entry.
func (val *validator) accept(op *operation) ([]byte, error) {
	// The applier is the same code that folds the log, so a node that only has the entry reaches the same state.
	op.tx = nil
	if err := val.fold.apply(op); err != nil {
		return nil, err
	}
	for i := range op.writes {
		if err := val.fold.write(&op.writes[i], op.at+1+uint64(i)); err != nil {
			return nil, err
		}
		val.writes = append(val.writes, op.writes[i].Encode())
	}
	e := &op.Effects
	e.Runs = append(e.Runs, op.consequences...)
	e.BulkRevocations = val.fold.bulkRevocations
	e.Unfinished = val.fold.unfinishedReport
	if op.parsed.Op == ledger.OpIssue && len(op.consequences) > 1 {
		e.Authority = ledger.ByLineKey // It replaces a certificate.
	}
	if op.parsed.Op == ledger.OpVote && len(e.BulkRevocations) > 0 {
		e.Authority = ledger.ByQuorum
	}
	entry := op.Encode()
	val.fold.bill.waive(op, entry)
	return entry, nil
}

// apply applies an accepted operation, whose effects must not list its consequences.
func (f *applier) apply(op *operation) error {
	if len(op.Effects.Runs) > 0 && !op.handler.setsStatus {
		return fmt.Errorf("%w: entry %d changes a status, but its operation cannot", ErrBadEntries, op.at)
	}
	f.bulkRevocations = nil
	f.unfinishedReport = false
	if err := op.handler.apply(f, op, op.parsed.Args); err != nil {
		return fmt.Errorf("applying log entry %d: %w", op.at, err)
	}
	f.st.records.changed(op.consequences, op.at)
	// The handler has checked that each run names one entry that has a status.
	for _, runs := range [...][]ledger.Run{op.Effects.Runs, op.consequences} {
		for _, r := range runs {
			if err := f.setRun(r.First, 1, r.Status); err != nil {
				return fmt.Errorf("applying log entry %d: %w", op.at, err)
			}
		}
	}
	return nil
}

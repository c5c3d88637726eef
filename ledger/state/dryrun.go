package state

import (
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// Try returns the results that a transaction would have in a block with the given time. It changes nothing. A
// *reason.Error means that the transaction would produce no log entry. Any other error means that the store failed.
func Try(s *State, tx *ledger.Parsed, now ledger.Millis, facts Facts) ([]ledger.Verdict, error) {
	refusal, err := CheckTransaction(s, tx, now, facts)
	if err != nil {
		return nil, err
	}
	if refusal != nil {
		return nil, refusal
	}
	return s.dryRun(tx, now, facts)
}

// RevokesSomething reports whether one of an authenticated transaction's revocations would take effect in a block with
// the given time. An error means that the store failed.
func RevokesSomething(s *State, tx *ledger.Parsed, now ledger.Millis, facts Facts) (bool, error) {
	if !ledger.Revokes(tx) || costly(tx) {
		return false, nil
	}
	verdicts, err := s.dryRun(tx, now, facts)
	if err != nil {
		return false, err
	}
	for i, v := range verdicts {
		if v.Code == reason.Accepted && ledger.IsRevocation(tx.Bodies[i]) {
			return true, nil
		}
	}
	return false, nil
}

// dryRun is like Try, for a transaction that has been authenticated. It omits the effects of bulk revocations, which
// are slow to compute and affect no result.
func (s *State) dryRun(tx *ledger.Parsed, now ledger.Millis, facts Facts) ([]ledger.Verdict, error) {
	val, err := s.dryValidator(now, facts)
	if err != nil {
		return nil, err
	}
	verdicts, _, err := val.operations(tx)
	return verdicts, err
}

// dryValidator returns a validator at the start of a block with the given time, whose writes are discarded.
func (s *State) dryValidator(now ledger.Millis, facts Facts) (*validator, error) {
	c := s.channel
	val := &validator{
		facts: facts,
		fold:  newApplier(s.next(1)),
		header: &ledger.Header{Version: ledger.HeaderVersion, Channel: c.Channel, Log: c.Log,
			Height: c.Height + 1, View: c.View, Previous: c.Header, Time: now},
	}
	val.fold.head = val.header
	val.fold.dryRun = true
	if err := val.fold.enactDue(); err != nil {
		return nil, err
	}
	return val, nil
}

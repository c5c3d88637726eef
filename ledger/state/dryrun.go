package state

import (
	"github.com/quorate-pki/quorate/ledger"
)

// Try returns the results that a transaction would have in a block with the given time. It changes nothing. A
// *reason.Error means that the transaction would produce no log entry. Any other error means that the store failed.
func Try(s *State, tx *ledger.Parsed, now ledger.Millis, facts Facts) ([]ledger.Verdict, error) {
	verdicts, _, err := try(s, tx, now, facts)
	return verdicts, err
}

// Revocations returns what a transaction would revoke in a block with the given time. Its errors are those of Try.
//
// revoked lists log indexes in no particular order. revocations lists the bulk revocations, which are not expanded
// because each may cover millions of entries. A blocklisted key also appears in revocations, with ledger.ScopeKey,
// because more certificates may be published for it before the block. The result omits revocations that a vote decides.
// It also omits entries that the transaction itself publishes, because their log indexes are not known yet.
func Revocations(
	s *State, tx *ledger.Parsed, now ledger.Millis, facts Facts,
) (revoked []uint64, revocations []ledger.BulkRevocation, err error) {
	_, entries, err := try(s, tx, now, facts)
	if err != nil {
		return nil, nil, err
	}
	for _, raw := range entries {
		e, err := ledger.ParseEntry(raw)
		if err != nil {
			return nil, nil, err
		}
		if e.Op == nil {
			continue
		}
		_, args, err := ledger.ParseBody(e.Op.Body)
		if err != nil {
			return nil, nil, err
		}
		switch a := args.(type) {
		case *ledger.BulkRevocation:
			revocations = append(revocations, *a)
			continue
		case *ledger.Vote:
			continue
		case *ledger.StatusChange:
			key, err := s.keyIDOf(a.Target)
			if err != nil {
				return nil, nil, err
			}
			named := blocklists(a) && e.Op.Effects.Profile != ledger.OperatorProfile
			if named {
				revocations = append(revocations, ledger.BulkRevocation{
					Scope:  ledger.ScopeKey,
					Target: a.Target[:],
					Reason: a.Reason,
				})
			}
			if (!named || key != a.Target) && reportsCompromise(a, key, tx.Tx.Signers) {
				revocations = append(revocations, ledger.BulkRevocation{
					Scope:  ledger.ScopeKey,
					Target: key[:],
					Reason: a.Reason,
				})
			}
		}
		for _, r := range e.Op.Effects.Runs {
			for index := r.First; r.Status == ledger.Revoked && index < min(r.First+r.Count, s.Size()); index++ {
				revoked = append(revoked, index)
			}
		}
	}
	return revoked, revocations, nil
}

// try is like Try, but also returns the operations' log entries. They omit the effects of bulk revocations, which are
// slow to compute and affect no result.
func try(s *State, tx *ledger.Parsed, now ledger.Millis, facts Facts) ([]ledger.Verdict, [][]byte, error) {
	refusal, err := CheckTransaction(s, tx, now, facts)
	if err != nil {
		return nil, nil, err
	}
	if refusal != nil {
		return nil, nil, refusal
	}
	return s.dryRun(tx, now, facts)
}

// dryRun is like try, for a transaction that has been authenticated.
func (s *State) dryRun(tx *ledger.Parsed, now ledger.Millis, facts Facts) ([]ledger.Verdict, [][]byte, error) {
	val, err := s.dryValidator(now, facts)
	if err != nil {
		return nil, nil, err
	}
	return val.operations(tx)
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
	val.fold.head, val.fold.dryRun = val.header, true
	return val, val.fold.enactDue()
}

package verify

import (
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// Written is a value that a contract has written, as its receipt proves it.
type Written struct {
	LogIndex uint64 // the index of the write entry
	ledger.WriteEntry

	position ledger.EntryPosition
}

// Write verifies the receipt of a write to a contract's key. It does not show that the value is still current.
func Write(p tlog.NoteVerifier, receipt []byte, contract, key string) (*Written, error) {
	proof, v, raw, err := Entry(p, receipt, nil)
	if err != nil {
		return nil, err
	}
	entry, err := ledger.ParseEntry(raw)
	if err != nil || entry.Write == nil || entry.Write.Contract != contract || string(entry.Write.Key) != key {
		return nil, reason.New(reason.NotAValue, "entry %d", proof.Index)
	}
	return &Written{LogIndex: proof.Index, WriteEntry: *entry.Write, position: entry.Position(proof.Index, v)}, nil
}

// Value verifies that a write was the current one for a contract's key at most maxAge before now. Its Value is empty
// if the write deleted the key. An overwritten value gives reason.ValueReplaced, and an old proof reason.Stale.
func Value(
	p tlog.NoteVerifier, receipt, status []byte, contract, key string, now time.Time, maxAge time.Duration,
) (*Written, *VerifiedStatus, error) {
	w, err := Write(p, receipt, contract, key)
	if err != nil {
		return nil, nil, err
	}
	s, err := statusAt(p, status, w.position)
	if err != nil {
		return nil, nil, err
	}
	if s.Status != ledger.Good {
		return nil, nil, reason.New(reason.ValueReplaced, "%s", s.when())
	}
	if err := s.Fresh(now, maxAge); err != nil {
		return nil, nil, err
	}
	return w, s, nil
}

// overwritten checks that the write w replaced the write at s.LogIndex, and records it as the cause of that entry's
// revocation.
func (s *VerifiedStatus) overwritten(c *ledger.StatusCause, w *ledger.WriteEntry) error {
	if w.Previous != s.LogIndex {
		return reason.New(reason.BadCause, "entry %d does not replace entry %d", c.Index, s.LogIndex)
	}
	if s.Status != ledger.Revoked {
		return reason.New(reason.CauseStatusMismatch, "entry %d replaces the value, but the status chunk says %s",
			c.Index, s.Status)
	}
	s.Cause = c
	s.Since = w.Time.Time()
	return nil
}

package client

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// prover checks a node's responses against their proofs.
type prover struct{ trust tlog.NoteVerifier }

// entry verifies an entry's receipt, and that the node's JSON description matches the entry.
func (p *prover) entry(reported *wire.Proved) error {
	proof, _, entry, err := verify.Entry(p.trust, []byte(reported.Receipt), ledger.PublishedIn(reported.Entry))
	if err != nil {
		return err
	}
	event, err := wire.Describe(proof.Index, entry)
	if err != nil {
		return untrusted("%v", err)
	}
	provedJSON, err := json.Marshal(event)
	if err != nil {
		return untrusted("entry %d does not match the node's description", proof.Index)
	}
	reportedJSON, err := json.Marshal(reported.Event)
	if err != nil || !bytes.Equal(provedJSON, reportedJSON) {
		return untrusted("entry %d does not match the node's description", proof.Index)
	}
	return nil
}

// statusHistory verifies an entry's status proof, and that the reported changes apply to the entry, are in order and
// lead to that status. The pub is the entry's publication, or nil for an activation.
func (p *prover) statusHistory(
	entry *wire.Proved, reported *wire.Course, pub *wire.Publication,
) (*verify.VerifiedStatus, error) {
	last, err := p.changes(entry.LogIndex, reported.Changes, pub)
	if err != nil {
		return nil, err
	}
	s, err := verify.StatusOf(p.trust, []byte(reported.StatusProof), []byte(entry.Receipt),
		ledger.PublishedIn(entry.Entry))
	if err != nil {
		return nil, err
	}
	if s.Size <= last {
		return nil, reason.New(reason.Stale, "the status proof covers %d entries, but entry %d is known to exist",
			s.Size, last)
	}
	caused := func(e wire.Proved) bool { return s.Cause != nil && e.LogIndex == s.Cause.Index }
	if s.Status.String() != reported.Status || (s.Cause == nil) != (len(reported.Changes) == 0) ||
		s.Cause != nil && !slices.ContainsFunc(reported.Changes, caused) {
		return nil, untrusted("the reported changes do not lead to the verified status")
	}
	return s, nil
}

// changes verifies that the reported changes apply to an entry and are in order. It returns the log index of the last
// change, or index if there is none.
func (p *prover) changes(index uint64, reported []wire.Proved, pub *wire.Publication) (last uint64, err error) {
	last = index
	for i := range reported {
		change := &reported[i]
		if err := p.entry(change); err != nil {
			return 0, err
		}
		if i == 0 && pub != nil && pub.Advance != 0 && change.LogIndex == pub.Advance {
			continue // It is the only change from before the entry.
		}
		if change.LogIndex <= last || !touches(change, index, pub) {
			return 0, untrusted("entry %d does not change entry %d, or is out of order", change.LogIndex, index)
		}
		last = change.LogIndex
	}
	return last, nil
}

// touches reports whether change affected the status of the entry at index, directly or by a bulk revocation.
func touches(change *wire.Proved, index uint64, pub *wire.Publication) bool {
	if change.Change != nil && covers(change.Change.Ranges, index) {
		return true
	}
	return pub != nil && slices.ContainsFunc(change.BulkRevocations, func(c wire.BulkRevocationEffect) bool {
		return c.Covers(change.LogIndex, index, pub)
	})
}

func covers(runs []wire.StatusRun, index uint64) bool {
	return slices.ContainsFunc(runs, func(r wire.StatusRun) bool { return index >= r.First && index-r.First < r.Count })
}

// lifecycle verifies a device's lifecycle events, oldest first. Each must name the previous one, so none can be missing
// between them. It returns the ids of the device's keys, oldest first.
func (p *prover) lifecycle(events []wire.Proved) (keys []string, err error) {
	for i := range events {
		e := &events[i]
		if err := p.entry(e); err != nil {
			return nil, err
		}
		if e.Lifecycle == nil {
			return nil, untrusted("entry %d is not a lifecycle event", e.LogIndex)
		}
		if i == 0 {
			keys = append(keys, e.Lifecycle.Key)
		} else {
			before := events[i-1]
			if e.Lifecycle.Previous != before.LogIndex || e.Lifecycle.Device != before.Lifecycle.Device {
				return nil, untrusted("entry %d does not follow entry %d in the device's lifecycle",
					e.LogIndex, before.LogIndex)
			}
		}
		if e.Lifecycle.Key != keys[len(keys)-1] {
			return nil, untrusted("entry %d is for key %s, but the device has a different key",
				e.LogIndex, e.Lifecycle.Key)
		}
		if e.Lifecycle.NewKey != "" {
			keys = append(keys, e.Lifecycle.NewKey)
		}
	}
	return keys, nil
}

package did

import (
	"strconv"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// evidence supplies the log entries that a document is derived from. On a node it searches the ledger and collects
// proofs. In a verifier it checks the proofs that the node collected.
type evidence interface {
	// entries returns the entries for a role, in log order. Only a node calls search. A verifier gets whichever entries
	// the node chose, so the caller must check that they concern its subject.
	entries(role string, search func(*index) ([]uint64, error)) ([]*entry, error)
	// lastChange returns the entry that last changed the status of e, or nil if e has always been good.
	lastChange(e *entry) (*entry, error)
}

// An entry is a decoded log entry.
type entry struct {
	*ledger.Entry
	index uint64
	raw   []byte
	time  time.Time // of its block, in whole seconds
	args  any       // of an operation
	proof *Proof
}

func parseEntry(index uint64, raw []byte) (*entry, error) {
	parsed, err := ledger.ParseEntry(raw)
	if err != nil {
		return nil, unproved("entry %d: %v", index, err)
	}
	e := &entry{Entry: parsed, index: index, raw: raw}
	switch {
	case e.Op != nil:
		e.time = e.Op.Effects.Time.Time().Truncate(time.Second)
		if _, e.args, err = ledger.ParseBody(e.Op.Body); err != nil {
			return nil, unproved("entry %d: %v", index, err)
		}
	case e.Write != nil:
		e.time = e.Write.Time.Time().Truncate(time.Second)
	default:
		return nil, unproved("entry %d cannot be part of a document", index)
	}
	return e, nil
}

func unproved(format string, args ...any) error {
	return reason.New(reason.DIDNotProved, format, args...)
}

// A state is a subject at the requested version.
type state struct {
	status   Status
	document *Document
	// changes are entries that each made a version, in any order. They include the first version, the requested one,
	// and the next one if there is any.
	changes []*entry
}

// A resolution is one run of a derivation.
type resolution struct {
	URL
	evidence
	asOf time.Time
}

// includes reports whether an entry is part of the requested version.
func (r *resolution) includes(e *entry) bool {
	if r.VersionID != 0 {
		return e.index <= r.VersionID
	}
	return r.VersionTime.IsZero() || !e.time.After(r.VersionTime)
}

// moment returns the time at which validity periods are checked. last is the newest entry of the requested version.
func (r *resolution) moment(last *entry) time.Time {
	switch {
	case r.VersionID != 0:
		return last.time
	case !r.VersionTime.IsZero():
		return r.VersionTime
	}
	return r.asOf
}

func (r *resolution) notFound() error {
	return reason.New(reason.DIDNotFound, "%s%s", r.DID, r.query())
}

// run derives the result, without its proofs.
func (r *resolution) run() (*Result, error) {
	k := kindOf(r.Kind)
	if k == nil || len(r.Parts) != len(k.parts) {
		return nil, reason.New(reason.InvalidDID, "%s", r.DID)
	}
	s, err := k.derive(r)
	if err != nil {
		return nil, err
	}
	first, last, next := r.versions(s.changes)
	if last == nil || r.VersionID != 0 && last.index != r.VersionID {
		return nil, r.notFound()
	}
	m := Metadata{Created: first.time, VersionID: strconv.FormatUint(last.index, 10), Status: s.status, AsOf: r.asOf}
	if last.index != first.index {
		m.Updated = last.time
	}
	if next != nil {
		m.NextUpdate = next.time
		m.NextVersionID = strconv.FormatUint(next.index, 10)
	}
	m.Deactivated = s.status == Revoked || s.status == Retired
	if m.Deactivated {
		return &Result{Metadata: m}, nil
	}
	return &Result{Document: s.document, Resolution: ResolutionMetadata{ContentType: MediaDocument}, Metadata: m}, nil
}

// versions picks the changes that made the first, the requested and the next version. Each may be nil.
func (r *resolution) versions(changes []*entry) (first, last, next *entry) {
	for _, e := range changes {
		if first == nil || e.index < first.index {
			first = e
		}
		if r.includes(e) {
			if last == nil || e.index > last.index {
				last = e
			}
		} else if next == nil || e.index < next.index {
			next = e
		}
	}
	return first, last, next
}

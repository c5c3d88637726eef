package ledger

import (
	"iter"

	"github.com/quorate-pki/quorate/ca/profile"
)

// Parse parses the certificate of a publication by the rules that apply to its kind. It checks no signature.
func (p *Publish) Parse() (*profile.Certificate, error) {
	switch {
	case p.CA == nil:
		return profile.Parse(p.Certificate)
	case p.Profile == OperatorProfile:
		return profile.ParseOperator(p.Certificate)
	}
	return profile.ParseIssued(p.Certificate)
}

// StatusChanges yields the runs whose status an entry changes by name. It leaves out the first status of the entry
// itself, whose log index is at, unless a status in advance has made that revoked or suspended. Bulk revocations name
// no entries; see [Effects.BulkRevocationCovering].
func (e *Effects) StatusChanges(at uint64) iter.Seq[Run] {
	return func(yield func(Run) bool) {
		for _, run := range e.Runs {
			if run != (Run{First: at, Count: 1, Status: Good}) && !yield(run) {
				return
			}
		}
	}
}

// BulkRevocationCovering returns the first of an entry's bulk revocations that revokes a publication, or nil. at is the
// log index of the entry. index and publication are the log index and the effects of the publication.
func (e *Effects) BulkRevocationCovering(at, index uint64, publication *Effects) *BulkRevocationEffect {
	for i := range e.BulkRevocations {
		if e.BulkRevocations[i].Covers(index, at, publication) {
			return &e.BulkRevocations[i]
		}
	}
	return nil
}

// StatusOf returns the status that an entry gives a publication, by name or in bulk, or NoStatus if it gives none. The
// arguments are those of [Effects.BulkRevocationCovering].
func (e *Effects) StatusOf(at, index uint64, publication *Effects) Status {
	for run := range e.StatusChanges(at) {
		if run.First <= index && index-run.First < run.Count {
			return run.Status
		}
	}
	if e.BulkRevocationCovering(at, index, publication) != nil {
		return Revoked
	}
	return NoStatus
}

package console

import (
	"cmp"
	"math"
	"slices"

	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/console/index"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// maxChanges is the most earlier operations on one record that a proposal's page reads.
const maxChanges = 200

// A change is an operation that took effect at a position in the log.
type change struct {
	position uint64
	*describe.Description
}

// position returns the log index at which a proposal's operations apply. A proposal that may still take effect comes
// after the whole log, and one that never will stays where it was proposed.
func (r *reader) position(p proposal) uint64 {
	var block record.Block
	switch {
	case p.State.Live():
		return math.MaxInt64
	case p.Height != 0 && r.record(record.KindHeight, uint64Key(p.Height), &block):
		return block.Epoch
	}
	return p.entry
}

// differences adds a section for each operation of a proposal, which compares it with the record that it changes.
func (r *request) differences(p proposal) {
	position := r.read.position(p)
	var enacted []change
	for _, other := range r.read.proposals() {
		if other.Height == 0 || other.Code != 0 {
			continue
		}
		if at := r.read.position(other); at < position || at == position && other.entry < p.entry {
			enacted = append(enacted, r.read.changesIn(other.entry, at)...)
		}
	}
	entry := r.read.entry(p.entry)
	for _, op := range entry.Operations() {
		if org := wire.ArgsOf[ledger.Organisation](op); org != nil {
			id, _ := parseID(op.ID)
			r.read.names[id] = org.Name // Later operations can name it before it is registered.
		}
		c := change{position, r.read.describeOperation(op)}
		before := r.read.baseline(c, enacted)
		if members := wire.ArgsOf[ledger.MemberSetChange](op); members != nil {
			before.Apply(r.read.previousMembers(members))
		}
		shown := *c.Description
		if len(shown.Source) > 0 {
			before.Text = string(r.read.source(before.Source))
			shown.Text = string(r.read.source(shown.Source))
		}
		r.Difference(&shown, before)
		enacted = append(enacted, c)
	}
}

// describeOperation describes an operation with the names of its organisations and namespaces.
func (r *reader) describeOperation(op wire.Operation) *describe.Description {
	return describe.Operation(op, describe.Names{Record: r.nameOf})
}

// changesIn returns the operations that the log entry at index contains or proposes, which apply at a position.
func (r *reader) changesIn(index, position uint64) (changes []change) {
	entry := r.entry(index)
	for _, op := range entry.Operations() {
		changes = append(changes, change{position, r.describeOperation(op)})
	}
	return changes
}

// baseline returns the state that a record had before a change. It replays the enacted operations of proposals, and
// those with log entries of their own.
func (r *reader) baseline(next change, enacted []change) *describe.State {
	state := new(describe.State)
	if next.Record == "" {
		return state
	}
	changes := slices.DeleteFunc(slices.Clone(enacted), func(c change) bool { return c.Record != next.Record })
	entries, err := r.index.Entries(r.ctx, index.ChangesOf(next.Description), next.position, maxChanges)
	r.ok(err)
	for _, at := range entries {
		changes = append(changes, r.changesIn(at, at)...)
	}
	slices.SortStableFunc(changes, func(a, b change) int { return cmp.Compare(a.position, b.position) })
	for _, c := range changes {
		state.Apply(c.Description)
	}
	return state
}

// previousMembers describes the member set that a change replaces.
func (r *reader) previousMembers(change *ledger.MemberSetChange) *describe.Description {
	var previous record.StoredMemberSet
	next, err := ledger.ParseMemberSet(change.Document)
	if err != nil || !r.record(record.KindMemberSet, uint64Key(next.Number-1), &previous) {
		previous.Document = r.channel.MemberSet // The first set has no record until it is replaced.
	}
	return describe.Args(&ledger.MemberSetChange{Document: previous.Document}, describe.Names{})
}

// source returns a contract's source from the hashes of its parts.
func (r *reader) source(parts []ledger.Hash) []byte {
	source, err := record.ReadSource(r.get, parts)
	r.ok(err)
	return source
}

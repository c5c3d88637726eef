package console

import (
	"bytes"
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/rogpeppe/go-internal/diff"

	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/console/index"
	"github.com/quorate-pki/quorate/console/view"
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
			before.apply(r.read.previousMembers(members))
		}
		r.difference(c.Description, before)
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

// A recordState is what the operations on one record have set.
type recordState struct {
	settings map[string]string // by label
	keys     []describe.Key
	text     string
	source   []ledger.Hash
}

func (s *recordState) apply(x *describe.Description) {
	for _, d := range x.Details {
		if d.Setting {
			s.settings[d.Label] = d.Value
		}
	}
	if len(x.Keys) > 0 {
		s.keys = x.Keys
	}
	if len(x.Source) > 0 {
		s.source = x.Source
	}
	s.text = x.Text
}

// baseline returns the state that a record had before a change. It replays the enacted operations of proposals, and
// those with log entries of their own.
func (r *reader) baseline(next change, enacted []change) *recordState {
	state := &recordState{settings: map[string]string{}}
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
		state.apply(c.Description)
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

// difference adds the section of one operation.
func (r *request) difference(x *describe.Description, before *recordState) {
	s := r.Table("", "difference", "Field", "Before", "After")
	s.Title, s.Empty = r.Summary(x).Text, r.T("This operation changes no field.")
	for _, d := range x.Details {
		compare(s, r.T(d.Label), before.settings[d.Label], d.Value)
	}
	if len(x.Keys) > 0 {
		old, updated := keyIDs(before.keys), keyIDs(x.Keys)
		for name := range old {
			updated[name] += "" // A removed key gets a row too.
		}
		for _, name := range slices.Sorted(maps.Keys(updated)) {
			compare(s, r.T("%s key", name), old[name], updated[name])
		}
	}
	s.Code = diffLines([]byte(before.text), []byte(x.Text))
	if len(x.Source) > 0 {
		s.Code = diffLines(r.read.source(before.source), r.read.source(x.Source))
	}
}

// compare adds a row with the old and the new value of a field, if they differ.
func compare(s *view.Section, label, before, after string) {
	if before != after {
		old, updated := view.Mono(before), view.Mono(after)
		old.Class, updated.Class = old.Class+" removed", updated.Class+" added"
		s.Row(view.Text(label), old, updated)
	}
}

// keyIDs returns the ids of keys by their owner and role.
func keyIDs(keys []describe.Key) map[string]string {
	ids := map[string]string{}
	for _, k := range keys {
		ids[k.Owner+" "+k.Role] = k.ID
	}
	return ids
}

// source returns a contract's source from the hashes of its parts.
func (r *reader) source(parts []ledger.Hash) []byte {
	source, err := record.ReadSource(r.get, parts)
	r.ok(err)
	return source
}

// diffLines returns a unified diff without its file headers.
func diffLines(before, after []byte) []view.Cell {
	unified := diff.Diff("before", before, "after", after)
	out := view.Lines(string(unified[max(0, bytes.Index(unified, []byte("@@"))):]))
	for i := range out {
		out[i].Class = map[byte]string{'+': "added", '-': "removed", '@': "hunk"}[(out[i].Text + " ")[0]]
	}
	return out
}

package view

import (
	"bytes"
	"maps"
	"slices"

	"github.com/rogpeppe/go-internal/diff"

	"github.com/quorate-pki/quorate/client/describe"
)

// Difference appends a section that compares an operation with the earlier state of its record. For a contract, the
// caller puts the old and the new source into their fields Text.
func (p *Page) Difference(x *describe.Description, before *describe.State) *Section {
	s := p.Table("", "difference", "Field", "Before", "After")
	s.Title = p.Summary(x).Text
	s.Empty = p.T("This operation changes no field.")
	compare := func(name, label, from, to string) {
		old := p.Detail(label, from)
		updated := p.Detail(label, to)
		if from != to {
			old.Class += " removed"
			updated.Class += " added"
		}
		if from != to || before.Unverified {
			s.Row(Text(name), old, updated)
		}
	}
	for _, d := range x.Details {
		compare(p.T(d.Label), d.Label, before.Settings[d.Label], d.Value)
	}
	if len(x.Keys) > 0 {
		old := p.keyIDs(before.Keys)
		updated := p.keyIDs(x.Keys)
		for name := range old {
			updated[name] += "" // A removed key gets a row too.
		}
		for _, name := range slices.Sorted(maps.Keys(updated)) {
			compare(p.T("%s key", name), "key", old[name], updated[name])
		}
	}
	s.Code = diffLines(before.Text, x.Text)
	return s
}

// keyIDs returns the ids of keys by their owner and role.
func (p *Page) keyIDs(keys []describe.Key) map[string]string {
	ids := map[string]string{}
	for _, k := range keys {
		ids[k.Owner+" "+p.keyRole(k)] = k.ID
	}
	return ids
}

// diffLines returns a unified diff without its file headers.
func diffLines(before, after string) []Cell {
	unified := diff.Diff("before", []byte(before), "after", []byte(after))
	out := Lines(string(unified[max(0, bytes.Index(unified, []byte("@@"))):]))
	for i := range out {
		out[i].Class = map[byte]string{'+': "added", '-': "removed", '@': "hunk"}[(out[i].Text + " ")[0]]
	}
	return out
}

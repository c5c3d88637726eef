package console

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// maxListedArguments is the number of characters of a call's arguments that a list shows.
const maxListedArguments = 160

// call shows a contract call with its arguments, its events and the values that it wrote.
func (r *request) call(at uint64, c *wire.Call) {
	r.Kind = r.T("Contract call")
	r.Title = view.Clean(c.Contract + "." + c.Command)
	s := r.Add("Arguments", "wide")
	s.Facts = r.fields(c.Arguments)
	if s.Facts == nil {
		s.Note = r.T("The call has no arguments.")
	}
	s = r.Add("Summary", "narrow")
	r.Fact(s, "Contract", view.Mono(c.Contract).To(r.path.contract(c.Contract)).Noting(r.T("version %d", c.Version)))
	r.Fact(s, "Submitted by", view.Text(c.Submitter))
	r.Fact(s, "Further signers", view.Mono(strings.Join(c.Signers, "\n")))
	r.Fact(s, "Business id", view.Mono(c.Business))
	r.Fact(s, "Result", r.value(c.Result))
	r.Fact(s, "Block time", view.Timestamp(c.Time))
	r.Fact(s, "Log index", r.entryLink(at).To(""))
	s.Links = r.entryLinks(at)
	s = r.Table("Effects", "", "Kind", "Name", "Value")
	s.Empty = r.T("The call has no events and wrote no values.")
	for _, e := range c.Events {
		s.Row(view.Text(r.T("Event")), view.Mono(e.Name), r.value(e.Value))
	}
	for i := range uint64(c.Writes) { // The writes follow their call.
		if w := r.read.entry(at + 1 + i).Write; w != nil {
			s.Row(view.Text(r.T("Contract write")).To(r.entryLink(at+1+i).Link), view.Mono(w.Key), r.value(w.Value))
		}
	}
}

// fields returns the members of a JSON object, sorted by name.
func (r *request) fields(object json.RawMessage) (facts []view.Fact) {
	var members map[string]json.RawMessage
	_ = json.Unmarshal(object, &members) // A call without arguments has no object.
	for _, name := range slices.Sorted(maps.Keys(members)) {
		facts = append(facts, view.Fact{Label: view.Clean(name), Value: r.value(members[name])})
	}
	return facts
}

// value shows a contract's value as JSON on one line. A string keeps its quotes, so that it cannot pose as several
// values.
func (r *request) value(encoded json.RawMessage) view.Cell {
	return view.Mono(strings.TrimSpace(r.formatJSON(r.decodeJSON(encoded), "")))
}

// arguments lists a call's arguments as name=value.
func (r *request) arguments(c *wire.Call) string {
	var words []string
	for _, f := range r.fields(c.Arguments) {
		words = append(words, f.Label+"="+f.Value.Text)
	}
	list := []rune(strings.Join(words, ", "))
	if len(list) > maxListedArguments {
		list = append(list[:maxListedArguments], '…')
	}
	return string(list)
}

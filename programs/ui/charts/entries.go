package charts

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/ui"
)

const (
	maxWrites    = 100 // that a page shows of one key
	maxArguments = 400 // characters that a page shows of a call's arguments
)

// showEntries makes a page of the calls that wrote some keys of a contract, or only of those with certain commands. It
// verifies each write and each call.
func showEntries(r *ui.Request, subject, contract string, keys []string, commands ...string) (*view.Section, error) {
	r.Kind = r.T("Log entries")
	r.Title = view.Clean(subject)
	r.Lead = r.T("This computer has verified that a quorum of the members cosigned each of these entries.")
	s := r.Table("Calls", "", "Event", "Log index", "Block time", "Arguments")
	first := ""
	for _, key := range onePage(r, s, keys) {
		calls, err := callsOf(r, contract, key)
		if err != nil {
			return nil, fmt.Errorf("reading the history of %q: %w", key, err)
		}
		if len(calls) == maxWrites {
			s.Note = r.T("Only the newest %d changes of each record are shown.", maxWrites)
		}
		for _, e := range slices.Backward(calls) {
			if c := e.Call; len(commands) == 0 || slices.Contains(commands, c.Command) {
				what := view.Text(r.T("%s called %s.%s", c.Submitter, c.Contract, c.Command))
				what.Command = view.Clean(key)
				first = cmp.Or(first, key)
				s.Row(what, view.Number(e.LogIndex), view.Timestamp(c.Time), arguments(c))
			}
		}
	}
	if first != "" {
		r.Copy(s, "The first record's history on the command line",
			r.LedgerCommand("quorate", []string{"contract", "history"}, contract, first))
	}
	return s, nil
}

// callsOf returns the calls that wrote a key, newest first.
func callsOf(r *ui.Request, contract, key string) (calls []wire.Event, _ error) {
	for write, err := range r.Ledger.Contracts().KeyHistory(r.Context(), contract, key) {
		if err != nil {
			return nil, err
		}
		e, err := r.Ledger.Event(r.Context(), write.Write.Call)
		if err != nil {
			return nil, err
		}
		if e.Call == nil {
			return nil, fmt.Errorf("entry %d is not a call", write.Write.Call)
		}
		calls = append(calls, e)
		if len(calls) == maxWrites {
			break
		}
	}
	return calls, nil
}

// arguments shows a call's arguments as JSON, so that a string cannot pose as several values.
func arguments(c *wire.Call) view.Cell {
	text := []rune(string(c.Arguments))
	if len(text) > maxArguments {
		text = append(text[:maxArguments], '…')
	}
	cell := view.Mono(string(text))
	cell.Class += " unbroken"
	return cell
}

package signing

import (
	"cmp"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/programs/cli"
)

// A screen has 24 rows of 80 columns, and the question takes two of the rows.
const screenRows, screenColumns = 22, 80

// An Ending is the last part of a review. Every review follows one rule: source code and keys come first, and the last
// screen before the question names every kind of effect. The author of a file chooses how long its parts are, and could
// otherwise push an effect out of sight.
type Ending struct {
	Operations []*describe.Description
	// Effects has the operations in full, and Notes has the warnings about them. Both consist of escaped lines.
	Effects, Notes strings.Builder
}

// Print prints the effects and the notes. If they do not fit on a screen, it adds an overview that names each kind of
// operation and each kind of note. No screen can hold all that an author may write, so the last line then says how much
// there is to read.
func (e *Ending) Print(w io.Writer) {
	effects := e.Effects.String()
	notes := e.Notes.String()
	if rows(effects+notes) <= screenRows {
		fmt.Fprint(w, effects, notes)
		return
	}
	var crowded []string
	if rows(notes) > screenRows/2 {
		crowded = strings.Split(strings.TrimSpace(notes), "\n")
		effects += notes
		notes = ""
	}
	var short string
	for room := 4 * screenColumns; room > 0; room /= 2 {
		short = overview(e.Operations, crowded, room) + notes
		if rows(short) < screenRows {
			break
		}
	}
	fmt.Fprintf(w, "%s\n%s! these %s are only an overview; also read the %s above them\n", effects, short,
		cli.Count(strings.Count(short, "\n"), "line"), cli.Count(strings.Count(effects, "\n"), "line"))
}

// rows returns how many rows of a screen a text takes at most. No character has more columns than bytes.
func rows(text string) (n int) {
	for line := range strings.Lines(text) {
		n += 1 + (len(line)-2)/screenColumns
	}
	return n
}

// overview returns a line for each kind of operation, which names each of its fields once, and a line for each kind of
// note. room is as for [Shorten].
func overview(operations []*describe.Description, notes []string, room int) string {
	var out strings.Builder
	kinds, byKind := groupBy(operations, func(x *describe.Description) string { return x.Format })
	for _, kind := range kinds {
		var summaries []string
		var details []describe.Detail
		for _, x := range byKind[kind] {
			summaries = append(summaries, x.Summary)
			details = append(details, x.Details...)
		}
		line := describe.Description{Summary: Shorten(summaries, max(room, screenColumns/2))}
		labels, byLabel := groupBy(details, func(d describe.Detail) string { return d.Label })
		for _, label := range labels {
			var values []string
			for _, d := range byLabel[label] {
				values = append(values, d.Value)
			}
			line.Details = append(line.Details, describe.Detail{Label: label, Value: Shorten(values, room/2)})
		}
		cli.PrintLine(&out, "in short  %s", line.Line())
	}
	kinds, byWord := groupBy(notes, firstWord.FindString)
	for _, kind := range kinds {
		cli.PrintLine(&out, "in short  %s", Shorten(byWord[kind], max(room, screenColumns*2/3)))
	}
	return out.String()
}

// firstWord matches the kind of a note. A note starts with a word that the author of the operations cannot choose.
var firstWord = regexp.MustCompile(`\w+`)

// digest matches a hash or an id, which takes much room and says nothing at a glance.
var digest = regexp.MustCompile(`[0-9a-f]{32,}`)

// Shorten lists different values in about room bytes, and counts those that do not fit. The rarest come first, so that
// an odd one shows. It writes "…" for a hash and for the end of a value that it cuts.
func Shorten(values []string, room int) string {
	distinct, equal := groupBy(values, func(v string) string { return v })
	slices.SortStableFunc(distinct, func(a, b string) int { return cmp.Compare(len(equal[a]), len(equal[b])) })
	var text string
	for i, value := range distinct {
		value = digest.ReplaceAllString(value, "…")
		if len(value) > room {
			value = strings.ToValidUTF8(value[:room], "") + "…"
		}
		if i > 0 && len(text)+len(value) > room {
			return fmt.Sprintf("%s%d more", text, len(distinct)-i)
		}
		text += value + " | "
	}
	return strings.TrimSuffix(text, " | ")
}

// groupBy groups items by a key. It returns the keys in the order in which they first occur.
func groupBy[T any](items []T, keyOf func(T) string) (keys []string, groups map[string][]T) {
	groups = map[string][]T{}
	for _, item := range items {
		key := keyOf(item)
		if groups[key] == nil {
			keys = append(keys, key)
		}
		groups[key] = append(groups[key], item)
	}
	return keys, groups
}

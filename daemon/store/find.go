package store

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode"

	"golang.org/x/text/unicode/norm"
)

const (
	maxTermRunes = 120 // of a term; a search ignores the rest of a longer text
	maxWords     = 8   // that are indexed in one name
	// lastRune sorts after every character that can follow a prefix.
	lastRune = "\U0010FFFF"
)

// Fold returns the form in which a search compares a text: in lower case, with single spaces, and cut if it is long.
func Fold(text string) string {
	folded := []rune(strings.Join(strings.Fields(strings.ToLower(strings.ReplaceAll(text, "\x00", " "))), " "))
	return string(folded[:min(len(folded), maxTermRunes)])
}

// Term is like Fold, but also removes accents, so that "garcia" and "García" find each other. The marks of scripts such
// as Devanagari and Japanese stay, because they spell other words.
func Term(text string) string {
	var plain strings.Builder
	for _, r := range norm.NFD.String(strings.ToLower(text)) {
		if r >= 0x300 && r <= 0x36f { // the block Combining Diacritical Marks
			continue
		}
		switch r { // Unicode does not decompose these letters.
		case 'ß':
			plain.WriteString("ss")
		case 'æ':
			plain.WriteString("ae")
		case 'œ':
			plain.WriteString("oe")
		case 'đ':
			plain.WriteByte('d')
		case 'ı':
			plain.WriteByte('i')
		case 'ł':
			plain.WriteByte('l')
		case 'ø':
			plain.WriteByte('o')
		default:
			plain.WriteRune(r)
		}
	}
	return Fold(norm.NFC.String(plain.String()))
}

// Terms returns the texts to index so that a search by prefix finds each word of some names. For "Erin Sun" they are
// "erin sun" and "sun". Each Chinese character starts a word, because Chinese is written without spaces.
// A search must pass its text through Term.
func Terms(names ...string) (terms []string) {
	for _, name := range names {
		words := 0
		inWord := false
		for i, r := range name {
			han := unicode.Is(unicode.Han, r)
			letter := unicode.In(r, unicode.Letter, unicode.Mark, unicode.Digit)
			if words < maxWords && (i == 0 || han || letter && !inWord) {
				terms = append(terms, Term(name[i:]))
				words++
			}
			inWord = letter && !han
		}
	}
	slices.Sort(terms)
	return slices.Compact(terms)
}

// Matches reports whether a search for a text would find one of some names. It is for lists that need no index.
func Matches(text string, names ...string) bool {
	return slices.ContainsFunc(Terms(names...), func(term string) bool { return strings.HasPrefix(term, Term(text)) })
}

// A Range has the numbers that are at least From and less than To.
type Range struct{ From, To int64 }

// Period returns the times, in Unix milliseconds, that start with a text when a list shows them in UTC. For "2030-01"
// that is a month, and for "2030-01-31 12" an hour. The range is empty if the text starts no time.
func Period(text string) Range {
	first := func(bound string) (seconds int64) { // Times sort as their texts do, so a binary search finds it.
		for step := int64(1) << 37; step > 0; step /= 2 {
			if t := time.Unix(seconds+step-1, 0).UTC(); t.Year() < 10000 && t.Format(time.DateTime)+" utc" < bound {
				seconds += step
			}
		}
		return seconds
	}
	return Range{1000 * first(Fold(text)), 1000 * first(Fold(text)+lastRune)}
}

// Status returns the range of the rows that have a status if a text matches that status, and otherwise an empty one.
func Status(text, status string, from, to int64) Range {
	if !Matches(text, status) {
		return Range{}
	}
	return Range{from, to}
}

// A Lookup finds the rows of a table in which a column starts with a prefix, or is in a range. The other fields are
// SQL. The table needs an index that begins with Column and Then, so that a lookup costs the same however many rows
// there are.
type Lookup struct {
	Key    string // the expression to return
	Table  string
	Column string
	Then   string // orders the rows that are equal in Column; optional
	Only   string // a further condition; optional
	Prefix string
	Range  Range // for a column of numbers; it takes the place of Prefix unless it is empty
}

// Query returns the statement of a lookup. first is the number of the placeholder of the first of [Lookup.Args].
func (l Lookup) Query(first, limit int) string {
	order := strings.TrimSuffix(l.Column+", "+l.Then, ", ")
	// The range comes first, because SQLite enters an index at the first lower bound that it finds.
	return fmt.Sprintf(`SELECT %s FROM %s WHERE %s >= $%d AND %[3]s < $%[5]d AND %s ORDER BY %s LIMIT %d`,
		l.Key, l.Table, l.Column, first, first+1, cmp.Or(l.Only, "1 = 1"), order, limit)
}

// Args returns the arguments of [Lookup.Query].
func (l Lookup) Args() []any {
	if l.Range.From < l.Range.To {
		return []any{l.Range.From, l.Range.To}
	}
	return []any{l.Prefix, l.Prefix + lastRune}
}

// Find returns up to limit different keys, in the order of the lookups. An exact match comes first in its lookup,
// and a lookup with an empty prefix and an empty range finds nothing.
func Find(ctx context.Context, q Querier, limit int, lookups ...Lookup) ([]string, error) {
	const rowsPerKey = 5 // A key has a row for each of its words that matches.
	return Gather(limit, lookups, func(l Lookup) ([]string, error) {
		if l.Prefix == "" && l.Range.From >= l.Range.To {
			return nil, nil
		}
		keys, err := Collect(ctx, q, Single[string], l.Query(1, rowsPerKey*limit), l.Args()...)
		return keys, Wrap("searching "+l.Table, err)
	})
}

// Gather runs one query after another until it has limit different items, and returns those.
func Gather[Query, Item any](limit int, queries []Query, run func(Query) ([]Item, error)) (items []Item, _ error) {
	for i := 0; i < len(queries) && len(items) < limit; i++ {
		found, err := run(queries[i])
		if err != nil {
			return nil, err
		}
		for _, item := range found {
			if !slices.ContainsFunc(items, func(other Item) bool { return reflect.DeepEqual(item, other) }) {
				items = append(items, item)
			}
		}
	}
	return items[:min(len(items), limit)], nil
}

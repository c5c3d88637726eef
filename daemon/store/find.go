package store

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode"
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

// Terms returns the texts to index so that a search by prefix finds each word of some names. For "Erin Sun" they are
// "erin sun" and "sun". Each Chinese character starts a word, because Chinese is written without spaces.
func Terms(names ...string) (terms []string) {
	for _, name := range names {
		words, inWord := 0, false
		for i, r := range name {
			han, letter := unicode.Is(unicode.Han, r), unicode.In(r, unicode.Letter, unicode.Mark, unicode.Digit)
			if words < maxWords && (i == 0 || han || letter && !inWord) {
				terms, words = append(terms, Fold(name[i:])), words+1
			}
			inWord = letter && !han
		}
	}
	slices.Sort(terms)
	return slices.Compact(terms)
}

// Matches reports whether a search for a text would find one of some names. It is for lists that need no index.
func Matches(text string, names ...string) bool {
	return slices.ContainsFunc(Terms(names...), func(term string) bool { return strings.HasPrefix(term, Fold(text)) })
}

// A Lookup finds the rows of a table in which a column starts with a prefix. All fields but Prefix are SQL. The table
// needs an index that begins with Column and Then, so that a lookup costs the same however many rows there are.
type Lookup struct {
	Key    string // the expression to return
	Table  string
	Column string
	Then   string // orders the rows that are equal in Column; optional
	Only   string // a further condition; optional
	Prefix string
}

// Query returns the statement of a lookup. first is the number of the placeholder of the first of [Lookup.Args].
func (l Lookup) Query(first, limit int) string {
	order := strings.TrimSuffix(l.Column+", "+l.Then, ", ")
	return fmt.Sprintf(`SELECT %s FROM %s WHERE %s AND %s >= $%d AND %[4]s < $%[6]d ORDER BY %s LIMIT %d`,
		l.Key, l.Table, cmp.Or(l.Only, "1 = 1"), l.Column, first, first+1, order, limit)
}

// Args returns the arguments of [Lookup.Query].
func (l Lookup) Args() []any { return []any{l.Prefix, l.Prefix + lastRune} }

// Find returns up to limit different keys, in the order of the lookups. An exact match comes first in its lookup,
// and an empty prefix finds nothing.
func Find(ctx context.Context, q Querier, limit int, lookups ...Lookup) (keys []string, _ error) {
	const rowsPerKey = 5 // A key has a row for each of its words that matches.
	for _, l := range lookups {
		if l.Prefix == "" || len(keys) == limit {
			continue
		}
		found, err := Collect(ctx, q, Single[string], l.Query(1, rowsPerKey*limit), l.Args()...)
		if err != nil {
			return nil, fmt.Errorf("searching %s: %w", l.Table, err)
		}
		for _, key := range found {
			if len(keys) < limit && !slices.Contains(keys, key) {
				keys = append(keys, key)
			}
		}
	}
	return keys, nil
}

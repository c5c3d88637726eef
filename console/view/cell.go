package view

import (
	"strings"
	"time"
	"unicode"

	"github.com/quorate-pki/quorate/client/describe"
)

// A Cell is a value with its style.
type Cell struct {
	Text  string
	Link  string
	Class string
	Hint  string // shown on hover
	Note  string // shown after the text
	// Command is a command line that is shown below the text. One click selects it.
	Command string
}

// Clean replaces the characters with which a name could hide or reorder the text around it.
func Clean(s string) string {
	return strings.Map(func(c rune) rune {
		if c != '\n' && c != '\t' && (unicode.IsControl(c) || unicode.Is(unicode.Cf, c)) {
			return unicode.ReplacementChar
		}
		return c
	}, s)
}

// Text shows a text that may be untrusted.
func Text(s string) Cell { return Cell{Text: Clean(s)} }

// Mono is like [Text] in a font of fixed width.
func Mono(s string) Cell { return Cell{Text: Clean(s), Class: "mono"} }

// ShortID shows the start of a hexadecimal id, and all of it on hover.
func ShortID(id string) Cell { return Cell{Text: id[:min(len(id), 12)], Class: "mono", Hint: id} }

// Number shows a number that is not negative, with its thousands separated.
func Number[T int | int64 | uint64](n T) Cell {
	return Cell{Text: describe.Number(n), Class: "number"}
}

// Timestamp shows a time in UTC. The zero time gives an empty cell.
func Timestamp(t time.Time) Cell {
	if t.IsZero() {
		return Cell{}
	}
	return Cell{Text: t.UTC().Format(time.DateTime) + " UTC", Class: "number"}
}

// Date shows the day of a time in UTC, and the whole time on hover. The zero time gives an empty cell.
func Date(t time.Time) Cell {
	if t.IsZero() {
		return Cell{}
	}
	return Cell{Text: t.UTC().Format(time.DateOnly), Class: "number", Hint: Timestamp(t).Text}
}

// To returns the cell as a link.
func (c Cell) To(link string) Cell {
	c.Link = link
	return c
}

// Noting returns the cell with a note.
func (c Cell) Noting(note string) Cell {
	c.Note = Clean(note)
	return c
}

// CurrentIf marks a link as the one that leads to this page.
func (c Cell) CurrentIf(current bool) Cell {
	if current {
		c.Class = "current"
	}
	return c
}

// Lines splits a text for a section's Code.
func Lines(s string) (out []Cell) {
	for line := range strings.Lines(s) {
		out = append(out, Text(strings.TrimRight(line, "\r\n")))
	}
	return out
}

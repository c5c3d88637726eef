package console

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/quorate-pki/quorate/ledger"
)

// A page is everything that the templates render. Its texts are plain: only html/template produces markup.
type page struct {
	content
	Language   string
	Base       string // the path of the channel's console
	Consortium string
	Search     string // the text in the search box
	Navigation []cell
	Languages  []cell
	Behind     string // a warning that the index is behind the log
	Footer     string

	catalogue map[string]string
}

// content is the part of a page that differs from the others.
type content struct {
	Kind     string // what the title names
	Title    string
	Badge    cell
	Alert    *alert
	Lead     string
	Problem  string
	Figures  []fact
	Sections []*section
}

// An alert says that the page's subject must not be trusted.
type alert struct {
	Tone, Title string
	Cause       *moment // nil if it has expired
}

// A section is a card with a heading. Its parts are shown in the order of these fields.
type section struct {
	Title    string
	Class    string // "half", "wide" or "narrow" if it shares a row on a large screen
	Tabs     []cell
	Note     string
	Form     *form
	Chart    *chart
	Receipt  *receipt
	Facts    []fact
	Headers  []string
	Rows     [][]cell
	Empty    string // shown instead of a table without rows
	Timeline []moment
	Code     []cell // lines
	Links    []cell
}

// A cell is a value with its style.
type cell struct {
	Text  string
	Link  string
	Class string
	Hint  string // shown on hover
	Note  string // shown after the text
}

type fact struct {
	Label string
	Value cell
}

// A moment is one event of a timeline.
type moment struct {
	Tone       string
	What, When cell
	Entry      cell
}

type form struct {
	Action, Submit string
	Fields         []field
}

// A field is an input or, if it has options, a selection.
type field struct {
	Name, Label, Value string
	Type, Placeholder  string
	Required           bool
	Options            []option
}

type option struct{ Value, Label string }

// add appends a section. It translates the title.
func (p *page) add(title, class string) *section {
	s := &section{Title: p.T(title), Class: class}
	p.Sections = append(p.Sections, s)
	return s
}

// table appends a section with a table. It translates the title and the headers.
func (p *page) table(title, class string, headers ...string) *section {
	s := p.add(title, class)
	s.Empty = p.T("Nothing here yet.")
	for _, h := range headers {
		s.Headers = append(s.Headers, p.T(h))
	}
	return s
}

func (s *section) row(cells ...cell) { s.Rows = append(s.Rows, cells) }

// fact appends a labelled value to a section, unless the value is empty. It translates the label.
func (p *page) fact(s *section, label string, value cell) {
	if value.Text != "" {
		s.Facts = append(s.Facts, fact{p.T(label), value})
	}
}

// figure appends a key figure. It translates the label.
func (p *page) figure(label string, value cell) {
	p.Figures = append(p.Figures, fact{p.T(label), value})
}

// clean replaces the characters with which a name could hide or reorder the text around it.
func clean(s string) string {
	return strings.Map(func(c rune) rune {
		if c != '\n' && c != '\t' && (unicode.IsControl(c) || unicode.Is(unicode.Cf, c)) {
			return unicode.ReplacementChar
		}
		return c
	}, s)
}

func text(s string) cell { return cell{Text: clean(s)} }
func mono(s string) cell { return cell{Text: clean(s), Class: "mono"} }

// shortID shows the start of a hexadecimal id, and all of it on hover.
func shortID(id string) cell { return cell{Text: id[:min(len(id), 12)], Class: "mono", Hint: id} }

func hexOf(h ledger.Hash) string { return hex.EncodeToString(h[:]) }

func number[T int | int64 | uint64](n T) cell {
	digits := fmt.Sprint(n)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return cell{Text: digits, Class: "number"}
}

func timestamp(t time.Time) cell {
	return cell{Text: t.UTC().Format(time.DateTime) + " UTC", Class: "number"}
}

func date(t time.Time) cell {
	return cell{Text: t.UTC().Format(time.DateOnly), Class: "number", Hint: timestamp(t).Text}
}

func (c cell) to(link string) cell {
	c.Link = link
	return c
}

func (c cell) noting(note string) cell {
	c.Note = clean(note)
	return c
}

// currentIf marks a link as the one that leads to this page.
func (c cell) currentIf(current bool) cell {
	if current {
		c.Class = "current"
	}
	return c
}

// badge shows a status in its colour.
func (p *page) badge(status string) cell {
	return cell{Text: p.T(status), Class: "badge " + toneOf(status)}
}

func toneOf(status string) string {
	switch status {
	case "good", "active", "healthy", "online", "in effect", "approve":
		return "good"
	case "suspended", "expired", "paused", "open", "waiting", "late":
		return "warn"
	case "revoked", "retired", "rejected", "failed", "unhealthy", "reject", "silent", "unreachable":
		return "bad"
	}
	return "plain"
}

// entryLink links to a log entry.
func (p *page) entryLink(index uint64) cell {
	n := strconv.FormatUint(index, 10)
	return cell{Text: "#" + n, Class: "number", Link: p.Base + "/entries/" + n}
}

// lines splits a text for a section's Code.
func lines(s string) (out []cell) {
	for line := range strings.Lines(s) {
		out = append(out, text(strings.TrimRight(line, "\r\n")))
	}
	return out
}

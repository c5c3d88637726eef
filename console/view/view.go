// Package view is the model of a web page, with its style, templates and translation. A node's console and the pages
// for admins both use it: each of their pages is a function that fills this model in.
//
// A page is plain text in a fixed structure. Only html/template produces markup, so a name from the ledger cannot.
package view

import (
	"embed"
	"html/template"
	"io/fs"
)

//go:embed assets parts.html zh.json
var files embed.FS

// Asset returns the style sheet console.css or the logo logo.svg.
func Asset(name string) ([]byte, error) { return files.ReadFile("assets/" + name) }

// Templates returns the templates that match a pattern in own, together with the shared ones. "content" renders a
// [Content], and "sections" a list of sections. The own templates must define "part", which renders [Section.Part].
func Templates(own fs.FS, pattern string) *template.Template {
	return template.Must(template.Must(template.ParseFS(files, "parts.html")).ParseFS(own, pattern))
}

// A Page is everything that the templates render.
type Page struct {
	Content
	Translator
	Navigation []Cell
	Languages  []Cell
	Footer     string
}

// Content is the part of a page that differs from the others.
type Content struct {
	Kind     string // what the title names
	Title    string
	Badge    Cell
	Alert    *Alert
	Lead     string
	Buttons  []Cell // links to what can be done with the page's subject
	Problem  string
	Figures  []Fact
	Sections []*Section
}

// An Alert says that the page's subject must not be trusted.
type Alert struct {
	Tone, Title string
	Cause       *Moment // nil if it has expired
}

// A Section is a card with a heading. Its parts are shown in the order of these fields.
type Section struct {
	Title    string
	Class    string // "half", "wide" or "narrow" if it shares a row on a large screen
	Tabs     []Cell
	Note     string
	Form     *Form
	Chart    *Chart
	Bars     Bars
	Facts    []Fact
	Headers  []string
	Rows     [][]Cell
	Empty    string // shown instead of a table without rows
	Timeline []Moment
	Code     []Cell // lines
	Copies   []Fact // texts to copy, such as a command line or a secret, each with its label
	Command  Fact   // a command line with its label, folded away at first
	Part     any    // rendered by the program's own template "part"
	Links    []Cell
}

// A Fact is a labelled value.
type Fact struct {
	Label string
	Value Cell
}

// A Moment is one event of a timeline.
type Moment struct {
	Tone       string
	What, When Cell
	Entry      Cell
}

// A Form is a search. It opens the page Action with its fields as the query.
type Form struct {
	Action, Submit string
	Fields         []Field
	Hidden         []Field // parameters that the form keeps; only Name and Value count
}

// A Field is an input or, if it has options, a selection.
type Field struct {
	Name, Label, Value string
	Type, Placeholder  string
	Required           bool
	Options            []Option
}

// An Option is one choice of a selection.
type Option struct{ Value, Label string }

// Add appends a section. It translates the title.
func (p *Page) Add(title, class string) *Section {
	s := &Section{Title: p.T(title), Class: class}
	p.Sections = append(p.Sections, s)
	return s
}

// Table appends a section with a table. It translates the title and the headers.
func (p *Page) Table(title, class string, headers ...string) *Section {
	s := p.Add(title, class)
	s.Empty = p.T("Nothing here yet.")
	for _, h := range headers {
		s.Headers = append(s.Headers, p.T(h))
	}
	return s
}

// Row appends a row to a section's table.
func (s *Section) Row(cells ...Cell) { s.Rows = append(s.Rows, cells) }

// Fact appends a labelled value to a section, unless the value is empty. It translates the label.
func (p *Page) Fact(s *Section, label string, value Cell) {
	if value.Text != "" {
		s.Facts = append(s.Facts, Fact{p.T(label), value})
	}
}

// Copy appends a text to copy to a section. It translates the label.
func (p *Page) Copy(s *Section, label, text string) {
	s.Copies = append(s.Copies, Fact{p.T(label), Text(text)})
}

// Figure appends a key figure. It translates the label.
func (p *Page) Figure(label string, value Cell) {
	p.Figures = append(p.Figures, Fact{p.T(label), value})
}

// Status shows a status in its colour. It translates the status.
func (p *Page) Status(status string) Cell {
	return Cell{Text: p.T(status), Class: "badge " + ToneOf(status)}
}

// ToneOf returns the colour of a status: "good", "warn", "bad" or "plain".
func ToneOf(status string) string {
	switch status {
	case "good", "valid", "active", "healthy", "online", "in effect", "approve", "approved in advance", "done":
		return "good"
	case "suspended", "expired", "paused", "open", "waiting", "late", "warning":
		return "warn"
	case "revoked", "retired", "rejected", "failed", "unhealthy", "reject", "silent", "unreachable":
		return "bad"
	}
	return "plain"
}

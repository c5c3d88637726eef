// Package service has the pages for an operator's service. Each area has one file, and needs the role that the
// service demands for its routes.
package service

import (
	"cmp"
	_ "embed"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/programs/ui"
)

//go:embed zh.json
var chinese []byte

// Areas returns the package's pages.
func Areas() []ui.Area {
	areas := []ui.Area{certificates(), credentials(), issuingCAs(), subscribers(), registeredApps(), admins(), audit()}
	areas[0].Chinese = chinese
	return areas
}

type pages = map[string]func(*ui.Request) error

func needs(role admin.Role) func(*ui.Access) bool {
	return func(a *ui.Access) bool { return a.Has(role) }
}

// firstStep returns the tasks of an area that leads to a page until the service has its first item of a kind.
func firstStep(kind, label, path string) func(*ui.Request) ([]ui.Task, error) {
	return func(r *ui.Request) ([]ui.Task, error) {
		steps, err := admin.Post[operator.FirstSteps](r.Context(), r.Service, operator.FirstStepsPath, nil)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(steps.Missing, kind) {
			return nil, nil
		}
		return []ui.Task{{Link: link(r, label, path), First: true}}, nil
	}
}

// about returns a page about the subject that read finds by the wildcard "id" in the page's pattern.
func about[T any](read func(*ui.Request, string) (T, error), page func(*ui.Request, T) error) func(*ui.Request) error {
	return func(r *ui.Request) error {
		subject, err := read(r, r.PathValue("id"))
		if err != nil {
			return err
		}
		return page(r, subject)
	}
}

// result returns an action's Done that shows the command's structured result.
func result[T any](show func(*ui.Request, T)) func(*ui.Request, *ui.Result) error {
	return func(r *ui.Request, res *ui.Result) error {
		var value T
		if err := res.Decode(&value); err != nil {
			return err
		}
		show(r, value)
		return nil
	}
}

// all returns every item of a list that is short.
func all[T any](r *ui.Request, path string) (items []T, _ error) {
	for item, err := range admin.Items[T](r.Context(), r.Service, path, new(admin.PageRequest)) {
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	return items, nil
}

// heading names the subject of an action's page, and translates its title and its explanation.
func heading(r *ui.Request, subject, title, lead string) {
	r.Kind = view.Clean(subject)
	r.Title = r.T(title)
	r.Lead = r.T(lead)
}

func link(r *ui.Request, label, path string) view.Cell { return view.Text(r.T(label)).To(path) }

func styled(c view.Cell, style string) view.Cell {
	c.Class = style
	return c
}

// back returns the link that follows an action's result.
func back(r *ui.Request, path string) []view.Cell { return []view.Cell{link(r, "Back", path)} }

func itemPath(area, id string) string { return area + "/" + url.PathEscape(id) }

func words(command string, more ...string) []string { return append(strings.Fields(command), more...) }

func lines(items []string) string { return strings.Join(items, "\n") }

// ticked returns the initial value of a switch.
func ticked(on bool) string { return map[bool]string{true: "on"}[on] }

// options returns choices from pairs of a value and an English label.
func options(r *ui.Request, pairs ...string) (list []view.Option) {
	for pair := range slices.Chunk(pairs, 2) {
		list = append(list, view.Option{Value: pair[0], Label: r.T(pair[1])})
	}
	return list
}

// status shows a status, also one for which the console has no colour.
func status(r *ui.Request, name string) view.Cell {
	cell := r.Status(name)
	if name == "valid" { // The console translates this word as the name of a period.
		cell.Text = strings.ToLower(r.T("Valid"))
	}
	if tone, own := map[string]string{"default": "good", "revoking": "bad", "disabled": "warn"}[name]; own {
		cell.Class = "badge " + tone
	}
	return cell
}

// abridged shows the first of some names, and how many others there are.
func abridged(r *ui.Request, names []string, otherwise string) view.Cell {
	if len(names) > 1 {
		return view.Text(names[0]).Noting(r.T("and %d more", len(names)-1))
	}
	return view.Text(cmp.Or(strings.Join(names, ""), otherwise))
}

// A filter has the flags of a list's command, by their names. The URL of the list has them as parameters.
type filter struct {
	values map[string]string
	flags  []string // for the command line
}

// filterOf reads some flags from the URL.
func filterOf(r *ui.Request, names []string, switches ...string) filter {
	f := filter{values: map[string]string{}}
	for _, name := range slices.Concat(names, switches) {
		f.values[name] = strings.TrimSpace(r.Params.Get(name))
		switch {
		case f.values[name] == "":
		case slices.Contains(switches, name):
			f.flags = append(f.flags, "--"+name)
		default:
			f.flags = append(f.flags, "--"+name, f.values[name])
		}
	}
	return f
}

// date returns the value of a flag that is a date, or the zero time.
func (f filter) date(name string) (time.Time, error) {
	millis, err := input.Date(name, f.values[name])
	if err != nil {
		return time.Time{}, err
	}
	if millis == 0 {
		return time.Time{}, nil
	}
	return millis.Time(), nil
}

// matches returns an area's Search, which shows what a route finds in the table of the area's list. statuses has the
// words that this list translates. The service knows only English, so it is also asked for each that the text matches.
func matches[T any](
	path, title string, table func(*ui.Request, string) *view.Section, rows func(*ui.Request, *view.Section, []T),
	statuses ...string,
) func(*ui.Request, string) error {
	return func(r *ui.Request, text string) error {
		texts := []string{text}
		for _, name := range statuses {
			if shown := status(r, name).Text; shown != name && store.Matches(text, shown) {
				texts = append(texts, strings.TrimSuffix(name, " %s"))
			}
		}
		found, err := ui.Matches[T](r, path, texts)
		if err != nil {
			return err
		}
		rows(r, table(r, title), found)
		return nil
	}
}

// explain says that a list has only the items with the value of one of some flags, which a link has set.
func (f filter) explain(r *ui.Request, s *view.Section, names ...string) {
	for _, name := range names {
		if f.values[name] != "" && f.values[name] != audittrail.Admins { // That one has a tab.
			s.Note = r.T("The list has only the items of %s.", view.Clean(f.values[name]))
		}
	}
}

// tabs adds links to ready-made filters, given as pairs of a query and an English label.
func tabs(r *ui.Request, s *view.Section, path string, pairs ...string) {
	current := url.Values{}
	for name := range r.Params {
		if value := r.Params.Get(name); value != "" && name != "after" && name != "lang" {
			current.Set(name, value)
		}
	}
	for pair := range slices.Chunk(pairs, 2) {
		to := strings.TrimSuffix(path+"?"+pair[0], "?")
		s.Tabs = append(s.Tabs, link(r, pair[1], to).CurrentIf(pair[0] == current.Encode()))
	}
}

// empty sets what a list shows without rows. hint is for a list that has no filter.
func (f filter) empty(r *ui.Request, s *view.Section, hint string) {
	s.Empty = r.T("Nothing matches.")
	if len(f.flags) == 0 && r.Params.Get("after") == "" {
		s.Empty = r.T(hint)
	}
}

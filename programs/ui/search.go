package ui

import (
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/programs/cli"
)

// searchParameter has the text of the search box. That may be a phone number or a name, so the script adds it only to
// its own request. It must not get into a link, because the browser's history would keep it.
const searchParameter = "q"

// Searched returns the text in the search box.
func (r *Request) Searched() string {
	return view.Clean(strings.TrimSpace(r.Params.Get(searchParameter)))
}

// Searchable reports whether the admin sees an area that can be searched.
func (r *Request) Searchable() bool { return len(r.searchable()) > 0 }

func (r *Request) searchable() []Area {
	return slices.DeleteFunc(slices.Clone(r.s.cfg.Areas), func(a Area) bool {
		return a.Search == nil || !a.allows(r.Access)
	})
}

// Matches returns the items that a search route of the service finds for any of some texts.
func Matches[T any](r *Request, path string, texts []string) ([]T, error) {
	return store.Gather(admin.MaxMatches, texts, func(text string) ([]T, error) {
		page, err := admin.Post[admin.Page[T]](r.Context(), r.Service, path, admin.SearchRequest{Text: text})
		return page.Items, err
	})
}

// KeepMatches removes the rows of a table in which a text starts no word. It searches a list that is read as a whole.
func KeepMatches(s *view.Section, text string) {
	s.Rows = slices.DeleteFunc(s.Rows, func(row []view.Cell) bool {
		return !slices.ContainsFunc(row, func(c view.Cell) bool { return store.Matches(text, c.Text, c.Note, c.Hint) })
	})
}

// searchPage asks every area that the admin sees. An area that fails says so, because it may have had a match.
func searchPage(r *Request) error {
	r.Title = r.T("Search")
	r.Lead = r.T("Type the start of a name, a number or an id.")
	if r.Searched() == "" {
		return nil
	}
	var shown []*view.Section
	for _, area := range r.searchable() {
		r.Sections = nil
		if err := area.Search(r, r.Searched()); err != nil {
			r.Sections = nil
			r.Add(area.Title, "").Note = r.T("This could not be searched: %s", view.Clean(cli.Message(err)))
			shown = append(shown, r.Sections...)
		}
		for _, s := range r.Sections {
			if len(s.Rows) >= admin.MaxMatches {
				s.Rows = s.Rows[:admin.MaxMatches]
				s.Note = r.T("More may match. Type more to narrow the search.")
			}
			if len(s.Rows) > 0 {
				shown = append(shown, s)
			}
		}
	}
	r.Kind = r.Title
	r.Title = r.Searched()
	r.Lead = ""
	r.Sections = shown
	if len(shown) == 0 {
		r.Lead = r.T("Nothing matches in what your roles allow. Type the start of a name, a number or an id.")
	}
	return nil
}

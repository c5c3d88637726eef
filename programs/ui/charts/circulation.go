package charts

import (
	"maps"
	"slices"
	"strconv"

	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/programs/ui"
	"github.com/quorate-pki/quorate/scenarios/circulation"
)

func datasetLink(d circulation.Listing) view.Cell {
	return view.Text(d.Title).To(ui.Link("/circulation/dataset", "id", d.ID))
}

func publicationLink(id string) string { return ui.Link("/circulation/entries", "id", id) }

// releasesLink returns the link to a dataset's releases. filter may name their "recipient" or their "number".
func releasesLink(id string, filter ...string) string {
	return ui.Link("/circulation/entries", append([]string{"id", id, "of", "releases"}, filter...)...)
}

func datasetState(r *ui.Request, d circulation.Listing) view.Cell {
	switch {
	case d.WithdrawnBy != "":
		return r.Status("withdrawn")
	case d.Personal:
		return view.Cell{Text: r.T("needs consent"), Class: "badge warn"}
	}
	return view.Cell{Text: r.T("on offer"), Class: "badge good"}
}

func catalogue(r *ui.Request) error {
	all, err := circulation.Listings(r.Context(), ledgerOf(r))
	if err != nil {
		return err
	}
	if len(all) == 0 {
		r.Copy(r.Add("No datasets yet", ""), "Publish a CSV file", "quorate-scenarios circulation publish ID FILE --title TEXT --grade GRADE --store store --signer service.key --cosigner gateway.key")
		return nil
	}
	r.Lead = r.T("Choose a dataset to see where it comes from, and who has received it.")
	s := r.Table("Catalogue", "", "Dataset", "Owner", "Status", "Rows", "Price in points")
	chart := r.Add("Deliveries", "")
	for _, d := range onePage(r, s, all) {
		n, err := circulation.CountReleases(r.Context(), ledgerOf(r), d.ID)
		if err != nil {
			return err
		}
		s.Row(datasetLink(d), view.Text(d.Owner), datasetState(r, d), count(d.Rows, publicationLink(d.ID)),
			count(d.Price, publicationLink(d.ID)))
		chart.Bars = append(chart.Bars, view.Bar{Label: view.Text(d.Title).Noting(d.ID), Size: float64(n),
			Value: count(n, releasesLink(d.ID)), Tone: "accent"})
	}
	showQuery(r, s, circulation.Contract, "records", "kind=dataset")
	return nil
}

func dataset(r *ui.Request) error {
	p, err := circulation.ReadPath(r.Context(), ledgerOf(r), r.Params.Get("id"))
	if err != nil {
		return err
	}
	r.Kind = r.T("Dataset")
	r.Title = view.Clean(p.Title)
	r.Badge = datasetState(r, p.Listing)
	r.Lead = view.Clean(r.T("%s has published it as %s, with the grade %s.", p.Owner, p.ID, p.Grade))
	recipients := p.ByRecipient()
	r.Figure("Rows", count(p.Rows, publicationLink(p.ID)))
	r.Figure("Price in points", count(p.Price, publicationLink(p.ID)))
	r.Figure("Deliveries", count(len(p.Releases), releasesLink(p.ID)))
	r.Figure("Recipients", count(len(recipients), releasesLink(p.ID)))
	lineage(r, p)
	s := r.Add("Deliveries by recipient", "half")
	if len(recipients) == 0 {
		s.Note = r.T("Nobody has received this dataset.")
	}
	for _, name := range slices.Sorted(maps.Keys(recipients)) {
		s.Bars = append(s.Bars, view.Bar{Label: view.Text(name), Size: float64(recipients[name]), Tone: "accent",
			Value: count(recipients[name], releasesLink(p.ID, "recipient", name))})
	}
	s = r.Table("Deliveries", "", "Block time", "Recipient", "Basis", "Purpose")
	for _, d := range onePage(r, s, p.Releases) {
		s.Row(timestamp(d.Time).To(releasesLink(p.ID, "number", strconv.Itoa(d.Number))), view.Text(d.Recipient),
			view.Text(r.T(d.Basis)), view.Text(d.Purpose))
	}
	showQuery(r, s, circulation.Contract, "provisions", "dataset="+p.ID)
	return nil
}

func lineage(r *ui.Request, p circulation.Path) {
	s := r.Add("Lineage", "half")
	for _, d := range slices.Concat(p.Ancestors, []circulation.Listing{p.Listing}, p.Children) {
		origin := r.T("original")
		if d.Parent != "" {
			origin = r.T("new version of %s", d.Parent)
		} else if d.Source != "" {
			origin = r.T("derived from %s", d.Source)
		}
		m := view.Moment{Tone: "plain", What: datasetLink(d).Noting(d.ID), When: view.Text(d.Owner + " · " + origin),
			Entry: view.Text(r.T("Log entries")).To(publicationLink(d.ID))}
		if d.ID == p.ID {
			m.Tone = "accent"
			m.What = view.Text(d.Title).Noting(r.T("this dataset"))
		}
		s.Timeline = append(s.Timeline, m)
	}
}

func datasetEntries(r *ui.Request) error {
	p, err := circulation.ReadPath(r.Context(), ledgerOf(r), r.Params.Get("id"))
	if err != nil {
		return err
	}
	keys := []string{p.Key()}
	if r.Params.Get("of") == "releases" {
		keys = nil
		selects := func(name, value string) bool { return !r.Params.Has(name) || r.Params.Get(name) == value }
		for _, d := range p.Releases {
			if selects("recipient", d.Recipient) && selects("number", strconv.Itoa(d.Number)) {
				keys = append(keys, d.Key())
			}
		}
	}
	_, err = showEntries(r, p.Title, circulation.Contract, keys)
	return err
}

package charts

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/programs/ui"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios/equipment"
)

// shortList is the number of bars or rows that a card shows of a longer list.
const shortList = 10

// groupLink returns the link to the entries of a group's "faults", "open" faults, "service" or "assets". Without by,
// the group is the whole fleet.
func groupLink(by, name, of string) string {
	return ui.Link("/equipment/entries", "by", by, "name", name, "of", of)
}

func groupName(r *ui.Request, by string, g *equipment.Group) string {
	switch by {
	case "":
		return r.T("All equipment")
	case "age":
		return r.T("%s years old", g.Name)
	}
	return g.Name
}

func faultRates(r *ui.Request) error {
	fleet, err := equipment.ReadFleet(r.Context(), ledgerOf(r))
	if err != nil {
		return err
	}
	if len(fleet) == 0 {
		r.Copy(r.Add("No assets yet", ""), "Import them from NetBox",
			"quorate-scenarios equipment import --signer service.key netbox_devices.csv")
		return nil
	}
	rates := fleet.Rates(r.Now)
	r.Lead = r.T("A rate is the number of faults per 100 years in service. Each figure links to its log entries.")
	total := rates.Total
	r.Figure("Assets", count(total.Assets, groupLink("", "", "assets")))
	r.Figure("Years in service", figure(tenths(total.Years), groupLink("", "", "service")))
	r.Figure("Faults", count(total.Faults, groupLink("", "", "faults")))
	r.Figure("Fault rate", figure(tenths(total.Rate), groupLink("", "", "faults")))
	batchAlerts(r, rates)
	for _, card := range [][2]string{{"batch", "Fault rate by batch"}, {"age", "Fault rate by age"},
		{"model", "Fault rate by model"}, {"type", "Fault rate by type"}, {"vendor", "Fault rate by vendor"}} {
		rateBars(r, r.Add(card[1], "half"), rates, card[0])
	}
	s := r.Table("Open faults", "half", "Asset", "Opened")
	open := total.Open()
	s.Empty = r.T("No fault is open.")
	for _, f := range open[:min(len(open), shortList)] {
		s.Row(view.Text(f.Asset), timestamp(f.Opened).To(
			ui.Link("/equipment/entries", "asset", f.Asset, "fault", strconv.Itoa(f.Number))))
	}
	if len(open) > shortList {
		s.Links = append(s.Links, view.Text(r.T("Show all %d", len(open))).To(groupLink("", "", "open")))
	}
	r.ShowCommand(r.Add("", ""), []string{"equipment", "faults"})
	return nil
}

func batchAlerts(r *ui.Request, rates equipment.Rates) {
	s := r.Table("Batches that stand out", "", "Batch", "Assets with a fault", "At the rate of the others",
		"Corrected p-value")
	s.Note = r.T("Each batch is tested against the rest of its model. Batches compared: %d.", rates.Compared)
	s.Empty = r.T("No batch stands out.")
	for _, a := range rates.Alerts {
		link := groupLink("batch", a.Batch, "faults")
		p := strconv.FormatFloat(a.P, 'f', 4, 64)
		if a.P < 0.0001 {
			p = "< 0.0001"
		}
		r.Badge = view.Cell{Text: r.T("A batch stands out"), Class: "badge bad"}
		s.Row(view.Text(a.Batch), figure(r.T("%d of %d", a.Failed, a.Assets), link),
			figure(tenths(a.Expected), groupLink("model", a.Model, "faults")),
			figure(p, link))
	}
}

func rateBars(r *ui.Request, s *view.Section, rates equipment.Rates, by string) {
	groups := rates.By[by]
	if len(groups) == 0 {
		s.Note = r.T("The assets do not have this information yet.")
	}
	if len(groups) > shortList && r.Params.Get("all") != by {
		s.Links = append(s.Links, view.Text(r.T("Show all %d", len(groups))).To(r.With("all", by)))
		groups = groups[:shortList]
	}
	for _, g := range groups {
		bar := view.Bar{Size: g.Rate, Tone: "accent", Value: figure(tenths(g.Rate), groupLink(by, g.Name, "faults")),
			Label: view.Text(groupName(r, by, g)).Noting(r.T("%d in %s years", g.Faults, tenths(g.Years)))}
		names := func(a equipment.Alert) bool { return a.Batch == g.Name }
		if by == "batch" && slices.ContainsFunc(rates.Alerts, names) {
			bar.Tone = "bad"
		}
		s.Bars = append(s.Bars, bar)
	}
}

// equipmentEntries shows the entries of one fault, or those that a groupLink selects.
func equipmentEntries(r *ui.Request) error {
	if number, err := strconv.Atoi(r.Params.Get("fault")); err == nil {
		f := equipment.Fault{Asset: r.Params.Get("asset"), Number: number}
		_, err := showEntries(r, r.T("Fault %d of %s", f.Number, f.Asset), equipment.Contract, []string{f.Key()})
		return err
	}
	fleet, err := equipment.ReadFleet(r.Context(), ledgerOf(r))
	if err != nil {
		return err
	}
	rates := fleet.Rates(r.Now)
	by := r.Params.Get("by")
	name := r.Params.Get("name")
	g := rates.Total
	if i := slices.IndexFunc(rates.By[by], func(g *equipment.Group) bool { return g.Name == name }); i >= 0 {
		g = rates.By[by][i]
	} else if by != "" {
		return reason.New(reason.NotFound, "no asset has the %s %q", by, name)
	}
	keys := map[string][]string{}
	keys["assets"], keys["service"], keys["faults"] = g.Keys()
	for _, f := range g.Open() {
		keys["open"] = append(keys["open"], f.Key())
	}
	of := cmp.Or(r.Params.Get("of"), "faults")
	s, err := showEntries(r, groupName(r, by, g), equipment.Contract, keys[of])
	if err != nil {
		return err
	}
	for _, tab := range [][2]string{{"faults", "Faults"}, {"open", "Open faults"}, {"service", "In service"},
		{"assets", "Assets"}} {
		s.Tabs = append(s.Tabs, view.Text(r.T(tab[1])).To(groupLink(by, name, tab[0])).CurrentIf(tab[0] == of))
	}
	return nil
}

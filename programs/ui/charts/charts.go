// Package charts has the pages of "quorate-scenarios ui". They only read, and each figure links to its log entries.
package charts

import (
	_ "embed"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/sealedvalue"
	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/ui"
	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/circulation"
	"github.com/quorate-pki/quorate/scenarios/equipment"
	"github.com/quorate-pki/quorate/scenarios/roaming"
)

//go:embed zh.json
var chinese []byte

type page = func(*ui.Request) error

// A topic is a scenario with its pages. Its first page is /CONTRACT.
type topic struct {
	contract, title, question string
	parameters                string // an example, for the deployment
	pages                     map[string]page
}

// Areas returns the pages. keys opens the sealed values of roaming, and may be empty.
func Areas(keys sealedvalue.Keyring) []ui.Area {
	topics := []topic{
		{equipment.Contract, "Equipment", "Which equipment fails, and does a batch stand out?", "operator=ORG",
			map[string]page{"/equipment": faultRates, "/equipment/entries": equipmentEntries}},
		{roaming.Contract, "Roaming", "What do two operators owe each other, and where do their reports differ?", "",
			map[string]page{
				"/roaming":         roamingMonths,
				"/roaming/month":   func(r *ui.Request) error { return roamingMonth(r, keys) },
				"/roaming/entries": roamingEntries,
			}},
		{circulation.Contract, "Datasets", "Where does a dataset come from, and who has received it?",
			"issuer=ORG cap=1000000", map[string]page{
				"/circulation": catalogue, "/circulation/dataset": dataset, "/circulation/entries": datasetEntries,
			}},
	}
	areas := []ui.Area{{Title: "Overview", Path: "/", Chinese: chinese,
		Pages: map[string]page{"/{$}": func(r *ui.Request) error { return overview(r, topics) }}}}
	for _, t := range topics {
		area := ui.Area{Title: t.title, Path: "/" + t.contract, Pages: map[string]page{}}
		for pattern, build := range t.pages {
			area.Pages[pattern] = t.ifDeployed(build)
		}
		areas = append(areas, area)
	}
	return areas
}

func (t topic) in(contracts []wire.Contract) bool {
	return slices.ContainsFunc(contracts, func(c wire.Contract) bool { return c.Name == t.contract })
}

func overview(r *ui.Request, topics []topic) error {
	contracts, err := r.Ledger.Contracts().List(r.Context())
	if err != nil {
		return err
	}
	r.Kind = r.T("Channel %s", view.Clean(r.Ledger.Name()))
	r.Title = r.T("Scenarios")
	r.Lead = r.T("One node reports the figures on these pages. Follow a figure to see its log entries, which this computer verifies.")
	for _, t := range topics {
		s := r.Add(t.title, "")
		s.Note = r.T(t.question)
		link := view.Text(r.T("Open")).To("/" + t.contract)
		link.Class = ui.Primary
		if !t.in(contracts) {
			link = view.Text(r.T("How to begin")).To(link.Link)
			r.Fact(s, "Status", r.Status("not deployed"))
		}
		s.Links = append(s.Links, link)
	}
	return nil
}

// ifDeployed returns a page that says how to begin while the channel lacks the topic's contract.
func (t topic) ifDeployed(build page) page {
	return func(r *ui.Request) error {
		contracts, err := r.Ledger.Contracts().List(r.Context())
		if err != nil {
			return err
		}
		r.Title = r.T(t.title)
		if t.in(contracts) {
			return build(r)
		}
		r.Badge = r.Status("not deployed")
		r.Lead = r.T(t.question)
		s := r.Add("How to begin", "")
		s.Note = r.T("This channel has no contract %s. The next steps are in docs/guides/app/scenarios/%[1]s.md.",
			t.contract)
		deploy := r.LedgerCommand("quorate", slices.Concat([]string{"contract", "deploy", t.contract + ".star"},
			strings.Fields(t.parameters), []string{"--signer", "governance.key"}))
		r.Copy(s, "Look at generated data", "quorate-scenarios ui --demo")
		r.Copy(s, "Propose the contract to the members",
			fmt.Sprintf("quorate-scenarios %s contract > %[1]s.star\n%s", t.contract, deploy))
		return nil
	}
}

func ledgerOf(r *ui.Request) scenarios.Ledger {
	return &scenarios.Remote{Caller: client.Caller{Client: r.Ledger}}
}

// showQuery adds the command that runs a contract's query.
func showQuery(r *ui.Request, s *view.Section, arguments ...string) {
	r.ShowLine(s, r.LedgerCommand("quorate", []string{"contract", "query"}, arguments...))
}

// onePage returns the part of a list that the parameter "after" selects, and links the section to the next part.
func onePage[T any](r *ui.Request, s *view.Section, all []T) []T {
	from, _ := strconv.Atoi(r.Params.Get("after")) // Anything else selects the first page.
	all = all[min(max(from, 0), len(all)):]
	if len(all) > ui.PageRows {
		r.Next(s, strconv.Itoa(max(from, 0)+ui.PageRows))
	}
	return all[:min(len(all), ui.PageRows)]
}

// figure returns a number that links to its log entries.
func figure(text, link string) view.Cell {
	return view.Cell{Text: view.Clean(text), Link: link, Class: "number accent"}
}

func count[T int | int64](n T, link string) view.Cell { return figure(view.Number(n).Text, link) }

func tenths(x float64) string { return strconv.FormatFloat(x, 'f', 1, 64) }

func timestamp(seconds int64) view.Cell { return view.Timestamp(time.Unix(seconds, 0)) }

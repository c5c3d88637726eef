package charts

import (
	"fmt"
	"math/big"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/client/sealedvalue"
	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/ui"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios/roaming"
)

// sideOf returns the side that the parameters "pair", which is PARTY/PARTNER, and "month" name.
func sideOf(r *ui.Request) roaming.Side {
	party, partner, _ := strings.Cut(r.Params.Get("pair"), "/")
	return roaming.Side{Party: party, Partner: partner, Month: r.Params.Get("month"), Ledger: ledgerOf(r)}
}

// monthLink returns a link to the page "month" or "entries". The latter can be limited to one command.
func monthLink(page string, side roaming.Side, command string) string {
	return ui.Link("/roaming/"+page, "pair", side.Party+"/"+side.Partner, "month", side.Month, "of", command)
}

func monthState(r *ui.Request, m roaming.Status) view.Cell {
	switch m.State {
	case "open": // That word alone is translated as the state of a proposal.
		return view.Cell{Text: r.T("not settled"), Class: "badge plain"}
	case "disputed":
		return view.Cell{Text: r.T(m.State), Class: "badge bad"}
	case "paid":
		return view.Cell{Text: r.T(m.State), Class: "badge good"}
	}
	return view.Cell{Text: view.Clean(r.T(m.State)), Class: "badge warn"}
}

func since(m roaming.Status) view.Cell {
	if m.Since == 0 {
		return view.Cell{}
	}
	return timestamp(m.Since)
}

func roamingMonths(r *ui.Request) error {
	pairs, err := roaming.Pairs(r.Context(), ledgerOf(r))
	if err != nil {
		return err
	}
	if len(pairs) == 0 {
		r.Copy(r.Add("No agreement yet", ""), "Propose a tariff", "quorate-scenarios roaming propose --signer service.key --party ORG --partner ORG --month 2030-01 --arbiter ORG deal.json")
		return nil
	}
	r.Lead = r.T("Choose a month to see its amounts, and where the two operators' reports differ.")
	side := sideOf(r)
	if side.Party == "" {
		side.Party = pairs[0][0]
		side.Partner = pairs[0][1]
	}
	s := r.Table("", "", "Month", "Status", "Creditor", "Since")
	s.Title = view.Clean(r.T("%s and %s", side.Party, side.Partner))
	s.Empty = r.T("No month has a report yet.")
	if len(pairs) > 1 {
		choice := view.Field{Name: "pair", Label: r.T("Operators"), Value: side.Party + "/" + side.Partner}
		for _, p := range pairs {
			choice.Options = append(choice.Options,
				view.Option{Value: p[0] + "/" + p[1], Label: view.Clean(r.T("%s and %s", p[0], p[1]))})
		}
		s.Form = &view.Form{Action: "/roaming", Submit: r.T("Filter"), Fields: []view.Field{choice}}
	}
	months, err := side.Statuses(r.Context())
	if err != nil {
		return err
	}
	slices.Reverse(months)
	for _, m := range onePage(r, s, months) {
		side.Month = m.Month
		s.Row(view.Text(m.Month).To(monthLink("month", side, "")), monthState(r, m), view.Text(m.Creditor),
			since(m).To(monthLink("entries", side, "")))
	}
	showQuery(r, s, roaming.Contract, "months", "party="+side.Party, "partner="+side.Partner)
	return nil
}

func roamingMonth(r *ui.Request, keys sealedvalue.Keyring) error {
	side := sideOf(r)
	m, err := side.Status(r.Context())
	if err != nil {
		return err
	}
	if len(m.Reports) == 0 {
		return reason.New(reason.NotFound, "%q and %q have no report for %s", side.Party, side.Partner, side.Month)
	}
	r.Kind = view.Clean(r.T("%s and %s", side.Party, side.Partner))
	r.Title = side.Month
	r.Badge = monthState(r, m)
	var review roaming.Review
	side.Keys = keys
	if keys != "" {
		review, err = side.Review(r.Context(), m)
	}
	if code, _ := reason.CodeOf(err); keys == "" || code == reason.NotARecipient {
		s := r.Add("The amounts are sealed", "")
		s.Note = r.T("Only the two operators can read them. Start the pages with the encryption keys of one of them.")
		r.Copy(s, "Command", r.LedgerCommand("quorate-scenarios", []string{"ui", "--keys", "encryption-keys"}))
	} else if err != nil { // The partner may have sealed rubbish. The public record is then the evidence.
		r.Problem = view.Clean(cli.Message(err))
	}
	if review.Result != nil {
		amounts(r, side, m, review.Result)
	}
	if review.Differences != nil {
		differences(r, side, review.Differences)
	}
	s := r.Add("Public record", "")
	entries := monthLink("entries", side, "")
	for _, operator := range []string{side.Party, side.Partner} {
		cell := view.Text(r.T("missing"))
		if digest := m.Reports[operator]; digest != nil {
			cell = view.ShortID(fmt.Sprintf("%x", digest[:])).To(monthLink("entries", side, "report"))
		}
		s.Facts = append(s.Facts, view.Fact{Label: view.Clean(r.T("Report of %s", operator)), Value: cell})
	}
	r.Fact(s, "Offered by", view.Text(m.Settler))
	r.Fact(s, "Creditor", view.Text(m.Creditor))
	r.Fact(s, "Since", since(m).To(entries))
	s.Links = append(s.Links, view.Text(r.T("Log entries")).To(entries))
	if keys == "" {
		showQuery(r, s, roaming.Contract, "settlement", "party="+side.Party, "partner="+side.Partner,
			"month="+side.Month)
		return nil
	}
	r.ShowCommand(s, []string{"roaming", "show", "--party", side.Party, "--partner", side.Partner,
		"--month", side.Month, "--keys", string(keys)})
	return nil
}

// decimal separates the thousands of a decimal number.
func decimal(number string) string {
	whole, _, _ := strings.Cut(number, ".")
	for i := len(whole) - 3; i > 0 && whole[i-1] != '-'; i -= 3 {
		number = number[:i] + "," + number[i:]
	}
	return number
}

// amounts shows the offered result, whose inbound usage is in the settler's network.
func amounts(r *ui.Request, side roaming.Side, m roaming.Status, result *roaming.Result) {
	link := monthLink("entries", side, "")
	other := side.Party
	if other == m.Settler {
		other = side.Partner
	}
	r.Lead = view.Clean(
		r.T("These are the amounts that %s has offered. Each figure links to its log entries.", m.Settler))
	money := func(cents int64) view.Cell { return figure(decimal(big.NewRat(cents, 100).FloatString(2)), link) }
	addFigure := func(format, operator string, cents int64) {
		r.Figures = append(r.Figures,
			view.Fact{Label: view.Clean(r.T(format, operator)), Value: money(cents).Noting(result.Currency)})
	}
	addFigure("%s charges", m.Settler, result.Inbound)
	addFigure("%s charges", other, result.Outbound)
	if result.Net >= 0 {
		addFigure("Net, owed to %s", m.Settler, result.Net)
	} else {
		addFigure("Net, owed to %s", other, -result.Net)
	}
	var largest int64
	for _, l := range result.Lines {
		largest = max(largest, l.Cents)
	}
	for _, card := range [][2]string{{"inbound", m.Settler}, {"outbound", other}} {
		s := r.Add("", "half")
		s.Title = view.Clean(r.T("Usage in the network of %s", card[1]))
		for _, l := range result.Lines {
			if l.Direction == card[0] {
				s.Bars = append(s.Bars, view.Bar{Size: float64(l.Cents), Scale: float64(largest), Tone: "accent",
					Value: money(l.Cents),
					Label: view.Text(l.Service).Noting(strings.TrimSpace(decimal(l.Volume) + " " + l.Unit))})
			}
		}
		if len(s.Bars) == 0 {
			s.Note = r.T("Nothing is charged.")
		}
	}
}

func differences(r *ui.Request, side roaming.Side, all []roaming.Difference) {
	link := monthLink("entries", side, "report")
	r.Figure("Differences", count(len(all), link).Noting(r.T("between the reports")))
	s := r.Add("Differences", "")
	s.Note = r.T("The reports differ by more than 1% on these services. The visited network's volume is charged.")
	if len(all) == 0 {
		s.Note = r.T("The reports agree within 1% on every service.")
	}
	for _, d := range onePage(r, s, all) {
		visited := side.Party
		home := side.Partner
		if d.Direction != "inbound" {
			visited, home = home, visited
		}
		volume := func(n string) string { return strings.TrimSpace(decimal(n) + " " + d.Unit) }
		s.Bars = append(s.Bars, view.Bar{Size: float64(d.BasisPoints), Tone: "warn",
			Value: figure(big.NewRat(d.BasisPoints, 100).FloatString(2)+"%", link),
			Label: view.Text(d.Service).Noting(r.T("%s → %s: %s counts %s, and %s counts %s",
				d.Home, d.Visitor, visited, volume(d.Visited), home, volume(d.AtHome)))})
	}
}

func roamingEntries(r *ui.Request) error {
	side := sideOf(r)
	m, err := side.Status(r.Context())
	if err != nil {
		return err
	}
	_, err = showEntries(r, r.T("%s and %s", side.Party, side.Partner)+" · "+side.Month, roaming.Contract,
		side.RecordKeys(m), r.Params["of"]...)
	return err
}

package factory

import (
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/quorate-pki/quorate/console/view"
	commands "github.com/quorate-pki/quorate/programs/cli/batch"
	"github.com/quorate-pki/quorate/programs/ui"
	"github.com/quorate-pki/quorate/reason"
)

// reportField lets the admin ask for the --report of a batch command.
func reportField() ui.Field {
	return ui.Field{
		Name: "report", Kind: ui.Output, File: "report.csv", Advanced: true,
		Label: "Also write the result of each device to a CSV file",
	}
}

func refusalTable(r *ui.Request, title string) *view.Section {
	return r.Table(title, "", "Device", "Reason", "Explanation")
}

// showSummary shows the totals and the first refusals of a batch command. It returns the section with the totals.
func showSummary(r *ui.Request, result *ui.Result) (*commands.Summary, *view.Section, error) {
	summary := new(commands.Summary)
	if err := result.Decode(summary); err != nil {
		return nil, nil, err
	}
	s := r.Add("Result", "")
	r.Fact(s, map[string]string{
		"made":        "Generated",
		"added":       "Imported",
		"valid":       "Passed the check",
		"publishable": "Would be published",
		"published":   "Certificates published",
		"offered":     "In the offer",
		"signed":      "In the offer",
		"transferred": "Transferred",
		"revoked":     "Revoked",
	}[summary.Result], view.Number(summary.Succeeded))
	if summary.AlreadyPublished > 0 {
		r.Fact(s, "Already published outside this lot", view.Number(summary.AlreadyPublished))
	}
	r.Fact(s, "Refused", view.Number(summary.Refused))
	for _, slug := range slices.Sorted(maps.Keys(summary.RefusedByReason)) {
		r.Fact(s, "Reason", view.Mono(slug).Noting(r.T("devices: %s", view.Number(summary.RefusedByReason[slug]).Text)))
	}
	for _, shortfall := range summary.Shortfalls {
		r.Fact(s, "Quota", view.Text(shortfall))
	}
	if len(summary.Refusals) == 0 {
		return summary, s, nil
	}
	if summary.Succeeded > 0 {
		s.Note = r.T("The refused devices have not stopped the others.")
	}
	table := refusalTable(r, "Refused devices")
	for _, x := range summary.Refusals {
		table.Row(view.Mono(x.Serial), view.Mono(x.Verdict.Reason),
			view.Text(reason.Of(x.Verdict.Code).Sentence).Noting(x.Detail))
	}
	if len(summary.Refusals) < summary.Refused {
		table.Note = r.T("These are the first %d.", len(summary.Refusals))
	}
	return summary, s, nil
}

// The next steps for an offer file.
const (
	passToAdmins = "Nothing has changed yet. Download the offer file, and pass it to the other admins. " +
		"Each signs it on the page for signing, or with quorate sign. The last one submits it."
	passToRecipient = "Nothing has changed yet. Download the offer file. If more of your admins must sign, " +
		"they do so first. The recipient then accepts it on its page for devices, or with quorate batch accept. " +
		"It lasts a day."
	passOn = "More signatures are missing. Download the offer file, which now has yours, and pass it on."
)

// showNextStep says what to do with an offer file, if the command has written it. It reports whether it has.
func showNextStep(r *ui.Request, result *ui.Result, offerFile, next string) bool {
	_, err := os.Stat(filepath.Join(result.Dir, offerFile))
	if err == nil {
		r.Add("Next step", "").Note = r.T(next)
	}
	return err == nil
}

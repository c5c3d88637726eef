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

// wordsFor returns the label of a batch command's successes, and the heading that counts them and the refusals.
func wordsFor(result string) (label, heading string) {
	words := map[string][2]string{
		"made":        {"Generated", "%s generated, %s refused"},
		"added":       {"Imported", "%s imported, %s refused"},
		"valid":       {"Passed the check", "%s passed the check, %s refused"},
		"publishable": {"Would be published", "%s would be published, %s refused"},
		"published":   {"Certificates published", "%s published, %s refused"},
		"offered":     {"In the offer", "%s in the offer, %s refused"},
		"signed":      {"In the offer", "%s in the offer, %s refused"},
		"transferred": {"Transferred", "%s transferred, %s refused"},
		"revoked":     {"Revoked", "%s revoked, %s refused"},
	}[result]
	return words[0], words[1]
}

// showSummary shows the totals and the first refusals of a batch command. It returns the section with the totals.
func showSummary(r *ui.Request, result *ui.Result) (*commands.Summary, *view.Section, error) {
	summary := new(commands.Summary)
	if err := result.Decode(summary); err != nil {
		return nil, nil, err
	}
	s := r.Add("Result", "")
	label, heading := wordsFor(summary.Result)
	r.Fact(s, label, view.Number(summary.Succeeded))
	if succeeded := summary.Succeeded + summary.AlreadyPublished; succeeded > 0 && summary.Refused > 0 {
		result.Partly = r.T(heading, view.Number(succeeded).Text, view.Number(summary.Refused).Text)
	}
	if summary.AlreadyPublished > 0 {
		r.Fact(s, "Already published outside this batch", view.Number(summary.AlreadyPublished))
	}
	r.Fact(s, "Refused", view.Number(summary.Refused))
	for _, slug := range slices.Sorted(maps.Keys(summary.RefusedByReason)) {
		r.Fact(s, "Reason", view.Mono(slug).Noting(r.T("devices: %s", view.Number(summary.RefusedByReason[slug]).Text)))
	}
	for _, shortfall := range summary.Shortfalls {
		r.Fact(s, "Quota", view.Text(shortfall))
	}
	if summary.NotGood > 0 {
		r.Fact(s, "Revoked or suspended", view.Number(summary.NotGood))
	}
	showWarnings(r, summary.Warnings)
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
	if summary.RefusedByReason[reason.DeviceHasAnotherKey.String()] > 0 {
		r.Add("Next step", "").Note = r.T("Some serials are already published with other keys. If these are new devices, give them unused serials in a new batch. If they are the same devices with new keys, your admins approve that on the command line: see \"Rework a lot\" in docs/guides/factory/lots.md.")
	}
	return summary, s, nil
}

// showWarnings lists the first devices that need attention although they were not refused.
func showWarnings(r *ui.Request, warnings []commands.Warning) {
	const most = 100
	if len(warnings) == 0 {
		return
	}
	table := r.Table("Devices that need attention", "", "Device", "Explanation")
	for _, w := range warnings[:min(len(warnings), most)] {
		table.Row(view.Mono(w.Serial), view.Text(w.Detail))
	}
	if len(warnings) > most {
		table.Note = r.T("These are the first %d.", most)
	}
}

// The next steps for an offer file.
const (
	passToAdmins    = "Nothing has changed yet. Download the offer file, and pass it to the other admins. Each signs it on the page for signing, or with quorate sign. The last one submits it."
	passToRecipient = "Nothing has changed yet. Download the offer file. If more of your admins must sign, they do so first. The recipient then accepts it on its page for devices, or with quorate batch accept. It lasts a day."
	passOn          = "More signatures are missing. Download the offer file, which now has yours, and pass it on."
)

// showNextStep says what to do with an offer file, if the command has written it. It reports whether it has.
func showNextStep(r *ui.Request, result *ui.Result, offerFile, next string) bool {
	if _, err := os.Stat(filepath.Join(result.Dir, offerFile)); err != nil {
		return false
	}
	r.Add("Next step", "").Note = r.T(next)
	return true
}

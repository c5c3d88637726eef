package service

import (
	"cmp"
	"errors"
	"strings"

	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/programs/ui"
	"github.com/quorate-pki/quorate/reason"
)

const auditPath = "/audit"

func audit() ui.Area {
	return ui.Area{
		Title:   "Audit trail",
		Group:   "Administration",
		Path:    auditPath,
		Allowed: needs(admin.RoleAudit),
		Search:  matches(operator.AuditSearchPath, "Audit trail", auditTable, auditRows),
		Pages:   pages{auditPath: listAudit, auditPath + "/export": exportAudit, auditPath + "/verify": verifyAudit},
	}
}

func listAudit(r *ui.Request) error {
	r.Title = r.T("Audit trail")
	r.Lead = r.T("The service records who did what. Times are UTC.")
	r.Button("Verify", auditPath+"/verify", ui.Primary)
	r.Button("Export", auditPath+"/export", "")
	s := auditTable(r, "Newest first")
	tabs(r, s, auditPath, "", "Changes", "actor=admin%3A", "Admins", "failed=on", "Failures", "all=on", "With reads")
	f := filterOf(r, words("actor action target since until"), "failed", "all")
	f.explain(r, s, "actor", "action", "target")
	s.Form = &view.Form{Action: auditPath, Submit: r.T("Filter"), Fields: []view.Field{
		{Name: "since", Label: r.T("From the day"), Type: "date", Value: f.values["since"]},
		{Name: "until", Label: r.T("Before the day"), Type: "date", Value: f.values["until"]},
	}}
	for _, name := range words("actor action target failed all") { // A period narrows what the list shows already.
		s.Form.Hidden = append(s.Form.Hidden, view.Field{Name: name, Value: f.values[name]})
	}
	since, err := f.date("since")
	if err != nil {
		return err
	}
	until, err := f.date("until")
	if err != nil {
		return err
	}
	found, err := ui.List[audittrail.Record](r, s, operator.AuditListPath, &operator.AuditSearch{
		Filter: audittrail.Filter{Actor: f.values["actor"], Action: f.values["action"], Target: f.values["target"],
			Failed: f.values["failed"] != "", All: f.values["all"] != "", Since: since, Until: until,
			NewestFirst: true},
	})
	if err != nil {
		return err
	}
	auditRows(r, s, found)
	s.Empty = r.T("Nothing matches.")
	r.ShowCommand(s, words("serve audit list", f.flags...))
	return nil
}

func auditTable(r *ui.Request, title string) *view.Section {
	return r.Table(title, "", "Time", "Actor", "Action", "Target", "Result")
}

func auditRows(_ *ui.Request, s *view.Section, found []audittrail.Record) {
	for _, record := range found {
		target := view.Text(record.Detail)
		if record.Target != "" {
			target = auditField("target", record.Target).Noting(record.Detail)
		}
		s.Row(view.Timestamp(record.Time), auditField("actor", record.Actor), auditField("action", record.Action),
			styled(target, "details"), auditResult(record.Result))
	}
}

// auditField links a field to the records that have the same value. It shortens an id in hex as the other lists do, so
// that the search box finds what it shows.
func auditField(name, value string) view.Cell {
	cell := view.Text(value).To(ui.Link(auditPath, name, value))
	kind, _, _ := strings.Cut(cell.Text, ":")
	id := cell.Text[strings.LastIndex(cell.Text, ":")+1:]
	if len(id) > 16 && strings.Trim(id, "0123456789abcdef") == "" {
		cell.Hint = cell.Text
		cell.Text = kind + ":" + view.ShortID(id).Text
	}
	return cell
}

// auditResult shows a result as the trail has it, because a refusal is the name of a reason code.
func auditResult(result string) view.Cell {
	tone := cmp.Or(map[string]string{audittrail.OK: "good", audittrail.Started: "plain"}[result], "bad")
	return styled(view.Text(result), "badge "+tone)
}

func exportAudit(r *ui.Request) error {
	const file = "trail.jsonl"
	heading(r, r.T("Audit trail"), "Export the trail",
		"The file has every record. An auditor can verify it without access to the service.")
	r.Form("", ui.Action{
		Command: words("serve audit export"),
		Fields:  []ui.Field{{Name: "file", Positional: true, Kind: ui.Output, File: file}},
		Submit:  "Export",
		Done: result(func(r *ui.Request, exported struct{ Records int }) {
			s := r.Add("", "")
			r.Fact(s, "Records", view.Number(exported.Records))
			r.Copy(s, "An auditor verifies it with", "quorate serve audit verify "+file+" --node URL --policy FILE")
		}),
		Then: back(r, auditPath),
	})
	return nil
}

func verifyAudit(r *ui.Request) error {
	heading(r, r.T("Audit trail"), "Verify the trail",
		"This compares the records with their anchors on the ledger, and finds any that were edited or removed.")
	if r.Ledger == nil {
		return errors.New(r.T("Verification needs the ledger. Run quorate ui with --node and --policy, or a context."))
	}
	r.Form("", ui.Action{
		Command: words("serve audit verify"),
		Fields: []ui.Field{{Name: "file", Positional: true, Kind: ui.Upload, Label: "An export",
			Help:    "Without a file, this verifies the service's own records.",
			Reasons: []reason.Code{reason.Malformed}}},
		Submit: "Verify",
		Done:   result(showReport),
		Then:   back(r, auditPath),
	})
	return nil
}

// showReport shows a trail that verifies. For any other, the command fails, and the page shows its output.
func showReport(r *ui.Request, report *audittrail.Report) {
	s := r.Add("", "")
	r.Fact(s, "Audit trail", view.Text(report.Organisation+"/"+report.Trail))
	r.Fact(s, "Verified up to", view.Timestamp(report.AnchoredAt))
	r.Fact(s, "Records", view.Number(report.Records))
	r.Fact(s, "Not anchored yet", view.Number(report.Unanchored))
	r.Fact(s, "Past their retention up to", view.Timestamp(report.ExpiredAt))
	if report.Later > 0 {
		r.Fact(s, "Later anchors", view.Number(report.Later))
	}
	for _, gap := range report.Gaps {
		lost := r.T("A restore lost %d records: %s", gap.Lost, gap.Period)
		r.Fact(s, "Accepted gap", r.Status("warning").Noting(lost))
	}
}

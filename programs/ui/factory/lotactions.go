package factory

import (
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/ui"
	"github.com/quorate-pki/quorate/reason"
)

// The names of the offer files.
const (
	transferOffer   = "transfer.offer"
	revocationOffer = "revocation.offer"
)

// describe adds the facts about a lot that an action will affect.
func (l *lot) describe(r *ui.Request) {
	s := r.Add("", "")
	s.Note = l.caveat
	r.Fact(s, "Batch", l.name())
	r.Fact(s, "Vendor", view.Text(l.Vendor))
	if l.files != "" {
		r.Fact(s, "In the batch file", view.Number(l.items))
	}
	if l.Certificates > 0 {
		r.Fact(s, "Published earlier", view.Number(l.Certificates))
		r.Fact(s, "Holder", view.Text(strings.Join(l.holders(), ", ")))
	}
}

// submission returns the action that submits the batch file, with further flags.
func (l *lot) submission(r *ui.Request, flags ...string) (ui.Action, error) {
	a, err := l.pin(r, append([]string{"batch", "submit"}, flags...)...)
	if err != nil {
		return a, err
	}
	keys := l.uploaders(r)
	if len(keys) == 0 {
		return a, lacking(r, "the batch's line key, or an upload key of "+l.Vendor)
	}
	signer := ui.KeyField("signer", "Sign with", keys)
	signer.Value = keys[0].Path
	if keys[0].Countersigned(&keys[0].Organisation.Org) {
		signer = signersField(append(keys[:1], of(adminKeys(r.Access), l.Vendor)...))
		signer.Value += "\n" + keys[0].Path
		signer.Help = "The line key is revoked, so the admins sign too."
	}
	l.describe(r)
	a.Fields = []ui.Field{signer, {
		Name: "allow-unreadable", Kind: ui.Switch, Label: "Accept certificates that Go's TLS cannot read",
		Advanced: true,
	}}
	return a, nil
}

func publishPage(r *ui.Request, l *lot) error {
	a, err := l.submission(r, "--report", l.files.path(reportSuffix))
	if err != nil {
		return err
	}
	r.Title = r.T("Publish the batch")
	r.Lead = r.T("Each receipt is saved as it arrives. If the batch is interrupted, publish it again to continue.")
	r.Button("Check without publishing", l.path("check"), "")
	a.Submit = "Publish"
	a.Done = func(r *ui.Request, result *ui.Result) error {
		summary, s, err := showSummary(r, result)
		if err != nil {
			return err
		}
		if summary.Refused < summary.Items {
			r.Fact(s, "Receipts", view.Mono(summary.File))
			s.Links = []view.Cell{l.receiptsLink(r)}
		}
		s.Links = append(s.Links, l.back(r))
		if summary.Refused > len(summary.Refusals) {
			s.Links = append(s.Links, link(r, "All refused devices", l.path("refused"), ""))
		}
		return nil
	}
	r.Form("", a)
	return nil
}

func checkPage(r *ui.Request, l *lot) error {
	a, err := l.submission(r, "--dry-run")
	if err != nil {
		return err
	}
	r.Title = r.T("Check without publishing")
	r.Lead = r.T("A node checks the names, the rules and the quotas, and says what it would refuse.")
	a.Fields = append(a.Fields, reportField())
	a.Submit = "Check"
	a.Done = func(r *ui.Request, result *ui.Result) error {
		_, _, err := showSummary(r, result)
		return err
	}
	a.Then = []view.Cell{link(r, "Next: publish the batch", l.path("publish"), ui.Primary), l.back(r)}
	r.Form("", a)
	return nil
}

func (l *lot) receiptsLink(r *ui.Request) view.Cell {
	return link(r, "Download the receipts", l.path("files/receipts"), ui.Download+" "+ui.Primary)
}

func receiptsPage(r *ui.Request, l *lot) error {
	if !l.files.has(receiptsSuffix) {
		return ledger.ErrNotFound
	}
	r.Title = r.T("Receipts")
	r.Lead = r.T("A receipt proves without a network that a certificate was published.")
	r.Buttons = []view.Cell{l.receiptsLink(r), l.back(r)}
	l.warnOfGaps(r)
	r.Form("Files to ship with devices", ui.Action{
		Command: []string{"batch", "receipt", "--receipts", l.files.path(receiptsSuffix)},
		Files:   []string{l.files.path(receiptsSuffix)},
		Fields: []ui.Field{
			{Name: "serials", Positional: true, Kind: ui.Lines, Required: true, Label: "Serials",
				Help: "One on each line. You get a ZIP archive with the certificate and the receipt of each."},
			{Name: "out", Kind: ui.Output, File: "receipts"},
		},
		Submit: "Extract",
	})
	return nil
}

// partFields returns the fields that limit an action to some of a lot's devices.
func partFields() []ui.Field {
	return []ui.Field{
		{Name: "range", Label: "Only this range of serials", Advanced: true,
			Help: "The first and the last, with two dots between them."},
		{Name: "csv", Kind: ui.Upload, Label: "Only the serials in this file", Advanced: true,
			Help: `A CSV file with the column "serial", such as an exported list.`},
	}
}

// transferFields returns the fields of an offer that the admins with some keys make to another organisation.
func transferFields(r *ui.Request, keys []ui.Key) ([]ui.Field, error) {
	all, err := organisations(r)
	if err != nil {
		return nil, err
	}
	recipients := all.options(r, "", func(o *ledger.Organisation) bool {
		return mayHold(o) && o.Name != keys[0].Organisation.Name
	})
	to := ui.Field{Name: "to", Kind: ui.Choice, Label: "Recipient", Required: true, Options: recipients}
	if len(recipients) == 1 {
		to.Help = "No other organisation has joined this ledger yet."
	}
	return []ui.Field{
		to,
		signersField(keys),
		{Name: "to-service-key", Kind: ui.Switch, Advanced: true, Reasons: []reason.Code{reason.RightMissing},
			Label: "The recipient accepts with its service key, in place of its admins"},
		{Name: "evidence", Kind: ui.Upload, Label: "Delivery note", Advanced: true,
			Help: "Only its SHA-256 goes onto the log."},
		{Name: "offer", Kind: ui.Output, File: transferOffer},
	}, nil
}

const transferLead = "You get an offer file for the recipient. The devices change hands when the recipient accepts it."

func transferLotPage(r *ui.Request, l *lot) error {
	keys := of(adminKeys(r.Access), l.holders()...)
	if len(keys) == 0 {
		return lacking(r, "an admin key of "+strings.Join(l.holders(), " or "))
	}
	a, err := l.pin(r, "batch", "transfer")
	if err != nil {
		return err
	}
	r.Title = r.T("Transfer the batch")
	r.Lead = r.T(transferLead)
	l.describe(r)
	fields, err := transferFields(r, chooseOwner(r, keys))
	if err != nil {
		return err
	}
	a.Fields = slices.Concat(fields, partFields(), []ui.Field{reportField()})
	a.Submit = "Write the offer"
	a.Then = []view.Cell{l.back(r)}
	a.Done = func(r *ui.Request, result *ui.Result) error {
		showNextStep(r, result, transferOffer, passToRecipient)
		_, _, err := showSummary(r, result)
		return err
	}
	r.Form("", a)
	return nil
}

// reasonField offers reasons for a revocation (RFC 5280 section 5.3.1). The first is chosen at first.
func reasonField(r *ui.Request, names ...string) ui.Field {
	f := ui.Field{Name: "reason", Kind: ui.Choice, Label: "Reason", Value: names[0]}
	for _, name := range names {
		f.Options = append(f.Options, view.Option{Value: name, Label: r.T(map[string]string{
			"unspecified":          "No reason given",
			"keyCompromise":        "Stolen, or the key has leaked",
			"privilegeWithdrawn":   "Recalled",
			"superseded":           "Replaced",
			"cessationOfOperation": "No longer in use",
			"affiliationChanged":   "The names are no longer right",
		}[name])})
	}
	return f
}

func revokeLotPage(r *ui.Request, l *lot) error {
	keys := of(adminKeys(r.Access), l.Vendor)
	if len(keys) == 0 {
		return lacking(r, "an admin key of "+l.Vendor)
	}
	r.Title = r.T("Revoke the batch")
	r.Lead = r.T("This revokes the batch's certificates, whoever holds the devices. It cannot be undone.")
	why := reasonField(r, "privilegeWithdrawn", "superseded", "cessationOfOperation", "affiliationChanged",
		"unspecified", "keyCompromise")
	a := ui.Action{Command: []string{"batch", "revoke"}, Arguments: []string{l.Batch}}
	// Only the file says which serials belong to the lot. Without a sound one, the whole lot can still be revoked.
	if pinned, err := l.pin(r, a.Command...); err == nil {
		a = pinned
		a.Fields = append(partFields(), reportField())
	}
	l.describe(r)
	a.Fields = slices.Concat([]ui.Field{why}, approvalFields(keys, revocationOffer), a.Fields)
	a.Submit = "Revoke"
	a.Danger = true
	a.Done = lotRevoked
	a.Then = []view.Cell{l.back(r)}
	r.Form("", a)
	return nil
}

// lotRevoked shows the result of "batch revoke".
func lotRevoked(r *ui.Request, result *ui.Result) error {
	showNextStep(r, result, revocationOffer, passToAdmins)
	if result.Decode(new(struct{})) != nil {
		return nil // The ledger has refused, and the page shows why.
	}
	summary, s, err := showSummary(r, result)
	if err != nil {
		return err
	}
	if summary.Refused > 0 {
		s.Note = r.T(
			"The refused devices can still be used. Check that they belong to the lot, and revoke their serials.")
	}
	return nil
}

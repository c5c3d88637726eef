package factory

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/console/index"
	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/cert"
	"github.com/quorate-pki/quorate/programs/ui"
)

// A device is the verified history of a device, with the certificate that represents it now.
type device struct {
	*client.VerifiedHistory
	vendor, serial string
	publication    wire.Proved
	certificate    *profile.Certificate // nil for a foreign device
	status         index.Status
}

// devicePath returns the path of a page about a device. The serial is in the query, because it may have any character.
func devicePath(page, vendor, serial string) string {
	return ui.Link("/devices/"+page, "vendor", vendor, "serial", serial)
}

func (d *device) path(page string) string { return devicePath(page, d.vendor, d.serial) }

// name returns the device's name on the command line.
func (d *device) name() string { return d.vendor + "/" + d.serial }

func (d *device) holder() string { return d.Names[d.Holder] }

func (d *device) back(r *ui.Request) []view.Cell {
	return []view.Cell{link(r, "Back to the device", d.path("show"), "")}
}

// withDevice returns a page about the device in the query.
func withDevice(build func(*ui.Request, *device) error) func(*ui.Request) error {
	return func(r *ui.Request) (err error) {
		d := &device{vendor: r.Params.Get("vendor"), serial: r.Params.Get("serial")}
		d.VerifiedHistory, err = (&cli.Resolver{Client: r.Ledger}).BySerial(r.Context(), d.vendor, d.serial)
		if err != nil {
			return err
		}
		current := len(d.Certificates) - 1
		if !d.Foreign() {
			current = cli.CurrentCertificate(d.VerifiedHistory, r.Now)
			if d.certificate, err = profile.Read(cli.CertificateAt(d.VerifiedHistory, current)); err != nil {
				return err
			}
		}
		d.publication = d.History.Certificates[current].Publication
		d.status = index.Status(d.Certificates[current].Status.String())
		if d.Retired {
			d.status = index.Retired
		} else if d.certificate != nil {
			d.status = d.status.At(r.Now.Unix(), d.certificate.NotAfter)
		}
		r.Kind = r.T("Device %s", view.Clean(d.serial))
		return build(r, d)
	}
}

// describe adds the main facts about a device to a section.
func (d *device) describe(r *ui.Request, s *view.Section) {
	r.Fact(s, "Status", r.Status(string(d.status)).Noting(r.T("proved as of %s", view.Timestamp(d.AsOf).Text)))
	r.Fact(s, "Vendor", view.Text(d.vendor))
	r.Fact(s, "Holder", view.Text(d.holder()))
	r.Fact(s, "Batch", lotLink(d.publication.Publication.Batch))
	if d.Foreign() {
		s.Note = r.T("The vendor took no part. Only the operator endorses this device.")
	} else if cli.KeepsEnrolling(d.VerifiedHistory) {
		s.Note = r.T("Its activation is independent, so it keeps enrolling until its operator adopts a revocation.")
	}
}

func devicePage(r *ui.Request, d *device) error {
	r.Kind = r.T("Device")
	r.Title = view.Clean(d.serial)
	r.Badge = r.Status(string(d.status))
	if err := d.Fresh(r.Now, wire.MaxAge); err != nil {
		r.Badge = r.Status("warning")
		r.Problem = view.Clean(cli.Message(err))
	}
	if d.status == index.Good && !d.Foreign() && len(of(adminKeys(r.Access), d.holder())) > 0 {
		r.Button("Transfer", d.path("transfer"), "")
	}
	if d.status != index.Revoked && !d.Retired && len(of(adminKeys(r.Access), d.vendor)) > 0 {
		r.Button("Revoke", d.path("revoke"), ui.Danger)
	}
	s := r.Add("Summary", "wide")
	d.describe(r, s)
	r.Fact(s, "Profile", view.Text(input.ProfileName(d.publication.Publication.Profile)))
	if c := d.certificate; c != nil {
		r.Fact(s, "DNS names", view.Mono(strings.Join(c.DNSNames, "\n")))
		r.Fact(s, "Algorithm", view.Text(c.Key.Kind.String()))
		r.Fact(s, "Valid until", view.Timestamp(time.Unix(c.NotAfter, 0)))
		r.Fact(s, "SHA-256", view.Mono(d.publication.Publication.Certificate))
		s.Links = []view.Cell{
			link(r, "Download the certificate", d.path("certificate"), ui.Download),
			link(r, "Download the receipt", d.path("receipt"), ui.Download),
		}
	}
	r.ShowCommand(s, []string{"cert", "history"}, d.name())

	s = r.Add("Timeline", "narrow")
	events, truncated := cert.DeviceEvents(d.VerifiedHistory)
	if truncated {
		s.Note = r.T("Only the newest %d events are shown.", len(events))
	}
	for _, e := range slices.Backward(events) {
		if m := d.moment(r, e); m.What.Text != "" {
			m.Entry = view.Text("#" + view.Number(e.LogIndex).Text)
			s.Timeline = append(s.Timeline, m)
		}
	}
	return nil
}

// moment words an event of the device's history, with the texts of the console.
func (d *device) moment(r *ui.Request, e wire.Event) view.Moment {
	moment := func(tone string, when time.Time, text, note string) view.Moment {
		return view.Moment{Tone: tone, What: view.Text(text).Noting(note), When: view.Timestamp(when)}
	}
	name := func(id string) string { return cmp.Or(d.Names[id], id) }
	step := e.Lifecycle
	p := e.Publication
	switch {
	case step != nil && step.Step == "retire":
		return moment("bad", step.Time, r.T("Retired"), "")
	case step != nil && step.Step == "rekey":
		return moment("accent", step.Time, r.T("Key replaced"), "")
	case step != nil:
		format := map[string]string{"transfer": "Transferred to %s", "return": "Returned to %s"}[step.Step]
		return moment("accent", step.Time, r.T(cmp.Or(format, "Activated by %s"), name(step.Holder)), "")
	case p != nil && p.Profile == ledger.OperatorProfile:
		return moment("good", p.Time, r.T("Operator certificate issued by %s", name(p.Owner)), "")
	case p != nil:
		return moment("good", p.Time, r.T("Published by %s", name(p.Owner)), "")
	case len(e.BulkRevocations) > 0:
		bulk := e.BulkRevocations[0]
		return moment("bad", bulk.Time, r.T("Bulk revocation"), r.T(bulk.Scope)+", "+bulk.Reason)
	case e.Change == nil:
		return view.Moment{}
	}
	subject := r.T(cmp.Or(map[string]string{"custody": "Activation", "key": "Key"}[e.Change.Scope], "Certificate"))
	switch e.Change.Action {
	case "suspend":
		return moment("warn", e.Change.Time, r.T("%s suspended", subject), "")
	case "resume":
		return moment("good", e.Change.Time, r.T("%s resumed", subject), "")
	}
	return moment("bad", e.Change.Time, r.T("%s revoked", subject), e.Change.Reason)
}

func certificateFile(r *ui.Request, d *device) error {
	if d.certificate == nil {
		return ledger.ErrNotFound
	}
	r.Download(d.serial+".pem", ca.EncodeCertificate(d.certificate.Raw))
	return nil
}

func receiptFile(r *ui.Request, d *device) error {
	r.Download(d.serial+".pem.tlog-proof", r.Ledger.Trust().Portable([]byte(d.publication.Receipt)))
	return nil
}

func transferDevicePage(r *ui.Request, d *device) error {
	keys := of(adminKeys(r.Access), d.holder())
	if len(keys) == 0 {
		return lacking(r, "an admin key of "+d.holder())
	}
	r.Title = r.T("Transfer the device")
	r.Lead = r.T(transferLead)
	d.describe(r, r.Add("", ""))
	fields, err := transferFields(r, keys)
	if err != nil {
		return err
	}
	r.Form("", ui.Action{
		Command:   []string{"device", "transfer"},
		Arguments: []string{d.name()},
		Fields: append(fields, ui.Field{
			Name: "devices", Positional: true, Kind: ui.Lines, Label: "Further devices", Example: d.name(),
			Help: "One on each line, as VENDOR/SERIAL.", Advanced: true,
		}),
		Submit: "Write the offer",
		Done: func(r *ui.Request, result *ui.Result) error {
			showNextStep(r, result, transferOffer, passToRecipient)
			return nil
		},
		Then: d.back(r),
	})
	return nil
}

func revokeDevicePage(r *ui.Request, d *device) error {
	keys := of(adminKeys(r.Access), d.vendor)
	if len(keys) == 0 {
		return lacking(r, "an admin key of "+d.vendor)
	}
	r.Title = r.T("Revoke the device")
	r.Lead = r.T("This revokes its certificates, its activation and its operator certificates, and blocklists its key. It cannot be undone.")
	d.describe(r, r.Add("", ""))
	why := reasonField(r, "unspecified", "keyCompromise", "privilegeWithdrawn", "superseded", "cessationOfOperation",
		"affiliationChanged")
	r.Form("", ui.Action{
		Command:   []string{"cert", "revoke"},
		Arguments: []string{d.name()},
		Fields:    append([]ui.Field{why}, approvalFields(keys, revocationOffer)...),
		Submit:    "Revoke",
		Danger:    true,
		Done: func(r *ui.Request, result *ui.Result) error {
			if !showNextStep(r, result, revocationOffer, passToAdmins) && result.Code == cli.ExitYes {
				r.Fact(r.Add("Result", ""), "Status", r.Status("revoked"))
			}
			return nil
		},
		Then: d.back(r),
	})
	return nil
}

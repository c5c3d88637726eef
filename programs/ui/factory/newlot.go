package factory

import (
	"maps"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/console"
	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/ui"
	"github.com/quorate-pki/quorate/reason"
)

// newLotForm adds the form of one of the ways to get a batch file, with tabs that lead to the others.
func newLotForm(r *ui.Request, path, note string, a ui.Action) {
	r.Kind = r.T("Batches")
	r.Title = r.T("New batch")
	r.Lead = r.T("First make the batch file. You publish it in the next step.")
	a.Done = batchWritten
	s := r.Form("Certificates", a)
	s.Note = r.T(note)
	if len(keysWithRight(r.Access, ledger.RightPublish)) == 0 {
		return
	}
	for _, tab := range [][2]string{
		{"Generate", "/batches/new"}, {"Import", "/batches/import"}, {"Upload", "/batches/upload"},
	} {
		to := ui.Link(tab[1], "org", r.Params.Get("org"))
		s.Tabs = append(s.Tabs, link(r, tab[0], to, "").CurrentIf(tab[1] == path))
	}
}

// lineKeys returns the line keys of the vendor that the admin has chosen.
func lineKeys(r *ui.Request) ([]ui.Key, error) {
	keys := keysWithRight(r.Access, ledger.RightPublish)
	if len(keys) == 0 {
		return nil, lacking(r, "a line key")
	}
	return chooseOwner(r, keys), nil
}

// profileField offers the vendor's profiles for devices with a serial.
func profileField(vendor *ui.Key) ui.Field {
	var names []string
	for _, p := range profile.All() {
		if !p.Instance && slices.Contains(vendor.Organisation.Profiles, uint64(p.ID)) {
			names = append(names, p.Name)
		}
	}
	f := ui.Field{Name: "profile", Kind: ui.Choice, Label: "Kind of device", Options: options(names...)}
	if len(names) > 0 {
		f.Value = names[0]
	}
	return f
}

func generatePage(r *ui.Request) error {
	keys, err := lineKeys(r)
	if err != nil {
		return err
	}
	serials, domain, err := nameFields(r, &keys[0])
	if err != nil {
		return err
	}
	files, err := freeStem(r)
	if err != nil {
		return err
	}
	newLotForm(r, "/batches/new", "This computer generates a private key and a certificate for each device.", ui.Action{
		Command: []string{"batch", "new", "--org", keys[0].Organisation.Name,
			"--out", files.path(batchSuffix), "--key-archive", files.path(keysSuffix)},
		Files: files.paths(),
		Fields: []ui.Field{
			serials, domain, profileField(&keys[0]), ui.KeyField("signer", "Line key", keys),
			{Name: "csv", Kind: ui.Upload, Label: "A list of serials, in place of the range", Advanced: true,
				Help: `A CSV file with the column "serial", and optionally "dns".`},
			{Name: "key-type", Kind: ui.Choice, Label: "Algorithm", Value: "p256", Advanced: true,
				Options: options(slices.Sorted(maps.Keys(input.KeyKinds()))...)},
			{Name: "not-after", Label: "Valid until", Example: "2046-01-01", Advanced: true},
			{Name: "encrypt-to", Kind: ui.Lines, Label: "Encrypt the private keys to these age keys",
				Example: "age1...", Advanced: true},
		},
		Submit: "Generate the batch",
		Effect: r.T("This generates the devices' keys, and signs their certificates as %s with the line key. Nothing is published yet.", files.name()),
	})
	return nil
}

// nameFields returns the fields for the devices' serials and domain, with values from the namespaces of a line key. It
// proposes serials only to a vendor that has neither a device nor a batch file, because they may be taken otherwise.
func nameFields(r *ui.Request, line *ui.Key) (serials, domain ui.Field, _ error) {
	serials = ui.Field{Name: "range", Label: "Serials", Help: "The first and the last, with two dots between them."}
	domain = ui.Field{Name: "dns-suffix", Label: "Domain", Help: "A device's DNS name is its serial in this domain."}
	namespaces, err := r.Ledger.Registry().Namespaces(r.Context())
	if err != nil {
		return serials, domain, err
	}
	for _, n := range namespaces {
		switch {
		case n.Owner != line.Owner || n.Ended != 0 || !line.Line.Covers(n.Type, n.ID):
		case n.Type == ledger.NamespaceSerial && serials.Example == "":
			serials.Example = n.Value + "000001.." + n.Value + "000100"
		case n.Type == ledger.NamespaceDNS && domain.Value == "":
			domain.Value = "units." + n.Value
		}
	}
	files, err := batchFiles(r)
	if err != nil {
		return serials, domain, err
	}
	if len(files) > 0 {
		return serials, domain, nil
	}
	var devices console.Inventory
	if err := r.Read(&devices, listCommand("vendor", line.Organisation.Name, "limit", "1")); err != nil {
		return serials, domain, nil // A node without an index cannot say whether the serials are free.
	}
	if devices.Total == 0 {
		serials.Value = serials.Example
	}
	return serials, domain, nil
}

func importPage(r *ui.Request) error {
	keys, err := lineKeys(r)
	if err != nil {
		return err
	}
	files, err := freeStem(r)
	if err != nil {
		return err
	}
	newLotForm(r, "/batches/import", "The devices have made their own certificates, and keep their keys.", ui.Action{
		Command: []string{"batch", "import", "--org", keys[0].Organisation.Name, "--out", files.path(batchSuffix)},
		Files:   files.paths(),
		Fields: []ui.Field{
			{Name: "source", Positional: true, Kind: ui.Upload, Required: true, Label: "The devices' certificates",
				Help: "One PEM file with all of them, or a tar archive."},
			profileField(&keys[0]), ui.KeyField("signer", "Line key", keys),
			{Name: "ca", Kind: ui.Upload, Label: "The certificate of your CA, if it issued them", Advanced: true},
			reportField(),
		},
		Submit: "Import the certificates",
		Effect: r.T("This signs the uploaded certificates as %s with the line key. Nothing is published yet.",
			files.name()),
	})
	return nil
}

func uploadPage(r *ui.Request) error {
	newLotForm(r, "/batches/upload", "The line has signed the certificates already.", ui.Action{
		Command: []string{"batch", "check"},
		Fields: []ui.Field{
			{Name: "batch", Positional: true, Kind: ui.Upload, Keep: batchSuffix, Required: true, Label: "Batch file",
				Help:    "This computer checks it, and keeps a copy.",
				Reasons: []reason.Code{reason.BadBatchFile, reason.BatchSignature}},
			reportField(),
		},
		Submit: "Upload and check",
	})
	r.Lead = r.T("First upload the batch file. You publish it in the next step.")
	return nil
}

// batchWritten shows the result of a command that has put a batch file into the folder.
func batchWritten(r *ui.Request, result *ui.Result) error {
	summary, s, err := showSummary(r, result)
	if err != nil {
		return err
	}
	if summary.Batch == "" {
		return nil
	}
	id, err := ledger.ParseBatchID(summary.Batch)
	if err != nil {
		return err
	}
	files, err := batchFiles(r)
	if err != nil {
		return err
	}
	l, err := readLot(r, id, files)
	if err != nil {
		return err
	}
	r.Fact(s, "Batch file", view.Mono(l.files.path(batchSuffix)))
	if l.files.has(keysSuffix) {
		r.Fact(s, "The devices' private keys", view.Mono(l.files.path(keysSuffix)))
		s.Note = r.T(deleteKeys)
	}
	if l.incomplete() && len(l.uploaders(r)) > 0 {
		s.Links = append(s.Links, link(r, "Next: publish the batch", l.path("publish"), ui.Primary))
	}
	s.Links = append(s.Links, link(r, "Show the batch", lotPath(l.Batch), ""))
	return nil
}

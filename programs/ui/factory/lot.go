package factory

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/console"
	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/cli"
	commands "github.com/quorate-pki/quorate/programs/cli/batch"
	"github.com/quorate-pki/quorate/programs/ui"
	"github.com/quorate-pki/quorate/reason"
)

// A lot is what the folder and the ledger have about one batch.
type lot struct {
	console.InventoryBatch // has only Batch and Vendor until a certificate is published

	files   stem // empty if the folder has no batch file
	items   int  // in the batch file
	slices  int
	lineKey ledger.Hash
	revoked bool   // as a whole
	caveat  string // why the node's counts may be too low, translated
}

// addFile adds what a batch file says. The vendor that the ledger names takes precedence.
func (l *lot) addFile(f batchFile) {
	l.files = f.stem
	l.lineKey = f.LineKey
	if l.Vendor == "" {
		l.Vendor = f.Organisation
	}
	_ = f.read(batchSuffix, func(file *os.File) error { // A command reports a damaged file.
		size, err := batch.Measure(file)
		l.items = size.Items
		l.slices = size.Slices
		return err
	})
}

// readLot reads the lot with an id. files are the folder's batch files. A lot with a file needs no index, so that it
// can be published through a node that has none.
func readLot(r *ui.Request, id ledger.BatchID, files []batchFile) (*lot, error) {
	l := &lot{InventoryBatch: console.InventoryBatch{Batch: id.String()}}
	var list console.Inventory
	err := r.Read(&list, l.listCommand())
	l.caveat = lag(r, &list)
	if err != nil {
		l.caveat = view.Clean(cli.Message(err))
	} else if len(list.Batches) > 0 {
		l.InventoryBatch = list.Batches[0]
	}
	if i := slices.IndexFunc(files, func(f batchFile) bool { return f.ID == id }); i >= 0 {
		l.addFile(files[i])
	}
	var known record.Batch
	var owner record.Org
	// The records are only displayed.
	get := record.GetterOf(client.WithAnnounced(r.Context()), r.Ledger)
	found, err := get.Into(record.KindBatch, id[:], &known)
	switch {
	case err != nil, !found && l.files != "":
		return l, err
	case !found:
		return nil, reason.New(reason.NotFound, "neither the ledger nor %s has the batch %s", folder(r), id)
	}
	_, err = get.Into(record.KindOrg, known.Owner[:], &owner)
	if err != nil {
		return l, err
	}
	l.Vendor = owner.Name
	l.revoked = len(known.BulkRevocations) > 0
	return l, nil
}

func (l *lot) listCommand() []string { return append(listCommand("batch", l.Batch), "--by-batch") }

// withLot returns a page about the lot in the path.
func withLot(build func(*ui.Request, *lot) error) func(*ui.Request) error {
	return func(r *ui.Request) error {
		id, err := ledger.ParseBatchID(r.PathValue("id"))
		if err != nil {
			return ledger.ErrNotFound
		}
		files, err := batchFiles(r)
		if err != nil {
			return err
		}
		l, err := readLot(r, id, files)
		if err != nil {
			return err
		}
		r.Kind = r.T("Batch %s", l.name().Text)
		return build(r, l)
	}
}

func lotPath(id string) string { return "/batches/" + id }

func (l *lot) path(page string) string { return lotPath(l.Batch) + "/" + page }

// name returns the name of the batch file, or else the start of the id, as a link to the lot.
func (l *lot) name() view.Cell {
	if l.files == "" {
		return view.ShortID(l.Batch).To(lotPath(l.Batch))
	}
	return view.Cell{Text: view.Clean(l.files.name()), Hint: l.Batch}.To(lotPath(l.Batch))
}

// incomplete reports whether the batch file has certificates that can still be published.
func (l *lot) incomplete() bool { return !l.revoked && l.Certificates < int64(l.items) }

// unanswered reports whether the receipts file is absent, or lacks the results of a part of the batch file. The ledger
// may have published that part all the same, if the submission was interrupted.
func (l *lot) unanswered() bool {
	answered := 0
	_ = l.files.read(receiptsSuffix, func(file *os.File) error { // Without the file, nothing is answered.
		answered = batch.SlicesAnswered(file)
		return nil
	})
	return !l.revoked && answered < l.slices
}

func (l *lot) status(r *ui.Request) view.Cell {
	switch {
	case l.revoked, l.Revoked > 0 && l.Revoked == l.Certificates:
		return r.Status("revoked")
	case l.Certificates == 0:
		return view.Cell{Text: r.T("not published"), Class: "badge warn"}
	case l.incomplete():
		return view.Cell{Text: r.T("partly published"), Class: "badge warn"}
	}
	return view.Cell{Text: r.T("published"), Class: "badge good"}
}

// holders returns the organisations that hold devices of the lot. Until the index has any, that is the vendor.
func (l *lot) holders() []string {
	if len(l.Holders) == 0 {
		return []string{l.Vendor}
	}
	return slices.Sorted(maps.Keys(l.Holders))
}

// uploaders returns the admin's keys that can submit the batch file: its line key, and then the vendor's upload keys.
func (l *lot) uploaders(r *ui.Request) []ui.Key {
	line := slices.DeleteFunc(r.KeysWith(record.KeyRoleLine), func(k ui.Key) bool { return k.ID != l.lineKey })
	return append(line, of(keysWithRight(r.Access, ledger.RightUpload), l.Vendor)...)
}

// pin returns an action whose command takes the batch file, and refuses it unless it has the contents that it has now.
// It also counts those contents, so that the page describes what the command will get.
func (l *lot) pin(r *ui.Request, command ...string) (a ui.Action, _ error) {
	if l.files == "" {
		return a, reason.New(reason.NotFound, "%s does not have the file of this batch; upload it first", folder(r))
	}
	err := l.files.read(batchSuffix, func(file *os.File) error {
		f, err := batch.Open(file)
		if err != nil {
			return fmt.Errorf("%s: %w", file.Name(), err)
		}
		if f.ID().String() != l.Batch {
			return reason.New(reason.BadBatchFile, "%s has just been replaced; load the page again", file.Name())
		}
		l.items = f.Len()
		a.Command = append(command, "--digest", fmt.Sprintf("%x", f.Digest()))
		a.Arguments = []string{file.Name()}
		a.Files = l.files.paths()
		return nil
	})
	return a, err
}

func lotPage(r *ui.Request, l *lot) error {
	r.Kind = r.T("Batch")
	r.Title = l.name().Text
	r.Badge = l.status(r)
	r.Lead = l.caveat
	r.Refresh = true
	lotButtons(r, l)
	if l.files != "" {
		r.Figure("In the batch file", view.Number(l.items))
	}
	r.Figure("Certificates published", view.Number(l.Certificates))
	r.Figure("Revoked", view.Number(l.Revoked))

	s := r.Add("Summary", "half")
	if l.revoked {
		s.Note = r.T("The revocation of a batch does not stop a device that has another certificate or key.")
	}
	r.Fact(s, "Vendor", view.Text(l.Vendor))
	for _, name := range slices.Sorted(maps.Keys(l.Holders)) {
		r.Fact(s, "Holder", view.Text(name).To(ui.Link("/devices", "batch", l.Batch, "holder", name)).
			Noting(r.T("devices: %s", view.Number(l.Holders[name]).Text)))
	}
	r.Fact(s, "Published", view.Timestamp(l.Published))
	r.Fact(s, "Batch id", view.Mono(l.Batch))
	r.ShowCommand(s, l.listCommand())
	listFiles(r, l)
	return nil
}

func lotButtons(r *ui.Request, l *lot) {
	publish := ui.Primary
	refused := ""
	if l.files.has(reportSuffix) && !l.unanswered() { // The rest was refused.
		publish = ""
		refused = ui.Primary
	}
	if canSubmit := l.files != "" && !l.revoked && len(l.uploaders(r)) > 0; canSubmit && l.incomplete() {
		r.Button("Publish", l.path("publish"), publish)
		r.Button("Check without publishing", l.path("check"), "")
	} else if canSubmit && l.unanswered() {
		r.Button("Fetch the receipts", l.path("publish"), ui.Primary)
	}
	if l.files.has(reportSuffix) && l.Certificates < int64(l.items) {
		r.Button("Refused devices", l.path("refused"), refused)
	}
	if l.files.has(receiptsSuffix) {
		r.Button("Receipts", l.path("receipts"), "")
	}
	if l.Certificates == 0 {
		return
	}
	r.Button("Devices", ui.Link("/devices", "batch", l.Batch), "")
	if l.files != "" && !l.revoked && len(of(adminKeys(r.Access), l.holders()...)) > 0 {
		r.Button("Transfer", l.path("transfer"), "")
	}
	// The revocation of a whole batch can miss devices, which the admins then name by their serials.
	if (!l.revoked || l.files != "") && len(of(adminKeys(r.Access), l.Vendor)) > 0 {
		r.Button("Revoke", l.path("revoke"), ui.Danger)
	}
}

// A fileKind is a file of a lot that the admin can download. The archive of private keys never goes to the browser.
type fileKind struct{ kind, suffix, label string }

func fileKinds() []fileKind {
	return []fileKind{
		{"batch", batchSuffix, "Batch file"},
		{"receipts", receiptsSuffix, "Receipts"},
		{"report", reportSuffix, "Result of each device"},
	}
}

const deleteKeys = "Keep the archive of private keys secret, and delete it once the devices have them."

func listFiles(r *ui.Request, l *lot) {
	s := r.Add("Files on this computer", "half")
	r.Fact(s, "Folder", view.Mono(folder(r)))
	if l.files == "" {
		s.Note = r.T("The batch file is not in this folder. Upload it to fetch the receipts or to transfer the batch.")
		s.Links = []view.Cell{link(r, "Upload a batch file", "/batches/upload", "")}
	}
	for _, f := range fileKinds() {
		if l.files.has(f.suffix) {
			r.Fact(s, f.label, l.download(f.kind, view.Clean(filepath.Base(l.files.path(f.suffix)))))
		}
	}
	if l.files.has(keysSuffix) {
		r.Fact(s, "The devices' private keys", view.Mono(filepath.Base(l.files.path(keysSuffix))))
		s.Note = r.T(deleteKeys)
	}
	l.warnOfGaps(r)
}

// warnOfGaps says so if the receipts file is not complete.
func (l *lot) warnOfGaps(r *ui.Request) {
	if l.files.has(receiptsSuffix) && l.unanswered() {
		r.Lead = r.T("Some receipts are missing. Unless the submission is still running, publish the batch again.")
	}
}

func (l *lot) download(kind, label string) view.Cell {
	return view.Cell{Text: label, Link: l.path("files/" + kind), Class: ui.Download}
}

func lotFile(r *ui.Request, l *lot) error {
	for _, f := range fileKinds() {
		if f.kind == r.PathValue("kind") && l.files.has(f.suffix) {
			return r.DownloadFile(l.files.path(f.suffix))
		}
	}
	return ledger.ErrNotFound
}

// refusedPage lists the refusals in the report of the last submission that ran to its end.
func refusedPage(r *ui.Request, l *lot) error {
	offset, _ := strconv.ParseUint(r.Params.Get("after"), 10, 62) // The first page has none.
	if !l.files.has(reportSuffix) {
		return ledger.ErrNotFound
	}
	r.Title = r.T("Refused devices")
	r.Lead = r.T("Publishing the batch again gives these devices another chance, and skips the others.")
	r.Buttons = append(r.Buttons, l.download("report", r.T("Download the report")), l.back(r))
	s := refusalTable(r, "")
	s.Empty = r.T("No device was refused.")
	return l.files.read(reportSuffix, func(report *os.File) error {
		refusals, next, err := commands.ReadRefusals(report, int64(offset), ui.PageRows)
		if err != nil {
			return err
		}
		for _, x := range refusals {
			s.Row(view.Mono(x.Serial), view.Mono(x.Reason), view.Text(x.Message))
		}
		if next != 0 {
			r.Next(s, fmt.Sprint(next))
		}
		return nil
	})
}

func (l *lot) back(r *ui.Request) view.Cell {
	return link(r, "Back to the batch", lotPath(l.Batch), "")
}

package factory

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/console"
	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/ui"
)

// maxTaskFiles is how many of the newest batch files the first page looks at.
const maxTaskFiles = 10

func lotsPage(r *ui.Request) error {
	r.Title = r.T("Batches")
	r.Lead = r.T("A batch is one file with the certificates of a production run.")
	if len(keysWithRight(r.Access, ledger.RightPublish)) > 0 {
		r.Button("New batch", "/batches/new", ui.Primary)
	}
	r.Button("Upload a batch file", "/batches/upload", "")
	files, err := batchFiles(r)
	if err != nil {
		return err
	}
	form, err := partyForm(r, "/batches")
	if err != nil {
		return err
	}
	command := append(listCommand("vendor", r.Params.Get("vendor"), "holder", r.Params.Get("holder"),
		"before-index", r.Params.Get("after")), "--by-batch")
	var list console.Inventory
	if err := r.Read(&list, command); err != nil {
		return err
	}
	if !r.Params.Has("after") {
		if err := listUnpublished(r, files, list.Batches); err != nil {
			return err
		}
	}
	s := lotTable(r, "On the ledger", list.Batches, files)
	s.Form = form
	s.Note = lag(r, &list)
	s.Empty = r.T("No batch has been published yet.")
	nextPage(r, s, &list)
	r.ShowCommand(s, command)
	return nil
}

func lotTable(r *ui.Request, title string, batches []console.InventoryBatch, files []batchFile) *view.Section {
	s := r.Table(title, "", "Batch", "Status", "Vendor", "Holder", "Certificates", "Revoked", "Published")
	for _, b := range batches {
		l := lotOf(b, files)
		s.Row(l.name(), l.status(r), view.Text(l.Vendor), view.Text(strings.Join(l.holders(), ", ")),
			view.Number(l.Certificates), view.Number(l.Revoked), view.Date(l.Published))
	}
	return s
}

// lotOf returns a published batch with its file, if that is among files.
func lotOf(b console.InventoryBatch, files []batchFile) *lot {
	l := &lot{InventoryBatch: b}
	if i := slices.IndexFunc(files, func(f batchFile) bool { return f.ID.String() == b.Batch }); i >= 0 {
		l.addFile(files[i])
	}
	return l
}

func nextPage(r *ui.Request, s *view.Section, list *console.Inventory) {
	if list.Next != 0 {
		r.Next(s, fmt.Sprint(list.Next))
	}
}

// partyForm returns a search by vendor and holder.
func partyForm(r *ui.Request, action string) (*view.Form, error) {
	all, err := organisations(r)
	if err != nil {
		return nil, err
	}
	vendors := all.options(r, "All", mayPublish)
	holders := all.options(r, "All", mayHold)
	return &view.Form{Action: action, Submit: r.T("Search"), Fields: []view.Field{
		{Name: "vendor", Label: r.T("Vendor"), Value: r.Params.Get("vendor"), Options: vendors},
		{Name: "holder", Label: r.T("Holder"), Value: r.Params.Get("holder"), Options: holders},
	}}, nil
}

// listUnpublished lists those of the newest batch files of which nothing is published. It need not ask about the lots
// that are known to be.
func listUnpublished(r *ui.Request, files []batchFile, published []console.InventoryBatch) error {
	var rows [][]view.Cell
	for _, f := range files[:min(len(files), ui.PageRows)] {
		if slices.ContainsFunc(published, func(b console.InventoryBatch) bool { return b.Batch == f.ID.String() }) {
			continue
		}
		l, err := readLot(r, f.ID, files)
		if err != nil {
			return err
		}
		if l.Certificates == 0 {
			rows = append(rows, []view.Cell{
				l.name(), l.status(r), view.Text(l.Vendor), view.Number(l.items), view.Timestamp(f.written),
			})
		}
	}
	if len(rows) > 0 {
		s := r.Table("Only on this computer", "", "Batch", "Status", "Vendor", "Certificates", "File written")
		s.Rows = rows
		s.Note = r.T("These batch files are in %s.", view.Clean(folder(r)))
	}
	return nil
}

// tasks offers to publish the batch files whose submission has not run to its end, or to make the first lot.
func tasks(r *ui.Request) (all []ui.Task, _ error) {
	keys := keysWithRight(r.Access, ledger.RightPublish|ledger.RightUpload)
	if _, err := r.Dir(); err != nil || len(keys) == 0 { // The pages for lots say what is wrong with the folder.
		return nil, nil
	}
	files, err := batchFiles(r)
	if err != nil {
		return nil, err
	}
	for _, f := range files[:min(len(files), maxTaskFiles)] {
		local := new(lot)
		local.addFile(f)
		if !local.unanswered() {
			continue
		}
		l, err := readLot(r, f.ID, files)
		if err != nil {
			return all, err
		}
		if l.unanswered() && (l.incomplete() || f.has(receiptsSuffix)) && len(l.uploaders(r)) > 0 {
			all = append(all, ui.Task{Link: view.Text(r.T("Publish the batch %s", f.name())).To(l.path("publish")).
				Noting(r.T("%s of %s published", view.Number(l.Certificates).Text, view.Number(l.items).Text))})
		}
	}
	if len(all) > 0 {
		return all, nil
	}
	for _, vendor := range owners(keysWithRight(r.Access, ledger.RightPublish)) {
		var list console.Inventory
		// A node without an index leaves the question open, which is no fault of the installation.
		if err := r.Read(&list, listCommand("vendor", vendor, "limit", "1")); err != nil || list.Total > 0 {
			return nil, nil
		}
		all = []ui.Task{{Link: link(r, "Publish your first batch", "/batches/new", ""), First: true}}
	}
	return all, nil
}

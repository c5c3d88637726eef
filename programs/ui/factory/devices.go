package factory

import (
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/console"
	"github.com/quorate-pki/quorate/console/index"
	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/ui"
)

// A search is the filter of a list of devices.
type search struct {
	filters []string // pairs of a parameter, which is also a flag of "device list", and its value
	serial  []string // empty, or the start of the serials
}

func searchOf(r *ui.Request) (s search) {
	for _, name := range []string{"vendor", "holder", "status", "batch", "expires-before"} {
		s.filters = append(s.filters, name, strings.TrimSpace(r.Params.Get(name)))
	}
	if serial := strings.TrimSpace(r.Params.Get("serial")); serial != "" {
		s.serial = []string{serial}
	}
	return s
}

// link returns the path of a page with this search.
func (s search) link(path string) string {
	return ui.Link(path, append([]string{"serial", strings.Join(s.serial, "")}, s.filters...)...)
}

func searchForm(r *ui.Request) (*view.Form, error) {
	statuses := []view.Option{{Label: r.T("All")}}
	for _, status := range index.Statuses() {
		statuses = append(statuses, view.Option{Value: string(status), Label: r.T(string(status))})
	}
	form, err := partyForm(r, "/devices")
	if err != nil {
		return nil, err
	}
	form.Fields = slices.Concat([]view.Field{{Name: "serial", Label: r.T("Serial starts with"), Type: "search"}},
		form.Fields, []view.Field{
			{Name: "status", Label: r.T("Status"), Options: statuses},
			{Name: "batch", Label: r.T("Batch id"), Type: "text"},
			{Name: "expires-before", Label: r.T("Expires before"), Type: "date"},
		})
	for i, f := range form.Fields {
		form.Fields[i].Value = r.Params.Get(f.Name)
	}
	return form, nil
}

func devicesPage(r *ui.Request) error {
	r.Title = r.T("Devices")
	form, err := searchForm(r)
	if err != nil {
		return err
	}
	r.Add("", "").Form = form
	q := searchOf(r)
	command := listCommand(append(q.filters, "before-index", r.Params.Get("after"))...)
	var list console.Inventory
	if err := r.Read(&list, command, q.serial...); err != nil {
		return err
	}
	r.Lead = r.T("In order of serial.")
	if list.Total != index.Uncounted {
		r.Lead = r.T("Matching devices: %s. The newest come first.", view.Number(list.Total).Text)
	}
	r.Button("Export the list", q.link("/devices/export"), "")
	if len(acceptingKeys(r)) > 0 {
		r.Button("Accept a transfer", "/devices/accept", "")
	}
	s := deviceTable(r, "", list.Devices)
	s.Note = lag(r, &list)
	s.Empty = r.T("No device matches.")
	if list.Next != 0 {
		s.Empty = r.T("No device has matched so far. The search continues on the next page.")
	} else if list.Total == 0 && q.link("") == "" && len(keysWithRight(r.Access, ledger.RightPublish)) > 0 {
		s.Links = []view.Cell{link(r, "Publish your first batch", "/batches/new", ui.Primary)}
	}
	nextPage(r, s, &list)
	r.ShowCommand(s, command, q.serial...)
	return nil
}

func deviceTable(r *ui.Request, title string, devices []console.InventoryDevice) *view.Section {
	s := r.Table(title, "", "Serial", "Status", "Vendor", "Holder", "Batch", "Published", "Expires")
	for _, d := range devices {
		s.Row(view.Mono(d.Serial).To(devicePath("show", d.Vendor, d.Serial)), r.Status(string(d.Status)),
			view.Text(d.Vendor), view.Text(d.Holder), lotLink(d.Batch), view.Date(d.Published), view.Date(d.Expires))
	}
	return s
}

// lotLink links to the lot with an id that a node has reported. It is empty for a device without a lot.
func lotLink(id string) view.Cell {
	if _, err := ledger.ParseBatchID(id); err != nil {
		return view.Cell{}
	}
	return view.ShortID(id).To(lotPath(id))
}

func exportPage(r *ui.Request) error {
	q := searchOf(r)
	r.Kind = r.T("Devices")
	r.Title = r.T("Export the list")
	r.Lead = r.T("You get a CSV file with all devices that match your search, as the node reports them.")
	r.Form("", ui.Action{
		Command:   listCommand(q.filters...),
		Arguments: q.serial,
		Fields:    []ui.Field{{Name: "out", Kind: ui.Output, File: "devices.csv"}},
		Submit:    "Export",
		Then:      []view.Cell{link(r, "Back to the list", q.link("/devices"), "")},
	})
	return nil
}

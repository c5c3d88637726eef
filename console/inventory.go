package console

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/console/index"
	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

const inventoryPath = "/devices.json"

// MaxInventoryPage is the most devices in one page of an Inventory.
const MaxInventoryPage = 1000

// InventoryPath returns the path at which a node serves a channel's Inventory. docs/guides/member/console.md lists the
// URL's parameters.
func InventoryPath(channel string) string { return Prefix + "/" + channel + inventoryPath }

// An Inventory is one page of a list of devices or of batches. A node reports it without proofs. The newest come first,
// except that a search by serial is in order of serial.
type Inventory struct {
	Devices    []InventoryDevice `json:"devices"`
	Batches    []InventoryBatch  `json:"batches,omitempty"`
	Total      int64             `json:"total"`          // devices that match, on all pages, or index.Uncounted
	Algorithms map[string]int64  `json:"algorithms"`     // the same devices, counted by the algorithm of their keys
	Next       uint64            `json:"next,omitempty"` // the parameter "before" of the next page; absent on the last
	Behind     uint64            `json:"behind"`         // final log entries that the list does not reflect yet
}

// An InventoryDevice is a device in an Inventory.
type InventoryDevice struct {
	Serial    string       `json:"serial"`
	Vendor    string       `json:"vendor"`
	Holder    string       `json:"holder"`
	Status    index.Status `json:"status"`
	Algorithm string       `json:"algorithm"`       // of its current key, such as P-256
	Batch     string       `json:"batch,omitempty"` // hexadecimal id
	Published time.Time    `json:"published"`
	Expires   time.Time    `json:"expires"`
	LogIndex  uint64       `json:"log_index"` // of its first certificate
	Device    string       `json:"device"`    // the device hash, hexadecimal
}

// An InventoryBatch is a batch in an Inventory.
type InventoryBatch struct {
	Batch        string           `json:"batch"` // hexadecimal id
	Vendor       string           `json:"vendor"`
	Certificates int64            `json:"certificates"` // that were published
	Revoked      int64            `json:"revoked"`
	Holders      map[string]int64 `json:"holders"`   // how many of its devices each organisation holds
	Published    time.Time        `json:"published"` // of its first certificate
	LogIndex     uint64           `json:"log_index"` // of that certificate
}

// filter reads the filter of a device list from the URL.
func (r *request) filter() (f index.Filter) {
	values := r.http.Form
	org := func(name string) ledger.OrgID {
		if values.Get(name) == "" {
			return ledger.OrgID{}
		}
		id, found := r.read.orgNamed(values.Get(name))
		if found == nil {
			r.ok(reason.New(reason.BadFilter, "%s %.40q is not a registered organisation", name, values.Get(name)))
		}
		return id
	}
	when := func(name string) time.Time {
		if values.Get(name) == "" {
			return time.Time{}
		}
		for _, layout := range []string{time.DateOnly, time.RFC3339} {
			if t, err := time.Parse(layout, values.Get(name)); err == nil {
				return t
			}
		}
		r.ok(reason.New(reason.BadFilter, "%s %.40q is not a date such as 2030-01-31", name, values.Get(name)))
		return time.Time{}
	}
	f = index.Filter{Vendor: org("vendor"), Holder: org("holder"), Status: index.Status(values.Get("status")),
		ExpiresAfter: when("expires-after"), ExpiresBefore: when("expires-before"), Match: values.Get("match")}
	if f.Status != "" && !slices.Contains(index.Statuses(), f.Status) {
		r.ok(reason.New(reason.BadFilter, "status %.40q is not one of %v", f.Status, index.Statuses()))
	}
	if name := values.Get("algorithm"); name != "" {
		var names []string
		for _, a := range profile.Algorithms() {
			names = append(names, a.Name)
			if strings.EqualFold(name, a.Name) || name == a.Flag {
				f.Key = a.Kind
			}
		}
		if f.Key == 0 {
			r.ok(reason.New(reason.BadFilter, "algorithm %.40q is not one of %v", name, names))
		}
	}
	if batch := strings.TrimSpace(values.Get("batch")); batch != "" {
		var err error
		if f.Batch, err = ledger.ParseBatchID(batch); err != nil || f.Batch == (ledger.BatchID{}) {
			r.ok(reason.New(reason.BadFilter, "batch %.50q is not an id of 40 hexadecimal digits", batch))
		}
	}
	return f
}

// inventory reads the page of devices that the URL selects. serial is empty, or the start of their serials.
func (r *request) inventory(serial string, limit int) (index.DevicePage, error) {
	f := r.filter()
	before := r.before()
	if r.read.err != nil {
		return index.DevicePage{}, r.read.err
	}
	if serial != "" {
		return r.c.Index.Search(r.ctx, serial, f, r.now, before, limit)
	}
	return r.c.Index.Devices(r.ctx, f, r.now, before, limit)
}

func inventoryJSON(r *request) (err error) {
	limit := pageRows
	if value := r.http.Form.Get("limit"); value != "" {
		if limit, err = strconv.Atoi(value); err != nil || limit < 1 || limit > MaxInventoryPage {
			return reason.New(reason.BadFilter, "limit %.40q is not between 1 and %d", value, MaxInventoryPage)
		}
	}
	out := &Inventory{Devices: []InventoryDevice{}, Algorithms: map[string]int64{}}
	fill := r.listDevices
	if r.http.Form.Get("by-batch") == "true" {
		fill = r.listBatches
	}
	if err := fill(out, limit); err != nil {
		return err
	}
	r.media = "application/json"
	r.body, err = json.Marshal(out)
	return err
}

func (r *request) listBatches(out *Inventory, limit int) error {
	f := r.filter()
	before := r.before()
	if f != (index.Filter{Vendor: f.Vendor, Holder: f.Holder, Batch: f.Batch}) || r.http.Form.Get("serial") != "" {
		r.ok(reason.New(reason.BadFilter, "batches can be selected only by vendor, holder and batch"))
	}
	if r.read.err != nil {
		return r.read.err
	}
	out.Total = index.Uncounted
	out.Behind = r.head.Size - min(r.c.Index.Size(), r.head.Size)
	batches, err := r.c.Index.Batches(r.ctx, f, before, limit+1)
	if err != nil {
		return err
	}
	if len(batches) > limit {
		batches = batches[:limit]
		out.Next = batches[limit-1].Entry
	}
	for _, b := range batches {
		holders := map[string]int64{}
		for id, devices := range b.Holders {
			holders[r.read.orgName(id)] = devices
		}
		out.Batches = append(out.Batches, InventoryBatch{
			Batch:        b.ID.String(),
			Vendor:       r.read.orgName(b.Vendor),
			Certificates: b.Published,
			Revoked:      b.Revoked,
			Holders:      holders,
			Published:    b.Time,
			LogIndex:     b.Entry,
		})
	}
	return nil
}

func (r *request) listDevices(out *Inventory, limit int) error {
	page, err := r.inventory(r.http.Form.Get("serial"), limit)
	if err != nil {
		return err
	}
	out.Total = page.Total
	out.Next = page.Next
	out.Behind = r.head.Size - min(page.Indexed, r.head.Size)
	for _, k := range page.Keys {
		out.Algorithms[k.Kind.String()] = k.Devices
	}
	for _, d := range page.Devices {
		out.Devices = append(out.Devices, InventoryDevice{
			Serial:    d.Serial,
			Vendor:    r.read.orgName(d.Vendor),
			Holder:    r.read.orgName(d.Holder),
			Status:    d.Status,
			Algorithm: d.Key.String(),
			Batch:     batchText(d.Batch),
			Published: d.Published,
			Expires:   d.Expires,
			LogIndex:  d.Entry,
			Device:    hexOf(d.Hash),
		})
	}
	return nil
}

func batchText(id ledger.BatchID) string {
	if id == (ledger.BatchID{}) {
		return ""
	}
	return id.String()
}

func (r *request) batchLink(id string) view.Cell {
	return view.ShortID(id).To(r.path.devices("batch", id))
}

func devicesPage(r *request) error {
	page, err := r.inventory("", pageRows)
	if err != nil {
		return err
	}
	r.Title = r.T("Devices")
	r.Lead = r.T("Matching devices: %s. The newest come first.", view.Number(page.Total).Text)
	for _, k := range page.Keys {
		r.Figure(r.T("%s keys", k.Kind.String()), view.Number(k.Devices))
	}
	r.Add("", "").Form = r.filterForm()
	s := r.deviceTable("", page.Devices)
	s.Empty = r.T("No device matches.")
	if page.Next != 0 {
		r.more(s, "before", strconv.FormatUint(page.Next, 10))
	}
	return nil
}

func (r *request) deviceTable(title string, devices []index.Device) *view.Section {
	s := r.Table(title, "", "Serial", "Status", "Vendor", "Holder", "Algorithm", "Batch", "Published", "Expires")
	for _, d := range devices {
		s.Row(view.Mono(d.Serial).To(r.path.device(d.Hash)), r.Status(string(d.Status)), r.orgLink(d.Vendor),
			r.orgLink(d.Holder),
			view.Text(d.Key.String()), r.batchLink(batchText(d.Batch)), view.Date(d.Published), view.Date(d.Expires))
	}
	return s
}

func (r *request) filterForm() *view.Form {
	all := view.Option{Label: r.T("All")}
	orgs := []view.Option{all}
	statuses := []view.Option{all}
	algorithms := []view.Option{all}
	for _, a := range profile.Algorithms() {
		algorithms = append(algorithms, view.Option{Value: a.Name, Label: a.Name})
	}
	for _, org := range r.read.organisations() {
		orgs = append(orgs, view.Option{Value: org.Name, Label: org.Name})
	}
	for _, s := range index.Statuses() {
		statuses = append(statuses, view.Option{Value: string(s), Label: r.T(string(s))})
	}
	f := &view.Form{Action: r.Base + "/devices", Submit: r.T("Filter"), Fields: []view.Field{
		{Name: "vendor", Label: r.T("Vendor"), Options: orgs},
		{Name: "holder", Label: r.T("Holder"), Options: orgs},
		{Name: "status", Label: r.T("Status"), Options: statuses},
		{Name: "algorithm", Label: r.T("Algorithm"), Options: algorithms},
		{Name: "batch", Label: r.T("Batch"), Type: "text"},
		{Name: "expires-after", Label: r.T("Expires after"), Type: "date"},
		{Name: "expires-before", Label: r.T("Expires before"), Type: "date"},
	}}
	for i := range f.Fields {
		f.Fields[i].Value = r.http.Form.Get(f.Fields[i].Name)
	}
	return f
}

func batchesPage(r *request) error {
	batches, err := r.c.Index.Batches(r.ctx, index.Filter{}, r.before(), pageRows+1)
	if err != nil {
		return err
	}
	r.Title = r.T("Batches")
	r.Lead = r.T("A batch is a set of certificates that a factory signed together.")
	s := r.Table("", "", "Batch", "Vendor", "Certificates", "Revoked", "Published", "Log index")
	if len(batches) > pageRows {
		batches = batches[:pageRows]
		r.more(s, "before", strconv.FormatUint(batches[pageRows-1].Entry, 10))
	}
	for _, b := range batches {
		s.Row(r.batchLink(b.ID.String()), r.orgLink(b.Vendor), view.Number(b.Published), view.Number(b.Revoked),
			view.Timestamp(b.Time), r.entryLink(b.Entry))
	}
	return nil
}

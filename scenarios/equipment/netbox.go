package equipment

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/scenarios"
)

// An Asset is a piece of equipment, as the contract and NetBox both describe it.
type Asset struct {
	ID, Name, Province, Site, Type, Vendor, Model, State string

	Batch string // the vendor's production batch; empty if it is not known
	Made  int64  // the time of manufacture in Unix seconds; 0 if it is not known
}

// A Device is one row of a NetBox export.
type Device struct {
	Asset
	Line int
}

// maxField is the size limit of a name, in bytes. It keeps the contract's keys within their limit.
const maxField = 100

// stateOf returns the state that corresponds to a NetBox device status, or "".
func stateOf(status string) string {
	switch strings.ToLower(status) {
	case "planned":
		return "purchased"
	case "staged", "inventory":
		return "stocked"
	case "active":
		return "racked"
	case "offline", "failed":
		return "repair"
	case "decommissioning":
		return "removed"
	}
	return ""
}

// ParseNetBox parses a CSV export of NetBox's device table. It ignores columns that it does not need. An error names
// the line.
func ParseNetBox(data []byte) ([]Device, error) {
	required := []string{"id", "status", "region", "site", "role", "manufacturer", "type"}
	rows, err := scenarios.ReadTable(data, required...)
	if err != nil {
		return nil, err
	}
	var devices []Device
	lines := map[string]int{}
	provinces := map[string]string{}
	for _, row := range rows {
		f := row.Fields
		a := Asset{ID: f["id"], Name: f["name"], Province: f["region"], Site: f["site"], Type: f["role"],
			Vendor: f["manufacturer"], Model: f["type"], State: stateOf(f["status"]), Batch: f["batch"]}
		if date := f["manufactured"]; date != "" {
			made, err := time.Parse(time.DateOnly, date)
			if err != nil || made.Unix() <= 0 {
				return nil, row.Errorf("the date of manufacture %q is not a date such as 2024-03-31", date)
			}
			a.Made = made.Unix()
		}
		for _, title := range append(required, "name", "batch") {
			if len(f[title]) > maxField {
				return nil, row.Errorf("%q has %d bytes, but may have at most %d", title, len(f[title]), maxField)
			}
		}
		switch {
		case a.State == "":
			return nil, row.Errorf("the status %q is unknown", f["status"])
		case strings.Contains(a.ID, "/"):
			return nil, row.Errorf("the ID %q contains a slash", a.ID)
		case strings.Contains(a.Province, "/"):
			return nil, row.Errorf("the region %q contains a slash", a.Province)
		case lines[a.ID] != 0:
			return nil, row.Errorf("the ID %q is also on line %d", a.ID, lines[a.ID])
		case provinces[a.Site] != "" && provinces[a.Site] != a.Province:
			return nil, row.Errorf("the site %q is also in the region %q", a.Site, provinces[a.Site])
		}
		lines[a.ID] = row.Line
		provinces[a.Site] = a.Province
		devices = append(devices, Device{a, row.Line})
	}
	return devices, nil
}

// A Summary says what an import did.
type Summary struct {
	Devices int `json:"devices"` // in the file
	Calls   int `json:"calls"`   // that were accepted
	// Kept lists the assets whose state on the ledger differs from the file's, and was left as it is.
	Kept []string `json:"kept"`
}

// Import adds the sites and assets that the ledger lacks, and updates changed descriptions. It changes an asset's state
// only until the asset is racked. After that, only the asset's manager changes it. Repeating an import therefore
// changes nothing, or completes one that was interrupted. The error names the lines that the contract refused; the
// others take effect.
func Import(ctx context.Context, l scenarios.Ledger, devices []Device) (Summary, error) {
	var sites, assets []Asset
	if err := l.Query(ctx, name, "records", scenarios.Args{"kind": "site"}, &sites); err != nil {
		return Summary{}, err
	}
	if err := l.Query(ctx, name, "records", scenarios.Args{"kind": "asset"}, &assets); err != nil {
		return Summary{}, err
	}
	calls, lines, kept := plan(devices, sites, assets)
	accepted, err := scenarios.SubmitLines(ctx, l, calls, lines)
	return Summary{Devices: len(devices), Calls: accepted, Kept: kept}, err
}

// plan returns the calls of an import and their lines, and the ids for Summary.Kept.
func plan(devices []Device, sites, assets []Asset) (calls []scenarios.Call, lines []int, kept []string) {
	provinces := map[string]string{}
	known := map[string]Asset{}
	for _, site := range sites {
		provinces[site.ID] = site.Province
	}
	for _, a := range assets {
		known[a.ID] = a
	}
	for _, d := range devices {
		add := func(command string, arguments scenarios.Args) {
			calls = append(calls, call(command, arguments))
			lines = append(lines, d.Line)
		}
		if province := provinces[d.Site]; province != d.Province {
			add("site", scenarios.Args{"id": d.Site, "province": d.Province})
			if province != "" {
				continue // the contract refuses that call, and the asset must not end up in the wrong province
			}
			provinces[d.Site] = d.Province
		}
		old := known[d.ID]
		state := "purchased"
		if old.ID != "" {
			state = old.State
			old.State = d.State
		}
		d.Batch = cmp.Or(d.Batch, old.Batch)
		d.Made = cmp.Or(d.Made, old.Made)
		if old != d.Asset {
			add("asset", d.arguments())
		}
		steps := moves(state, d.State)
		for _, to := range steps {
			add("move", scenarios.Args{"asset": d.ID, "to": to})
		}
		if state != d.State && len(steps) == 0 {
			kept = append(kept, d.ID)
		}
	}
	return calls, lines, kept
}

// arguments returns the arguments of the command "asset".
func (a Asset) arguments() scenarios.Args {
	return scenarios.Args{
		"id":     a.ID,
		"name":   a.Name,
		"site":   a.Site,
		"type":   a.Type,
		"vendor": a.Vendor,
		"model":  a.Model,
		"batch":  a.Batch,
		"made":   a.Made,
	}
}

// moves returns the states through which an import takes an asset.
func moves(from, to string) []string {
	path := []string{"purchased", "stocked", "racked", "repair"}
	if from != "purchased" && from != "stocked" {
		return nil
	}
	if to == "removed" {
		return []string{to}
	}
	i := slices.Index(path, from)
	j := slices.Index(path, to)
	return path[i+1 : max(i, j)+1]
}

// Package factory has the pages for a factory's batches and devices.
//
// The code calls a batch with its files a lot. Those files stay in [ui.Request.Dir], where the commands write them, so
// they outlast the browser and the program. Lists come from the index of a node's console.
package factory

import (
	_ "embed"
	"slices"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/console"
	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/ui"
)

//go:embed zh.json
var chinese []byte

// Areas returns the package's pages.
func Areas() []ui.Area {
	return []ui.Area{{
		Title:   "Batches",
		Group:   "Devices",
		Path:    "/batches",
		Allowed: allowed,
		Pages: map[string]func(*ui.Request) error{
			"/batches":                   lotsPage,
			"/batches/new":               generatePage,
			"/batches/import":            importPage,
			"/batches/upload":            uploadPage,
			"/batches/{id}":              withLot(lotPage),
			"/batches/{id}/check":        withLot(checkPage),
			"/batches/{id}/publish":      withLot(publishPage),
			"/batches/{id}/refused":      withLot(refusedPage),
			"/batches/{id}/receipts":     withLot(receiptsPage),
			"/batches/{id}/transfer":     withLot(transferLotPage),
			"/batches/{id}/revoke":       withLot(revokeLotPage),
			"/batches/{id}/files/{kind}": withLot(lotFile),
		},
		Tasks:   tasks,
		Search:  searchLots,
		Chinese: chinese,
	}, {
		Title:   "Devices",
		Path:    "/devices",
		Allowed: allowed,
		Search:  searchDevices,
		Pages: map[string]func(*ui.Request) error{
			"/devices":             devicesPage,
			"/devices/export":      exportPage,
			"/devices/accept":      acceptPage,
			"/devices/show":        withDevice(devicePage),
			"/devices/certificate": withDevice(certificateFile),
			"/devices/receipt":     withDevice(receiptFile),
			"/devices/transfer":    withDevice(transferDevicePage),
			"/devices/revoke":      withDevice(revokeDevicePage),
		},
	}}
}

// allowed reports whether the admin has a key that publishes lots, or an admin key of a vendor or an operator.
func allowed(a *ui.Access) bool {
	return len(keysWithRight(a, ledger.RightPublish|ledger.RightUpload)) > 0 ||
		slices.ContainsFunc(adminKeys(a), func(k ui.Key) bool {
			return k.Organisation.Roles&(ledger.RoleVendor|ledger.RoleOperator) != 0
		})
}

// listCommand returns "device list" with flags. pairs has names and values, of which the empty ones are left out.
func listCommand(pairs ...string) []string {
	command := []string{"device", "list"}
	for pair := range slices.Chunk(pairs, 2) {
		if pair[1] != "" {
			command = append(command, "--"+pair[0], pair[1])
		}
	}
	return command
}

// lag returns a sentence if a list does not reflect the whole log.
func lag(r *ui.Request, list *console.Inventory) string {
	if list.Behind == 0 {
		return ""
	}
	return r.T("The node is still indexing, so the newest changes may be missing.")
}

// A directory has the registered organisations.
type directory []client.Organisation

func organisations(r *ui.Request) (directory, error) {
	// The names are verified.
	return r.Ledger.Registry().Organisations(client.WithAnnounced(r.Context()))
}

// options returns an empty option with a label, and one option for each organisation that wanted selects.
func (d directory) options(r *ui.Request, empty string, wanted func(*ledger.Organisation) bool) []view.Option {
	var names []string
	for _, o := range d {
		if wanted(&o.Organisation) {
			names = append(names, o.Name)
		}
	}
	slices.Sort(names)
	return append([]view.Option{{Label: r.T(empty)}}, options(names...)...)
}

func mayPublish(o *ledger.Organisation) bool { return len(o.Profiles) > 0 }

func mayHold(o *ledger.Organisation) bool { return !o.Observer() }

// options returns options that are labelled with their values.
func options(values ...string) (all []view.Option) {
	for _, value := range values {
		all = append(all, view.Option{Value: value, Label: view.Clean(value)})
	}
	return all
}

// link returns a link with a translated label, in a style such as ui.Primary.
func link(r *ui.Request, label, to, style string) view.Cell {
	return view.Cell{Text: r.T(label), Link: to, Class: style}
}

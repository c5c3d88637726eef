package factory

import (
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/console"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/programs/ui"
)

// searchDevices finds the devices in which a text starts the serial, or a word in the name of the vendor or the holder.
func searchDevices(r *ui.Request, text string) error {
	all, err := organisations(r)
	if err != nil {
		return err
	}
	limit := fmt.Sprint(admin.MaxMatches)
	var list console.Inventory
	if err := r.Read(&list, listCommand("limit", limit), text); err != nil {
		return err
	}
	found := list.Devices
	for _, org := range all {
		for _, role := range []string{"vendor", "holder"} {
			var more console.Inventory
			if len(found) >= admin.MaxMatches || !store.Matches(text, org.Name) {
				continue
			} else if err := r.Read(&more, listCommand(role, org.Name, "limit", limit)); err != nil {
				return err
			}
			found = append(found, slices.DeleteFunc(more.Devices, func(d console.InventoryDevice) bool {
				return slices.Contains(found, d)
			})...)
		}
	}
	deviceTable(r, "Devices", found).Note = lag(r, &list)
	return nil
}

// searchLots finds the batches by the start of their id, which the list of devices shows, or by the name of their file.
func searchLots(r *ui.Request, text string) error {
	files, _ := batchFiles(r) // The ids need no folder, and the pages for batches say what is wrong with it.
	var found []console.InventoryBatch
	for list, first := new(console.Inventory), true; first || list.Next != 0; first = false {
		command := listCommand("limit", fmt.Sprint(console.MaxInventoryPage), "before-index", fmt.Sprint(list.Next))
		list = new(console.Inventory)
		if err := r.Read(list, append(command, "--by-batch")); err != nil {
			return err
		}
		found = append(found, slices.DeleteFunc(list.Batches, func(b console.InventoryBatch) bool {
			return !store.Matches(text, b.Batch) && !slices.ContainsFunc(files, func(f batchFile) bool {
				return f.ID.String() == b.Batch && store.Matches(text, f.name())
			})
		})...)
	}
	lotTable(r, "Batches", found, files)
	return nil
}

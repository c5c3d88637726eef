package factory

import (
	"fmt"

	"github.com/quorate-pki/quorate/console"
	"github.com/quorate-pki/quorate/console/index"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/programs/ui"
)

// searchDevices finds the devices in which a text starts the serial, the batch id, a date, the status, or a word in the
// name of the vendor or the holder.
func searchDevices(r *ui.Request, text string) error {
	all, err := organisations(r)
	if err != nil {
		return err
	}
	searches := []search{{serial: []string{text}}, {filters: []string{"match", text}}}
	for _, org := range all {
		if store.Matches(text, org.Name) {
			searches = append(searches,
				search{filters: []string{"vendor", org.Name}}, search{filters: []string{"holder", org.Name}})
		}
	}
	for _, status := range index.Statuses() {
		if store.Matches(text, string(status), r.T(string(status))) {
			searches = append(searches, search{filters: []string{"status", string(status)}})
		}
	}
	var list console.Inventory
	found, err := store.Gather(admin.MaxMatches, searches, func(q search) ([]console.InventoryDevice, error) {
		list = console.Inventory{}
		err := r.Read(&list, listCommand(append(q.filters, "limit", fmt.Sprint(admin.MaxMatches))...), q.serial...)
		return list.Devices, err
	})
	if err != nil {
		return err
	}
	deviceTable(r, "Devices", found).Note = lag(r, &list)
	return nil
}

// searchLots finds the batches by anything that their list shows, and by their id, which the list of devices shows.
func searchLots(r *ui.Request, text string) error {
	files, _ := batchFiles(r) // The ids need no folder, and the pages for batches say what is wrong with it.
	var found []console.InventoryBatch
	var before uint64
	for {
		command := listCommand("limit", fmt.Sprint(console.MaxInventoryPage), "before-index", fmt.Sprint(before))
		var list console.Inventory
		if err := r.Read(&list, append(command, "--by-batch")); err != nil {
			return err
		}
		found = append(found, list.Batches...)
		if list.Next == 0 {
			break
		}
		before = list.Next
	}
	ui.KeepMatches(lotTable(r, "Batches", found, files), text)
	return nil
}

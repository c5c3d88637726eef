package recovery

import (
	"os"

	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/installation/disk"
)

// swapped returns the name that the node's previous data has while a command puts new data in its place.
func (c Channel) swapped() string { return c.Data + AsideMark + "swap" }

// swap makes the scratch directory the data directory, and returns the new name of the previous one, which has the
// event. The name is "" if there was no data. After a failure or a crash, settleSwap must come before anything else.
func (c Channel) swap(event string) (previous string, _ error) {
	if bootstrap.RemoveIfEmpty(c.Data) == nil {
		return "", disk.Rename(c.scratch(), c.Data)
	}
	if err := disk.Rename(c.Data, c.swapped()); err != nil {
		return "", err
	}
	if err := disk.Rename(c.scratch(), c.Data); err != nil {
		return "", err
	}
	previous = AsideName(c.Data, event)
	if os.Rename(c.swapped(), previous) != nil {
		return c.swapped(), nil // The new data is in place, so the caller must not undo its other changes.
	}
	return previous, nil
}

// settleSwap puts the previous data back if a swap has ended between its two renames. A repeated command would
// otherwise take the node's log for lost. The scratch directory proves that no node has run with the new data.
func (c Channel) settleSwap() error {
	begun, err := disk.Exists(c.swapped())
	if err != nil {
		return err
	}
	if !begun {
		return nil
	}
	unused, err := disk.Exists(c.scratch())
	if err != nil {
		return err
	}
	if unused && bootstrap.RemoveIfEmpty(c.Data) == nil {
		return disk.Rename(c.swapped(), c.Data)
	}
	return disk.Rename(c.swapped(), AsideName(c.Data, "recovery"))
}

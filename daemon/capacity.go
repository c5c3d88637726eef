package daemon

import (
	"context"
	"fmt"
	"math"
	"syscall"
)

// A Quota is a limit beyond which requests are refused.
type Quota struct {
	// in snake case, such as "organisation_daily"; docs/guides/runbook.md says how to raise each kind
	Kind        string
	Name        string // tells the quotas of one kind apart; it may be empty
	Used, Limit uint64
}

func newQuotas() *listedGauge {
	return newListedGauge("quorate_quota_used_ratio", "The part of a quota that is used, from 0 to 1.", math.Max,
		"kind", "name")
}

// Quotas adds quotas to the metric quorate_quota_used_ratio. Each scrape calls list. A quota of 0 is left out, because
// it forbids something on purpose. Of several quotas with the same kind and name, the fullest counts.
func (d *Daemon) Quotas(list func(ctx context.Context) []Quota) {
	d.quotas.add(func(ctx context.Context) (samples []sample) {
		for _, q := range list(ctx) {
			if q.Limit > 0 {
				samples = append(samples, sample{[3]string{q.Kind, q.Name}, q.Use().Ratio})
			}
		}
		return samples
	})
}

func newDisks() *listedGauge {
	return newListedGauge("quorate_disk_bytes",
		"The available and the total space of the file system that has a state directory.",
		math.Min, "path", "space")
}

// minDiskSpace is the free space in bytes below which a disk counts as full.
const minDiskSpace = 16 << 20

// CheckDisk returns an error that wraps syscall.ENOSPC if the file system of a directory is full. It returns nil if it
// cannot tell. The error names no path, so that /readyz can show it.
func CheckDisk(dir string) error { return CheckRoom(dir, minDiskSpace) }

// CheckRoom is like [CheckDisk] for a caller that needs a number of bytes.
func CheckRoom(dir string, size int64) error {
	if available, total, err := diskSpace(dir); err == nil && total > 0 && available < float64(size) {
		return fmt.Errorf("the disk has less than %d MiB free: %w", (size+1<<20-1)>>20, syscall.ENOSPC)
	}
	return nil
}

// WatchDisk adds the file system of a directory to the metric quorate_disk_bytes, for as long as the directory exists.
// The warning "disk" shows if it is full.
func (d *Daemon) WatchDisk(dir string) {
	d.Warning("disk", func(context.Context) error { return CheckDisk(dir) })
	d.disks.add(func(context.Context) []sample {
		available, total, err := diskSpace(dir)
		if err != nil {
			return nil
		}
		return []sample{{[3]string{dir, "available"}, available}, {[3]string{dir, "total"}, total}}
	})
}

package audit

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/reason"
)

// Run performs rounds until ctx is done. After each round it calls after, and then waits for the given interval. It
// returns the first error from Round or after, and nil when ctx is done.
func (a *Auditor) Run(ctx context.Context, every time.Duration, after func() error) error {
	for {
		if err := a.Round(ctx); err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		if err := after(); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(every):
		}
	}
}

// Clear clears an alarm that a person has investigated, and records their reason. No auditor may have the copy open.
func Clear(fsys vfs.FS, dir string, number uint64, why string, now func() time.Time, log *slog.Logger) error {
	if _, err := fsys.Stat(dir); err != nil {
		return fmt.Errorf("reading the copy: %w", err)
	}
	c, err := openCopy(fsys, dir)
	if err != nil {
		return err
	}
	b, err := openAlarmStore(c, now, log)
	if err != nil {
		return errors.Join(err, c.close())
	}
	err = b.clearNumber(number, why)
	return errors.Join(err, b.close(), c.close())
}

func (b *alarmStore) clearNumber(number uint64, why string) error {
	for _, a := range b.open {
		if a.Number == number {
			b.clear(a, why)
			if a.Code == reason.LogDoesNotFold {
				// The next round retries from the last valid block, and raises the alarm again if it fails.
				b.copy.Halted = ""
			}
			if err := b.copy.write(b.staged); err != nil {
				return err
			}
			return b.flush()
		}
	}
	return fmt.Errorf("there is no open alarm %d", number)
}

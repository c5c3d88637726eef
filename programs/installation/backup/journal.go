package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"os"
	"slices"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/member"
)

// The journal is a file next to the configuration that exists from before a restore's first change until after its
// last. It keeps the daemon from starting. It has the result so far, so that a repeat can report the whole restore.

func (r *restore) journal() string { return r.Config + member.RestoringSuffix }

// begin checks that the installation is stopped, and creates the journal or takes over that of an interrupted restore.
func (r *restore) begin(ctx context.Context) error {
	if old, err := installation.ReadForRestore(r.Config); err == nil {
		if err := checkStopped(ctx, old); err != nil {
			return err
		}
	}
	if err := r.mkdir(r.dir, 0o755); err != nil {
		return err
	}
	switch before, err := os.ReadFile(r.journal()); {
	case errors.Is(err, os.ErrNotExist):
		r.undos = append(r.undos, func() error { return os.RemoveAll(r.journal()) })
	case err != nil:
		return err
	default:
		_ = json.Unmarshal(before, &r.earlier) // A damaged journal must not prevent the repeat.
		r.undos = append(r.undos, func() error { return durable.WriteFile(r.journal(), before, 0o600) })
	}
	r.aside = slices.DeleteFunc(r.earlier.Aside, func(path string) bool { return !exists(path) })
	r.result = Restored{BackupTime: r.archive.Time, Undone: r.earlier.Undone}
	r.announce = r.record
	return r.record()
}

// record writes the journal.
func (r *restore) record() error {
	state := r.result
	state.Aside = r.aside
	state.Settings = cmp.Or(state.Settings, r.earlier.Settings)
	state.Log = cmp.Or(state.Log, r.earlier.Log)
	state.Database = cmp.Or(state.Database, r.earlier.Database)
	data, err := json.Marshal(state)
	if err != nil {
		return err
	}
	return durable.WriteFile(r.journal(), data, 0o600)
}

// noteUndone adds the revocations that the result does not list yet.
func (r *restore) noteUndone(records []audittrail.Record) {
	for _, record := range records {
		if !slices.ContainsFunc(r.result.Undone, func(known audittrail.Record) bool {
			return known.Chain == record.Chain && known.Sequence == record.Sequence
		}) {
			r.result.Undone = append(r.result.Undone, record)
		}
	}
}

// end removes the journal.
func (r *restore) end() error { return errors.Join(os.Remove(r.journal()), durable.SyncDir(r.dir)) }

package pending

import (
	"context"
	"fmt"
	"path"
	"strings"

	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// Write stores a revocation that Take has returned, and then makes it visible to readers. After an error, the
// revocation is no longer pending.
//
// A crash has these effects:
//   - Before the rename, no reader has seen the revocation, and the client resubmits it.
//   - After the rename, the next start restores it with its original time.
//   - After it is final, the next start removes any leftover file.
func (r *Revocations) Write(x *Revocation) error {
	name := path.Join(r.cfg.Dir, layout.PendingFile(x.ID))
	err := durablefs.Replace(r.cfg.FS, name, layout.PendingRevocation{
		Since:           ledger.MillisOf(x.Since),
		Tx:              x.raw,
		LogIndexes:      layout.EncodeIndexes(x.Indexes),
		BulkRevocations: x.bulk,
	}.Encode())
	if err != nil {
		r.set.remove(x.ID)
		return fmt.Errorf("storing a pending revocation: %w", err)
	}
	if !r.set.show(x) { // it became final during the write
		r.removeFile(name)
	}
	return nil
}

// Remove removes a pending revocation and its file. If the file is still being written, Write
// removes it.
func (r *Revocations) Remove(id ledger.Hash) {
	if r.set.remove(id) {
		r.removeFile(path.Join(r.cfg.Dir, layout.PendingFile(id)))
	}
}

// removeFile removes the file of a revocation that is no longer pending. The removal need not be durable.
func (r *Revocations) removeFile(name string) {
	if err := r.cfg.FS.Remove(name); err != nil {
		r.cfg.Log.Info("cannot remove the file of a finished revocation; the next start will retry", "file",
			name, "err", err)
	}
}

// Load restores the pending revocations from disk, except those that are final or expired. It must run
// before the node answers readers.
func (r *Revocations) Load(ctx context.Context, st *state.State) error {
	dir := path.Join(r.cfg.Dir, layout.Pending)
	if err := durablefs.MkdirAll(r.cfg.FS, r.cfg.Dir, dir); err != nil {
		return err
	}
	// The previous process may have left files that were not yet durable. Sync them before readers see them.
	if err := durablefs.SyncDir(r.cfg.FS, dir); err != nil {
		return err
	}
	names, err := r.cfg.FS.List(dir)
	if err != nil {
		return fmt.Errorf("listing the pending revocations: %w", err)
	}
	for _, base := range names {
		if err := ctx.Err(); err != nil {
			return err
		}
		name := path.Join(layout.Pending, base)
		if strings.HasSuffix(name, layout.Temporary) {
			r.removeFile(path.Join(r.cfg.Dir, name)) // an incomplete write that no reader has seen
			continue
		}
		switch err := r.loadFile(name, st); {
		case durable.Unreadable(err):
			return err
		case err != nil:
			return fmt.Errorf("%w: %s: %w", layout.ErrDamaged, name, err)
		}
	}
	return nil
}

func (r *Revocations) loadFile(name string, st *state.State) error {
	raw, err := durablefs.Read(r.cfg.FS, path.Join(r.cfg.Dir, name), layout.MaxPendingRevocation)
	if err != nil {
		return err
	}
	h, tx, err := layout.ParsePendingRevocation(name, raw)
	if err != nil {
		return err
	}
	decided, err := r.cfg.Store.Stored(record.KindTx, tx.ID[:])
	if err != nil {
		return err
	}
	shares, err := sharesOf(st, tx)
	if err != nil {
		return err
	}
	x := &Revocation{ID: tx.ID, raw: h.Tx, weight: tx.Weight(), Shares: shares, Indexes: h.Indexes(),
		bulk: h.BulkRevocations, Since: h.Since.Time(), ready: h.Since.Time(), Expires: tx.Tx.Expires,
		visible: true, restored: true}
	over := x.expired(r.cfg.Now())
	if decided == nil && over {
		r.logAbandoned(x.ID, reason.New(reason.Expired, "while this node was stopped"))
	}
	if decided != nil || over {
		r.removeFile(path.Join(r.cfg.Dir, name))
		return nil
	}
	r.set.restore(x)
	return nil
}

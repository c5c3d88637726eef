package node

import (
	"context"
	"fmt"
	"path"
	"strings"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// persistRevocation writes a pending revocation to disk and then makes it visible to readers. The write runs outside
// the loop, and continues even if ctx ends.
//
// A crash has these effects:
//   - Before the rename, no reader has seen the revocation, and the client resubmits it.
//   - After the rename, the next start restores it with its original time.
//   - After it is final, the next start removes any leftover file.
func (n *Node) persistRevocation(ctx context.Context, x *pendingRevocation) error {
	if !n.retain() {
		return ledger.ErrStopping
	}
	done := make(chan error, 1)
	go func() {
		defer n.views.Done()
		done <- n.writeRevocation(x)
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("storing a pending revocation: %w", ctx.Err())
	}
}

func (n *Node) writeRevocation(x *pendingRevocation) error {
	name := path.Join(n.cfg.Dir, layout.PendingFile(x.id))
	err := durablefs.Replace(n.cfg.FS, name, layout.PendingRevocation{Since: ledger.MillisOf(x.since), Tx: x.raw, LogIndexes: layout.EncodeIndexes(x.indexes), BulkRevocations: x.bulk}.Encode())
	if err != nil {
		n.revocations.remove(x.id)
		return fmt.Errorf("%w: %w", ledger.ErrStopping, n.fail(fmt.Errorf("storing a pending revocation: %w", err)))
	}
	if !n.revocations.show(x) { // it became final during the write
		n.removeRevocationFile(name)
	}
	return nil
}

// retain keeps the node's files open until the caller calls n.views.Done. It returns false if the node is closing.
func (n *Node) retain() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closing {
		return false
	}
	n.views.Add(1)
	return true
}

// removeRevocation removes a pending revocation and its file. If the file is still being written, writeRevocation
// removes it.
func (n *Node) removeRevocation(id ledger.Hash) {
	if n.revocations.remove(id) {
		n.removeRevocationFile(path.Join(n.cfg.Dir, layout.PendingFile(id)))
	}
}

// removeRevocationFile removes the file of a revocation that is no longer pending. The removal need not be durable.
func (n *Node) removeRevocationFile(name string) {
	if err := n.cfg.FS.Remove(name); err != nil {
		n.cfg.Log.Info("cannot remove the file of a finished revocation; the next start will retry", "file", name, "err", err)
	}
}

// loadRevocations restores the pending revocations from disk, except those that are final or expired. It must run
// before the node answers readers.
func (n *Node) loadRevocations(ctx context.Context, st *state.State) error {
	dir := path.Join(n.cfg.Dir, layout.Pending)
	if err := durablefs.MkdirAll(n.cfg.FS, n.cfg.Dir, dir); err != nil {
		return err
	}
	// The previous process may have left files that were not yet durable. Sync them before readers see them.
	if err := durablefs.SyncDir(n.cfg.FS, dir); err != nil {
		return err
	}
	names, err := n.cfg.FS.List(dir)
	if err != nil {
		return fmt.Errorf("listing the pending revocations: %w", err)
	}
	for _, base := range names {
		if err := ctx.Err(); err != nil {
			return err
		}
		name := path.Join(layout.Pending, base)
		if strings.HasSuffix(name, layout.Temporary) {
			n.removeRevocationFile(path.Join(n.cfg.Dir, name)) // an incomplete write that no reader has seen
			continue
		}
		if err := n.loadRevocation(name, st); err != nil {
			return fmt.Errorf("%w: %s: %w", layout.ErrDamaged, name, err)
		}
	}
	return nil
}

func (n *Node) loadRevocation(name string, st *state.State) error {
	raw, err := durablefs.Read(n.cfg.FS, path.Join(n.cfg.Dir, name), layout.MaxPendingRevocation)
	if err != nil {
		return err
	}
	h, tx, err := layout.ParsePendingRevocation(name, raw)
	if err != nil {
		return err
	}
	decided, err := n.store.Get(state.Key(record.KindTx, tx.ID[:]))
	if err != nil {
		return err
	}
	shares, err := sharesOf(st, tx)
	if err != nil {
		return err
	}
	x := &pendingRevocation{id: tx.ID, raw: h.Tx, weight: tx.Weight(), shares: shares, indexes: h.Indexes(),
		bulk: h.BulkRevocations, since: h.Since.Time(), ready: h.Since.Time(), expires: tx.Tx.Expires,
		visible: true, restored: true}
	over := x.expired(n.cfg.Now())
	if decided == nil && over {
		n.logAbandoned(x.id, reason.New(reason.Expired, "while this node was stopped"))
	}
	if decided != nil || over {
		n.removeRevocationFile(path.Join(n.cfg.Dir, name))
		return nil
	}
	n.revocations.restore(x)
	return nil
}

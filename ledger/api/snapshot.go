package api

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/share"
)

// Epochs provides a node's newest epoch and a consistent snapshot of all statuses at that epoch. Separate calls to a
// [record.Reader] may each see a different height.
type Epochs interface {
	// Epoch returns the receipt of the newest epoch entry, under the checkpoint that ends with that entry.
	Epoch(ctx context.Context) ([]byte, error)
	// Snapshot returns the status snapshot of the newest epoch.
	Snapshot(ctx context.Context) ([]byte, error)
	// SnapshotUpdate returns the update from the snapshot of the tree with size entries to that of the newest epoch. It
	// returns ledger.ErrNotFound if too much has changed.
	SnapshotUpdate(ctx context.Context, size uint64) ([]byte, error)
}

// snapshotTime returns the write timeout for a snapshot of length bytes: 20 seconds, plus one for each 64 KiB. It lets
// large snapshots finish, but stops a slow client from occupying a slot for long.
func snapshotTime(length int) time.Duration {
	return 20*time.Second + time.Duration(length/(64<<10))*time.Second
}

func (a *api) epoch(w http.ResponseWriter, r *http.Request) error {
	p, err := a.cfg.Epochs.Epoch(r.Context())
	return writeProof(w, p, err)
}

func (a *api) snapshot(w http.ResponseWriter, r *http.Request) error {
	return sendSnapshot(w, r, a.slots.snapshots, func() ([]byte, error) { return a.cfg.Epochs.Snapshot(r.Context()) })
}

func (a *api) snapshotUpdate(w http.ResponseWriter, r *http.Request) error {
	size, err := index(r)
	if err != nil {
		return err
	}
	return sendSnapshot(w, r, a.slots.updates, func() ([]byte, error) {
		return a.cfg.Epochs.SnapshotUpdate(r.Context(), size)
	})
}

// sendSnapshot occupies one of the slots while it makes and sends a snapshot or an update.
func sendSnapshot(w http.ResponseWriter, r *http.Request, slots *share.Slots, build func() ([]byte, error)) error {
	leave, err := problem.Admit(slots, w, r)
	if err != nil {
		return err
	}
	defer leave()
	file, err := build()
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Length", strconv.Itoa(len(file)))
	w.Header().Set("Cache-Control", "no-cache")
	// If deadlines are not supported, the server's own timeout applies.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(snapshotTime(len(file))))
	_, _ = w.Write(file) // An error means that the client has gone.
	return nil
}

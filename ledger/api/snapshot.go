package api

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/quorate-pki/quorate/internal/problem"
)

// Epochs provides a node's newest epoch and a consistent snapshot of all statuses at that epoch. Separate calls to a
// [ledger.Reader] may each see a different height.
type Epochs interface {
	// Epoch returns the receipt of the newest epoch entry, under the checkpoint that ends with that entry.
	Epoch(ctx context.Context) ([]byte, error)
	// Snapshot calls begin with the length in bytes of the newest epoch's status snapshot, and writes the snapshot to
	// the returned writer.
	Snapshot(ctx context.Context, begin func(length int64) io.Writer) error
}

// snapshotTime returns the write timeout for a snapshot of length bytes: 20 seconds, plus one for each 64 KiB. It lets
// large snapshots finish, but stops a slow client from occupying a slot for long.
func snapshotTime(length int64) time.Duration {
	return 20*time.Second + time.Duration(length/(64<<10))*time.Second
}

func (a *api) epoch(w http.ResponseWriter, r *http.Request) error {
	p, err := a.cfg.Epochs.Epoch(r.Context())
	return writeProof(w, p, err)
}

func (a *api) snapshot(w http.ResponseWriter, r *http.Request) error {
	leave, err := problem.Admit(a.slots.snapshots, w, r)
	if err != nil {
		return err
	}
	defer leave()
	var out *bufio.Writer
	err = a.cfg.Epochs.Snapshot(r.Context(), func(length int64) io.Writer {
		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("Content-Length", strconv.FormatInt(length, 10))
		w.Header().Set("Cache-Control", "no-cache")
		// If deadlines are not supported, the server's own timeout applies.
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(snapshotTime(length)))
		out = bufio.NewWriterSize(w, 64<<10)
		return out
	})
	if out == nil {
		return err
	}
	if err == nil {
		err = out.Flush()
	}
	if err != nil {
		a.cfg.Logger.Info("sending a snapshot", "err", err) // usually the client has disconnected
		panic(http.ErrAbortHandler)                         // abort, so that a truncated response cannot look complete
	}
	return nil
}

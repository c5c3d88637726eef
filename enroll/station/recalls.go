package station

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

const (
	removedDir = "removed" // has the certificates of the removed boards, for the admins to revoke

	// A fixture waits while the station asks the ledger about its board, so these times are short.
	lookupTimeout  = 3 * time.Second
	lookupPatience = 300 * time.Millisecond // for the other nodes, once one has answered
	lookupPause    = 10 * time.Second       // without lookups, after one has failed
)

// keyState asks the nodes about a board's key, in logs that include the index at. It returns nil if they do not answer,
// because the line must keep running while the factory is offline.
func (s *Station) keyState(ctx context.Context, key []byte, at uint64) *client.KeyState {
	keeper := s.policy.Load()
	if keeper == nil || s.Now().Sub(time.UnixMilli(s.lookupFailed.Load())).Abs() < lookupPause {
		return nil
	}
	state, err := s.readKeyState(ctx, keeper.Client(), ledger.Hash(key), at)
	if err != nil && ctx.Err() == nil {
		s.lookupFailed.Store(s.Now().UnixMilli())
		s.Log.Debug("cannot ask the ledger whether a board is recalled", "error", err)
	}
	return state
}

func (s *Station) readKeyState(
	ctx context.Context, c *client.Client, key ledger.Hash, at uint64,
) (*client.KeyState, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	if s.owner.Load() == nil {
		line, err := c.Registry().Key(ctx, s.line.LineKey.KeyID())
		if err != nil {
			return nil, err
		}
		s.owner.Store(&line.Owner)
	}
	keys := c.KeyReader()
	keys.Patience = lookupPatience
	states, err := keys.Read(ctx, []client.KeyQuery{{Key: key, Owner: *s.owner.Load()}}, at)
	if err != nil {
		return nil, err
	}
	return &states[0], nil
}

// checkNotRecalled refuses a board that is new to the station if the ledger has stopped its key.
func (s *Station) checkNotRecalled(ctx context.Context, d device) error {
	if state := s.keyState(ctx, d.key, 0); state != nil && state.Stopped() {
		return reason.New(reason.BoardRecalled, "the key of %s is revoked or stopped", d.serial)
	}
	return nil
}

// noticeRecall gives a row the state recalled if the ledger has revoked its board or its certificate. It stores that
// state, so that the answer stays the same while the factory is offline. But a certificate that waits for
// its upload keeps waiting, because CRLs and OCSP can show its revocation only once it is published.
func (s *Station) noticeRecall(ctx context.Context, r *row) error {
	if !slices.Contains([]string{"queued", "batched", "published", "refused"}, r.State) {
		return nil
	}
	revoked, err := s.isRevoked(ctx, r)
	if err != nil {
		s.Log.Warn("a node reports a revocation, but does not prove it", "serial", r.Serial, "error", err)
	}
	if !revoked {
		return nil
	}
	detail := "the ledger has revoked its certificate or its key"
	_, err = s.writer.Exec(ctx, `UPDATE certificates SET state = 'recalled', code = $3, detail = $4
		WHERE id = $1 AND state = $2 AND state NOT IN ('queued', 'batched')`,
		r.id, r.State, reason.BoardRecalled, detail)
	if err != nil {
		return reason.New(reason.NotStored, "%v", err)
	}
	r.State = "recalled"
	r.Code = reason.BoardRecalled
	r.Detail = detail
	return nil
}

// isRevoked reports whether the nodes prove that a row's board is stopped, or that its certificate is revoked.
func (s *Station) isRevoked(ctx context.Context, r *row) (bool, error) {
	state := s.keyState(ctx, r.key, r.LogIndex)
	if state == nil {
		return false, nil
	}
	own := func(c wire.UnrevokedCertificate) bool { return c.LogIndex == r.LogIndex }
	if state.Stopped() || r.LogIndex == 0 || slices.ContainsFunc(state.Unrevoked, own) {
		return state.Stopped(), nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	status, err := s.policy.Load().Client().VerifiedStatusAfter(ctx, r.LogIndex, r.LogIndex)
	if err != nil {
		return false, err
	}
	return status.Status == ledger.Revoked, nil
}

// showsRecall reports whether the result of an upload shows that the board is recalled.
func showsRecall(r batch.Result) bool {
	return r.Status == ledger.Revoked ||
		slices.Contains([]reason.Code{reason.KeyStopped, reason.KeyBlocklisted, reason.DeviceRetired}, r.Code)
}

// BatchDirectory returns the directory with the batch files if dir is a station's state directory, and otherwise dir.
func BatchDirectory(dir string) (_ string, isStation bool) {
	if _, err := os.Stat(filepath.Join(dir, databaseName)); err != nil {
		return dir, false
	}
	return filepath.Join(dir, batchesDir), true
}

// AddBoards adds the boards in a station's state directory to a recall. That includes those that are in no batch file,
// because they are queued or held back. The station may be running.
func AddBoards(ctx context.Context, dir string, boards *batch.Boards) error {
	db, err := servicedb.Connect(filepath.Join(dir, databaseName))
	if err != nil {
		return fmt.Errorf("%s: %w", dir, err)
	}
	defer db.Close()
	rows, err := db.QueryContext(ctx,
		`SELECT der, profile, (SELECT der FROM issuers WHERE issuers.id = issuer) FROM certificates ORDER BY id`)
	if err != nil {
		return fmt.Errorf("reading the station in %s: %w", dir, err)
	}
	defer rows.Close()
	for rows.Next() {
		var der, issuer []byte
		var profileID uint64
		if err := rows.Scan(&der, &profileID, &issuer); err != nil {
			return fmt.Errorf("reading the station in %s: %w", dir, err)
		}
		if err := boards.Add(ctx, batch.Item{DER: der}, profileID, issuer); err != nil {
			return err
		}
	}
	return rows.Err()
}

package station

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

const (
	batchesDir = "batches"
	// uploadPause is the time between two attempts to upload a batch that is postponed. Each attempt is on the log.
	uploadPause = 10 * time.Minute
	maxSkew     = 10 * time.Minute // how far the clock may be ahead of the ledger for an upload
)

func (s *Station) batchPath(id, extension string) string {
	return s.cfg.statePath(batchesDir, id+extension)
}

func (s *Station) batchIDs(ctx context.Context, condition string, args ...any) ([]string, error) {
	return store.Collect(ctx, s.reader, store.Single[string], `SELECT id FROM batches WHERE `+condition, args...)
}

// markStale keeps the station from uploading the batch that has a serial.
func markStale(tx *store.Tx, serial string) {
	tx.Change(`UPDATE batches SET state = 'stale'
		WHERE state = 'closed' AND id = (SELECT batch FROM certificates WHERE serial = $1)`, serial)
}

// closeBatches writes batch files for as long as the queue fills one, or has a certificate that is old enough.
func (s *Station) closeBatches(ctx context.Context) error {
	for ctx.Err() == nil {
		var count int
		var oldest time.Time
		err := s.reader.QueryRowContext(ctx,
			`SELECT COUNT(*), MIN(accepted) FROM (SELECT accepted FROM certificates WHERE state = 'queued' LIMIT $1)`,
			s.cfg.BatchSize).Scan(&count, store.Millis(&oldest))
		if err != nil {
			return err
		}
		// The age is negative after the clock was set back.
		if count == 0 || count < s.cfg.BatchSize && s.Now().Sub(oldest).Abs() < s.cfg.batchAge {
			return nil
		}
		if err := s.closeBatch(ctx); err != nil {
			return err
		}
	}
	return nil
}

// closeBatch moves the oldest queued certificates to a new batch. A crash may leave a file, which removeOld deletes.
func (s *Station) closeBatch(ctx context.Context) error {
	s.files.Lock()
	defer s.files.Unlock()
	rows, err := s.rows(ctx, `state = 'queued' ORDER BY id LIMIT $1`, s.cfg.BatchSize)
	if err != nil {
		return err
	}
	if len(rows) == 0 {
		return nil
	}

	var file bytes.Buffer
	w, err := batch.NewWriter(&file, s.line)
	if err != nil {
		return err
	}
	for _, r := range rows {
		add := w.Add
		if r.issuer != nil {
			add = w.AddAttested
		}
		if err := add(batch.Item{Serial: r.Serial, DER: r.der}, r.profile, r.issuer); err != nil {
			return err
		}
	}
	id := w.ID().String()
	if err := w.Close(); err != nil {
		return err
	}
	if err := durable.WriteFile(s.batchPath(id, ".batch"), file.Bytes(), 0o644); err != nil {
		return err
	}
	err = store.Transact(ctx, s.db, func(tx *store.Tx) error {
		state := "closed"
		for _, r := range rows {
			if !tx.Change(`UPDATE certificates SET state = 'batched', earlier = TRIM(earlier || ' ' || batch),
				batch = $1
				WHERE id = $2 AND state = 'queued'`, id, r.id) {
				state = "stale" // The certificate was held back or removed meanwhile.
			}
		}
		tx.Change(`INSERT INTO batches VALUES ($1, $2, $3, 0)`, id, state, hashOf(s.line.SPKI))
		return nil
	})
	if err != nil { // Each attempt would otherwise take more of a disk that is nearly full.
		return errors.Join(err, os.Remove(s.batchPath(id, ".batch")))
	}
	return nil
}

// An uploadFailure says why the last upload failed.
type uploadFailure struct {
	error
	postponed time.Time // when the ledger postponed the batch; zero for any other failure
}

// uploadBatches replaces the stale batches, and uploads the closed ones in order.
func (s *Station) uploadBatches(ctx context.Context) error {
	policyErr := s.openPolicy(ctx)
	for {
		if err := s.replaceStale(ctx); err != nil {
			return err
		}
		ids, err := s.batchIDs(ctx, `state = 'closed' ORDER BY rowid LIMIT 1`)
		if err != nil {
			return err
		}
		if last := s.failure.Load(); last != nil && len(ids) > 0 && s.Now().Sub(last.postponed).Abs() < uploadPause {
			return last
		}
		failure := &uploadFailure{error: policyErr}
		if policyErr == nil && len(ids) > 0 {
			failure.error = s.upload(ctx, ids[0])
		}
		if failure.error == nil {
			s.failure.Store(nil)
			if len(ids) == 0 {
				return nil
			}
			continue
		}
		if code, _ := reason.CodeOf(failure.error); postpones(code) {
			failure.postponed = s.Now()
		}
		s.failure.Store(failure)
		return failure
	}
}

// postpones reports whether a refusal would also meet the later batches, and ends without a change of the certificates.
func postpones(code reason.Code) bool {
	return slices.Contains([]reason.Code{
		reason.QuotaDay, reason.QuotaTotal, reason.AllowanceUsed, reason.LineKeyNotActive, reason.OrganisationState,
	}, code)
}

// openPolicy opens the trust policy unless it is open. One that has expired while the factory was offline stops only
// the uploads, until a person replaces the file.
func (s *Station) openPolicy(ctx context.Context) error {
	if keeper := s.policy.Load(); keeper != nil {
		if keeper.Expired() {
			_ = keeper.Renew(ctx) // This reads the file again, and logs the repair.
		}
		return keeper.CheckExpiry(ctx)
	}
	keeper, err := trustpolicy.Open(trustpolicy.Config{
		Classical: true,
		File:      s.cfg.Path(s.cfg.Policy),
		Copy:      s.cfg.statePath(trustpolicy.CopyName),
		Client:    client.Config{Nodes: s.cfg.Nodes, Now: s.Now, Wait: time.Minute},
		Outbound:  s.cfg.Outbound,
		Log:       s.Log,
	})
	if err != nil {
		return err
	}
	s.policy.Store(keeper)
	s.Go(keeper.Run)
	return keeper.CheckExpiry(ctx)
}

// upload submits a batch and stores its results. It marks the batch as stale if its file is lost or damaged.
func (s *Station) upload(ctx context.Context, id string) error {
	c := s.policy.Load().Client()
	now := s.Now()
	if err := trustpolicy.CheckLedger(ctx, c, now, maxSkew); err != nil {
		return fmt.Errorf("%w; the station's clock says %s", err, now.UTC().Format(time.RFC3339))
	}
	stale, err := s.refuseRevoked(ctx, c, id)
	if err != nil {
		return err
	}
	if stale {
		return nil
	}

	data, err := os.ReadFile(s.batchPath(id, ".batch"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := batch.Open(bytes.NewReader(data))
	if err != nil {
		s.Log.Warn("replacing a batch file", "batch", id, "error", err)
		_, err := s.writer.Exec(ctx, `UPDATE batches SET state = 'stale' WHERE id = $1`, id)
		return err
	}
	f.AllowUnreadable = true // The devices have their certificates already, so accept has made that decision.
	// A node may publish a part of the batch and report a failure, so the attempt is what counts.
	_, err = s.writer.Exec(ctx, `UPDATE batches SET submitted = $2 WHERE id = $1`, id, now.UnixMilli())
	if err != nil {
		return err
	}
	var results []batch.Result
	submitter := batch.Submitter{Client: c, Uploader: s.line.LineKey, Now: s.Now}
	_, err = submitter.Submit(ctx, f, s.batchPath(id, ".receipts"), func(r batch.Result) error {
		results = append(results, r)
		return nil
	})
	if code, _ := reason.CodeOf(err); code == reason.BatchRevoked {
		results = append(results, slices.Repeat([]batch.Result{{Code: code}}, f.Len()-len(results))...)
	} else if err != nil {
		return fmt.Errorf("batch %s: %w", id, err)
	}
	s.confirmed.Store(now.UnixMilli())
	s.lookupFailed.Store(0)
	return s.storeResults(ctx, f, results)
}

// refuseRevoked refuses those certificates of a batch that were in an earlier batch which is revoked. The new batch's
// id would otherwise undo the admins' decision. It reports whether this has made the batch stale. This only catches a
// mistake of the supervisor who retried them, because the nodes can hide a revocation.
func (s *Station) refuseRevoked(ctx context.Context, c *client.Client, id string) (stale bool, err error) {
	lists, err := store.Collect(ctx, s.reader, store.Single[string],
		`SELECT DISTINCT earlier FROM certificates WHERE batch = $1`, id)
	if err != nil {
		return false, err
	}
	for _, earlier := range slices.Compact(slices.Sorted(strings.FieldsSeq(strings.Join(lists, " ")))) {
		key, _ := ledger.ParseBatchID(earlier) // The station wrote it.
		revoked, err := batch.Revoked(ctx, c, key)
		if err != nil {
			return false, err
		}
		if revoked {
			return true, store.Transact(ctx, s.db, func(tx *store.Tx) error {
				tx.Change(`UPDATE certificates SET state = 'refused', code = $3, detail = $4
					WHERE batch = $1 AND +state = 'batched'
					AND INSTR(earlier, $2)`,
					id, earlier, reason.BatchRevoked, reason.New(reason.BatchRevoked, "batch %s", earlier).Error())
				tx.Change(`UPDATE batches SET state = 'stale' WHERE id = $1`, id)
				return nil
			})
		}
	}
	return false, nil
}

// storeResults stores the result of each item of a batch. It returns the refusal that postpones the batch, if any.
func (s *Station) storeResults(ctx context.Context, f *batch.File, results []batch.Result) error {
	id := f.ID().String()
	var keys [][]byte
	for item, err := range f.Items() {
		if err != nil {
			return err
		}
		cert, err := profile.Read(item.DER)
		if err != nil {
			return err
		}
		keys = append(keys, hashOf(cert.SPKI))
	}
	var postponed error
	err := store.Transact(ctx, s.db, func(tx *store.Tx) error {
		for i, r := range results {
			switch {
			case showsRecall(r):
				tx.Change(`UPDATE certificates SET state = 'recalled', code = $3, detail = $4, log_index = $5
					WHERE key = $1 AND batch = $2 AND state IN ('batched', 'refused', 'published')`,
					keys[i], id, reason.BoardRecalled, cmp.Or(r.Detail, r.Code.String()), r.LogIndex)
			case r.Code.OK(): // A certificate that was held back meanwhile keeps its state.
				tx.Change(`UPDATE certificates SET state = IIF(state IN ('batched', 'refused'), 'published', state),
					log_index = $3, label = $4,
					code = IIF(state = 'refused', 0, code), detail = IIF(state = 'refused', '', detail)
					WHERE key = $1 AND batch = $2`,
					keys[i], id, r.LogIndex, r.Serial)
			case postpones(r.Code):
				postponed = fmt.Errorf("batch %s: %w", id, reason.New(r.Code, "%s", r.Detail))
			default:
				tx.Change(`UPDATE certificates SET state = 'refused', code = $3, detail = $4
					WHERE key = $1 AND batch = $2 AND state = 'batched'`,
					keys[i], id, r.Code, reason.New(r.Code, "%s", r.Detail).Error())
			}
		}
		tx.Change(`UPDATE batches SET state = 'uploaded' WHERE id = $1 AND state = 'closed' AND $2`,
			id, postponed == nil)
		return nil
	})
	if err != nil {
		return err
	}
	if postponed != nil {
		return postponed
	}
	s.Log.Info("uploaded a batch", "batch", id, "certificates", len(results))
	return nil
}

// replaceStale queues the waiting certificates of the stale batches that the station has never submitted. It refuses
// those of the others, until a supervisor retries them. The admins may have recalled such a batch, a new batch would
// undo that, and no node can prove that they have not.
func (s *Station) replaceStale(ctx context.Context) error {
	ids, err := s.batchIDs(ctx, `state = 'stale' ORDER BY rowid`)
	if err != nil {
		return err
	}
	if len(ids) == 0 {
		return nil
	}
	refuse := fmt.Sprintf(`UPDATE certificates SET state = 'refused', code = %d, detail = '%s'
		WHERE batch = $1 AND +state = 'batched' AND (SELECT submitted FROM batches WHERE id = $1) > 0`,
		reason.BatchUnfinished,
		reason.New(reason.BatchUnfinished, "ask the admins whether they have recalled this batch, and otherwise retry"))
	return s.retire(ctx, ids, refuse, `UPDATE certificates SET state = 'queued' WHERE batch = $1 AND +state = 'batched'`,
		`DELETE FROM batches WHERE id = $1 AND submitted = 0`, `UPDATE batches SET state = 'replaced' WHERE id = $1`)
}

// removeOld forgets old batches and their published certificates. It measures their age by the last upload, so that a
// clock that jumps ahead deletes nothing.
func (s *Station) removeOld(ctx context.Context) error {
	ids, err := s.batchIDs(ctx, `state IN ('uploaded', 'replaced') AND submitted < $1`,
		time.UnixMilli(s.confirmed.Load()).AddDate(0, 0, -s.cfg.KeepDays).UnixMilli())
	if err != nil {
		return err
	}
	return s.retire(ctx, ids, `DELETE FROM certificates WHERE batch = $1 AND +state IN ('published', 'recalled')`,
		`DELETE FROM batches WHERE id = $1`)
}

// retire runs statements in one transaction for each batch. It then deletes the station's files that belong to no
// batch. In the statements, +state keeps SQLite from choosing the index of states.
func (s *Station) retire(ctx context.Context, ids []string, statements ...string) error {
	for _, id := range ids {
		err := store.Transact(ctx, s.db, func(tx *store.Tx) error {
			for _, statement := range statements {
				tx.Change(statement, id)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	s.files.Lock()
	defer s.files.Unlock()
	kept, err := s.batchIDs(ctx, `TRUE ORDER BY id`)
	if err != nil {
		return err
	}
	files, err := os.ReadDir(s.cfg.statePath(batchesDir))
	if err != nil {
		return err
	}
	var failures []error // A file that cannot be deleted must not keep the others on the disk.
	for _, file := range files {
		id, _, _ := strings.Cut(file.Name(), ".")
		_, parseErr := ledger.ParseBatchID(id)
		if _, found := slices.BinarySearch(kept, id); !found && parseErr == nil {
			failures = append(failures, os.Remove(s.batchPath(file.Name(), "")))
		}
	}
	return errors.Join(failures...)
}

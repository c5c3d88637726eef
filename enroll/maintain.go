package enroll

import (
	"context"
	"errors"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

const (
	maintenancePause = 500 * time.Millisecond
	refusedPause     = 10 * time.Minute // before a revocation that the ledger refused is sent again
)

// maintain finishes the work that is recorded in the journal, whichever instance wrote it. Every step can be repeated,
// so instances need no lock.
func (s *Service) maintain(ctx context.Context) {
	daemon.Every(ctx, s.cfg.Logger, "finish the work in the journal",
		maintenancePause, func(ctx context.Context) error {
			// The jobs are independent. In particular, no failure of another job may hold up the revocations.
			return errors.Join(
				s.expireConfirmations(ctx),
				drain(ctx, s.finishRequests),
				drain(ctx, s.recheckCertificates),
				s.sweepAgain(ctx),
				drain(ctx, s.submitRevocations),
			)
		})
}

// drain calls step until it processes less than a full batch.
func drain(ctx context.Context, step func(context.Context) (int, error)) error {
	for {
		n, err := step(ctx)
		if err != nil {
			return err
		}
		if n < store.MaxBatch {
			return nil
		}
		daemon.Progress(ctx)
	}
}

// finishRequests takes over the requests whose lease has ended. It abandons those that have no certificate, and
// publishes the others. A signed certificate is never abandoned, because the ledger may have it already.
func (s *Service) finishRequests(ctx context.Context) (int, error) {
	if s.cfg.Destination != nil {
		return 0, nil // The service finishes them after the move.
	}
	now := s.cfg.Now()
	unsigned, signed, err := s.journal.overdue(ctx, now)
	if err != nil {
		return 0, err
	}
	abandoned := make([]decision, len(unsigned))
	for i, id := range unsigned {
		abandoned[i] = decision{id: id, state: stateRefused, refusal: reason.RequestAbandoned}
	}
	if _, err := s.journal.decideAll(ctx, abandoned, stateAccepted, now); err != nil {
		return 0, err
	}
	decisions, submitErr := s.submit(ctx, signed)
	_, err = s.journal.decideAll(ctx, decisions, stateSigned, s.cfg.Now())
	return len(unsigned) + len(signed), errors.Join(submitErr, err)
}

// expireConfirmations schedules the revocation of certificates that their clients did not confirm in time.
func (s *Service) expireConfirmations(ctx context.Context) error {
	_, err := s.cfg.DB.ExecContext(ctx, `UPDATE enroll_requests SET confirm_by = 0, revoke_for = $1
		WHERE confirm_by > 0 AND confirm_by <= $2`, reasonUnconfirmed, s.cfg.Now().UnixMilli())
	return err
}

// submitRevocations sends the scheduled revocations to the ledger.
func (s *Service) submitRevocations(ctx context.Context) (int, error) {
	now := s.cfg.Now()
	rows, err := s.journal.certificates(ctx, `revoke_for > 0 AND state = 'published' AND retry_at <= $1`,
		now.UnixMilli())
	if err != nil {
		return 0, err
	}
	if len(rows) == 0 {
		return 0, nil
	}
	codes, err := s.revokeScheduled(ctx, rows)
	if err != nil {
		return 0, err
	}
	return len(rows), s.journal.write(ctx, func(t *store.Tx) {
		for i, row := range rows {
			if !isRevoked(codes[i]) {
				s.cfg.Logger.Error("the ledger refused a revocation", "log_index", row.logIndex, "reason", codes[i])
				t.Change(`UPDATE enroll_requests SET retry_at = $2 WHERE id = $1`,
					row.id, now.Add(refusedPause).UnixMilli())
			}
		}
	})
}

// Purge deletes the requests whose certificate expired, or that were refused, more than Config.Retention ago, and the
// imported certificates that expired then. It also deletes the credentials that were revoked that long ago and have no
// request left, with their ACME accounts. It counts from the ledger's time if that is earlier, so a clock that jumps
// ahead alone deletes nothing. Run calls it through a [store.JumpGuard], because both times may be wrong.
func (s *Service) Purge(ctx context.Context) error {
	if s.cfg.Retention == 0 {
		return nil
	}
	before := min(s.cfg.Now().UnixMilli(), s.cfg.Mirror.AsOf().UnixMilli()) - s.cfg.Retention.Milliseconds()
	drain := func(where string) error {
		return s.purges.Drain(ctx,
			`DELETE FROM enroll_requests WHERE id IN (SELECT id FROM enroll_requests r WHERE `+where+` LIMIT 200)`,
			before)
	}

	// The kinds of record are independent, so a failure with one must not keep the others beyond their retention.
	refusedErr := drain(`refusal > 0 AND created < $1`)
	importedErr := s.imported.Purge(ctx, time.UnixMilli(before))
	// A request stays for as long as the one that it renewed, because it links a stolen key to the later renewals.
	expiredErr := drain(`not_after > 0 AND not_after < $1 AND state = 'published'
		AND NOT EXISTS (SELECT 1 FROM enroll_requests renewed WHERE renewed.id = r.parent)`)
	credentialsErr := purgeCredentials(ctx, s.purges, before)
	return errors.Join(refusedErr, importedErr, expiredErr, credentialsErr)
}

// purgeCredentials deletes the credentials that were revoked before a time in Unix milliseconds and have no request.
// Their ACME accounts go first, because only the credential leads to them.
func purgeCredentials(ctx context.Context, w *store.Writer, before int64) error {
	const unused = `SELECT id FROM enroll_credentials c WHERE revoked > 0 AND revoked < $1
		AND NOT EXISTS (SELECT 1 FROM enroll_requests r WHERE r.credential <> '' AND r.credential = c.id)`
	err := w.Drain(ctx, `DELETE FROM acme_accounts
		WHERE id IN (SELECT id FROM acme_accounts WHERE credential_id IN (`+unused+`) LIMIT 200)`, before)
	if err != nil {
		return err
	}
	return w.Drain(ctx, `DELETE FROM enroll_credentials WHERE id IN (`+unused+` LIMIT 200)`, before)
}

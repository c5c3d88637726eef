package person

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/consent"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// Kinds of withdrawals. Each one only removes privileges, so it is safe to send whatever the database holds.
const (
	suspendPerson   = "suspend"
	erasePerson     = "erase"
	withdrawConsent = "consent"
	withdrawRole    = "role"
	withdrawGrants  = "grants"
)

const (
	retryInterval = 5 * time.Second
	flushTimeout  = 15 * time.Second
)

// A withdrawal is a row of person_withdrawals.
type withdrawal struct{ id, kind, subject, contract string }

// A withdrawalQueue stores withdrawals, and sends them until the ledger has them.
type withdrawalQueue struct {
	cfg *Config

	flushing sync.Mutex // held while withdrawals are sent
}

// withdraw runs a change and queues the withdrawals that it returns in one transaction, and then tries to send them.
func (q *withdrawalQueue) withdraw(ctx context.Context, change func(*store.Tx) ([]withdrawal, error)) error {
	if err := q.queue(ctx, change); err != nil {
		return err
	}
	if err := q.flush(ctx); err != nil {
		return reason.New(reason.WithdrawalPending, "%v", err)
	}
	return nil
}

func (q *withdrawalQueue) queue(ctx context.Context, change func(*store.Tx) ([]withdrawal, error)) error {
	return store.Transact(ctx, q.cfg.DB, func(tx *store.Tx) error {
		list, err := change(tx)
		if err != nil {
			return err
		}
		for _, w := range list {
			_, err := tx.ExecContext(ctx,
				`INSERT INTO person_withdrawals (id, kind, subject, contract) VALUES ($1, $2, $3, $4)`,
				login.NewID(), w.kind, w.subject, w.contract)
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// withdrawLater queues withdrawals for Run.
func (q *withdrawalQueue) withdrawLater(ctx context.Context, list ...withdrawal) {
	if err := q.queue(ctx, func(*store.Tx) ([]withdrawal, error) { return list, nil }); err != nil {
		q.cfg.Logger.Error("cannot queue a withdrawal", "error", err)
	}
}

// flush sends all queued withdrawals and deletes those that are done.
func (q *withdrawalQueue) flush(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	q.flushing.Lock()
	defer q.flushing.Unlock()
	// Roles come first, so that a pseudonym cannot sign a grant after its grants were withdrawn.
	queued, err := store.Collect(ctx, q.cfg.DB,
		func(w *withdrawal) []any { return []any{&w.id, &w.kind, &w.subject, &w.contract} },
		`SELECT id, kind, subject, contract FROM person_withdrawals ORDER BY kind <> $1, id`, withdrawRole)
	if err != nil {
		return err
	}
	if len(queued) == 0 {
		return nil
	}
	refusals, err := q.send(ctx, queued)
	if err != nil {
		return fmt.Errorf("sending withdrawals to the ledger: %w", err)
	}
	var failures []error
	err = store.Transact(ctx, q.cfg.DB, func(tx *store.Tx) error {
		for i, w := range queued {
			if !w.done(refusals[i]) {
				failures = append(failures, refusals[i])
				continue
			}
			if _, err := tx.ExecContext(ctx, `DELETE FROM person_withdrawals WHERE id = $1`, w.id); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return errors.Join(append(failures, err)...)
	}
	err = store.Scrub(ctx, q.cfg.DB) // The deleted rows link an erased person to their pseudonyms.
	return errors.Join(append(failures, err)...)
}

// send returns the ledger's answer to each withdrawal. The withdrawals of roles must come first.
func (q *withdrawalQueue) send(ctx context.Context, queued []withdrawal) ([]error, error) {
	var appointments []registry.Appointment
	var calls []registry.Call
	for _, w := range queued {
		role := Pseudonym{Contract: w.contract, Key: w.subject}.appointment(true)
		switch w.kind {
		case withdrawRole:
			appointments = append(appointments, role)
		case withdrawGrants:
			calls = append(calls, consent.WithdrawGrants(role.Key[:]))
		case withdrawConsent:
			calls = append(calls, consent.Withdraw(w.subject))
		case erasePerson:
			calls = append(calls, personCall("erase", w.subject))
		default:
			calls = append(calls, personCall("suspend", w.subject))
		}
	}
	first, err := q.cfg.Ledger.Appoint(ctx, appointments...)
	if err != nil {
		return nil, err
	}
	second, err := q.cfg.Ledger.Call(ctx, calls...)
	return append(first, second...), err
}

// done reports whether the ledger's answer means that nothing is left to withdraw.
func (w withdrawal) done(refusal error) bool {
	switch {
	case refusal == nil:
		return true
	case w.kind == withdrawRole:
		return is(refusal, reason.NotAppointed) || is(refusal, reason.UnknownContract)
	case w.kind == withdrawConsent:
		return registry.Refused(refusal, consent.UnknownConsent)
	}
	return registry.Refused(refusal, refusedUnknownPerson) || registry.Refused(refusal, refusedOtherOperator)
}

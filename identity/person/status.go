package person

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/reason"
)

// Suspend stops a person's logins at once, revokes their credentials and withdraws the roles of their pseudonyms. With
// the error reason.WithdrawalPending, the suspension is in effect at this operator and reaches the ledger later.
func (s *Service) Suspend(ctx context.Context, did string) error {
	return s.withdrawals.withdraw(ctx, func(tx *store.Tx) ([]withdrawal, error) {
		return s.suspender.signOutAndSuspend(ctx, tx, did)
	})
}

// An Ending says which of a person's logins end. With only a DID, all of them do.
type Ending struct {
	DID       string
	KeyID     string   // those that this removed key has approved
	ConsentID string   // those under this withdrawn consent
	Groups    []string // those at the apps that require one of these groups, which the person has left
}

// A SignOut ends logins, in the transaction that stores the reason.
type SignOut func(*store.Tx, Ending)

// OnSignOut sets the function that ends logins.
func (s *Service) OnSignOut(f SignOut) { s.suspender.onSignOut.Store(&f) }

// A suspender ends a person's logins within another part's transaction.
type suspender struct {
	cfg *Config

	onSignOut atomic.Pointer[SignOut]
}

func (s *suspender) signOut(tx *store.Tx, e Ending) {
	if f := s.onSignOut.Load(); f != nil {
		(*f)(tx, e)
	}
}

func (s *suspender) signOutAndSuspend(ctx context.Context, tx *store.Tx, did string) ([]withdrawal, error) {
	s.signOut(tx, Ending{DID: did})
	return suspend(ctx, tx, did, false)
}

// suspend marks a person as suspended and returns the withdrawals for the ledger.
func suspend(ctx context.Context, tx *store.Tx, did string, final bool) ([]withdrawal, error) {
	if err := setSuspended(ctx, tx, did, 1); err != nil {
		return nil, err
	}
	// A credential whose row names no person counts as revoked. Package credential publishes the revocation.
	if _, err := tx.ExecContext(ctx, `UPDATE credentials SET did = NULL WHERE did = $1`, did); err != nil {
		return nil, err
	}
	tx.Change(`DELETE FROM credential_wallets WHERE did = $1`, did)
	// While login is switched off, no SignOut runs. A stolen token must still not work again after a resumption.
	if _, err := tx.ExecContext(ctx, `DELETE FROM oidc_sessions WHERE did = $1`, did); err != nil {
		return nil, err
	}
	list := []withdrawal{{kind: suspendPerson, subject: idOf(did)}}
	if final {
		list[0].kind = erasePerson
	}
	own, err := pseudonyms(ctx, tx, did)
	if err != nil {
		return nil, err
	}
	for _, p := range own {
		list = append(list, p.withdrawals(final)...)
	}
	return list, nil
}

func setSuspended(ctx context.Context, tx *store.Tx, did string, suspended int64) error {
	found, err := store.Changed(tx.ExecContext(ctx,
		`UPDATE persons SET suspended = $2 WHERE did = $1 AND (erase_at = 0 OR suspended <= $2)`,
		did, suspended))
	if err != nil {
		return err
	}
	if !found {
		return reason.New(reason.UnknownPerson, "")
	}
	return nil
}

// Resume ends a suspension and appoints the person's pseudonyms again. After a failure, repeat the call.
//
// If a service key that is now revoked has overwritten the person's commitment, Resume also publishes their record
// again, without its keys.
func (s *Service) Resume(ctx context.Context, did string) error {
	_, err := s.Get(ctx, did)
	mismatch := is(err, reason.RecordMismatch)
	if err != nil && !mismatch {
		return err
	}
	p, err := s.Summary(ctx, did)
	if err != nil {
		return err
	}
	if !p.EraseAt.IsZero() {
		return reason.New(reason.ErasurePending, "")
	}
	if mismatch {
		if err := s.keys.repair(ctx, did); err != nil {
			return err
		}
	}
	// A queued suspension must not reach the ledger after the resumption.
	if err := s.withdrawals.flush(ctx); err != nil {
		return err
	}
	if err := registry.One(s.cfg.Ledger.Call(ctx, personCall("resume", idOf(did)))); err != nil {
		return fmt.Errorf("publishing the status: %w", err)
	}
	if err := store.Transact(ctx, s.cfg.DB, func(tx *store.Tx) error {
		return setSuspended(ctx, tx, did, 0)
	}); err != nil {
		return fmt.Errorf("recording the resumption: %w", err)
	}
	own, err := s.Pseudonyms(ctx, did)
	if err != nil {
		return err
	}
	if len(own) == 0 {
		return nil
	}
	refusals, err := s.appoint(ctx, did, own...)
	if err != nil {
		return err
	}
	return errors.Join(refusals...)
}

// Erase deletes at once everything that the database holds about a person. On the ledger it deactivates their DID and
// withdraws their pseudonyms and consents. With the error reason.WithdrawalPending, the data is gone and the ledger
// follows later.
func (s *Service) Erase(ctx context.Context, did string) error {
	// Erasing a ported person would destroy their sub at this operator's apps.
	if err := s.departures.settle(ctx); err != nil {
		return err
	}
	err := s.withdrawals.withdraw(ctx, func(tx *store.Tx) ([]withdrawal, error) {
		s.suspender.signOut(tx, Ending{DID: did})
		return erase(ctx, tx, did)
	})
	// This also runs if the person is unknown, so that repeating an interrupted erasure completes it.
	if err := store.Scrub(context.WithoutCancel(ctx), s.cfg.DB); err != nil {
		return fmt.Errorf("removing deleted data from the database's files: %w", err)
	}
	return err
}

// erase is remove, and also deletes the statement about the person's number.
func erase(ctx context.Context, tx *store.Tx, did string) ([]withdrawal, error) {
	tx.Change(`DELETE FROM ported_numbers WHERE did = $1 AND phone = (SELECT phone FROM persons WHERE did = $1)`, did)
	return remove(ctx, tx, did)
}

// remove deletes a person's rows and returns the withdrawals for the ledger. The first one erases the DID.
func remove(ctx context.Context, tx *store.Tx, did string) ([]withdrawal, error) {
	list, err := suspend(ctx, tx, did, true)
	if err != nil {
		return nil, err
	}
	consents, err := store.Collect(ctx, tx, consentWithdrawal,
		`SELECT id FROM person_consents WHERE did = $1 AND withdrawn = 0`, did)
	if err != nil {
		return nil, err
	}
	_, err = tx.ExecContext(ctx, `DELETE FROM persons WHERE did = $1`, did)
	return append(list, consents...), err
}

// scheduleErasure returns the withdrawals for the ledger. It records the action in the audit trail, unless that is
// empty.
func (s *suspender) scheduleErasure(ctx context.Context, tx *store.Tx, did, action string) ([]withdrawal, error) {
	tx.Change(`UPDATE persons SET erase_at = $2, was_suspended = suspended WHERE did = $1 AND erase_at = 0`,
		did, s.cfg.now().Add(ErasureDelay).UnixMilli())
	if action != "" {
		s.cfg.Trail.Record(tx, audittrail.Event{Action: action, Target: "person:" + did, Result: audittrail.OK})
	}
	return s.signOutAndSuspend(ctx, tx, did)
}

package person

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/consent"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// MaxConsents is how many consents a person can have at one app. Every login reads them, so the number needs a bound.
const MaxConsents = 32

// GiveConsent keeps the receipt of a consent and records its commitment on the ledger. The login's approval must carry
// that commitment. It withdraws the oldest consents beyond MaxConsents. Repeating the call is safe.
func (s *Service) GiveConsent(ctx context.Context, a *Authentication, c login.Consent) error {
	receipt := login.Receipt{Consent: c, SignedApproval: a.Signed}
	if !login.ValidID(c.ID) || len(c.Salt) < 16 {
		return reason.New(reason.BadPersonData, "a consent needs an id from login.NewID and a salt from login.NewSalt")
	}
	if err := receipt.Verify(); err != nil {
		return err
	}
	encoded, err := json.Marshal(receipt)
	if err != nil {
		return err
	}
	if err := s.makeRoomFor(ctx, a.Person.DID, c); err != nil {
		return err
	}
	_, err = s.cfg.DB.ExecContext(ctx, `INSERT INTO person_consents (id, did, client_id, receipt, issued_at)
		VALUES ($1, $2, $3, $4, $5)
		ON CONFLICT DO NOTHING`, c.ID, a.Person.DID, c.ClientID, string(encoded), s.cfg.Now().UnixMilli())
	if err != nil {
		return fmt.Errorf("storing the receipt: %w", err)
	}
	if err := registry.One(s.cfg.Ledger.Call(ctx, consent.Give(&c))); err != nil &&
		!registry.Refused(err, consent.IDTaken) {
		return fmt.Errorf("publishing the consent: %w", err)
	}
	if _, err = s.Consent(ctx, a.Person.DID, c.ID); is(err, reason.ConsentNotCurrent) {
		// The consent may have been withdrawn, or the person erased, before the ledger had it.
		s.withdrawals.withdrawLater(ctx, withdrawal{kind: withdrawConsent, subject: c.ID})
	}
	return err
}

// makeRoomFor withdraws a person's oldest consents to an app, so that at most MaxConsents remain with the new one.
func (s *Service) makeRoomFor(ctx context.Context, did string, c login.Consent) error {
	ids, err := store.Collect(ctx, s.reads, store.Single[string], `SELECT id FROM person_consents
		WHERE did = $1 AND withdrawn = 0 AND client_id = $2 AND id <> $3 ORDER BY issued_at DESC`,
		did, c.ClientID, c.ID)
	if err != nil {
		return fmt.Errorf("listing the consents: %w", err)
	}
	for _, id := range ids[min(len(ids), MaxConsents-1):] {
		err := s.WithdrawConsent(ctx, did, id)
		if err != nil && !is(err, reason.WithdrawalPending) {
			return err
		}
	}
	return nil
}

// Consents returns the receipts of a person's current consents, newest first. An empty clientID selects all apps. It
// sends no request to the ledger.
func (s *Service) Consents(ctx context.Context, did, clientID string) ([]login.Receipt, error) {
	return s.currentConsents(ctx, `(client_id = $2 OR $2 = '')`, did, clientID)
}

// Consent returns the receipt of one of a person's consents, or reason.ConsentNotCurrent. It sends no request to the
// ledger, and it sees a withdrawal at once.
func (s *Service) Consent(ctx context.Context, did, id string) (*login.Receipt, error) {
	receipts, err := s.currentConsents(ctx, `id = $2`, did, id)
	if err != nil {
		return nil, err
	}
	if len(receipts) == 0 {
		return nil, reason.New(reason.ConsentNotCurrent, "")
	}
	return &receipts[0], nil
}

// EverConsented reports whether the operator holds a consent of a person to an app, even one that has ended.
func (s *Service) EverConsented(ctx context.Context, did, clientID string) (bool, error) {
	var n int64
	err := s.cfg.DB.QueryRowContext(ctx, `SELECT count(*) FROM person_consents WHERE did = $1 AND client_id = $2`,
		did, clientID).Scan(&n)
	return n > 0, store.Wrap("looking up the consents", err)
}

func (s *Service) currentConsents(ctx context.Context, condition, did, argument string) ([]login.Receipt, error) {
	rows, err := store.Collect(ctx, s.reads, store.Single[[]byte],
		`SELECT receipt FROM person_consents WHERE did = $1 AND withdrawn = 0 AND `+condition+
			` ORDER BY issued_at DESC`, did, argument)
	if err != nil {
		return nil, err
	}
	var receipts []login.Receipt
	for _, encoded := range rows {
		var r login.Receipt
		if err := json.Unmarshal(encoded, &r); err != nil {
			return nil, fmt.Errorf("decoding a receipt: %w", err)
		}
		err := consent.Check(s.cfg.Ledger, &r.Consent, s.cfg.now())
		if is(err, reason.ConsentNotCurrent) {
			continue
		}
		if err != nil {
			return nil, err
		}
		receipts = append(receipts, r)
	}
	return receipts, nil
}

// WithdrawConsent withdraws one of a person's consents. The receipt stays in the database until erasure. With the error
// reason.WithdrawalPending, the withdrawal is in effect at this operator and reaches the ledger later.
func (s *Service) WithdrawConsent(ctx context.Context, did, id string) error {
	return s.withdrawals.withdraw(ctx, func(tx *store.Tx) ([]withdrawal, error) {
		var app string
		found, err := tx.Row(`UPDATE person_consents SET withdrawn = 1 WHERE did = $1 AND id = $2 RETURNING client_id`,
			[]any{did, id}, &app)
		if err != nil {
			return nil, err
		}
		if !found {
			return nil, reason.New(reason.ConsentNotCurrent, "the person has no such consent")
		}
		s.cfg.Trail.Record(tx,
			audittrail.Event{Actor: "person:" + did, Action: "consent.withdraw", Target: "app:" + app})
		s.suspender.signOut(tx, Ending{DID: did, ConsentID: id})
		return []withdrawal{{kind: withdrawConsent, subject: id}}, nil
	})
}

// WithdrawFromRemovedApps withdraws all consents to apps that their operators have removed.
func (s *Service) WithdrawFromRemovedApps(ctx context.Context) error {
	ids, err := store.Collect(ctx, s.cfg.DB, store.Single[string],
		`SELECT DISTINCT client_id FROM person_consents WHERE withdrawn = 0`)
	if err != nil {
		return fmt.Errorf("listing the consents: %w", err)
	}
	for _, id := range ids {
		// If the ledger's copy is stale, the next call finds the app.
		for _, more, _ := apps.Find(s.cfg.Ledger, id); more; {
			err := s.withdrawals.queue(ctx, func(tx *store.Tx) ([]withdrawal, error) {
				list, err := store.Collect(ctx, tx, consentWithdrawal,
					`UPDATE person_consents SET withdrawn = 1
					WHERE id IN (SELECT id FROM person_consents WHERE client_id = $1 AND withdrawn = 0 LIMIT 500)
					RETURNING id`, id)
				more = len(list) > 0
				return list, err
			})
			if err != nil {
				return fmt.Errorf("withdrawing the consents to a removed app: %w", err)
			}
			// Sending each batch keeps the queue short for urgent withdrawals.
			if err := s.withdrawals.flush(ctx); err != nil {
				return fmt.Errorf("withdrawing the consents to a removed app: %w", err)
			}
		}
	}
	return nil
}

// consentWithdrawal makes w the withdrawal of a consent, and returns the destination for the column with its id.
func consentWithdrawal(w *withdrawal) []any {
	w.kind = withdrawConsent
	return []any{&w.subject}
}

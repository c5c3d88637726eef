package person

// This file copies an operator's subscribers to another ledger. A DID names its consortium, and a commitment covers its
// DID, so every record is sealed again. CopyTo publishes the new commitments, and prepares the new records in the table
// person_moves. Switch then puts them in place.

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// unitingPage is how many persons are copied at once. Two calls for each fit into one transaction, so a suspended
// person is not active on the new ledger for even one block.
const unitingPage = contract.MaxBlockWork / registry.DefaultWork / 2

// The slots from which uniting derives its secrets; see deriver.
const (
	slotUnitedID   = 253
	slotUnitedSalt = 254
)

// A personCopy is a row of person_moves.
type personCopy struct {
	did        string // on the old ledger
	nonce      string // empty if the person keeps their id
	commitment []byte
	body       []byte // nil if the person stays behind

	old *Person // only CopyTo sets it
}

// id returns the person's id on the new ledger. It always depends on the old DID. Somebody who can write to the
// database therefore cannot make Switch give one person's pairwise secret to another.
func (m *personCopy) id() string {
	if m.nonce == "" {
		return idOf(m.did)
	}
	sum := sha256.Sum256([]byte(m.did + " " + m.nonce))
	return hex.EncodeToString(sum[:16])
}

// newDID returns the person's DID in another consortium.
func (m *personCopy) newDID(consortium string) string {
	return (&Config{Consortium: consortium}).did(m.id())
}

// reseal computes the person's record on the new ledger. The result follows from the old record, so a repeated run
// recognises its own commitment, and need not trust the database for that.
func (m *personCopy) reseal(consortium string) (err error) {
	b := body{Salt: deriver(m.old.salt)(slotUnitedSalt, []byte(m.nonce)), Record: m.old.Record}
	b.Version = 1
	b.Porting = nil
	b.Keys = slices.Clone(b.Keys)
	for i := range b.Keys {
		b.Keys[i].Endorsements = nil // They name the old DID.
	}
	m.body, m.commitment, err = b.seal(m.newDID(consortium))
	return err
}

// CopyTo enrols the subscribers on another ledger, with their status. Nothing may change on the service's own ledger
// any more. CopyTo calls left for whatever does not arrive as it is. It can be repeated, and it leaves the service as
// it was until [Switch] runs.
func (s *Service) CopyTo(ctx context.Context, l registry.Ledger, consortium string, left func(what, why string)) error {
	to := &recordReader{cfg: &Config{Ledger: l, Consortium: consortium}}
	for after := ""; ; {
		// A repeated call skips those who have arrived unchanged, and reports the others again.
		page, err := store.Collect(ctx, s.cfg.DB, func(m *personCopy) []any { return []any{&m.did} },
			`SELECT did FROM persons p WHERE did > $1 AND NOT EXISTS
			(SELECT 1 FROM person_moves m WHERE m.did = p.did AND nonce = '' AND body IS NOT NULL)
			ORDER BY did LIMIT $2`, after, unitingPage)
		if err != nil {
			return err
		}
		if len(page) == 0 {
			return s.reportPseudonyms(ctx, left)
		}
		if err := s.copyPage(ctx, to, page, left); err != nil {
			return err
		}
		after = page[len(page)-1].did
	}
}

func (s *Service) reportPseudonyms(ctx context.Context, left func(what, why string)) error {
	var n int64
	err := s.cfg.DB.QueryRowContext(ctx, `SELECT count(*) FROM person_keys WHERE contract IS NOT NULL`).Scan(&n)
	if err != nil {
		return err
	}
	if n > 0 {
		left(fmt.Sprintf("the pseudonyms of people (%d)", n),
			"their roles and grants belong to the old ledger's contracts; add them again")
	}
	return nil
}

// copyPage publishes and stores at most unitingPage persons.
func (s *Service) copyPage(
	ctx context.Context, to *recordReader, page []personCopy, left func(what, why string),
) (err error) {
	var waiting []*personCopy
	for i := range page {
		m := &page[i]
		m.old, err = s.records.read(ctx, m.did)
		switch {
		case err == nil:
			waiting = append(waiting, m)
		case is(err, reason.UnknownPerson), is(err, reason.RecordMismatch):
			left("the person "+m.did, "the old ledger does not confirm their record, so they cannot sign in; uniting deletes their data, and you can enrol them again")
		default:
			return fmt.Errorf("reading %s: %w", m.did, err)
		}
	}
	for len(waiting) > 0 {
		if waiting, err = publishCopies(ctx, to, waiting); err != nil {
			return err
		}
	}
	for _, m := range page {
		if m.nonce != "" {
			left("the id of the person "+m.did, "it is in use on the new ledger, so the person becomes "+
				m.newDID(to.cfg.Consortium)+"; they keep their keys and every sub, but a waiting link stops working")
		}
	}
	_, err = store.ExecEach(ctx, s.cfg.DB, `INSERT INTO person_moves (did, nonce, commitment, body)
		VALUES ($1, $2, $3, $4) ON CONFLICT (did) DO UPDATE SET nonce = $2, commitment = $3, body = $4`,
		page, func(m personCopy) []any { return []any{m.did, m.nonce, m.commitment, store.Nullable(string(m.body))} })
	return store.Wrap("storing the new records", err)
}

// publishCopies enrols persons in one transaction. The old ledger shows their ids, so another operator may have taken
// some. publishCopies gives those persons ids that nobody could foresee, and returns them for another attempt.
func publishCopies(ctx context.Context, to *recordReader, list []*personCopy) (again []*personCopy, _ error) {
	var calls []registry.Call
	for _, m := range list {
		if err := m.reseal(to.cfg.Consortium); err != nil {
			return nil, err
		}
		enrol := personCall("enrol", m.id())
		enrol.Arguments["commitment"] = m.commitment
		calls = append(calls, enrol)
		if m.old.Status != login.Active {
			calls = append(calls, personCall("suspend", m.id()))
		}
	}
	refusals, err := to.cfg.Ledger.Call(ctx, calls...)
	if err != nil {
		return nil, fmt.Errorf("publishing the commitments: %w", err)
	}
	for _, m := range list {
		enrolled := refusals[0]
		var suspended error
		refusals = refusals[1:]
		if m.old.Status != login.Active {
			suspended = refusals[0]
			refusals = refusals[1:]
		}
		if registry.Refused(enrolled, refusedIDTaken) {
			var entry *login.PersonEntry
			entry, enrolled = to.entry(m.newDID(to.cfg.Consortium))
			if enrolled == nil &&
				(entry.Operator != to.cfg.Ledger.Operator() || !bytes.Equal(entry.Commitment, m.commitment)) {
				m.nonce = hex.EncodeToString(deriver(m.old.salt)(slotUnitedID, []byte(m.nonce)))
				again = append(again, m)
				continue
			}
		}
		if enrolled != nil {
			return nil, fmt.Errorf("enrolling %s: %w", m.did, enrolled)
		}
		if suspended != nil {
			return nil, fmt.Errorf("enrolling %s: %w", m.did, suspended)
		}
	}
	return again, nil
}

// Switch gives the subscribers in the database of a stopped service the DIDs and records that [Service.CopyTo] has
// published. It ends their consents and pseudonyms. It calls rename in the transaction that changes a DID, for the
// tables that need more than their foreign key. It can be repeated.
func Switch(ctx context.Context, db *store.DB, consortium string, rename func(tx *store.Tx, old, did string)) error {
	for more := true; more; {
		err := store.Transact(ctx, db, func(tx *store.Tx) error {
			page, err := store.Collect(ctx, tx,
				func(m *personCopy) []any { return []any{&m.did, &m.nonce, &m.commitment, &m.body} },
				`DELETE FROM person_moves WHERE did IN (SELECT did FROM person_moves ORDER BY did LIMIT $1)
				RETURNING did, nonce, commitment, body`, MaxEnrolments)
			if err != nil {
				return err
			}
			for _, m := range page {
				if m.body == nil {
					tx.Change(`DELETE FROM persons WHERE did = $1`, m.did)
					continue
				}
				m.apply(tx, m.newDID(consortium))
				rename(tx, m.did, m.newDID(consortium))
			}
			more = len(page) > 0
			return nil
		})
		if err != nil {
			return fmt.Errorf("giving the subscribers their new DIDs: %w", err)
		}
	}
	// Another operator could have taken a consent's id on the new ledger, which would refuse its withdrawal for ever.
	_, err := db.ExecContext(ctx, `DELETE FROM person_withdrawals WHERE kind = $1`, withdrawConsent)
	if err != nil {
		return err
	}
	return store.Scrub(ctx, db)
}

// apply changes a person's rows. The receipts of consents stay until erasure, as after any withdrawal.
func (m *personCopy) apply(tx *store.Tx, did string) {
	tx.Change(`DELETE FROM person_records WHERE did = $1`, m.did)
	tx.Change(`DELETE FROM person_keys WHERE did = $1 AND contract IS NOT NULL`, m.did)
	tx.Change(`UPDATE person_consents SET withdrawn = 1 WHERE did = $1`, m.did)
	tx.Change(`UPDATE persons SET did = $2 WHERE did = $1`, m.did, did)
	tx.Change(`INSERT INTO person_records (did, commitment, version, body) VALUES ($1, $2, 1, $3)`,
		did, m.commitment, string(m.body))
	if m.nonce != "" { // A suspension may be waiting for the ledger.
		tx.Change(`UPDATE person_withdrawals SET subject = $2 WHERE subject = $1`, idOf(m.did), idOf(did))
	}
}

package person

import (
	"context"
	"database/sql"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/consent"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// Role is the role that a pseudonym has in its contract.
const Role = "person"

// A Pseudonym is the key under which a person acts in one contract, or towards one provider in that contract.
type Pseudonym struct {
	Contract string `json:"contract"`
	Provider string `json:"provider,omitempty"` // an organisation; the appointment on the ledger does not name it
	Key      string `json:"key"`                // hexadecimal SHA-256 of the SubjectPublicKeyInfo
}

func (p Pseudonym) appointment(withdraw bool) registry.Appointment {
	a := registry.Appointment{Contract: p.Contract, Role: Role, Withdraw: withdraw}
	id, _ := hex.DecodeString(p.Key)
	copy(a.Key[:], id)
	return a
}

// withdrawals returns the withdrawal of the pseudonym's role. If final is set, it also returns that of its grants.
func (p Pseudonym) withdrawals(final bool) []withdrawal {
	list := []withdrawal{{kind: withdrawRole, subject: p.Key, contract: p.Contract}}
	if final && p.Contract == consent.Contract {
		list = append(list, withdrawal{kind: withdrawGrants, subject: p.Key})
	}
	return list
}

// Pseudonyms returns a person's pseudonyms, ordered by contract and provider.
func (s *Service) Pseudonyms(ctx context.Context, did string) ([]Pseudonym, error) {
	return pseudonyms(ctx, s.cfg.DB, did)
}

func pseudonyms(ctx context.Context, q store.Querier, did string) ([]Pseudonym, error) {
	return store.Collect(ctx, q, func(p *Pseudonym) []any { return []any{&p.Contract, &p.Provider, &p.Key} },
		`SELECT contract, provider, id FROM person_keys WHERE did = $1 AND contract IS NOT NULL
		ORDER BY contract, provider`, did)
}

// AddPseudonym appoints a key to the role "person" in a contract. A person has one pseudonym for each contract and
// provider, which may be empty. The key must have no other use. Repeating the call is safe.
func (s *Service) AddPseudonym(ctx context.Context, did, contract, provider string, key Possession) (Pseudonym, error) {
	p, err := s.records.active(ctx, did)
	if err != nil {
		return Pseudonym{}, err
	}
	if !ledger.ValidName(contract) {
		return Pseudonym{}, reason.New(reason.BadPersonData, "%.40q is not the name of a contract", contract)
	}
	if provider != "" && !ledger.ValidName(provider) {
		return Pseudonym{}, reason.New(reason.BadPersonData, "%.40q is not the name of an organisation", provider)
	}
	if err := key.verify(p.Phone); err != nil {
		return Pseudonym{}, err
	}
	pseudonym := Pseudonym{Contract: contract, Provider: provider, Key: key.Key().ID()}
	if err := s.withdrawals.flush(ctx); err != nil { // An older withdrawal must not undo the appointment.
		return Pseudonym{}, err
	}
	inserted, err := s.reservePseudonym(ctx, did, pseudonym)
	if err != nil {
		return Pseudonym{}, err
	}
	refusals, err := s.appoint(ctx, did, pseudonym)
	if err != nil {
		return Pseudonym{}, err
	}
	if refusals[0] != nil && inserted {
		_, err = s.cfg.DB.ExecContext(ctx, `DELETE FROM person_keys WHERE id = $1`, pseudonym.Key)
	}
	return pseudonym, errors.Join(refusals[0], err)
}

// reservePseudonym stores a pseudonym and reports whether it is new.
func (s *Service) reservePseudonym(ctx context.Context, did string, p Pseudonym) (bool, error) {
	inserted, err := store.Changed(s.cfg.DB.ExecContext(ctx, `INSERT INTO person_keys (id, did, contract, provider)
		VALUES ($1, $2, $3, $4)
		ON CONFLICT DO NOTHING`, p.Key, did, p.Contract, p.Provider))
	if err != nil {
		return false, err
	}
	if inserted {
		return true, nil
	}
	own, err := s.Pseudonyms(ctx, did)
	if err != nil {
		return false, err
	}
	samePlace := func(other Pseudonym) bool { return other.Contract == p.Contract && other.Provider == p.Provider }
	switch {
	case slices.Contains(own, p):
		return false, nil
	case slices.ContainsFunc(own, samePlace):
		return false, reason.New(reason.PseudonymExists, "to keep both, name another provider for the new one")
	}
	return false, reason.New(reason.PersonKeyTaken, "")
}

// appoint gives stored pseudonyms their roles. It takes a role away again if a concurrent request has suspended or
// erased the person or withdrawn the pseudonym, because that request may have reached the ledger first.
func (s *Service) appoint(ctx context.Context, did string, list ...Pseudonym) ([]error, error) {
	var appointments []registry.Appointment
	for _, p := range list {
		appointments = append(appointments, p.appointment(false))
	}
	refusals, err := s.cfg.Ledger.Appoint(ctx, appointments...)
	// The check runs after a failure too, because the ledger may have taken the appointments anyway.
	ctx = context.WithoutCancel(ctx)
	for _, p := range list {
		var suspended int64
		lookup := s.cfg.DB.QueryRowContext(ctx, `SELECT p.suspended FROM persons p JOIN person_keys k ON k.did = p.did
			WHERE p.did = $1 AND k.id = $2`, did, p.Key).Scan(&suspended)
		if lookup != nil || suspended != 0 {
			s.withdrawals.withdrawLater(ctx, p.withdrawals(false)...)
			err = reason.New(reason.PersonChanged, "")
		}
	}
	if err != nil {
		return nil, fmt.Errorf("appointing a pseudonym: %w", err)
	}
	return refusals, nil
}

// RemovePseudonym permanently withdraws one of a person's pseudonyms. It may return reason.WithdrawalPending.
func (s *Service) RemovePseudonym(ctx context.Context, did, contract, provider string) error {
	return s.withdrawals.withdraw(ctx, func(tx *store.Tx) ([]withdrawal, error) {
		p := Pseudonym{Contract: contract}
		err := tx.QueryRowContext(ctx, `DELETE FROM person_keys WHERE did = $1 AND contract = $2 AND provider = $3
			RETURNING id`, did, contract, provider).Scan(&p.Key)
		if errors.Is(err, sql.ErrNoRows) {
			err = reason.New(reason.UnknownPersonKey, "the person has no pseudonym for this contract and provider")
		}
		return p.withdrawals(true), err
	})
}

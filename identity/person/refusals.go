package person

import (
	"context"
	"slices"

	"github.com/quorate-pki/quorate/daemon/store"
)

// A Refusal is a claim that a person has declined. It applies to all apps of a sector, because those know the person by
// one identifier. It does not end with a consent.
type Refusal struct{ Sector, Claim string }

// Refusals returns all refusals of a person, ordered by sector and claim.
func (s *Service) Refusals(ctx context.Context, did string) ([]Refusal, error) {
	columns := func(r *Refusal) []any { return []any{&r.Sector, &r.Claim} }
	list, err := store.Collect(ctx, s.reads, columns,
		`SELECT sector, claim FROM person_refusals WHERE did = $1 ORDER BY sector, claim`, did)
	return list, store.Wrap("reading the declined claims", err)
}

// Declined returns the claims that a person has declined in a sector.
func (s *Service) Declined(ctx context.Context, did, sector string) ([]string, error) {
	claims, err := store.Collect(ctx, s.reads, store.Single[string],
		`SELECT claim FROM person_refusals WHERE did = $1 AND sector = $2`, did, sector)
	return claims, store.Wrap("reading the declined claims", err)
}

// Decline records that a person has declined claims in a sector.
func (s *Service) Decline(ctx context.Context, did, sector string, claims ...string) error {
	const statement = `INSERT INTO person_refusals (did, sector, claim) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING`
	return s.changeRefusals(ctx, statement, did, sector, claims)
}

// ForgetRefusals lets the apps of a sector ask a person for claims again. Only the person may decide that.
func (s *Service) ForgetRefusals(ctx context.Context, did, sector string, claims ...string) error {
	const statement = `DELETE FROM person_refusals WHERE did = $1 AND sector = $2 AND claim = $3`
	return s.changeRefusals(ctx, statement, did, sector, claims)
}

func (s *Service) changeRefusals(ctx context.Context, statement, did, sector string, claims []string) error {
	if len(claims) == 0 {
		return nil
	}
	err := store.Transact(ctx, s.cfg.DB, func(tx *store.Tx) error {
		// With one order, two instances cannot wait for each other's rows.
		for _, claim := range slices.Sorted(slices.Values(claims)) {
			tx.Change(statement, did, sector, claim)
		}
		return tx.Err()
	})
	return store.Wrap("storing the declined claims", err)
}

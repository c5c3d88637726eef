package audittrail

import (
	"context"
	"database/sql"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/daemon/store"
)

// An Extent says which records a database has, so that a restore can compare it with a backup.
type Extent struct {
	Trail string           // the trail's name; empty before the service's first start
	Sizes map[string]int64 // the number of records, by chain
}

// ExtentOf reads the extent of a database.
func ExtentOf(ctx context.Context, db *sql.DB) (Extent, error) {
	e := Extent{Sizes: map[string]int64{}}
	if err := db.QueryRowContext(ctx, `SELECT trail FROM audit_state`).Scan(&e.Trail); err != nil {
		return e, fmt.Errorf("reading the audit trail: %w", err)
	}
	heads, err := store.Collect(ctx, db, func(h *Head) []any { return []any{&h.Chain, &h.Size} },
		`SELECT id, size FROM audit_chains`)
	if err != nil {
		return e, store.Wrap("reading the audit trail", err)
	}
	for _, h := range heads {
		e.Sizes[h.Chain] = h.Size
	}
	return e, nil
}

// Contains reports whether e has every record of other.
func (e Extent) Contains(other Extent) bool {
	for chain, size := range other.Sizes {
		if e.Sizes[chain] < size {
			return false
		}
	}
	return true
}

// RevocationsBeyond returns the successful actions in a database that took a right away and are not in e, oldest first.
// It recognises them by their verb. Each has only its time, action, target and position.
func (e Extent) RevocationsBeyond(ctx context.Context, db *sql.DB) ([]Record, error) {
	verbs := "FALSE"
	for _, verb := range []string{"revoke", "remove", "suspend", "erase", "deactivate", "retire", "rotate"} {
		verbs += " OR action LIKE '%" + verb + "%'"
	}
	records, err := store.Collect(ctx, db,
		func(r *Record) []any {
			return []any{&r.Chain, &r.Sequence, store.Millis(&r.Time), &r.Action, &r.Target}
		},
		`SELECT chain, sequence, time, action, target FROM audit_records WHERE result = $1 AND (`+verbs+`)
		ORDER BY time, chain, sequence`, OK)
	if err != nil {
		return nil, store.Wrap("reading the audit trail", err)
	}
	return slices.DeleteFunc(records, func(r Record) bool { return r.Sequence <= e.Sizes[r.Chain] }), nil
}

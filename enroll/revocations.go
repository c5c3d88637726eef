package enroll

import (
	"context"
	"database/sql"
	"fmt"
	"math/big"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
)

// A Revocation is what another CA with the same key must know in order to refuse a certificate.
type Revocation struct {
	Serial   *big.Int
	Time     time.Time
	Reason   int       // a CRLReason of RFC 5280 section 5.3.1
	NotAfter time.Time // zero if it is unknown
}

// Revocations returns the revocations of unexpired certificates in a database from servicedb.Open. It needs no running
// service, and includes those that still wait for the ledger. Of imported certificates, it returns those of the issuer
// with an imported.IssuerKey.
//
// Only the ledger has the date and the reason for a certificate that the service has issued. Such a revocation gets the
// time now, and the reason keyCompromise or unspecified.
func Revocations(ctx context.Context, db *sql.DB, issuer string, now time.Time) ([]Revocation, error) {
	type row struct {
		Revocation
		serial   string
		notAfter int64
	}
	const compromised = `key_id IN (SELECT key_id FROM enroll_compromised_keys WHERE device IN ('', r.device))`
	rows, err := store.Collect(ctx, db,
		func(r *row) []any { return []any{&r.serial, store.Millis(&r.Time), &r.Reason, &r.notAfter} },
		`SELECT serial, since, reason, not_after FROM imported_revocations
			WHERE issuer = $1 AND (not_after = 0 OR not_after > $2)
		UNION ALL SELECT serial, CAST($2 AS BIGINT), CASE WHEN `+compromised+` THEN 1 ELSE 0 END, not_after
			FROM enroll_requests r
			WHERE state = 'published' AND not_after > $2 AND (revoked + revoke_for > 0 OR `+compromised+`)`,
		issuer, now.UnixMilli())
	if err != nil {
		return nil, fmt.Errorf("reading the revocations: %w", err)
	}
	all := make([]Revocation, len(rows))
	for i, r := range rows {
		if r.Serial, err = ParseSerial(r.serial); err != nil {
			return nil, err
		}
		if r.notAfter != 0 {
			r.NotAfter = time.UnixMilli(r.notAfter).UTC()
		}
		all[i] = r.Revocation
	}
	return all, nil
}

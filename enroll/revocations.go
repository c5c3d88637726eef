package enroll

import (
	"context"
	"crypto/x509"
	"fmt"
	"math/big"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
)

// This file reads what another CA with the same key must learn before it takes the place of the service.

// A Revocation is what another CA with the same key must know in order to refuse a certificate.
type Revocation struct {
	Serial   *big.Int
	Time     time.Time
	Reason   int       // a CRLReason of RFC 5280 section 5.3.1
	NotAfter time.Time // zero if it is unknown
}

// Revocations returns the revocations in a database from servicedb.Open. It needs no running service, and includes
// those that still wait for the ledger. It includes expired certificates, because another CA may renew those, and every
// certificate of a compromised key. Of imported certificates, it returns those of the issuer with an
// imported.IssuerKey.
//
// Only the ledger has the date and the reason for a certificate that the service has issued. A revocation whose date
// the database lacks gets the time now, and the reason keyCompromise or unspecified.
func Revocations(ctx context.Context, db *store.DB, issuer string, now time.Time) ([]Revocation, error) {
	type row struct {
		Revocation
		serial   string
		notAfter int64
	}
	const compromised = `key_id IN (SELECT key_id FROM enroll_compromised_keys WHERE device IN ('', r.device))`
	rows, err := store.Collect(ctx, db,
		func(r *row) []any { return []any{&r.serial, store.Millis(&r.Time), &r.Reason, &r.notAfter} },
		`SELECT serial, since, reason, not_after FROM imported_revocations WHERE issuer = $1
		UNION ALL SELECT serial, CAST($2 AS BIGINT), 1, not_after FROM imported_certificates
			WHERE issuer = $1 AND revoked = 0 AND key_id IN (SELECT key_id FROM enroll_compromised_keys)
		UNION ALL SELECT serial, CAST($2 AS BIGINT), CASE WHEN `+compromised+` THEN 1 ELSE 0 END, not_after
			FROM enroll_requests r
			WHERE state = 'published' AND (revoked + revoke_for > 0 OR `+compromised+`)
			AND NOT EXISTS (SELECT 1 FROM imported_revocations i WHERE i.issuer = $1 AND i.serial = r.serial)`,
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

// An Outstanding certificate is one that the service has issued, and that has not expired. It may be revoked.
type Outstanding struct {
	*x509.Certificate
	Credential string // the id of the credential that it goes back to, or empty
	Account    string // the id of the ACME account that ordered it, or empty
	Family     string // the imported.Record.ID of the certificate that it goes back to, if that is an imported one
}

// OutstandingCertificates reads a database from servicedb.Open. It needs no running service.
func OutstandingCertificates(ctx context.Context, db *store.DB, now time.Time) ([]Outstanding, error) {
	type row struct {
		Outstanding
		der []byte
	}
	rows, err := store.Collect(ctx, db,
		func(r *row) []any { return []any{&r.der, &r.Credential, &r.Account, &r.Family} },
		`SELECT certificate, credential, account, family FROM enroll_requests
		WHERE state = 'published' AND not_after > $1`, now.UnixMilli())
	if err != nil {
		return nil, store.Wrap("reading the issued certificates", err)
	}
	all := make([]Outstanding, len(rows))
	for i, r := range rows {
		all[i] = r.Outstanding
		if all[i].Certificate, err = x509.ParseCertificate(r.der); err != nil {
			return nil, store.Wrap("reading the issued certificates", err)
		}
	}
	return all, nil
}

// Package imported stores the certificates that the service's issuing CAs signed before they moved to Quorate, and
// their revocations. Nobody has validated these certificates, so they are in the service's database and not on the
// ledger. docs/guides/operator/moving.md describes the move.
//
// [Import] takes a stream of items, such as those of [ReadFiles]. It needs only the database, and no running service.
// A [Tracker] adds the revocations to an issuer's CRLs, and a [Responder] answers OCSP for them.
//
// An import is checked and staged in short transactions. Once it is committed, any instance can finish storing it.
package imported

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"math/big"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/ledger"
)

// IssuerKey identifies an issuing CA by its key, so that its imports stay with it when its certificate is renewed.
func IssuerKey(issuer *x509.Certificate) string {
	sum := sha256.Sum256(issuer.RawSubjectPublicKeyInfo)
	return hex.EncodeToString(sum[:16])
}

// Config configures a Store.
type Config struct {
	DB *store.DB // from servicedb.Open
	// Chains returns the chains of the CAs whose certificates may be imported, each with the issuing CA first. Only an
	// import calls it.
	Chains func() [][]*x509.Certificate
	// CheckRenewal returns a refusal with a reason code if a certificate cannot renew under its credential. An import
	// then does not attach that credential. If it is nil, an import attaches any credential, but replaces none.
	CheckRenewal func(context.Context, *Record) error
	// Hosts returns the service's own host names and addresses, for [Warning]. It may be nil.
	Hosts func() []string
	// Now is the clock. Nil means time.Now.
	Now func() time.Time
}

// A Store is the imported certificates in a service's database. It is safe for concurrent use, also by several
// processes.
type Store struct {
	cfg   Config
	reads *store.Statements
}

// New returns a Store. It does not contact the database.
func New(cfg Config) *Store {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Hosts == nil {
		cfg.Hosts = func() []string { return nil }
	}
	return &Store{cfg, store.NewStatements(cfg.DB)}
}

// A Record is an imported certificate with its status.
type Record struct {
	Certificate *x509.Certificate
	Issuer      string      // IssuerKey of the CA that signed it
	Credential  string      // the id of the credential that it is attached to, or empty
	Account     string      // the id of the ACME account that ordered it, or empty
	Revocation  *Revocation // nil unless it is revoked or suspended
}

// renewalPrefix starts the result of [Record.ID].
const renewalPrefix = "imported/"

// ID returns what the journal has as the parent and the family of the certificate's renewals.
func (r *Record) ID() string { return familyOf(r.Issuer, r.Certificate.SerialNumber.Text(16)) }

func familyOf(issuer, serial string) string { return renewalPrefix + issuer + "/" + serial }

// IsID reports whether a family in the journal goes back to an imported certificate.
func IsID(family string) bool { return strings.HasPrefix(family, renewalPrefix) }

// Find returns the certificates that have a serial number. There are several only if several issuers have used it.
func (s *Store) Find(ctx context.Context, serial *big.Int) ([]*Record, error) {
	return records(ctx, s.reads, `imported_certificates c`, `c.serial = $1`, serial.Text(16))
}

// records returns the certificates c that meet a condition, which may end in an order and a limit.
func records(ctx context.Context, q store.Querier, from, where string, args ...any) ([]*Record, error) {
	type row struct {
		Record
		der        []byte
		revocation revocationRow
	}
	rows, err := store.Collect(ctx, q, func(r *row) []any {
		return []any{
			&r.der, &r.Issuer, &r.Credential, &r.Account, &r.revocation.since, &r.revocation.reason,
			&r.revocation.invalidSince,
		}
	}, `SELECT c.certificate, c.issuer, c.credential, c.account,
		COALESCE(r.since, 0), COALESCE(r.reason, -1), COALESCE(r.invalid_since, 0) FROM `+from+`
		LEFT JOIN imported_revocations r ON r.issuer = c.issuer AND r.serial = c.serial WHERE `+where, args...)
	if err != nil {
		return nil, fmt.Errorf("reading imported certificates: %w", err)
	}
	found := make([]*Record, len(rows))
	for i, r := range rows {
		if r.Certificate, err = ca.ParseCertificate(r.der); err != nil {
			return nil, fmt.Errorf("reading an imported certificate: %w", err)
		}
		if r.revocation.reason >= 0 {
			r.revocation.issuer = r.Issuer
			r.revocation.serial = r.Certificate.SerialNumber.Text(16)
			r.Revocation = new(r.revocation.export())
		}
		found[i] = &r.Record
	}
	return found, nil
}

// Status reports whether an import has an issuer's serial number, as a certificate or as a revocation. It returns the
// revocation if there is one. A valid certificate that the service has left behind on another ledger counts too.
func (s *Store) Status(ctx context.Context, issuer string, serial *big.Int) (known bool, _ *Revocation, _ error) {
	r := revocationRow{issuer: issuer, serial: serial.Text(16)}
	known, err := store.Found(s.reads.QueryRowContext(ctx, `
		SELECT since, reason, invalid_since FROM imported_revocations WHERE issuer = $1 AND serial = $2
		UNION ALL SELECT 0, -1, 0 FROM imported_certificates WHERE issuer = $1 AND serial = $2 AND revoked = 0
		UNION ALL SELECT 0, -1, 0 FROM enroll_requests WHERE serial = $2 AND log_index + 0 = 0 AND revoked = 0
			AND not_after > $3
		ORDER BY 2 DESC`,
		r.issuer, r.serial, s.cfg.Now().UnixMilli()), &r.since, &r.reason, &r.invalidSince)
	if err != nil {
		return false, nil, store.Wrap("reading an imported status", err)
	}
	if !known || r.reason < 0 {
		return known, nil, nil
	}
	return true, new(r.export()), nil
}

// keyID returns the id of a certificate's key as the journal has it.
func keyID(cert *x509.Certificate) string {
	id := ledger.Sum(cert.RawSubjectPublicKeyInfo)
	return hex.EncodeToString(id[:])
}

// lock makes t wait for all other transactions that write imported certificates or revocations.
func lock(t *store.Tx) { t.Change(`UPDATE imported_revision SET revision = revision`) }

// changed records that t changes a CRL.
func changed(t *store.Tx) { t.Change(`UPDATE imported_revision SET revision = revision + 1`) }

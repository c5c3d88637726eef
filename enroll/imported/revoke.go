package imported

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/ledger"
)

// privilegeWithdrawn is the CRLReason of a certificate that is revoked because of another one.
const privilegeWithdrawn = 9

// A Revocation is the revocation or the suspension of a certificate.
type Revocation struct {
	Issuer string    `json:"issuer"` // see IssuerKey
	Serial string    `json:"serial"` // in hex
	Time   time.Time `json:"time"`
	Reason int       `json:"reason,omitempty"` // a CRLReason of RFC 5280 section 5.3.1
	// InvalidSince is the invalidity date of RFC 5280 section 5.3.2, if there is one.
	InvalidSince time.Time `json:"invalid_since,omitzero"`
}

// A revocationRow is a row of imported_revocations.
type revocationRow struct {
	issuer, serial                string
	since, invalidSince, notAfter int64
	reason                        int
}

func (r revocationRow) export() Revocation {
	out := Revocation{Issuer: r.issuer, Serial: r.serial, Time: time.UnixMilli(r.since).UTC(), Reason: r.reason}
	if r.invalidSince != 0 {
		out.InvalidSince = time.UnixMilli(r.invalidSince).UTC()
	}
	return out
}

// severity orders the reasons. A revocation keeps its reason until a more severe one arrives.
func severity(crlReason int) int {
	switch crlReason {
	case ledger.CertificateHold:
		return 0
	case ledger.KeyCompromise:
		return 2
	}
	return 1
}

// merge returns the revocation that results when r meets a later report about the same certificate.
func (r revocationRow) merge(later revocationRow) revocationRow {
	if later.since/1000 == r.since/1000 && later.reason == r.reason && later.invalidSince == 0 {
		return r // It is a copy, for example from the service's own CRL.
	}
	if severity(later.reason) > severity(r.reason) {
		r.reason = later.reason
	}
	r.since = min(r.since, later.since)
	r.notAfter = min(r.notAfter, later.notAfter)
	r.invalidSince = cmp.Or(r.invalidSince, later.invalidSince)
	return r
}

// add stores a revocation, and reports whether that has changed anything. t must have the lock.
func (r revocationRow) add(t *store.Tx, now time.Time) bool {
	old := r
	key := []any{r.issuer, r.serial}
	// t keeps the errors.
	if found, _ := t.Row(`SELECT since, reason, invalid_since, not_after FROM imported_revocations
		WHERE issuer = $1 AND serial = $2`, key, &old.since, &old.reason, &old.invalidSince, &old.notAfter); found {
		r = old.merge(r)
		if r == old {
			return false
		}
	}
	t.Change(`INSERT INTO imported_revocations (issuer, serial, since, reason, invalid_since, not_after)
		VALUES ($1, $2, $3, $4, $5, $6)
		ON CONFLICT (issuer, serial) DO UPDATE SET since = $3, reason = $4, invalid_since = $5, not_after = $6`,
		r.issuer, r.serial, r.since, r.reason, r.invalidSince, r.notAfter)
	var keyID, holder string
	if found, _ := t.Row(`UPDATE imported_certificates SET revoked = 1 WHERE issuer = $1 AND serial = $2
		RETURNING key_id, holder`, key, &keyID, &holder); found {
		UnmarkRenewed(t, holder)
		if r.reason == ledger.KeyCompromise {
			reportKey(t, keyID, now)
		}
	}
	changed(t)
	return true
}

// store stores an imported revocation, and reports whether that has changed anything. If the service has issued the
// certificate, store leaves the revocation to the journal, which sends it to the ledger.
func (r *Revocation) store(t *store.Tx, now time.Time) bool {
	var request string
	// The issuers' keys in the journal need no check, because the service's serial numbers are random.
	if issued, _ := t.Row(`SELECT id FROM enroll_requests WHERE serial = $1`, []any{r.Serial}, &request); issued {
		why := r.Reason
		if !slices.Contains([]int{1, 3, 4, 5}, why) { // The journal can schedule only these and the next one.
			why = privilegeWithdrawn
		}
		// A hold comes from a suspension on the ledger, which the service's own CRL has listed.
		return r.Reason != ledger.CertificateHold && t.Change(`UPDATE enroll_requests SET revoke_for = $2
			WHERE id = $1 AND revoked = 0 AND revoke_for = 0 AND refusal = 0`, request, why)
	}
	row := revocationRow{issuer: r.Issuer, serial: r.Serial, since: r.Time.UnixMilli(), reason: r.Reason}
	if !r.InvalidSince.IsZero() {
		row.invalidSince = r.InvalidSince.UnixMilli()
	}
	return row.add(t, now)
}

// reportKey lists a key as compromised. The service then refuses it, and revokes its certificates.
func reportKey(t *store.Tx, keyID string, now time.Time) {
	t.Change(`INSERT INTO enroll_compromised_keys (key_id, device, created, sweep_at) VALUES ($1, '', $2, 1)
		ON CONFLICT (key_id, device) DO UPDATE SET sweep_at = 1`, keyID, now.UnixMilli())
}

// A family is the renewals that go back to one imported certificate, which is revoked for a reason.
type family struct {
	issuer, serial string
	reason         int
}

// revokeRenewals schedules the revocation of all certificates in some families, and reports whether it found any.
func revokeRenewals(t *store.Tx, families []family) (found bool) {
	keys := make([]string, len(families))
	credentials := map[string]bool{}
	for i, f := range families {
		var credential string
		// t keeps the error.
		_, _ = t.Row(`SELECT key_id, credential FROM imported_certificates WHERE issuer = $1 AND serial = $2`,
			[]any{f.issuer, f.serial}, &keys[i], &credential)
		credentials[credential] = true
	}
	// The journal locks a renewal's credential, in the same order. The statements below therefore miss no renewal.
	for _, id := range slices.Sorted(maps.Keys(credentials)) {
		t.Change(`UPDATE enroll_credentials SET used = used WHERE id = $1`, id)
	}
	for i, f := range families {
		if f.reason != ledger.KeyCompromise {
			keys[i] = ""
		}
		found = t.Change(`UPDATE enroll_requests
			SET revoke_for = CASE WHEN key_id = $2 THEN CAST($3 AS BIGINT) ELSE CAST($4 AS BIGINT) END
			WHERE family = $1 AND family <> '' AND revoked = 0 AND revoke_for = 0 AND refusal = 0`,
			familyOf(f.issuer, f.serial), keys[i], ledger.KeyCompromise, privilegeWithdrawn) || found
	}
	return found
}

// Revoke revokes an imported certificate in the caller's transaction. It reports false if the certificate was revoked
// before, unless the new reason is more severe. The certificate's renewals stay valid, except after keyCompromise.
func (r *Record) Revoke(t *store.Tx, crlReason int, now time.Time) bool {
	lock(t)
	row := revocationRow{
		issuer:   r.Issuer,
		serial:   r.Certificate.SerialNumber.Text(16),
		since:    now.UnixMilli(),
		reason:   crlReason,
		notAfter: r.Certificate.NotAfter.UnixMilli(),
	}
	added := row.add(t, now)
	if added && crlReason == ledger.KeyCompromise {
		revokeRenewals(t, []family{{row.issuer, row.serial, crlReason}})
	}
	return added
}

// Revoked reports whether the certificate is revoked, as a transaction sees it.
func (r *Record) Revoked(t *store.Tx) bool {
	// t keeps the error.
	found, _ := t.Row(`SELECT 1 FROM imported_revocations WHERE issuer = $1 AND serial = $2`,
		[]any{r.Issuer, r.Certificate.SerialNumber.Text(16)}, new(int))
	return found
}

// RevokeKey revokes the imported certificates of a compromised key, whose id is in hex, and schedules the revocation of
// their renewals. It reports whether it found any that were valid.
func RevokeKey(t *store.Tx, keyID string, now time.Time) bool {
	families, err := store.Collect(t.Context(), t, func(f *family) []any { return []any{&f.issuer, &f.serial} },
		`SELECT issuer, serial FROM imported_certificates WHERE key_id = $1`, keyID)
	t.Fail(err)
	if len(families) == 0 {
		return false
	}
	for i := range families {
		families[i].reason = ledger.KeyCompromise
	}
	revoked := revokeValid(t, `key_id = $1`, keyID, ledger.KeyCompromise, now)
	return revokeRenewals(t, families) || revoked > 0
}

// ofCredential is the condition that an imported certificate is attached to the credential $1, or that one of that
// credential's ACME accounts has ordered it.
const ofCredential = `(credential <> '' AND credential = $1
	OR account <> '' AND account IN (SELECT id FROM acme_accounts WHERE credential_id = $1))`

// FamiliesOf is an SQL query for the [Record.ID] of each imported certificate of the credential $1.
const FamiliesOf = `SELECT '` + renewalPrefix + `' || issuer || '/' || serial FROM imported_certificates
	WHERE ` + ofCredential

// HoldersOf is an SQL query for the [Holder] of each imported certificate of the credential $1.
const HoldersOf = `SELECT holder FROM imported_certificates WHERE ` + ofCredential

// RevokeCredential revokes the valid certificates that are attached to a credential or that its ACME accounts have
// ordered, and returns their number. If an import later brings a certificate that the credential had by now, the import
// revokes it. Call RevokeCredential before the transaction locks the credential.
func RevokeCredential(t *store.Tx, credential string, now time.Time) int64 {
	n := revokeValid(t, ofCredential, credential, privilegeWithdrawn, now)
	t.Change(`UPDATE enroll_credentials SET certificates_revoked = $2 WHERE id = $1`, credential, now.UnixMilli())
	return n
}

// revokeValid revokes the valid certificates that meet a condition, in which $1 stands for value.
func revokeValid(t *store.Tx, where, value string, crlReason int, now time.Time) int64 {
	lock(t)
	where += ` AND revoked = 0 AND not_after > $2`
	// t keeps the error.
	n, _ := t.Exec(`INSERT INTO imported_revocations (issuer, serial, since, reason, invalid_since, not_after)
		SELECT issuer, serial, CAST($2 AS BIGINT), CAST($3 AS BIGINT), 0, not_after FROM imported_certificates
		WHERE `+where, value, now.UnixMilli(), crlReason)
	if n > 0 {
		t.Change(`UPDATE imported_certificates SET revoked = 1 WHERE `+where, value, now.UnixMilli())
		changed(t)
	}
	return n
}

// revocations returns an issuer's next revocations, in the order of their serial numbers as text.
func (s *Store) revocations(ctx context.Context, issuer, after string, limit int) ([]revocationRow, error) {
	return store.Collect(ctx, s.reads, func(r *revocationRow) []any {
		return []any{&r.issuer, &r.serial, &r.since, &r.reason, &r.invalidSince, &r.notAfter}
	}, `SELECT issuer, serial, since, reason, invalid_since, not_after FROM imported_revocations
		WHERE issuer = $1 AND serial > $2 ORDER BY serial LIMIT $3`, issuer, after, limit)
}

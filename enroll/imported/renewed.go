package imported

// This file keeps the column "renewed" of the imported certificates and of the journal. A list of the certificates that
// nobody has renewed could otherwise have to pass over a million that somebody has.

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/daemon/store"
)

// Holder returns a digest of a certificate's names and of its device's serial number. A certificate counts as renewed
// while another one has the same holder, expires later and is not revoked. So a renewal may use any protocol,
// credential and key.
func Holder(cert *x509.Certificate) string {
	names := Names(cert)
	for i, name := range names {
		names[i] = Term(name)
	}
	slices.Sort(names)
	digest := sha256.Sum256(fmt.Appendf(nil, "%q %q", slices.Compact(names), cert.Subject.SerialNumber))
	return fmt.Sprintf("%x", digest[:16])
}

// MarkRenewed must follow the publication or the import of a certificate of a holder.
func MarkRenewed(t *store.Tx, holder string) {
	updateHeld(t, holder, `SET renewed = 1`, `renewed = 0 AND not_after < `+lastExpiry(`renewed = 0`))
}

// UnmarkRenewed must follow the revocation of a certificate of a holder, because its predecessor may still be in use.
func UnmarkRenewed(t *store.Tx, holder string) {
	updateHeld(t, holder, `SET renewed = 0`, `renewed = 1 AND not_after = `+lastExpiry(`renewed IN (0, 1)`))
}

// The certificates of the holder $1 that count. The arithmetic keeps SQLite from choosing the index of all holders.
const (
	heldInJournal = ` WHERE holder = $1 AND log_index + 0 IS NOT NULL AND revoked + 0 = 0 AND `
	heldImported  = ` WHERE holder = $1 AND revoked + 0 = 0 AND `
)

func updateHeld(t *store.Tx, holder, set, where string) {
	t.Change(`UPDATE enroll_requests `+set+heldInJournal+where, holder)
	t.Change(`UPDATE imported_certificates `+set+heldImported+where, holder)
}

// lastExpiry returns a query for the last expiry among those of the holder's certificates that meet a condition.
func lastExpiry(where string) string {
	return `(SELECT MAX(not_after + 0) FROM (SELECT not_after FROM enroll_requests` + heldInJournal + where + `
		UNION ALL SELECT not_after FROM imported_certificates` + heldImported + where + `) held)`
}

// Due returns when the last quarter of a certificate's lifetime begins, in Unix milliseconds. A program that renews the
// certificate has done so by then.
func Due(cert *x509.Certificate) int64 {
	return cert.NotAfter.Add(-cert.NotAfter.Sub(cert.NotBefore) / 4).UnixMilli()
}

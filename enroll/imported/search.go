package imported

import (
	"context"
	"crypto/x509"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
)

// maxTerm is the length in bytes beyond which a name is not indexed.
const maxTerm = 512

// Names returns the DNS names, IP addresses, URIs and email addresses in a certificate, or else its common name.
func Names(cert *x509.Certificate) []string {
	names := append([]string{}, cert.DNSNames...)
	for _, ip := range cert.IPAddresses {
		names = append(names, ip.String())
	}
	for _, uri := range cert.URIs {
		names = append(names, uri.String())
	}
	names = append(names, cert.EmailAddresses...)
	if len(names) == 0 && cert.Subject.CommonName != "" {
		names = append(names, cert.Subject.CommonName)
	}
	return names
}

// Term returns the form in which a search compares a name.
func Term(name string) string {
	if addr, err := netip.ParseAddr(name); err == nil {
		return addr.Unmap().WithZone("").String()
	}
	return strings.TrimPrefix(strings.ToLower(name), "urn:uuid:")
}

// WordPrefix starts the terms that stand for a word of a name, so that a search for a whole name does not find them.
const WordPrefix = " "

// Terms returns the terms by which a search finds a certificate: its names, and the words in those and in its device's
// serial number. It leaves out what PostgreSQL cannot index.
func Terms(cert *x509.Certificate) (terms []string) {
	for _, name := range Names(cert) {
		if term := Term(name); len(term) <= maxTerm && !strings.Contains(term, "\x00") {
			terms = append(terms, term)
		}
	}
	for _, word := range store.Terms(append(Names(cert), cert.Subject.SerialNumber)...) {
		terms = append(terms, WordPrefix+word)
	}
	return terms
}

// A Position is the place of a certificate in the order of a search.
type Position struct {
	NotAfter       int64 // Unix milliseconds
	Serial, Issuer string
}

// A Filter selects certificates. Its empty fields select all.
type Filter struct {
	After               Position // of the last certificate that is not to be returned
	ExpiresBefore       time.Time
	Serial              string // in lower-case hex without leading zeros
	Name                string
	Credential, Account string
	Issuer              string // see IssuerKey
	Revoked             *bool
	Unrenewed           bool      // see Holder; it needs Revoked to be false
	DueBy               time.Time // leaves out the certificates of ACME accounts whose Due is later
}

// Search returns up to limit certificates in the order of their positions. It reads them from an index in that order,
// so a page costs the same however many certificates there are.
func (s *Store) Search(ctx context.Context, f Filter, limit int) ([]*Record, error) {
	from, where, args := f.query(limit)
	return records(ctx, s.cfg.DB, from, where, args...)
}

// query returns the arguments of records for a search.
func (f Filter) query(limit int) (from, where string, args []any) {
	var w store.Where
	from = `imported_certificates c`
	index := "c"
	if f.Name != "" && f.Serial == "" {
		from = `imported_terms t CROSS JOIN imported_certificates c`
		index = "t"
		w.AndIf(`t.term = ? AND c.serial = t.serial AND c.issuer = t.issuer`, Term(f.Name))
	} else {
		w.AndIf(`EXISTS (SELECT 1 FROM imported_terms t WHERE t.term = ?
			AND t.not_after = c.not_after AND t.serial = c.serial AND t.issuer = c.issuer)`, Term(f.Name))
	}
	// Only the most selective condition may use its index, because SQLite has no statistics to choose by.
	chosen := index == "t"
	equal := func(column, value, partial string) {
		if chosen {
			column += ` || ''`
			partial = ""
		}
		w.AndIf(column+` = ?`+partial, value)
		chosen = chosen || value != ""
	}
	equal(`c.serial`, f.Serial, "")
	equal(`c.account`, f.Account, ` AND c.account <> ''`)
	if f.Revoked != nil && *f.Revoked && !chosen {
		w.And(`c.revoked = 1`)
		chosen = true
	} else if f.Revoked != nil {
		w.And(`(c.revoked + 0 = 1) = ?`, *f.Revoked)
	}
	if f.Unrenewed && chosen {
		w.And(`c.renewed + 0 = 0`)
	} else if f.Unrenewed {
		w.And(`c.renewed = 0 AND c.revoked = 0`)
		chosen = true
	}
	if !f.DueBy.IsZero() {
		w.And(`c.account = '' OR c.due <= ?`, f.DueBy.UnixMilli())
	}
	equal(`c.credential`, f.Credential, ` AND c.credential <> ''`)
	equal(`c.issuer`, f.Issuer, "")
	order := []string{index + ".not_after", index + ".serial", index + ".issuer"}
	if f.Serial != "" {
		order = slices.Replace(order, 0, 1, "c.not_after + 0")
	}
	w.And(`(`+strings.Join(order, ", ")+`) > (?, ?, ?)`, f.After.NotAfter, f.After.Serial, f.After.Issuer)
	if !f.ExpiresBefore.IsZero() {
		w.And(order[0]+` < ?`, f.ExpiresBefore.UnixMilli())
	}
	return from, fmt.Sprintf(`%s ORDER BY %s LIMIT %d`, &w, strings.Join(order, ", "), limit), w.Args
}

// Validity returns how many of an issuer's certificates are valid, and when the last of all expires in Unix
// milliseconds, or 0 if all have expired.
func Validity(ctx context.Context, db *store.DB, issuer string, now time.Time) (valid, lastExpiry int64, _ error) {
	err := db.QueryRowContext(ctx, `SELECT COUNT(*) - (SELECT COUNT(*) FROM imported_certificates
		WHERE revoked = 1 AND not_after > $2 AND issuer || '' = $1), COALESCE(MAX(not_after), 0)
		FROM imported_certificates WHERE issuer = $1 AND not_after > $2`,
		issuer, now.UnixMilli()).Scan(&valid, &lastExpiry)
	return valid, lastExpiry, store.Wrap("counting imported certificates", err)
}

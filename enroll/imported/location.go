package imported

import (
	"context"
	"crypto/x509"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
)

// A Kind says what a client expects at a URL.
type Kind string

// The kinds of URL in a certificate (RFC 5280 sections 4.2.1.13 and 4.2.2.1).
const (
	KindOCSP   Kind = "ocsp"
	KindCRL    Kind = "crl"
	KindIssuer Kind = "issuer"
)

const (
	maxURL       = 700 // bytes of a URL that is kept; PostgreSQL limits the size of an index entry
	maxLocations = 200 // that one query returns
)

// A Location is a URL in an imported certificate.
type Location struct {
	Kind   Kind   `json:"kind"`
	URL    string `json:"url"`
	Issuer string `json:"issuer"` // see IssuerKey
}

func (l *Location) columns() []any { return []any{&l.Kind, &l.URL, &l.Issuer} }

func locationsOf(cert *x509.Certificate, issuer string) (all []Location) {
	add := func(kind Kind, urls []string) {
		for _, raw := range urls {
			if len(raw) <= maxURL && !strings.ContainsFunc(raw, func(r rune) bool { return r < ' ' || r > '~' }) {
				all = append(all, Location{kind, raw, issuer})
			}
		}
	}
	add(KindOCSP, cert.OCSPServer)
	add(KindCRL, cert.CRLDistributionPoints)
	add(KindIssuer, cert.IssuingCertificateURL)
	return all
}

// HTTP returns the parsed URL, or nil if it is not one that a web server can serve.
func (l Location) HTTP() *url.URL {
	u, err := url.Parse(l.URL)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return nil
	}
	return u
}

// canonicalPath returns the form in which the database has a path that is not escaped.
func canonicalPath(path string) string {
	return strings.TrimRight((&url.URL{Path: path}).EscapedPath(), "/")
}

func (l Location) store(t *store.Tx, notAfter time.Time) {
	path := "-" // No request has this path.
	if u := l.HTTP(); u != nil && len(canonicalPath(u.Path)) <= maxURL {
		path = canonicalPath(u.Path)
	}
	t.Change(`INSERT INTO imported_urls (kind, path, url, issuer, not_after) VALUES ($1, $2, $3, $4, $5)
		ON CONFLICT (kind, path, url, issuer) DO UPDATE SET not_after = $5 WHERE imported_urls.not_after < $5`,
		string(l.Kind), path, l.URL, l.Issuer, notAfter.UnixMilli())
}

// Locations returns the first 200 URLs in the certificates that have not expired.
func (s *Store) Locations(ctx context.Context) ([]Location, error) {
	found, err := store.Collect(ctx, s.reads, (*Location).columns, `SELECT kind, url, issuer FROM imported_urls
		WHERE not_after > $1 ORDER BY url, kind, issuer LIMIT $2`, s.cfg.Now().UnixMilli(), maxLocations)
	return found, store.Wrap("reading the imported URLs", err)
}

// Choose returns the CRL or certificate among the results of Locate that fits a request best. Some CAs tell their
// issuers apart only by a URL's query or host.
func Choose(locations []Location, r *http.Request) (best Location, found bool) {
	bestScore := -1
	for _, l := range locations {
		u := l.HTTP()
		score := 0
		if u == nil || l.Kind == KindOCSP {
			continue
		}
		if u.Query().Encode() == r.URL.Query().Encode() {
			score += 2
		}
		if strings.EqualFold(u.Hostname(), (&url.URL{Host: r.Host}).Hostname()) {
			score++
		}
		if score > bestScore {
			best = l
			bestScore = score
		}
	}
	return best, bestScore >= 0
}

// Locate returns the locations that a request for a path, which is not escaped, may mean. These are the CRLs and
// certificates at that path, and the OCSP responders at or above it. The longest paths come first, and among them those
// of the certificates that expire last.
func (s *Store) Locate(ctx context.Context, path string) ([]Location, error) {
	found, err := store.Collect(ctx, s.reads, (*Location).columns, `SELECT kind, url, issuer FROM imported_urls
		WHERE kind IN ('crl', 'issuer') AND path = $1
		OR kind = 'ocsp' AND substr($1 || '/', 1, length(path) + 1) = path || '/'
		ORDER BY length(path) DESC, not_after DESC, issuer LIMIT $2`, canonicalPath(path), maxLocations)
	return found, store.Wrap("reading the imported URLs", err)
}

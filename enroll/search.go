package enroll

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// A Record describes a published or an imported certificate of the operator's CA.
type Record struct {
	Serial string `json:"serial"` // in hex
	// Status is "valid", "expired", "revoked", or "revoking" until the ledger has the revocation. It does not show
	// whether a device is suspended.
	Status       string    `json:"status"`
	Names        []string  `json:"names"` // DNS names, IP addresses and URIs
	Template     string    `json:"template"`
	NotBefore    time.Time `json:"notBefore"`
	NotAfter     time.Time `json:"notAfter"`
	Device       string    `json:"device,omitempty"` // the ledger's device id in hex
	DeviceSerial string    `json:"deviceSerial,omitempty"`
	Credential   string    `json:"credential,omitempty"`
	Account      string    `json:"account,omitempty"`
	LogIndex     uint64    `json:"logIndex"`
	PEM          string    `json:"pem,omitempty"` // only if the filter has a serial number
	// Revoked and Reason say when and why the certificate was revoked. Reason is a name of RFC 5280 section 5.3.1.
	// Unless the certificate is imported, they come from the ledger, and Search leaves them empty.
	Revoked time.Time `json:"revoked,omitzero"`
	Reason  string    `json:"reason,omitempty"`
	// Issuer is the id of the issuing CA.
	Issuer string `json:"issuer"`
	// Imported is set for a certificate from before the move to Quorate. It has no template and no log index.
	Imported bool `json:"imported,omitempty"`

	position imported.Position
}

// issuerIDLength is the length of an issuing CA's id; see ca.ID.
const issuerIDLength = 16

// Cursor returns the position from which a search continues behind the record.
func (r Record) Cursor() string {
	return fmt.Sprintf("%d/%s/%s", r.position.NotAfter, r.position.Serial, r.position.Issuer)
}

// A CertificateFilter selects certificates. Its zero value selects all.
type CertificateFilter struct {
	Serial     string `json:"serial,omitempty"` // as for [ParseSerial]
	Name       string `json:"name,omitempty"`   // a DNS name, an IP address, a URI or an NF instance id
	Device     string `json:"device,omitempty"` // a device's serial number, or its id in hex
	Credential string `json:"credential,omitempty"`
	Account    string `json:"account,omitempty"`
	Template   string `json:"template,omitempty"`
	// the first 16 hex digits of the SHA-256 of the issuing CA's certificate
	Issuer        string    `json:"issuer,omitempty"`
	Status        string    `json:"status,omitempty"` // "valid", "expired" or "revoked", which includes "revoking"
	ExpiresBefore time.Time `json:"expiresBefore,omitzero"`
	ExpiresAfter  time.Time `json:"expiresAfter,omitzero"`
	// Unrenewed selects the valid certificates that nobody has renewed; see [imported.Holder].
	Unrenewed bool `json:"unrenewed,omitempty"`
	// DueBy leaves out the certificates that a program need not have renewed by this time; see [imported.Due].
	// A program probably renews a certificate that an ACME client or an earlier certificate has requested.
	DueBy time.Time `json:"-"`
}

// ParseSerial parses a certificate's serial number in hex. Colons between the digits are ignored.
func ParseSerial(text string) (*big.Int, error) {
	if len(text) <= 96 {
		if serial, ok := new(big.Int).SetString(strings.ReplaceAll(text, ":", ""), 16); ok && serial.Sign() >= 0 {
			return serial, nil
		}
	}
	return nil, reason.New(reason.BadRequest, "%.64q is not a serial number in hex", text)
}

// A search is a CertificateFilter in canonical form. It has its bounds in after and ExpiresBefore.
type search struct {
	CertificateFilter
	after imported.Position // of the last certificate that is not to be returned
	now   time.Time
}

// Search returns up to limit certificates in the order of their expiry. after is empty or a [Record.Cursor].
func (s *Service) Search(ctx context.Context, f CertificateFilter, after string, limit int) ([]Record, error) {
	q, err := f.search(after, s.cfg.Now())
	if err != nil {
		return nil, err
	}
	records, err := q.amongImported(ctx, s, limit)
	if err != nil {
		return nil, err
	}
	issued, err := q.amongIssued(ctx, s, limit)
	if err != nil {
		return nil, err
	}
	records = append(records, issued...)
	slices.SortStableFunc(records, func(a, b Record) int {
		return cmp.Or(a.NotAfter.Compare(b.NotAfter), strings.Compare(a.Serial, b.Serial))
	})
	return records[:min(len(records), limit)], nil
}

// Find returns up to limit certificates in which a text starts the serial number, the template, the status, the time of
// expiry, or a word in a name or in the device's serial number. The template of an imported certificate is "imported".
// Among those with the same name, the one that expires last comes first.
func (s *Service) Find(ctx context.Context, text string, limit int) ([]Record, error) {
	serials, err := store.Find(ctx, s.cfg.DB, limit, lookups(store.Fold(text), s.cfg.Now().UnixMilli())...)
	if err != nil {
		return nil, unavailable(err)
	}
	return store.Gather(limit, serials, func(serial string) ([]Record, error) {
		return s.Search(ctx, CertificateFilter{Serial: serial}, "", limit)
	})
}

// lookups returns the lookups of Find. Those for a date or a status come last, because many certificates share these.
func lookups(text string, now int64) []store.Lookup {
	const (
		issued    = `enroll_requests`
		old       = `imported_certificates`
		published = `state = 'published'`
		never     = math.MaxInt64
	)
	word := imported.WordPrefix + store.Term(text)
	digits := strings.TrimLeft(strings.ReplaceAll(text, ":", ""), "0")
	expiring := func(table, only string, r store.Range) store.Lookup {
		return store.Lookup{Key: `serial`, Table: table, Column: `not_after`, Only: only, Range: r}
	}
	all := []store.Lookup{
		{Key: `(SELECT serial FROM enroll_requests WHERE id = request)`, Table: `enroll_terms`,
			Column: `term`, Then: `not_after DESC`, Prefix: word,
			Only: `(SELECT state FROM enroll_requests WHERE id = request) = 'published'`},
		{Key: `serial`, Table: `imported_terms`, Column: `term`, Then: `not_after DESC`, Prefix: word,
			Only: `substr(term, 1, 1) = ' '`},
		{Key: `serial`, Table: issued, Column: `serial`, Prefix: digits},
		{Key: `serial`, Table: old, Column: `serial`, Prefix: digits},
		{Key: `serial`, Table: issued, Column: `template`, Only: published, Prefix: text},
		expiring(issued, published+` AND not_after > 0`, store.Period(text)),
		expiring(old, ``, store.Period(text)),
		expiring(old, ``, store.Status(text, "imported", 0, never)),
		{Key: `serial`, Table: issued, Column: `revoke_for`, Only: published + ` AND revoke_for > 0 AND revoked = 0`,
			Range: store.Status(text, "revoking", 0, never)},
		expiring(issued, published+` AND revoked + revoke_for > 0 AND revoked = 1`,
			store.Status(text, "revoked", 0, never)),
		expiring(old, `revoked = 1`, store.Status(text, "revoked", 0, never)),
	}
	for _, r := range []store.Range{store.Status(text, "valid", now, never), store.Status(text, "expired", 0, now)} {
		// The indexes that leave out revoked certificates begin with the column renewed.
		for _, only := range []string{`revoked = 0 AND renewed = 0`, `revoked = 0 AND renewed = 1`} {
			all = append(all, expiring(issued, published+` AND revoke_for = 0 AND `+only, r), expiring(old, only, r))
		}
	}
	return all
}

func (f CertificateFilter) search(after string, now time.Time) (search, error) {
	q := search{CertificateFilter: f, now: now}
	q.after.NotAfter = f.ExpiresAfter.UnixMilli() + 1 // The zero time is negative.
	if f.Unrenewed {
		q.Status = cmp.Or(f.Status, "valid")
		if q.Status != "valid" {
			return q, reason.New(reason.BadRequest, "unrenewed certificates are valid; omit the status %q", f.Status)
		}
	}
	switch q.Status {
	case "", "revoked":
	case "valid":
		q.after.NotAfter = max(q.after.NotAfter, now.UnixMilli())
	case "expired":
		if f.ExpiresBefore.IsZero() || now.Before(f.ExpiresBefore) {
			q.ExpiresBefore = now
		}
	default:
		return q, reason.New(reason.BadRequest, "the status %q is not valid, expired or revoked", f.Status)
	}
	if after != "" {
		millis, rest, _ := strings.Cut(after, "/")
		last, issuer, _ := strings.Cut(rest, "/")
		at, err := strconv.ParseInt(millis, 10, 64)
		if _, badSerial := ParseSerial(last); err != nil || badSerial != nil ||
			strings.Trim(issuer, "0123456789abcdef") != "" {
			return q, reason.New(reason.BadRequest, "%.64q is not a position in the list", after)
		}
		if at >= q.after.NotAfter {
			q.after = imported.Position{NotAfter: at, Serial: last, Issuer: issuer}
		}
	}
	if f.Serial != "" {
		serial, err := ParseSerial(f.Serial)
		if err != nil {
			return q, err
		}
		q.Serial = serial.Text(16)
	}
	return q, nil
}

// query returns the statement that searches the journal. Some conditions are redundant, so that the database can use a
// partial index.
func (q search) query(limit int) (string, []any) {
	const hasTerm = `id IN (SELECT request FROM enroll_terms WHERE term = ?)`
	var w store.Where
	// With this lower bound first, each page starts in the index where the previous one has ended.
	w.And(`(not_after, serial) > (?, ?)`, q.after.NotAfter, q.after.Serial)
	w.And(`state = 'published' AND not_after > 0`)
	if q.Status == "revoked" {
		w.And(`revoked + revoke_for > 0`)
	} else if q.Status != "" {
		w.And(`revoked = 0 AND revoke_for = 0`)
	}
	w.AndIf(`serial = ?`, q.Serial)
	if id, err := ledger.ParseHash(q.Device); err == nil {
		w.And(`party = ?`, "device:"+hashText(id))
	} else if q.Device != "" {
		w.AndIf(hasTerm, "device:"+q.Device)
	}
	w.AndIf(hasTerm, imported.Term(q.Name))
	w.AndIf(`credential <> '' AND credential = ?`, q.Credential)
	w.AndIf(`account <> '' AND account = ?`, q.Account)
	selective := q.Serial+q.Name+q.Device+q.Credential+q.Account != "" || q.Status == "revoked"
	if q.Unrenewed && selective {
		w.And(`renewed + 0 = 0`)
	} else if q.Unrenewed {
		w.And(`renewed = 0`)
	}
	if !q.DueBy.IsZero() {
		w.And(`due <= ?`, q.DueBy.UnixMilli())
	}
	if !selective {
		w.AndIf(`template = ?`, q.Template)
		w.AndIf(`substr(issuer, 1, 16) = ?`, q.Issuer)
	} else { // SQLite would prefer the index of templates or of issuers to a far more selective one.
		w.AndIf(`template || '' = ?`, q.Template)
		w.AndIf(`substr(issuer, 1, 16) || '' = ?`, q.Issuer)
	}
	if !q.ExpiresBefore.IsZero() {
		w.And(`not_after < ?`, q.ExpiresBefore.UnixMilli())
	}
	return fmt.Sprintf(`SELECT %s, template, credential, account FROM enroll_requests
		WHERE %s ORDER BY not_after, serial LIMIT %d`, certColumns, &w, limit), w.Args
}

// amongIssued is the part of Search for the certificates in the journal.
func (q search) amongIssued(ctx context.Context, s *Service, limit int) ([]Record, error) {
	type match struct {
		certRow
		template, credential, account string
	}
	columns := func(m *match) []any { return append(m.columns(), &m.template, &m.credential, &m.account) }
	query, args := q.query(limit)
	matches, err := store.Collect(ctx, s.cfg.DB, columns, query, args...)
	if err != nil {
		return nil, unavailable(err)
	}

	records := make([]Record, len(matches))
	for i, m := range matches {
		cert, err := parseStored(m.id, m.der)
		if err != nil {
			return nil, err
		}
		r := q.describe(cert, m.issuer)
		r.Template = m.template
		r.Credential = m.credential
		r.Account = m.account
		r.LogIndex = m.logIndex
		if m.isDevice() {
			r.Device = hashText(m.device)
			r.DeviceSerial = cert.Subject.SerialNumber
		}
		if m.revoked {
			r.Status = "revoked"
		} else if m.revokeFor != 0 {
			r.Status = "revoking"
		}
		if m.offLedger() && m.revoked && q.Serial != "" {
			if stored, _ := s.local.revocation(ctx, cert, m.issuer); stored != nil { // The rest is useful without it.
				r.setRevocation(stored)
			}
		}
		records[i] = r
	}
	return records, nil
}

// describe returns the part of a Record that follows from a certificate and the SHA-256 of its issuer's certificate.
func (q search) describe(cert *x509.Certificate, issuer ledger.Hash) Record {
	serial := cert.SerialNumber.Text(16)
	r := Record{
		Serial:    serial,
		Status:    "valid",
		Names:     imported.Names(cert),
		NotBefore: cert.NotBefore,
		NotAfter:  cert.NotAfter,
		Issuer:    fmt.Sprintf("%.*s", issuerIDLength, hashText(issuer)),
		position:  imported.Position{NotAfter: cert.NotAfter.UnixMilli(), Serial: serial},
	}
	if q.now.After(cert.NotAfter) {
		r.Status = "expired"
	}
	if q.Serial != "" {
		r.PEM = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw}))
	}
	return r
}

// setRevocation adds a revocation whose date and reason the database has.
func (r *Record) setRevocation(stored *imported.Revocation) {
	r.Status = "revoked"
	r.Revoked = stored.Time
	r.Reason = ledger.ReasonName(uint64(stored.Reason))
}

// indexTerms stores the terms by which Search finds the certificate of a request.
func indexTerms(t *store.Tx, id string, cert *x509.Certificate, isDevice bool) {
	terms := imported.Terms(cert)
	if isDevice {
		terms = append(terms, "device:"+cert.Subject.SerialNumber)
	}
	for _, term := range terms {
		t.Change(`INSERT INTO enroll_terms (request, term, not_after) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING`,
			id, term, cert.NotAfter.UnixMilli())
	}
}

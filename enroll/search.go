package enroll

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"strconv"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// A Record describes a published certificate of the operator's CA.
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
}

// Cursor returns the position from which a search continues behind the record.
func (r Record) Cursor() string { return fmt.Sprintf("%d/%s", r.NotAfter.UnixMilli(), r.Serial) }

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
}

// ParseSerial parses a certificate's serial number in hex. Colons between the digits are ignored.
func ParseSerial(text string) (*big.Int, error) {
	if len(text) <= 64 {
		if serial, ok := new(big.Int).SetString(strings.ReplaceAll(text, ":", ""), 16); ok && serial.Sign() > 0 {
			return serial, nil
		}
	}
	return nil, reason.New(reason.BadRequest, "%.64q is not a serial number in hex", text)
}

// Search returns up to limit certificates in the order of their expiry. after is empty or a [Record.Cursor].
func (s *Service) Search(ctx context.Context, f CertificateFilter, after string, limit int) ([]Record, error) {
	now := s.cfg.Now()
	query, args, err := f.query(after, limit, now)
	if err != nil {
		return nil, err
	}
	columns := func(e *entry) []any {
		return []any{
			&e.id, &e.der, &e.template, (*hashColumn)(&e.device), &e.credential, &e.account, &e.logIndex, &e.revoked,
			&e.revokeFor,
		}
	}
	entries, err := store.Collect(ctx, s.cfg.DB, columns, query, args...)
	if err != nil {
		return nil, unavailable(err)
	}
	records := make([]Record, len(entries))
	for i, e := range entries {
		if records[i], err = e.record(now); err != nil {
			return nil, err
		}
		if f.Serial != "" {
			records[i].PEM = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: e.der}))
		}
	}
	return records, nil
}

// query returns the statement of a search. Some conditions are redundant, so that the database can use a partial index.
func (f CertificateFilter) query(after string, limit int, now time.Time) (string, []any, error) {
	const hasTerm = `id IN (SELECT request FROM enroll_terms WHERE term = ?)`
	var w store.Where
	w.And(`state = 'published' AND not_after > 0`)
	from, before := f.ExpiresAfter.UnixMilli()+1, f.ExpiresBefore.UnixMilli() // The zero time is negative.
	switch f.Status {
	case "":
	case "valid":
		w.And(`revoked = 0 AND revoke_for = 0`)
		from = max(from, now.UnixMilli())
	case "expired":
		w.And(`revoked = 0 AND revoke_for = 0 AND not_after < ?`, now.UnixMilli())
	case "revoked":
		w.And(`revoked + revoke_for > 0`)
	default:
		return "", nil, reason.New(reason.BadRequest, "the status %q is not valid, expired or revoked", f.Status)
	}
	if after != "" {
		// The cursor is the last row's expiry and serial. The condition below is right only together with not_after >=
		// at.
		millis, last, _ := strings.Cut(after, "/")
		at, err := strconv.ParseInt(millis, 10, 64)
		if _, badSerial := ParseSerial(last); err != nil || badSerial != nil {
			return "", nil, reason.New(reason.BadRequest, "%.64q is not a position in the list", after)
		}
		w.And(`not_after > ? OR serial > ?`, at, last)
		from = max(from, at)
	}
	if f.Serial != "" {
		serial, err := ParseSerial(f.Serial)
		if err != nil {
			return "", nil, err
		}
		w.And(`serial = ?`, serial.Text(16))
	}
	if id, err := ledger.ParseHash(f.Device); err == nil {
		w.And(`party = ?`, "device:"+hashText(id))
	} else if f.Device != "" {
		w.AndIf(hasTerm, "device:"+f.Device)
	}
	w.AndIf(hasTerm, searchTerm(f.Name))
	w.AndIf(`credential <> '' AND credential = ?`, f.Credential)
	w.AndIf(`account <> '' AND account = ?`, f.Account)
	w.AndIf(`substr(issuer, 1, 16) = ?`, f.Issuer)
	if f.Serial+f.Name+f.Device+f.Credential+f.Account == "" && f.Status != "revoked" {
		w.AndIf(`template = ?`, f.Template)
	} else { // SQLite would prefer the index of templates to a far more selective one.
		w.AndIf(`template || '' = ?`, f.Template)
	}
	if !f.ExpiresBefore.IsZero() {
		w.And(`not_after < ?`, before)
	}
	// With this lower bound first, each page starts in the index where the previous one has ended.
	return fmt.Sprintf(`SELECT id, certificate, template, device, credential, account, log_index, revoked, revoke_for
		FROM enroll_requests WHERE not_after >= %d AND %s ORDER BY not_after, serial LIMIT %d`,
		from, &w, limit), w.Args, nil
}

func (e *entry) record(now time.Time) (Record, error) {
	cert, err := x509.ParseCertificate(e.der)
	if err != nil {
		return Record{}, fmt.Errorf("reading the certificate of request %s: %w", e.id, err)
	}
	r := Record{
		Serial:     cert.SerialNumber.Text(16),
		Status:     "valid",
		Names:      namesIn(cert),
		Template:   e.template,
		NotBefore:  cert.NotBefore,
		NotAfter:   cert.NotAfter,
		Device:     hashText(e.device),
		Credential: e.credential,
		Account:    e.account,
		LogIndex:   e.logIndex,
	}
	if e.isDevice() {
		r.DeviceSerial = cert.Subject.SerialNumber
	}
	switch {
	case e.revoked:
		r.Status = "revoked"
	case e.revokeFor != 0:
		r.Status = "revoking"
	case now.After(cert.NotAfter):
		r.Status = "expired"
	}
	return r, nil
}

func namesIn(cert *x509.Certificate) []string {
	names := append([]string{}, cert.DNSNames...)
	for _, ip := range cert.IPAddresses {
		names = append(names, ip.String())
	}
	for _, uri := range cert.URIs {
		names = append(names, uri.String())
	}
	return names
}

func searchTerm(name string) string { return strings.TrimPrefix(canonicalName(name), "urn:uuid:") }

// index stores the terms by which Search finds a certificate that this process has signed.
func (e *entry) index(t *store.Tx) {
	const insert = `INSERT INTO enroll_terms (request, term) VALUES ($1, $2) ON CONFLICT DO NOTHING`
	for _, name := range namesIn(e.cert) {
		t.Change(insert, e.id, searchTerm(name))
	}
	if e.isDevice() {
		t.Change(insert, e.id, "device:"+e.cert.Subject.SerialNumber)
	}
}

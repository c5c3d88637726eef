package imported

import (
	"context"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/ledger"
)

// A stagedItem is a row of import_items.
type stagedItem struct {
	Item
	place  int64
	issuer string
	der    []byte
}

// storePage moves the next items of a committed import to the tables that count, and updates p.
func (s *Store) storePage(ctx context.Context, p *Progress) error {
	now := s.cfg.Now()
	next := *p
	err := s.reads.Transact(ctx, func(t *store.Tx) error {
		lock(t)
		committed, err := t.Row(`SELECT staged, stored, certificates, attached, revocations FROM imports
			WHERE id = $1 AND state IN ('committed', 'done')`, []any{p.Import},
			&next.Staged, &next.Stored, &next.Certificates, &next.Attached, &next.Revocations)
		if err != nil {
			return err
		}
		if !committed {
			return ended()
		}
		items, err := store.Collect(ctx, t, func(i *stagedItem) []any {
			return []any{&i.place, &i.issuer, &i.der, store.JSON(&i.Item)}
		}, `SELECT place, issuer, certificate, item FROM import_items WHERE import_id = $1 ORDER BY place LIMIT $2`,
			p.Import, pageRows)
		if err != nil {
			return err
		}
		storeItems(t, items, &next, now)
		state := "done"
		next.Done = len(items) < pageRows
		if !next.Done {
			state = "committed"
		}
		if len(items) > 0 {
			t.Change(`DELETE FROM import_items WHERE import_id = $1 AND place <= $2`,
				p.Import, items[len(items)-1].place)
		}
		t.Change(`UPDATE imports SET state = $2, touched = $3, stored = $4, certificates = $5, attached = $6,
			revocations = $7 WHERE id = $1`,
			p.Import, state, now.UnixMilli(), next.Stored, next.Certificates, next.Attached, next.Revocations)
		return nil
	})
	if err != nil {
		return err
	}
	*p = next
	return nil
}

func storeItems(t *store.Tx, items []stagedItem, p *Progress, now time.Time) {
	urls := map[Location]time.Time{}
	var revoked []family
	for _, item := range items {
		p.Stored++
		switch {
		case item.Certificate != nil:
			item.storeCertificate(t, p, urls, now)
		case item.CRLNumber != nil:
			item.CRLNumber.store(t)
		case item.Revocation.store(t, now):
			p.Revocations++
			revoked = append(revoked, family{item.issuer, item.Revocation.Serial, item.Revocation.Reason})
		}
	}
	revokeRenewals(t, revoked)
	for location, notAfter := range urls {
		location.store(t, notAfter)
	}
}

// storeCertificate stores a certificate. It adds the certificate's URLs to urls, with their last expiry.
func (i stagedItem) storeCertificate(t *store.Tx, p *Progress, urls map[Location]time.Time, now time.Time) {
	cert, err := ca.ParseCertificate(i.der)
	if err != nil {
		t.Fail(fmt.Errorf("reading a staged certificate: %w", err))
		return
	}
	serial := cert.SerialNumber.Text(16)
	key := keyID(cert)
	notAfter := cert.NotAfter.UnixMilli()
	// The import may have begun before an admin revoked the credential with its certificates. t keeps the error.
	if late, _ := t.Row(`SELECT 1 FROM enroll_credentials WHERE id = $1 AND certificates_revoked > 0
		AND certificates_revoked BETWEEN $2 AND $3`,
		[]any{i.Certificate.Credential, cert.NotBefore.UnixMilli(), notAfter}, new(int)); late {
		row := revocationRow{
			issuer: i.issuer, serial: serial, since: now.UnixMilli(), notAfter: notAfter, reason: privilegeWithdrawn,
		}
		if row.add(t, now) {
			p.Revocations++
		}
	}
	holder := Holder(cert)
	var why, revoked, compromised int
	// t keeps the error.
	_, _ = t.Row(`SELECT COALESCE(MAX(reason), 0), COUNT(*),
		(SELECT COUNT(*) FROM enroll_compromised_keys WHERE key_id = $3)
		FROM imported_revocations WHERE issuer = $1 AND serial = $2`,
		[]any{i.issuer, serial, key}, &why, &revoked, &compromised)
	if !t.Change(`INSERT INTO imported_certificates (serial, issuer, not_after, key_id, credential, account, revoked,
		certificate, holder, due) VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10) ON CONFLICT DO NOTHING`,
		serial, i.issuer, notAfter, key, i.Certificate.Credential, i.Certificate.Account, revoked, i.der, holder,
		Due(cert)) {
		if t.Change(`UPDATE imported_certificates SET credential = COALESCE(NULLIF($3, ''), credential),
			account = COALESCE(NULLIF($4, ''), account) WHERE serial = $1 AND issuer = $2 AND certificate = $5`,
			serial, i.issuer, i.Certificate.Credential, i.Certificate.Account, i.der) {
			p.Attached++
		}
		return
	}
	p.Certificates++
	MarkRenewed(t, holder)
	if why == ledger.KeyCompromise || compromised > 0 {
		reportKey(t, key, now)
	}
	for _, term := range Terms(cert) {
		t.Change(`INSERT INTO imported_terms (term, not_after, serial, issuer) VALUES ($1, $2, $3, $4)
			ON CONFLICT DO NOTHING`, term, notAfter, serial, i.issuer)
	}
	for _, location := range locationsOf(cert, i.issuer) {
		if cert.NotAfter.After(urls[location]) {
			urls[location] = cert.NotAfter
		}
	}
}

func (n *CRLNumber) store(t *store.Tx) {
	last := "-1"
	_, _ = t.Row(`SELECT number FROM imported_crls WHERE issuer = $1`, []any{n.Issuer}, &last) // t keeps the error.
	number, _ := parseHex(n.Number)                                                            // checkItem has read it.
	if before, ok := parseHex(last); ok && number.Cmp(before) <= 0 {
		return
	}
	t.Change(`INSERT INTO imported_crls (issuer, number) VALUES ($1, $2)
		ON CONFLICT (issuer) DO UPDATE SET number = $2`, n.Issuer, number.Text(16))
	changed(t)
}

// SkipCRLNumbers makes the next CRL numbers of the issuer with an IssuerKey exceed all that it has derived from its
// ledger. Another ledger may then take the place of that one, although its log is shorter or its clock is behind.
func SkipCRLNumbers(t *store.Tx, issuer string) {
	last := "0"
	_, _ = t.Row(`SELECT number FROM imported_crls WHERE issuer = $1`, []any{issuer}, &last) // t keeps the error.
	number := crl.LedgerNumbers()
	if before, ok := parseHex(last); ok {
		number.Add(number, before)
	}
	(&CRLNumber{Issuer: issuer, Number: number.Text(16)}).store(t)
}

// Purge deletes the certificates that expired before a time, and their URLs. It keeps their revocations.
func (s *Store) Purge(ctx context.Context, before time.Time) error {
	for {
		expired, err := records(ctx, s.reads, `imported_certificates c`,
			`c.not_after < $1 ORDER BY c.not_after LIMIT $2`, before.UnixMilli(), pageRows)
		if err != nil {
			return err
		}
		if len(expired) == 0 {
			return nil
		}
		err = s.reads.Transact(ctx, func(t *store.Tx) error {
			lock(t)
			for _, r := range expired {
				serial := r.Certificate.SerialNumber.Text(16)
				for _, term := range Terms(r.Certificate) {
					t.Change(`DELETE FROM imported_terms WHERE term = $1 AND not_after = $2 AND serial = $3
						AND issuer = $4`, term, r.Certificate.NotAfter.UnixMilli(), serial, r.Issuer)
				}
				t.Change(`DELETE FROM imported_certificates WHERE serial = $1 AND issuer = $2`, serial, r.Issuer)
			}
			t.Change(`DELETE FROM imported_urls WHERE not_after < $1`, before.UnixMilli())
			return nil
		})
		if err != nil {
			return fmt.Errorf("deleting imported certificates: %w", err)
		}
	}
}

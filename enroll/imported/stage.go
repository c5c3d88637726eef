package imported

import (
	"bytes"
	"context"
	"crypto/x509"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/ledger"
)

const (
	maxSerialBits = 256 // RFC 5280 section 4.1.2.2 allows 160, but some CAs exceed that.
	maxID         = 128 // bytes of the id of a credential or an account

	// certificatePlaces is added to the place of a certificate. An import stores its revocations first, so that a
	// revoked certificate is not valid for a moment.
	certificatePlaces = 1 << 60
)

// A checkedItem has passed all checks that need no database.
type checkedItem struct {
	Item
	issuer string
	serial string            // only of a certificate
	cert   *x509.Certificate // likewise
}

// stage checks items, and adds those that change something to an open import.
func (s *Store) stage(ctx context.Context, p *Progress, items []Item) error {
	chains := s.cfg.Chains()
	credentials := map[string]bool{"": true}
	var checked []checkedItem
	for _, item := range items {
		c, err := checkItem(item, chains)
		if err != nil {
			return refuse(item.Source, "%v", err)
		}
		if c.issuer == "" {
			continue
		}
		if c.Certificate != nil {
			if err := s.checkCredential(ctx, c, credentials); err != nil {
				return err
			}
			if err := s.review(ctx, &c, &p.Findings); err != nil {
				return err
			}
		}
		checked = append(checked, c)
	}
	return s.reads.Transact(ctx, func(t *store.Tx) error {
		open, err := t.Row(`UPDATE imports SET touched = $2 WHERE id = $1 AND state = 'open' RETURNING staged`,
			[]any{p.Import, s.cfg.Now().UnixMilli()}, &p.Staged)
		if err != nil {
			return err
		}
		if !open {
			return ended()
		}
		for _, c := range checked {
			if err := c.stage(t, p); err != nil {
				return err
			}
		}
		t.Change(`UPDATE imports SET staged = $2 WHERE id = $1`, p.Import, p.Staged)
		return nil
	})
}

// checkCredential refuses a certificate whose credential does not exist. known has the ids that were found before.
func (s *Store) checkCredential(ctx context.Context, c checkedItem, known map[string]bool) error {
	id := c.Certificate.Credential
	if known[id] {
		return nil
	}
	found, err := store.Found(s.reads.QueryRowContext(ctx, `SELECT 1 FROM enroll_credentials WHERE id = $1`, id),
		new(int))
	if err != nil {
		return err
	}
	if !found {
		return refuse(c.Source, "there is no credential %.64q", id)
	}
	known[id] = true
	return nil
}

// checkItem checks an item and puts it into canonical form. The result has no issuer if the item is to be skipped.
func checkItem(item Item, chains [][]*x509.Certificate) (c checkedItem, err error) {
	c.Item = item
	switch {
	case item.Certificate != nil && item.Revocation == nil && item.CRLNumber == nil:
		c.issuer, c.cert, err = item.Certificate.check(chains)
		if err != nil {
			return c, err
		}
		if c.cert != nil {
			c.serial = c.cert.SerialNumber.Text(16)
		}
		return c, nil
	case item.Certificate == nil && item.Revocation != nil && item.CRLNumber == nil:
		c.Revocation = new(*item.Revocation)
		c.issuer = item.Revocation.Issuer
	case item.Certificate == nil && item.Revocation == nil && item.CRLNumber != nil:
		c.issuer = item.CRLNumber.Issuer
	default:
		return c, errors.New("an item must be one certificate, one revocation or one CRL number")
	}
	if !slices.ContainsFunc(chains, func(chain []*x509.Certificate) bool { return IssuerKey(chain[0]) == c.issuer }) {
		return c, fmt.Errorf("none of the service's issuers has the key %.64q", c.issuer)
	}
	if c.Revocation != nil {
		return c, c.Revocation.normalize()
	}
	return c, c.CRLNumber.check()
}

// check returns the certificate's issuer and its parsed form, or neither for a certificate of the chains.
func (c *Certificate) check(chains [][]*x509.Certificate) (issuer string, _ *x509.Certificate, _ error) {
	cert, err := ca.ParseCertificate(c.DER)
	if err != nil {
		return "", nil, fmt.Errorf("cannot read the certificate: %.200v", err)
	}
	if cert.SerialNumber.BitLen() > maxSerialBits {
		return "", nil, fmt.Errorf("the serial number has more than %d bits", maxSerialBits)
	}
	for _, id := range []string{c.Credential, c.Account} {
		if len(id) > maxID || strings.ContainsFunc(id, func(r rune) bool { return r <= ' ' || r > '~' }) {
			return "", nil, fmt.Errorf("%.64q is not the id of a credential or an account", id)
		}
	}
	for _, chain := range chains {
		if slices.ContainsFunc(chain, cert.Equal) {
			return "", nil, nil
		}
	}
	for _, chain := range chains {
		// Unlike CheckSignatureFrom, this accepts SHA-1. The admin is responsible for the bytes, and they must be
		// revocable.
		if bytes.Equal(cert.RawIssuer, chain[0].RawSubject) &&
			chain[0].CheckSignature(cert.SignatureAlgorithm, cert.RawTBSCertificate, cert.Signature) == nil {
			return IssuerKey(chain[0]), cert, nil
		}
	}
	return "", nil, fmt.Errorf("none of the service's issuers has signed certificate %x, which names the issuer %.200q; see quorate authority issuer list", cert.SerialNumber, cert.Issuer)
}

// normalize checks a revocation and puts its serial number into canonical form.
func (r *Revocation) normalize() error {
	serial, ok := parseHex(r.Serial)
	inRange := func(t time.Time) bool { return t.Year() >= 1950 && t.Year() <= 9999 }
	switch {
	case !ok || serial.BitLen() > maxSerialBits:
		return fmt.Errorf("%.80q is not a serial number in hex of at most %d bits", r.Serial, maxSerialBits)
	case r.Reason < 0 || r.Reason > 10 || r.Reason == 7 || r.Reason == ledger.RemoveFromCRL:
		return fmt.Errorf("certificate %x has the reason %d, which is not a reason to revoke", serial, r.Reason)
	case !inRange(r.Time.UTC()) || !r.InvalidSince.IsZero() && !inRange(r.InvalidSince.UTC()):
		return fmt.Errorf("the revocation of certificate %x has a date outside the years 1950 to 9999", serial)
	}
	r.Serial = serial.Text(16)
	return nil
}

func (n *CRLNumber) check() error {
	number, ok := parseHex(n.Number)
	if !ok || number.Sign() < 0 || number.Cmp(crl.MaxImportedNumber()) > 0 {
		return fmt.Errorf("the CRL number %.80q leaves no room for higher ones in the 20 octets that RFC 5280 allows",
			n.Number)
	}
	return nil
}

func parseHex(text string) (*big.Int, bool) {
	if len(text) > maxSerialBits {
		return nil, false
	}
	return new(big.Int).SetString(text, 16)
}

// stage adds an item to an import, unless the database or the import has it already.
func (c checkedItem) stage(t *store.Tx, p *Progress) error {
	place := int64(p.Staged)
	rest := c.Item
	var der []byte
	rest.Source = ""
	if c.Certificate != nil {
		known, err := c.known(t)
		if err != nil {
			return err
		}
		if known {
			return nil
		}
		place += certificatePlaces
		der = c.Certificate.DER
		rest.Certificate = &Certificate{Credential: c.Certificate.Credential, Account: c.Certificate.Account}
	}
	encoded, _ := json.Marshal(rest) // checkItem has limited the years, so this cannot fail.
	if t.Change(`INSERT INTO import_items (import_id, place, issuer, serial, certificate, item)
		VALUES ($1, $2, $3, $4, $5, $6) ON CONFLICT DO NOTHING`,
		p.Import, place, c.issuer, store.Nullable(c.serial), der, string(encoded)) {
		p.Staged++
		return nil
	}
	var first []byte
	_, err := t.Row(`SELECT certificate FROM import_items WHERE import_id = $1 AND serial = $2 AND issuer = $3`,
		[]any{p.Import, c.serial, c.issuer}, &first)
	if err != nil {
		return err
	}
	return c.checkSame(first)
}

// known reports whether the database has a certificate as the item describes it, or the service has issued it.
func (c checkedItem) known(t *store.Tx) (bool, error) {
	var der []byte
	var credential, account sql.NullString
	found, err := t.Row(`SELECT certificate, credential, account FROM imported_certificates
		WHERE serial = $1 AND issuer = $2
		UNION ALL SELECT certificate, NULL, NULL FROM enroll_requests WHERE serial = $1`,
		[]any{c.serial, c.issuer}, &der, &credential, &account)
	if err != nil {
		return false, err
	}
	if !found {
		return false, nil
	}
	keeps := func(stored sql.NullString, id string) bool { return !stored.Valid || id == "" || id == stored.String }
	return keeps(credential, c.Certificate.Credential) && keeps(account, c.Certificate.Account), c.checkSame(der)
}

func (c checkedItem) checkSame(der []byte) error {
	if bytes.Equal(der, c.Certificate.DER) {
		return nil
	}
	return refuse(c.Source, "another certificate has the serial number %s; leave one of them out", c.serial)
}

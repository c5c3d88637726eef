package foreign

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

const (
	maxLinks = 4 // certificates of a chain below the registered one
	maxSent  = 8 // certificates of a client that are considered

	// CheckInterval is the time between two checks of an enrolled device against the ledger. A change of its CA, its
	// delivery note or a CRL does not wait for that.
	CheckInterval = 15 * time.Minute
	// firstCheck follows an enrolment or a revocation, either of which may have raced with a request in progress.
	firstCheck = time.Minute
)

// The conditions on a row d of foreign_devices: its CA admits it, and a CRL lists a certificate of its chain.
const (
	admitted = `EXISTS (SELECT 1 FROM foreign_cas c WHERE c.name = d.ca AND c.key_ids LIKE '%' || d.anchor || '%'
		AND (c.admit_all = 1 OR
		EXISTS (SELECT 1 FROM foreign_entries e CROSS JOIN foreign_notes n
			WHERE e.entry IN (d.serial, d.alias, '` + keyEntry +
		`' || d.key_id) AND n.id = e.note AND n.ca = d.ca AND n.state = 'active')))`
	revoked = `EXISTS (SELECT 1 FROM foreign_revoked r
		WHERE r.ca = d.ca AND r.link IN (d.link1, d.link2, d.link3, d.link4))`
)

// A Device is a device that a foreign CA admits.
type Device struct {
	ledger.Foreign
	Issuer ledger.Hash // the key id of the CA that signed its certificate
	row    []any       // the columns of foreign_devices from ca to link4
}

func keyID(cert *x509.Certificate) string {
	return fmt.Sprintf("%x", ledger.Sum(cert.RawSubjectPublicKeyInfo))
}

// link names a certificate as a CRL does.
func link(issuerKey string, serial *big.Int) string { return issuerKey + ":" + serial.Text(16) }

// hasUsableKey reports whether a foreign CA may have the certificate's type of key.
func hasUsableKey(cert *x509.Certificate) bool {
	return slices.Contains([]x509.PublicKeyAlgorithm{x509.RSA, x509.ECDSA, x509.Ed25519}, cert.PublicKeyAlgorithm)
}

func issued(parent, cert *x509.Certificate) bool {
	return bytes.Equal(cert.RawIssuer, parent.RawSubject) && cert.CheckSignatureFrom(parent) == nil
}

// Admit returns an operator's foreign device that has a certificate, or why there is none. sent has the other
// certificates that the client sent, in any order. Both results are nil if the certificate does not name a foreign CA
// as its issuer.
func (r *Registry) Admit(
	ctx context.Context, operator ledger.OrgID, cert *x509.Certificate, sent []*x509.Certificate,
) (*Device, error) {
	cas, err := r.current(ctx)
	if err != nil {
		return nil, err
	}
	var refusal error
	for _, v := range cas {
		chain, err := v.verify(cert, sent[:min(len(sent), maxSent)], r.cfg.Now())
		if err != nil {
			if refusal == nil && !errors.Is(err, errOtherVendor) {
				refusal = err
			}
			continue
		}
		d, err := v.identify(operator, chain)
		if err != nil {
			if refusal == nil {
				refusal = err
			}
			continue
		}

		isAdmitted, isRevoked, err := r.evaluate(ctx, d)
		if err != nil {
			return nil, err
		}
		if isAdmitted && !isRevoked { // No other certificate may choose the CRLs, or their signers.
			added, err := r.discover(ctx, v, chain)
			if err != nil {
				return nil, err
			}
			if added {
				if isAdmitted, isRevoked, err = r.evaluate(ctx, d); err != nil {
					return nil, err
				}
			}
		}
		switch {
		case isRevoked:
			return nil, reason.New(reason.ClientRevoked, "a CRL of %s lists certificate %X or a CA above it",
				v.Name, cert.SerialNumber)
		case isAdmitted:
			return d, nil
		}
		// Another registration may have the same root.
		refusal = reason.New(reason.NotOnDeliveryNote, "no delivery note of %s lists the serial %q or the key %s",
			v.Name, d.Serial, keyID(cert))
	}
	return nil, refusal
}

// evaluate reports whether a device's CA admits it, and whether a CRL lists a certificate of its chain.
func (r *Registry) evaluate(ctx context.Context, d *Device) (isAdmitted, isRevoked bool, err error) {
	err = r.reads.QueryRowContext(ctx,
		`SELECT `+admitted+`, `+revoked+` FROM (SELECT $1 || '' AS ca, $2 || '' AS serial, $3 || '' AS alias,
		$4 || '' AS key_id, $5 || '' AS anchor, $6 || '' AS link1, $7 || '' AS link2, $8 || '' AS link3,
		$9 || '' AS link4) d`,
		d.row...).Scan(&isAdmitted, &isRevoked)
	return isAdmitted, isRevoked, err
}

var errOtherVendor = errors.New("the certificate is from another vendor")

// verify returns the chain from a certificate to one of the vendor's. It returns errOtherVendor if no certificate of
// the vendor has the name of its issuer.
func (v *vendor) verify(cert *x509.Certificate, sent []*x509.Certificate, now time.Time) ([]*x509.Certificate, error) {
	// The search goes down from the registered certificates, so a stranger cannot choose the keys that verify
	// signatures.
	known := slices.Clone(v.certificates)
	opts := x509.VerifyOptions{Roots: v.roots, Intermediates: x509.NewCertPool(), CurrentTime: now,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	for i := 0; i < len(known); i++ {
		opts.Intermediates.AddCert(known[i])
		for _, c := range sent {
			if c.IsCA && hasUsableKey(c) && !slices.ContainsFunc(known, c.Equal) && issued(known[i], c) {
				known = append(known, c)
			}
		}
	}
	if !slices.ContainsFunc(known, func(c *x509.Certificate) bool {
		return bytes.Equal(c.RawSubject, cert.RawIssuer)
	}) {
		return nil, errOtherVendor
	}
	leaf := *cert
	// identify reads them. crypto/x509 does not know the names of TPMs and of RFC 4108.
	leaf.UnhandledCriticalExtensions = nil
	chains, err := leaf.Verify(opts)
	if err != nil {
		if i := slices.IndexFunc(append(known, cert), func(c *x509.Certificate) bool {
			return (c == cert || bytes.Equal(c.RawSubject, cert.RawIssuer)) && checkDates(c, now) != nil
		}); i >= 0 {
			return nil, checkDates(append(known, cert)[i], now)
		}
		if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
			return nil, checkDates(invalid.Cert, now)
		}
		return nil, reason.New(reason.ForeignChainRefused, "the certificate from %q has no valid chain to %s: %v",
			cert.Issuer, v.Name, err)
	}
	if len(chains[0]) < 2 || len(chains[0]) > maxLinks+1 || cert.IsCA {
		return nil, reason.New(reason.ForeignChainRefused, "%q is a CA, or is more than %d certificates below %s",
			cert.Subject, maxLinks, v.Name)
	}
	return chains[0], nil
}

func checkDates(c *x509.Certificate, now time.Time) error {
	if now.Before(c.NotBefore) || now.After(c.NotAfter) {
		return reason.New(reason.ClientExpired, "the certificate %q is valid from %s to %s", c.Subject,
			c.NotBefore.Format(time.RFC3339), c.NotAfter.Format(time.RFC3339))
	}
	return nil
}

// identify returns the device of a verified chain.
func (v *vendor) identify(operator ledger.OrgID, chain []*x509.Certificate) (*Device, error) {
	cert := chain[0]
	anchor := chain[len(chain)-1]
	parsed, err := profile.ParseIssued(cert.Raw)
	if err != nil {
		return nil, reason.New(reason.ForeignChainRefused, "%v", err)
	}
	serial, err := v.identifier.Serial(parsed, ledger.Sum(chain[1].RawSubjectPublicKeyInfo))
	if err != nil {
		return nil, reason.New(reason.ForeignChainRefused, "%v", err)
	}
	if !profile.ValidIssuedSerial(serial) {
		return nil, reason.New(reason.ForeignChainRefused,
			"the subject %q has no serial; register the CA with another --device-id", cert.Subject)
	}
	alias := serial
	if v.identifier.Source == ledger.FromSerialNumber {
		alias = v.normalise(cert.SerialNumber.Text(16))
	}
	row := []any{v.Name, serial, alias, keyID(cert), keyID(anchor), "", "", "", ""}
	for i, parent := range chain[1:] {
		row[5+i] = link(keyID(parent), chain[i].SerialNumber)
	}
	return &Device{ledger.Foreign{
		Operator:    operator,
		Vendor:      v.Name,
		Serial:      serial,
		Profile:     v.profile,
		SPKI:        cert.RawSubjectPublicKeyInfo,
		Certificate: ledger.Sum(cert.Raw),
		CA:          ledger.Sum(anchor.Raw),
	}, ledger.Sum(chain[1].RawSubjectPublicKeyInfo), row}, nil
}

// Watch records in t that the device enrols, so that [Registry.Due] returns it from now on.
func (d *Device) Watch(t *store.Tx, now time.Time) {
	t.Change(`INSERT INTO foreign_devices (ca, serial, alias, key_id, anchor, link1, link2, link3, link4, id,
		certificate, check_at)
		VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12) ON CONFLICT (id)
		DO UPDATE SET alias = $3, anchor = $5, link1 = $6,
		link2 = $7, link3 = $8, link4 = $9, certificate = $11, ended = 0,
		check_at = CASE WHEN foreign_devices.check_at < $12 THEN foreign_devices.check_at ELSE $12 END`,
		append(slices.Clip(d.row), fmt.Sprintf("%x", d.ID()), fmt.Sprintf("%x", d.Certificate),
			now.Add(firstCheck).UnixMilli())...)
}

// Enrolled is an enrolled device that is due for a check.
type Enrolled struct {
	ID, Key, Certificate string // the id of its record, its key id and the SHA-256 of its certificate, in hex
	Issuer               string // the key id of the CA that signed its certificate, in hex
	Name                 string // VENDOR/SERIAL
	// Why says why the device must be revoked, or is empty. The caller may set it.
	Why string

	ended   bool
	checkAt int64
}

// Due returns at most store.MaxBatch devices that are due for a check. The caller revokes those that need it, and then
// calls [Registry.Checked].
func (r *Registry) Due(ctx context.Context) ([]Enrolled, error) {
	list, err := store.Collect(ctx, r.reads, func(e *Enrolled) []any {
		return []any{&e.ID, &e.Key, &e.Certificate, &e.Issuer, &e.Name, &e.ended, &e.checkAt, &e.Why}
	}, `SELECT id, key_id, certificate, SUBSTR(link1, 1, 64), ca || '/' || serial, ended, check_at,
		CASE WHEN `+revoked+
		` THEN 'the vendor''s CRL lists it'
		WHEN NOT `+admitted+` THEN 'its CA no longer admits it' ELSE '' END
		FROM foreign_devices d WHERE check_at <= $1 ORDER BY check_at LIMIT $2`,
		r.cfg.Now().UnixMilli(), store.MaxBatch)
	return list, store.Wrap("listing the foreign devices to check", err)
}

// Checked schedules the next check of devices. It forgets a revoked device at its second check, unless a request of the
// device is still unfinished.
func (r *Registry) Checked(ctx context.Context, devices []Enrolled) error {
	now := r.cfg.Now()
	err := store.Transact(ctx, r.cfg.DB, func(t *store.Tx) error {
		const unchanged = ` WHERE id = $1 AND check_at = $2 AND certificate = $3`
		for _, e := range devices {
			ended := 0
			next := now.Add(CheckInterval)
			if e.Why != "" {
				ended = 1
				next = now.Add(firstCheck)
			}
			if e.Why == "" || !e.ended ||
				!t.Change(`DELETE FROM foreign_devices`+unchanged+` AND ended = 1 AND NOT EXISTS
				(SELECT 1 FROM enroll_requests WHERE log_index IS NULL AND refusal = 0 AND device_key = $1)`,
					e.ID, e.checkAt, e.Certificate) {
				t.Change(`UPDATE foreign_devices SET ended = $4, check_at = $5`+unchanged, e.ID, e.checkAt,
					e.Certificate, ended, next.UnixMilli())
			}
		}
		return nil
	})
	return store.Wrap("recording the checks of foreign devices", err)
}

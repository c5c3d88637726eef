package enroll

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// This file lets the issuing path authenticate, renew and revoke the certificates from before the move to Quorate. An
// entry stands for such a certificate, although the journal has no row for it. That entry never has a device.

// Imported returns the certificates from before the move to Quorate.
func (s *Service) Imported() *imported.Store { return s.imported }

// chainOf returns the SHA-256 and the chain of the issuer with an imported.IssuerKey. Of several certificates for that
// key, it chooses the one that expires last.
func (c *CAs) chainOf(issuerKey string) (id ledger.Hash, chain []*x509.Certificate) {
	for hash, other := range c.Chains {
		if imported.IssuerKey(other[0]) == issuerKey && (chain == nil ||
			cmp.Or(other[0].NotAfter.Compare(chain[0].NotAfter), bytes.Compare(hash[:], id[:])) > 0) {
			id = hash
			chain = other
		}
	}
	return id, chain
}

// importedEntry returns the entry that stands for an imported certificate.
func (s *Service) importedEntry(r *imported.Record) *entry {
	cert := r.Certificate
	e := &entry{
		id:         r.ID(),
		state:      statePublished,
		imported:   r,
		cert:       cert,
		der:        cert.Raw,
		key:        ledger.Sum(cert.RawSubjectPublicKeyInfo),
		credential: r.Credential,
		account:    r.Account,
		party:      "credential:" + r.Credential,
		revoked:    r.Revocation != nil,
	}
	if r.Account != "" {
		e.party = accountPrefix + r.Account
	}
	e.issuer, _ = s.cfg.CAs().chainOf(r.Issuer)
	return e
}

type issuerKey struct{}

// WithIssuer returns a context in which [Issuer.Certificate] and [Issuer.Revoke] consider only the imported
// certificates of the CAs that match. The serial numbers of imported certificates are unique only for each CA.
func WithIssuer(ctx context.Context, match func(ca *x509.Certificate) bool) context.Context {
	return context.WithValue(ctx, issuerKey{}, match)
}

// WithIssuerName is [WithIssuer] for the CAs that have a name, which is in DER.
func WithIssuerName(ctx context.Context, name []byte) context.Context {
	return WithIssuer(ctx, func(ca *x509.Certificate) bool { return bytes.Equal(ca.RawSubject, name) })
}

// bySerial returns the entry of a published or an imported certificate.
func (s *Service) bySerial(ctx context.Context, serial *big.Int) (*entry, error) {
	if e, err := s.journal.bySerial(ctx, serial); err != ErrNotFound {
		return e, err
	}
	found, err := s.imported.Find(ctx, serial)
	if err != nil {
		return nil, unavailable(err)
	}
	if match, ok := ctx.Value(issuerKey{}).(func(*x509.Certificate) bool); ok {
		found = slices.DeleteFunc(found, func(r *imported.Record) bool {
			_, chain := s.cfg.CAs().chainOf(r.Issuer)
			return chain == nil || !match(chain[0])
		})
	}
	switch len(found) {
	case 0:
		return nil, ErrNotFound
	case 1:
		return s.importedEntry(found[0]), nil
	}
	return nil, reason.New(reason.CertificateNotIssued,
		"%d issuers have a certificate %x, and the request does not say which it means", len(found), serial)
}

// authenticateImported authenticates the holder of a certificate that the import r has byte for byte. A certificate
// that may not renew still authenticates, so it can revoke itself.
func (s *Service) authenticateImported(cert *x509.Certificate, r *imported.Record) (*Client, error) {
	if err := checkValidity(cert, s.cfg.Now()); err != nil {
		return nil, err
	}
	status, err := s.local.withAdvance(cert, r.Revocation)
	if err != nil {
		return nil, err
	}
	if err := checkStatus("the certificate", status); err != nil {
		return nil, err
	}
	e := s.importedEntry(r)
	return &Client{KeyID: e.key, Certificate: cert, own: e}, nil
}

// statusOf returns the status of a certificate whose imported revocation may be nil.
func statusOf(r *imported.Revocation) ledger.Status {
	switch {
	case r == nil:
		return ledger.Good
	case r.Reason == ledger.CertificateHold:
		return ledger.Suspended
	}
	return ledger.Revoked
}

// goesBackToImport reports whether an entry is an imported certificate or one of its renewals.
func (e *entry) goesBackToImport() bool { return e.imported != nil || imported.IsID(e.family) }

// authorizeImportedRenewal authorises the renewal of an imported certificate, or of one of its renewals. The admin who
// attached the certificate to a credential has endorsed its names, so they need no challenge. A credential with its own
// ACME directory must also allow self-renewal, as for the certificates that its accounts order.
func (s *Service) authorizeImportedRenewal(ctx context.Context, o *order, c *Client) error {
	old := c.own
	names := c.own.names
	if old.imported != nil {
		if err := checkAttached(old.imported); err != nil {
			return err
		}
		names = NamesToRenew(c.Certificate)
	}
	credential, err := s.credentials.unrevoked(ctx, old.credential)
	if err != nil {
		return err
	}
	if credential.Directory != "" && !credential.SelfRenewal {
		return cannotRenewItself()
	}
	if err := s.authorizeGrant(ctx, o, credential, names, names.all(), Holder{Imported: true}); err != nil {
		return err
	}
	o.request.Within = c.Certificate
	o.renews = old.imported
	return nil
}

// checkImportedRenewal implements imported.Config.CheckRenewal. It makes the checks of a renewal that need no new key.
func (s *Service) checkImportedRenewal(ctx context.Context, r *imported.Record) error {
	o := &order{entry: new(entry)}
	err := s.authorizeImportedRenewal(ctx, o, &Client{Certificate: r.Certificate, own: s.importedEntry(r)})
	if err != nil {
		return err
	}
	_, _, err = s.checkRequest(ctx, o.request)
	return err
}

// checkAttached refuses an imported certificate that has no right to renew.
func checkAttached(r *imported.Record) error {
	if r.Certificate.IsCA {
		return reason.New(reason.TemplateNotAllowed, "the service does not renew the certificate of a CA")
	}
	if r.Credential == "" {
		return reason.New(reason.TemplateNotAllowed, "imported certificate %x may not renew; an admin allows that with quorate authority certificate import --credential", r.Certificate.SerialNumber)
	}
	return nil
}

// NamesToRenew returns the names that the renewal of an imported certificate asks for. Its common name comes first, so
// that the renewal keeps it. The CA refuses the renewal if the certificate has names of other kinds.
func NamesToRenew(cert *x509.Certificate) Names {
	names, _ := namesInExtensions(cert.Extensions) // After an error there are none, which the CA refuses.
	common := canonicalName(cert.Subject.CommonName)
	if i := slices.Index(names.DNS, common); i > 0 {
		names.DNS = slices.Insert(slices.Delete(names.DNS, i, i+1), 0, common)
	}
	isAltNames := func(e pkix.Extension) bool { return e.Id.String() == oidAltNames }
	if !slices.ContainsFunc(cert.Extensions, isAltNames) && common != "" {
		names.add(common)
	}
	return names
}

// checkImports refuses a new request that renews a revoked imported certificate, or that would give a device the key of
// an imported certificate; see checkKeys.
func (e *entry) checkImports(t *store.Tx) error {
	if e.renews != nil && e.renews.Revoked(t) {
		return checkStatus("the certificate", ledger.Revoked)
	}
	if !e.isDevice() || e.key == e.identity {
		return nil
	}
	shared, err := t.Row(`SELECT 1 FROM imported_certificates WHERE key_id = $1`, []any{hashText(e.key)}, new(int))
	if err != nil {
		return unavailable(err)
	}
	if shared {
		return reason.New(reason.KeyNotAccepted, "the key has an imported certificate; generate a new key")
	}
	return nil
}

// checkSerialUnused fails if an import has the serial number that a CA has just drawn.
func checkSerialUnused(ctx context.Context, imports *imported.Store, issuer, cert *x509.Certificate) error {
	known, _, err := imports.Status(ctx, imported.IssuerKey(issuer), cert.SerialNumber)
	if err != nil {
		return err
	}
	if known {
		return fmt.Errorf("an import has the serial number %x", cert.SerialNumber)
	}
	return nil
}

// revokeImported revokes an imported certificate for its revokeFor reason. That is final once the database has it.
func (s *Service) revokeImported(ctx context.Context, e *entry) error {
	code := reason.AlreadyRevoked
	err := s.journal.write(ctx, func(t *store.Tx) {
		if e.imported.Revoke(t, int(e.revokeFor), s.cfg.Now()) {
			code = reason.Accepted
		}
		s.journal.recordRevocation(t, e, code)
	})
	if err != nil {
		return err
	}
	if code != reason.Accepted {
		return reason.New(reason.CertificateAlreadyRevoked, "certificate %x", e.cert.SerialNumber)
	}
	return nil
}

// amongImported is the part of Search for imported certificates. They have neither a device nor a template.
func (q search) amongImported(ctx context.Context, s *Service, limit int) ([]Record, error) {
	f := imported.Filter{
		After:         q.after,
		ExpiresBefore: q.ExpiresBefore,
		Serial:        q.Serial,
		Name:          q.Name,
		Credential:    q.Credential,
		Account:       q.Account,
		Unrenewed:     q.Unrenewed,
		DueBy:         q.DueBy,
	}
	if q.Status != "" {
		f.Revoked = new(q.Status == "revoked")
	}
	for hash, chain := range s.cfg.CAs().Chains {
		if len(q.Issuer) == issuerIDLength && strings.HasPrefix(hashText(hash), q.Issuer) {
			f.Issuer = imported.IssuerKey(chain[0])
		}
	}
	if q.Device != "" || q.Template != "" || q.Issuer != "" && f.Issuer == "" {
		return nil, nil
	}
	found, err := s.imported.Search(ctx, f, limit)
	if err != nil {
		return nil, unavailable(err)
	}
	records := make([]Record, len(found))
	for i, r := range found {
		if records[i], err = s.importedEntry(r).record(q); err != nil {
			return nil, err
		}
	}
	return records, nil
}

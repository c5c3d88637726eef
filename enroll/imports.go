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

// This file lets the issuing path authenticate, renew and revoke the certificates from before the move to Quorate. The
// journal has no row for such a certificate, and it never belongs to a device.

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

// importedOrigin returns the origin of an imported certificate.
func importedOrigin(r *imported.Record) *origin {
	party := "credential:" + r.Credential
	if r.Account != "" {
		party = accountPrefix + r.Account
	}
	return &origin{id: r.ID(), party: party, credential: r.Credential, account: r.Account, imported: r}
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

// importedResult is the part of Certificate for imported certificates.
func (s *Service) importedResult(ctx context.Context, serial *big.Int) (result, error) {
	r, err := s.findImported(ctx, serial)
	if err != nil {
		return result{}, err
	}
	issuer, _ := s.cfg.CAs().chainOf(r.Issuer)
	return result{
		state:     statePublished,
		account:   r.Account,
		cert:      r.Certificate,
		issuer:    issuer,
		offLedger: true,
		revoked:   r.Revocation != nil,
	}, nil
}

// findImported returns the imported certificate that has a serial number, or ErrNotFound. See WithIssuer.
func (s *Service) findImported(ctx context.Context, serial *big.Int) (*imported.Record, error) {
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
		return found[0], nil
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
	return &Client{KeyID: ledger.Sum(cert.RawSubjectPublicKeyInfo), Certificate: cert, own: importedOrigin(r)}, nil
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

// goesBackToImport reports whether a certificate is an imported one, or one of the renewals of such a certificate.
func (o *origin) goesBackToImport() bool { return o.imported != nil || imported.IsID(o.family) }

// authorizeImportedRenewal authorises the renewal of an imported certificate, or of one of its renewals. The admin who
// attached the certificate to a credential has endorsed its names, so they need no challenge. A credential with its own
// ACME directory must also allow self-renewal, as for the certificates that its accounts order.
func (s *Service) authorizeImportedRenewal(ctx context.Context, cert *x509.Certificate, old *origin) (permit, error) {
	names := old.names
	if old.imported != nil {
		if err := checkAttached(old.imported); err != nil {
			return permit{}, err
		}
		names = NamesToRenew(cert)
	}
	credential, err := s.credentials.unrevoked(ctx, old.credential)
	if err != nil {
		return permit{}, err
	}
	if credential.Directory != "" && !credential.SelfRenewal {
		return permit{}, cannotRenewItself()
	}
	p, err := s.authorizeGrant(ctx, credential, names, names.all(), Holder{Imported: true})
	if err != nil {
		return permit{}, err
	}
	p.signing.Within = cert
	return p, nil
}

// checkImportedRenewal implements imported.Config.CheckRenewal. It makes the checks of a renewal that need no new key.
func (s *Service) checkImportedRenewal(ctx context.Context, r *imported.Record) error {
	p, err := s.authorizeImportedRenewal(ctx, r.Certificate, importedOrigin(r))
	if err != nil {
		return err
	}
	_, _, err = s.checkRequest(ctx, p.signing)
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
func (a *applicant) checkImports(t *store.Tx, key ledger.Hash) error {
	if a.imported != nil && a.imported.Revoked(t) {
		return checkStatus("the certificate", ledger.Revoked)
	}
	if !a.isDevice() || key == a.identity() {
		return nil
	}
	shared, err := t.Row(`SELECT 1 FROM imported_certificates WHERE key_id = $1`, []any{hashText(key)}, new(int))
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

// revokeImported is the part of Revoke for imported certificates. Their revocation is final once the database has it.
func (s *Service) revokeImported(ctx context.Context, c *Client, serial *big.Int, crlReason int) error {
	r, err := s.findImported(ctx, serial)
	if err != nil {
		return err
	}
	if err := s.checkMayRevoke(ctx, c, r.Certificate, ledger.Hash{}, importedOrigin(r), crlReason); err != nil {
		return err
	}
	if err := checkCRLReason(crlReason); err != nil {
		return err
	}
	if r.Revocation != nil && c != nil { // An admin may escalate the reason, also after a suspension.
		return reason.New(reason.CertificateAlreadyRevoked, "certificate %x", serial)
	}

	code := reason.AlreadyRevoked
	err = s.journal.write(revocationContext(ctx, c), func(t *store.Tx) {
		if r.Revoke(t, crlReason, s.cfg.Now()) {
			code = reason.Accepted
		}
		s.journal.recordRevocation(t, serial, uint64(crlReason), code)
	})
	if err != nil {
		return err
	}
	if code != reason.Accepted {
		return reason.New(reason.CertificateAlreadyRevoked, "certificate %x", serial)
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
		issuer, _ := s.cfg.CAs().chainOf(r.Issuer)
		record := q.describe(r.Certificate, issuer)
		record.Imported = true
		record.Credential = r.Credential
		record.Account = r.Account
		record.position.Issuer = r.Issuer
		if r.Revocation != nil {
			record.setRevocation(r.Revocation)
		}
		records[i] = record
	}
	return records, nil
}

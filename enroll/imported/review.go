package imported

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/reason"
)

// Findings are what an admin must know about the unexpired certificates of an import.
type Findings struct {
	// Unattached has one sentence for each certificate that its item's credential cannot renew.
	Unattached []string `json:"unattached,omitempty"`
	// Warnings has the results of [Warning].
	Warnings []string `json:"warnings,omitempty"`
}

// Warning returns the risk and the remedy if a certificate can pose as the service, which has some hosts, and otherwise
// "". A revocation does not end that risk, because few clients check the status of a signer or a server.
func Warning(cert *x509.Certificate, hosts []string, now time.Time) string {
	i := slices.IndexFunc(hosts, func(host string) bool { return cert.VerifyHostname(host) == nil })
	switch {
	case !now.Before(cert.NotAfter), i < 0 && !authority.PosesAsRA(cert):
		return ""
	case !authority.PosesAsRA(cert):
		return fmt.Sprintf("Certificate %x (%.100q) is valid for %s. Its holder can pose as the CA and the sign-in page, and with a wildcard also as the hosts of other credentials. Revoke it unless you trust its holder.",
			cert.SerialNumber, cert.Subject.CommonName, hosts[i])
	}
	return fmt.Sprintf("Certificate %x (%.100q) can pose as the signer of CMP or SCEP responses until %s. Revoke it, and have its key destroyed. Otherwise, clients are safe only if they check the signer against the CRL.",
		cert.SerialNumber, cert.Subject.CommonName, cert.NotAfter.UTC().Format(time.RFC3339))
}

// review adds the findings about a certificate to f. It removes the item's credential unless that may be attached, so
// an import never takes a right to renew away.
func (s *Store) review(ctx context.Context, c *checkedItem, f *Findings) error {
	now := s.cfg.Now()
	if warning := Warning(c.cert, s.cfg.Hosts(), now); warning != "" {
		f.Warnings = append(f.Warnings, warning)
	}
	id := c.Certificate.Credential
	if id == "" || !now.Before(c.cert.NotAfter) {
		return nil
	}
	var refusal *reason.Error
	if s.cfg.CheckRenewal != nil {
		err := s.cfg.CheckRenewal(ctx, &Record{Certificate: c.cert, Issuer: c.issuer, Credential: id})
		if !errors.As(err, &refusal) {
			return err
		}
	}
	earlier, err := s.credentialOf(ctx, c)
	if err != nil {
		return err
	}
	if refusal == nil && earlier == "" {
		return nil
	}
	c.Certificate = &Certificate{DER: c.Certificate.DER, Account: c.Certificate.Account}
	if refusal != nil {
		name := cmp.Or(append([]string{c.cert.Subject.CommonName}, Names(c.cert)...)...)
		text := fmt.Sprintf("%.100s (serial %s): %.300s", name, c.serial, cmp.Or(refusal.Detail, refusal.Code.String()))
		if earlier != "" {
			text += "; it keeps credential " + earlier
		}
		f.Unattached = append(f.Unattached, text)
	}
	return nil
}

// credentialOf returns the credential that an earlier import has attached to a certificate, or "".
func (s *Store) credentialOf(ctx context.Context, c *checkedItem) (string, error) {
	found, err := records(ctx, s.reads, `imported_certificates c`, `c.serial = $1 AND c.issuer = $2`,
		c.serial, c.issuer)
	if err != nil {
		return "", err
	}
	if len(found) == 0 {
		return "", nil
	}
	return found[0].Credential, nil
}

package enroll

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/netip"
	"unicode/utf8"

	"github.com/quorate-pki/quorate/reason"
)

// ParseCSR parses one PKCS #10 request in PEM or DER, and verifies its signature. It refuses data that another program
// could read as a different request, because an admin may have inspected it with that program. The error has the code
// reason.RequestMalformed, reason.KeyNotAccepted or reason.BadProofOfPossession.
func ParseCSR(data []byte) (*x509.CertificateRequest, error) {
	if blocks := bytes.Count(data, []byte("-----BEGIN")); blocks > 0 {
		block, _ := pem.Decode(bytes.TrimPrefix(data, []byte("\uFEFF")))
		if block == nil || blocks > 1 || !utf8.Valid(data) {
			return nil, reason.New(reason.RequestMalformed, "a request in PEM must be text with exactly one block")
		}
		data = block.Bytes
	}
	csr, err := x509.ParseCertificateRequest(data)
	switch {
	case err != nil:
		return nil, reason.New(reason.RequestMalformed, "the %d bytes are not a PKCS #10 request", len(data))
	case csr.PublicKey == nil:
		return nil, reason.New(reason.KeyNotAccepted, "the public key is not an ECDSA, RSA or Ed25519 key")
	case csr.CheckSignature() != nil:
		return nil, reason.New(reason.BadProofOfPossession, "the signature of the PKCS #10 request is invalid")
	}
	return csr, nil
}

// NamesToSign returns the names that [Service.Sign] takes from a request: its DNS names and IP addresses, and without a
// DNS name also its common name, if that is a host name or an address.
func NamesToSign(csr *x509.CertificateRequest) ([]string, error) {
	asked, err := namesInExtensions(csr.Extensions)
	if err != nil {
		return nil, err
	}
	common := canonicalName(csr.Subject.CommonName)
	if _, notAddress := netip.ParseAddr(common); len(asked.DNS) == 0 && (notAddress == nil || isNameOrPattern(common)) {
		asked.add(common)
	}
	if len(asked.DNS)+len(asked.IP) == 0 {
		return nil, reason.New(reason.NameNotAllowed, "the request has no alternative name, and its common name %.100q is not a host name; create it again with the host's name", csr.Subject.CommonName)
	}
	if err := asked.checkForm(); err != nil {
		return nil, err
	}
	return asked.all(), nil
}

// Sign issues a certificate that an admin has approved, for a request as [ParseCSR] takes it. It takes only the key and
// the [NamesToSign] from the request, and the rest from the template, as in [Request]. It refuses the service's own
// names, those of published devices and those that a credential reserves. The certificate has no credential, so it
// cannot renew itself.
//
// Within [RepeatWindow], the same request gets the same certificate. So the caller repeats it after ErrPending.
func (s *Service) Sign(ctx context.Context, request []byte, template string) (*Issued, error) {
	csr, err := ParseCSR(request)
	if err != nil {
		return nil, err
	}
	names, err := NamesToSign(csr)
	if err != nil {
		return nil, err
	}
	req := Request{Template: template, PublicKey: csr.PublicKey, Evidence: csr.Raw}
	for _, name := range names {
		if err := s.credentials.checkUnclaimed(ctx, name, "", true); err != nil {
			return nil, err
		}
		if err := checkNoIdentity(s.cfg.Mirror, name); err != nil {
			return nil, err
		}
		req.Names.add(name)
	}
	series := fmt.Sprintf("admin/%x", sha256.Sum256(fmt.Appendf(nil, "%q %x", template, csr.Raw)))
	return Series{Issuer: s, Name: series, Now: s.cfg.Now()}.Issue(ctx, req)
}

package acme

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"math/big"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// published returns a certificate of the CA by its serial number.
func (s *Server) published(ctx context.Context, serial *big.Int) (*enroll.Issued, error) {
	issued, err := s.issuer.Certificate(ctx, serial)
	if errors.Is(err, enroll.ErrNotFound) {
		return nil, notFound("certificate")
	}
	return issued, err
}

// getCertificate returns an order's certificate and its chain without the root (RFC 8555 section 7.4.2).
func (s *Server) getCertificate(ctx context.Context, w http.ResponseWriter, r *request) error {
	o, err := s.loadOrder(ctx, r)
	if err != nil {
		return err
	}
	serial, ok := new(big.Int).SetString(o.Serial, 16)
	if !ok || o.Status != statusValid {
		return notFound("certificate")
	}
	issued, err := s.published(ctx, serial)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/pem-certificate-chain")
	for _, cert := range append([]*x509.Certificate{issued.Certificate}, issued.Intermediates()...) {
		pem.Encode(w, &pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})
	}
	return nil
}

// revoke revokes a certificate (RFC 8555 section 7.6).
func (s *Server) revoke(ctx context.Context, w http.ResponseWriter, r *request) error {
	var in struct {
		Certificate string `json:"certificate"`
		Reason      int    `json:"reason"`
	}
	if err := r.parse(&in); err != nil {
		return err
	}
	der, err := decode(in.Certificate)
	if err != nil {
		return malformed("the certificate is not in base64url")
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return malformed("the certificate is not valid: %v", err)
	}
	ctx = enroll.WithIssuerName(ctx, cert.RawIssuer)
	issued, err := s.published(ctx, cert.SerialNumber)
	if err != nil {
		return err
	}
	if !cert.Equal(issued.Certificate) { // Anyone can create a certificate with this serial number and their own key.
		return notFound("certificate")
	}
	client, err := s.authorizeRevocation(ctx, r, issued, in.Reason)
	if err != nil {
		return err
	}
	// The key of a revoked certificate may be public, so this request causes no write.
	if issued.Revoked {
		return refuse(reason.CertificateAlreadyRevoked, "certificate %x", cert.SerialNumber)
	}
	if r.account == nil {
		if err := s.useNonce(ctx, r); err != nil {
			return err
		}
	}
	if err := s.issuer.Revoke(r.attribute(ctx), client, cert.SerialNumber, in.Reason); err != nil {
		return err
	}
	w.WriteHeader(http.StatusOK)
	return nil
}

// attribute names the signer of a request for the audit trail.
func (r *request) attribute(ctx context.Context) context.Context {
	if r.account == nil {
		return audittrail.WithActor(ctx, "certificate-key")
	}
	return audittrail.WithActor(ctx, "acme-account:"+r.account.id)
}

// authorizeRevocation checks that the signer of a request may revoke a certificate. For the certificate's own account
// and its key it returns the client instead, and leaves the decision to the issuer. The client is nil if the account's
// challenges authorise the revocation, so that the issuer makes no check of its own.
func (s *Server) authorizeRevocation(
	ctx context.Context, r *request, issued *enroll.Issued, crlReason int,
) (*enroll.Client, error) {
	cert := issued.Certificate
	if r.account == nil {
		if !sameKey(r.key, cert.PublicKey) {
			return nil, refuse(reason.NotOwnCertificate, "the request is not signed by the certificate's key")
		}
		return &enroll.Client{KeyID: ledger.Sum(cert.RawSubjectPublicKeyInfo), Certificate: cert}, nil
	}
	if r.account.isDevice() {
		return s.authenticateDevice(ctx, r.key)
	}
	if issued.Account == r.account.id {
		return &enroll.Client{Account: issued.Account}, nil
	}
	held, err := s.authorizedIdentifiers(ctx, r.account)
	if err != nil {
		return nil, err
	}
	ids := certificateIdentifiers(cert)
	proven := len(ids) > 0 && !slices.ContainsFunc(ids, func(id identifier) bool { return !held[id] })
	if r.account.open && !authority.IsChallengeOnly(cert) { // A challenge must not end what a credential has granted.
		proven = false
	}
	switch {
	case proven && crlReason != ledger.KeyCompromise: // That would also end the key's certificates for other names.
		return nil, nil
	case proven:
		return nil, refuse(reason.RevocationReasonRefused,
			"only the certificate's key or its own account can report keyCompromise")
	}
	return nil, refuse(reason.NotOwnCertificate,
		"the account did not order the certificate and has not passed a challenge for each of its names")
}

// authorizedIdentifiers returns the identifiers whose challenge an account has passed. A name that its credential
// merely allows does not count, because other credentials may allow it too.
func (s *Server) authorizedIdentifiers(ctx context.Context, a *account) (map[identifier]bool, error) {
	held := map[identifier]bool{}
	for after := ""; ; {
		orders, err := s.db.liveOrders(ctx, a.id, after, s.now())
		if err != nil {
			return nil, err
		}
		if len(orders) == 0 {
			return held, nil
		}
		for _, o := range orders {
			after = o.id
			for _, authz := range o.Authorizations {
				if authz.Status == statusValid && authz.Attempted != "" {
					held[authz.Identifier] = true
				}
			}
		}
	}
}

func certificateIdentifiers(cert *x509.Certificate) []identifier {
	var ids []identifier
	for _, name := range cert.DNSNames {
		ids = append(ids, identifier{identifierDNS, name})
	}
	for _, ip := range cert.IPAddresses {
		ids = append(ids, identifier{identifierIP, ip.String()})
	}
	for _, uri := range cert.URIs {
		if instance, ok := strings.CutPrefix(uri.String(), "urn:uuid:"); ok {
			ids = append(ids, identifier{identifierNF, instance})
		}
	}
	return ids
}

// certificateByID finds a certificate by its identifier in RFC 9773 section 4.1.
func (s *Server) certificateByID(ctx context.Context, id string) (*enroll.Issued, error) {
	first, second, _ := strings.Cut(id, ".")
	keyID, keyErr := decode(first)
	serial, serialErr := decode(second)
	if keyErr != nil || serialErr != nil || len(serial) == 0 || len(serial) > 21 {
		return nil, malformed("a certificate identifier is an authority key identifier and a serial number in base64url, joined by a dot")
	}
	ctx = enroll.WithIssuer(ctx, func(ca *x509.Certificate) bool { return bytes.Equal(ca.SubjectKeyId, keyID) })
	issued, err := s.published(ctx, new(big.Int).SetBytes(serial))
	if err != nil {
		return nil, err
	}
	if !bytes.Equal(keyID, issued.Certificate.AuthorityKeyId) {
		return nil, notFound("certificate")
	}
	return issued, nil
}

// renewalInfo tells a client when to renew a certificate (RFC 9773 section 4.2). The window begins after two thirds of
// the validity and ends after five sixths. For a revoked certificate it is in the past.
func (s *Server) renewalInfo(w http.ResponseWriter, r *http.Request) error {
	issued, err := s.certificateByID(r.Context(), r.PathValue("id"))
	if err != nil {
		return err
	}
	cert := issued.Certificate
	sixth := cert.NotAfter.Sub(cert.NotBefore) / 6
	start := cert.NotAfter.Add(-2 * sixth)
	end := cert.NotAfter.Add(-sixth)
	if issued.Revoked {
		start = s.now().Add(-2 * time.Hour)
		end = s.now().Add(-time.Hour)
	}
	w.Header().Set("Retry-After", strconv.Itoa(int(min(max(sixth/2, time.Minute), 6*time.Hour).Seconds())))
	return writeJSON(w, http.StatusOK, map[string]any{"suggestedWindow": map[string]string{
		"start": start.UTC().Format(time.RFC3339), "end": end.UTC().Format(time.RFC3339)}})
}

// checkReplaces checks the certificate that a new order replaces (RFC 9773 section 5).
//
// Naming a certificate grants nothing and reserves nothing, so any number of orders of any account may name it. A
// client keeps naming its last certificate after a move, a change of account or an interrupted renewal. A refusal would
// end its renewals.
func (s *Server) checkReplaces(ctx context.Context, o *order) error {
	issued, err := s.certificateByID(ctx, o.Replaces)
	if p, ok := errors.AsType[*problem](err); ok && p.Code == reason.ACMEResourceNotFound {
		return nil
	}
	if err != nil {
		return err
	}
	if issued.Account != o.accountID {
		return nil
	}
	ids := certificateIdentifiers(issued.Certificate)
	if !slices.ContainsFunc(o.Authorizations, func(a authorization) bool {
		return slices.Contains(ids, a.Identifier)
	}) {
		return malformed("the order shares no identifier with the certificate that it replaces")
	}
	return nil
}

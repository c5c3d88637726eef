package acme

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/reason"
)

const (
	// publicationWait is how long finalize waits for the ledger before it answers "processing".
	publicationWait = 5 * time.Second
	// journalDeadline is how long an order can be processing without the issuer knowing its request. After that, the
	// issuer must have failed to record it.
	journalDeadline = time.Minute
)

// requestID returns the id of the order's request to the issuer. It never changes, so the issuer signs at most one
// certificate for an order, whatever happens to the order's row. The issuer's journal is thus the record that an order
// has been finalised, and the row stays "ready" until there is an answer to store.
func (o *order) requestID() string { return "acme/" + o.id }

// finalize issues the certificate of an order (RFC 8555 section 7.4).
func (s *Server) finalize(ctx context.Context, w http.ResponseWriter, r *request) error {
	o, err := s.loadOrder(ctx, r)
	if err != nil {
		return err
	}
	if err := o.checkReady(s.now()); err != nil {
		return err
	}
	grant, err := s.authorize(ctx, r.account, o.names())
	if err != nil {
		return err
	}
	csr, err := parseCSR(r, grant.Names)
	if err != nil {
		return err
	}
	keyHash := sha256.Sum256(csr.RawSubjectPublicKeyInfo)
	req := enroll.Request{
		ID:              o.requestID(),
		Client:          grant.Client,
		Account:         r.account.id,
		AccountImported: r.account.imported,
		Template:        grant.Template,
		Names:           grant.Names,
		Proven:          o.proven(),
		NotAfter:        o.WantedNotAfter,
		PublicKey:       csr.PublicKey,
		Evidence:        csr.Raw,
		State:           keyHash[:],
	}
	if err := s.issue(r.attribute(ctx), o, req); err != nil {
		return err
	}
	if o.Error != nil {
		return o.Error
	}
	return s.writeOrder(w, r, http.StatusOK, o)
}

func (o *order) checkReady(now time.Time) error {
	if status := o.status(now); status != statusReady {
		return refuse(reason.ACMEOrderNotReady, "the order is %s", status)
	}
	return nil
}

// parseCSR returns the CSR of a finalize request, after checking its signature and its names.
func parseCSR(r *request, names enroll.Names) (*x509.CertificateRequest, error) {
	var in struct {
		CSR string `json:"csr"`
	}
	if err := r.parse(&in); err != nil {
		return nil, err
	}
	der, err := decode(in.CSR)
	if err != nil {
		return nil, newProblem(http.StatusBadRequest, "badCSR", reason.RequestMalformed, "the CSR is not in base64url")
	}
	csr, err := x509.ParseCertificateRequest(der)
	if err != nil {
		return nil, newProblem(http.StatusBadRequest, "badCSR", reason.RequestMalformed, "the CSR is not valid: %v",
			err)
	}
	if !acceptableKey(csr.PublicKey) {
		return nil, refuse(reason.KeyNotAccepted, "the CSR's key must be %s", acceptableKeys)
	}
	if err := csr.CheckSignature(); err != nil {
		return nil, refuse(reason.BadProofOfPossession, "the CSR's signature is not valid")
	}
	// RFC 8555 section 11.1 keeps the two keys apart. A device often has only the one key in its secure element.
	if !r.account.isDevice() && sameKey(r.key, csr.PublicKey) {
		return nil, refuse(reason.KeyNotAccepted, "the certificate's key must differ from the account key")
	}
	return csr, checkCSRNames(csr, names)
}

// issue sends the request of a ready order to the issuer, and stores the outcome.
func (s *Server) issue(ctx context.Context, o *order, req enroll.Request) error {
	wait, cancel := context.WithTimeout(context.WithoutCancel(ctx), publicationWait)
	defer cancel()
	issued, err := s.issuer.Issue(wait, req)
	if err == nil || errors.Is(err, enroll.ErrPending) {
		return s.record(ctx, o, issued, err)
	}
	// The journal may have the request all the same, also from an earlier or a concurrent attempt. It then decides.
	journalled, outcome := s.issuer.Result(ctx, req.ID)
	code, refused := reason.CodeOf(err)
	switch {
	case journalled != nil:
		if err := s.record(ctx, o, journalled, outcome); err != nil {
			return err
		}
		if bytes.Equal(journalled.State, req.State) {
			return nil
		}
		return refuse(reason.ACMEOrderNotReady, "the order was finalised with another key before; create a new order")
	case !errors.Is(outcome, enroll.ErrNotFound):
		return outcome
	case errors.Is(err, context.DeadlineExceeded):
		return errors.Join(enroll.ErrUnavailable, err)
	case !refused, slices.Contains([]reason.Code{reason.KeyNotAccepted, reason.KeyRevokedAsCompromised,
		reason.IssuanceLimitReached, reason.LedgerUnavailable}, code):
		return err // The order stays ready, so the client can try again, later or with another key.
	}
	return s.record(ctx, o, nil, err)
}

// resume asks the issuer about an order that may have been finalised, and stores the outcome if there is one. This
// finishes an order that took longer than publicationWait, or that an instance left behind when it crashed.
func (s *Server) resume(ctx context.Context, o *order) error {
	if o.Status != statusReady && o.Status != statusProcessing {
		return nil
	}
	issued, err := s.issuer.Result(ctx, o.requestID())
	switch {
	case errors.Is(err, enroll.ErrPending) && o.Status == statusProcessing, errors.Is(err, enroll.ErrUnavailable):
		return nil // The client asks again.
	case errors.Is(err, enroll.ErrNotFound):
		if o.Status == statusReady || s.now().Sub(o.Finalized) < journalDeadline {
			return nil
		}
		err = refuse(reason.RequestAbandoned,
			"the service stopped before it signed the certificate; create a new order")
	case issued == nil:
		return err
	}
	return s.record(ctx, o, issued, err)
}

// record stores the issuer's answer in an order. The outcome is nil, enroll.ErrPending or a refusal. A certificate
// overrides whatever a concurrent request has stored, because the client must be able to fetch it.
func (s *Server) record(ctx context.Context, o *order, issued *enroll.Issued, outcome error) error {
	return s.changeOrder(ctx, o, func() error {
		switch {
		case outcome == nil:
			cert := issued.Certificate
			o.Status = statusValid
			o.Serial = cert.SerialNumber.Text(16)
			o.NotAfter = cert.NotAfter
			o.Error = nil
		case o.Status == statusValid:
		case errors.Is(outcome, enroll.ErrPending):
			o.Status = statusProcessing
			o.Finalized = s.now()
			o.Error = nil
		default:
			o.Status = statusInvalid
			o.Error = toProblem(outcome)
		}
		return nil
	})
}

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
	// instance that finalised it must have crashed.
	journalDeadline = time.Minute
)

// requestID returns the id of the order's request to the issuer. It never changes, so the issuer signs at most one
// certificate for an order, whatever happens to the order's row.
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
	}
	keyHash := sha256.Sum256(csr.RawSubjectPublicKeyInfo)
	err = s.changeOrder(ctx, o, func() error {
		if err := o.checkReady(s.now()); err != nil {
			return err
		}
		o.Status, o.Finalized, o.KeyHash = statusProcessing, s.now(), keyHash[:]
		return nil
	})
	if err != nil {
		return err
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

// issue sends the request of a processing order to the issuer, and stores the outcome.
func (s *Server) issue(ctx context.Context, o *order, req enroll.Request) error {
	wait, cancel := context.WithTimeout(context.WithoutCancel(ctx), publicationWait)
	defer cancel()
	issued, err := s.issuer.Issue(wait, req)
	code, refused := reason.CodeOf(err)
	switch {
	case errors.Is(err, enroll.ErrPending):
		return nil
	case code == reason.RequestReplayed: // An earlier attempt reached the journal, although it seemed to fail.
		return s.resume(ctx, o)
	case err == nil, refused && !slices.Contains([]reason.Code{reason.KeyNotAccepted, reason.KeyRevokedAsCompromised,
		reason.IssuanceLimitReached, reason.LedgerUnavailable}, code):
		return s.conclude(ctx, o, issued, err)
	}
	// The client can try again, later or with another key.
	reopen := func() error {
		if o.Status == statusProcessing {
			o.Status = statusReady
		}
		return nil
	}
	if err := s.changeOrder(ctx, o, reopen); err != nil {
		return err
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return errors.Join(enroll.ErrUnavailable, err)
	}
	return err
}

// resume asks the issuer about a processing order, and stores the outcome if there is one. This finishes an order that
// took longer than publicationWait, or that another instance left behind when it crashed.
func (s *Server) resume(ctx context.Context, o *order) error {
	if o.Status != statusProcessing {
		return nil
	}
	issued, err := s.issuer.Result(ctx, o.requestID())
	_, refused := reason.CodeOf(err)
	switch {
	case errors.Is(err, enroll.ErrPending), errors.Is(err, enroll.ErrUnavailable):
		return nil // The answer "processing" tells the client to retry.
	case errors.Is(err, enroll.ErrNotFound):
		if s.now().Sub(o.Finalized) < journalDeadline {
			return nil
		}
		err = refuse(reason.RequestAbandoned,
			"the service stopped before it signed the certificate; create a new order")
	case err != nil && !refused:
		return err
	}
	return s.conclude(ctx, o, issued, err)
}

// conclude makes a processing order valid, or invalid if there is a refusal.
func (s *Server) conclude(ctx context.Context, o *order, issued *enroll.Issued, refusal error) error {
	return s.changeOrder(ctx, o, func() error {
		if o.Status != statusProcessing {
			return nil
		}
		if refusal != nil {
			o.Status, o.Error = statusInvalid, toProblem(refusal)
			return nil
		}
		cert := issued.Certificate
		o.Status, o.Serial, o.NotAfter = statusValid, cert.SerialNumber.Text(16), cert.NotAfter
		if keyHash := sha256.Sum256(cert.RawSubjectPublicKeyInfo); !bytes.Equal(keyHash[:], o.KeyHash) {
			o.Status = statusInvalid
			o.Error = refuse(reason.KeyNotAccepted,
				"the order was finalised with another key before; create a new order")
		}
		return nil
	})
}

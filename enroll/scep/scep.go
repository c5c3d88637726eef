// Package scep serves the Simple Certificate Enrolment Protocol (RFC 8894).
//
// A new client sends a credential as its challenge password, in the form ID:SECRET. A client that has a certificate
// with an RSA key signs its request with that key instead. Clients encrypt their requests to a registration authority
// (RA) with an RSA key, which also signs the responses, so the CA's key can be of any type.
//
// docs/guides/operator/scep.md describes the protocol for device engineers.
package scep

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"time"

	smallscep "github.com/smallstep/scep"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/reason"
)

// Path is where the service serves SCEP. The handler ignores the path, because clients append names of their own.
const Path = "/scep"

const (
	maxMessageSize = 32 << 10
	// capabilities are those of RFC 8894 section 3.5.2, and SHA-384. strongSwan 5.9 misreads a list without that.
	capabilities = "AES\nPOSTPKIOperation\nRenewal\nSCEPStandard\nSHA-256\nSHA-384\nSHA-512\n"
)

// Issuer is the part of [enroll.Issuer] that SCEP needs.
type Issuer interface {
	Authenticate(ctx context.Context, cert *x509.Certificate, sent ...*x509.Certificate) (*enroll.Client, error)
	AuthenticateCredential(ctx context.Context, id string, proves func(secret string) bool) (*enroll.Client, error)
	Issue(ctx context.Context, req enroll.Request) (*enroll.Issued, error)
	Result(ctx context.Context, id string) (*enroll.Issued, error)
	Chain() []*x509.Certificate
	Trust() enroll.Trust
}

// Config configures the handler. Issuer and RAs are required.
type Config struct {
	Issuer Issuer
	// RAs returns at least one RA. The first is given to clients, and Issuer's CA has signed it. The others still
	// decrypt the requests of clients that fetched them earlier. See [Keyring.RAs].
	RAs func(ctx context.Context) ([]RA, error)
	// Wait is how long a request waits for the ledger. After that time, the server asks the client to
	// poll. The default is 10 seconds.
	Wait time.Duration
	// Now is the clock. The default is time.Now.
	Now func() time.Time
	// Logger receives internal failures, and refusals at the debug level. The default discards them.
	Logger *slog.Logger
}

type server struct{ Config }

// NewHandler returns a handler for the operations GetCACaps, GetCACert and PKIOperation.
func NewHandler(cfg Config) (http.Handler, error) {
	if cfg.Issuer == nil || cfg.RAs == nil {
		return nil, errors.New("scep: the configuration needs an Issuer and RAs")
	}
	cfg.Wait = cmp.Or(cfg.Wait, 10*time.Second)
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &server{cfg}, nil
}

// ServeHTTP answers one operation. A refusal of a well-formed and signed message is a CertRep with HTTP status 200.
func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), s.Wait)
	defer cancel()
	contentType, body, err := s.dispatch(ctx, w, r)
	w.Header().Set("Cache-Control", "no-store")
	if err != nil {
		code, text := enroll.Explain(ctx, s.Logger, err)
		_, status := failureOf(code)
		http.Error(w, text, status)
		return
	}
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.Write(body)
}

// dispatch runs the operation that a request names, and returns the content of the response.
func (s *server) dispatch(
	ctx context.Context, w http.ResponseWriter, r *http.Request,
) (contentType string, body []byte, _ error) {
	switch r.URL.Query().Get("operation") {
	case "GetCACaps":
		return "text/plain", []byte(capabilities), nil
	case "GetCACert":
		return s.caCertificates(ctx, r.UserAgent())
	case "PKIOperation":
		request, err := readMessage(w, r)
		if err != nil {
			return "", nil, err
		}
		response, err := s.answer(ctx, request)
		return "application/x-pki-message", response, err
	}
	return "", nil, reason.New(reason.RequestUnsupported,
		"the parameter operation must be GetCACaps, GetCACert or PKIOperation")
}

// failureOf returns the failInfo of a reason code, and its HTTP status for when no CertRep can be sent. SCEP has no
// failInfo for a temporary failure.
func failureOf(code reason.Code) (smallscep.FailInfo, int) {
	switch code {
	case reason.ClientUnauthenticated, reason.BadProofOfPossession:
		return smallscep.BadMessageCheck, http.StatusBadRequest
	case reason.KeyNotAccepted, reason.KeyRevokedAsCompromised:
		return smallscep.BadAlg, http.StatusBadRequest
	case reason.TransactionUnknown:
		return smallscep.BadCertID, http.StatusBadRequest
	case reason.RequestTooLarge:
		return smallscep.BadRequest, http.StatusRequestEntityTooLarge
	case reason.LedgerUnavailable:
		return smallscep.BadRequest, http.StatusServiceUnavailable
	case reason.ServiceFailed:
		return smallscep.BadRequest, http.StatusInternalServerError
	}
	return smallscep.BadRequest, http.StatusBadRequest
}

// caCertificates answers GetCACert with the RA's certificate and the CA's chain (RFC 8894 section 4.2.1.2). While a
// root is being replaced, it adds the other root and the cross-certificates.
//
// Debian's scepclient and other programs built on its Go library encrypt to every certificate in the answer, and crash
// on one without an RSA key. They get only the RA's certificate.
func (s *server) caCertificates(ctx context.Context, userAgent string) (contentType string, body []byte, err error) {
	ras, err := s.RAs(ctx)
	if err != nil {
		return "", nil, err
	}
	if strings.HasPrefix(userAgent, "Go-http-client/") {
		return "application/x-x509-ca-cert", ras[0].Certificate.Raw, nil
	}
	cas := s.Issuer.Trust().Linked(s.Issuer.Chain())
	body, err = smallscep.DegenerateCertificates(append([]*x509.Certificate{ras[0].Certificate}, cas...))
	return "application/x-x509-ca-ra-cert", body, err
}

// readMessage returns the message of a PKIOperation (RFC 8894 section 4.3).
func readMessage(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	body := r.Body
	if r.Method != http.MethodPost {
		// Some clients do not escape the plus signs of base64, which then arrive as spaces.
		encoded := strings.ReplaceAll(r.URL.Query().Get("message"), " ", "+")
		body = io.NopCloser(base64.NewDecoder(base64.StdEncoding, strings.NewReader(encoded)))
	}
	return enroll.ReadBody(w, body, maxMessageSize)
}

// Package est serves Enrollment over Secure Transport (RFC 7030, as clarified by RFC 8951).
//
// A client authenticates with a TLS client certificate: a device's published identity, or an operator certificate. One
// of the operator's systems may instead send a credential's id and secret by HTTP Basic authentication.
//
// The listener must use tls.RequestClientCert, because the ledger decides which certificates are trusted. It should
// also set DynamicRecordSizingDisabled, because strongSwan's pki fails at random if a response spans several TLS
// records.
//
// docs/guides/operator/est.md describes the protocol for device engineers.
package est

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/smallstep/pkcs7"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/reason"
)

// Path is the prefix of the EST operations. Mount the handler at Path + "/", without stripping the prefix.
const Path = "/.well-known/est"

const maxRequestSize = 16 << 10

// Issuer is the part of [enroll.Issuer] that EST needs.
type Issuer interface {
	Authenticate(ctx context.Context, cert *x509.Certificate, sent ...*x509.Certificate) (*enroll.Client, error)
	AuthenticateCredential(ctx context.Context, id string, proves func(secret string) bool) (*enroll.Client, error)
	Issue(ctx context.Context, req enroll.Request) (*enroll.Issued, error)
	Result(ctx context.Context, id string) (*enroll.Issued, error)
	Trust() enroll.Trust
}

// Config configures the handler. Only Issuer is required.
type Config struct {
	Issuer Issuer
	// Wait is how long a request waits for the ledger. A client whose certificate is not published by then gets status
	// 202. The default is 10 seconds.
	Wait time.Duration
	// RetryAfter is sent with the statuses 202 and 503, in whole seconds. The default is 5 seconds.
	RetryAfter time.Duration
	// Now is the clock. The default is time.Now.
	Now func() time.Time
	// Logger receives internal failures, and refusals at the debug level. The default discards them.
	Logger *slog.Logger
}

type server struct{ Config }

// NewHandler returns a handler for cacerts, simpleenroll, simplereenroll and csrattrs below Path. A label before the
// operation (RFC 7030 section 3.2.2) is accepted and has no effect.
func NewHandler(cfg Config) (http.Handler, error) {
	if cfg.Issuer == nil {
		return nil, errors.New("est: the configuration needs an Issuer")
	}
	cfg.Wait = cmp.Or(cfg.Wait, 10*time.Second)
	cfg.RetryAfter = cmp.Or(cfg.RetryAfter, 5*time.Second)
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	s := &server{cfg}
	mux := http.NewServeMux()
	for _, base := range []string{Path, Path + "/{label}"} {
		mux.HandleFunc("GET "+base+"/cacerts", s.serveCACerts)
		mux.HandleFunc("GET "+base+"/csrattrs", serveCSRAttrs)
		// The two are the same, because strongSwan calls simplereenroll whenever it has any client certificate.
		mux.HandleFunc("POST "+base+"/simpleenroll", s.serveEnroll)
		mux.HandleFunc("POST "+base+"/simplereenroll", s.serveEnroll)
	}
	return mux, nil
}

// serveCACerts returns the current CA certificates, and those that link a root to its replacement (RFC 7030 section
// 4.1.3).
func (s *server) serveCACerts(w http.ResponseWriter, r *http.Request) {
	trust := s.Issuer.Trust()
	certs := slices.DeleteFunc(trust.Linked(trust.Certificates), func(cert *x509.Certificate) bool {
		return s.Now().After(cert.NotAfter)
	})
	if err := writeCertificates(w, r, "application/pkcs7-mime", certs...); err != nil {
		s.writeError(r.Context(), w, err)
	}
}

// serveCSRAttrs says that the CA wants no attributes (RFC 7030 section 4.5.2). The template decides them.
func serveCSRAttrs(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) }

func (s *server) serveEnroll(w http.ResponseWriter, r *http.Request) {
	body, err := readBody(w, r)
	if err != nil {
		s.writeError(r.Context(), w, err)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), s.Wait)
	defer cancel()
	cert, err := s.issue(ctx, r, body)
	if err != nil {
		s.writeError(ctx, w, err)
		return
	}
	if err := writeCertificates(w, r, "application/pkcs7-mime; smime-type=certs-only", cert); err != nil {
		s.writeError(ctx, w, err)
	}
}

func readBody(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	// This check also keeps a web page from making a browser post a form with the browser's client certificate.
	if mediaType, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); mediaType != "application/pkcs10" {
		return nil, reason.New(reason.RequestUnsupported, "Content-Type must be application/pkcs10")
	}
	return enroll.ReadBody(w, r.Body, maxRequestSize)
}

// writeCertificates sends a certs-only CMS message in base64.
//
// RFC 8951 lets a server choose whether to break lines, but clients differ. libest and "openssl base64 -d" need the
// breaks. strongSwan's pki cannot read them, and is recognised by sending no User-Agent.
func writeCertificates(w http.ResponseWriter, r *http.Request, contentType string, certs ...*x509.Certificate) error {
	var raw []byte
	for _, cert := range certs {
		raw = append(raw, cert.Raw...)
	}
	der, err := pkcs7.DegenerateCertificate(raw)
	if err != nil {
		return fmt.Errorf("encoding certificates: %w", err)
	}
	var body []byte
	if r.UserAgent() == "" {
		body = base64.StdEncoding.AppendEncode(nil, der)
	} else {
		for line := range slices.Chunk(der, 48) {
			body = append(base64.StdEncoding.AppendEncode(body, line), '\n')
		}
	}
	w.Header().Set("Vary", "User-Agent")
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Content-Transfer-Encoding", "base64") // for clients that predate RFC 8951
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	// net/http would otherwise split a large body over two TLS records; see the package comment.
	_ = http.NewResponseController(w).Flush()
	w.Write(body)
	return nil
}

// writeError answers a request that has no certificate.
func (s *server) writeError(ctx context.Context, w http.ResponseWriter, err error) {
	retryAfter := func(d time.Duration) { w.Header().Set("Retry-After", strconv.Itoa(max(1, int(d/time.Second)))) }
	if errors.Is(err, enroll.ErrPending) {
		retryAfter(s.RetryAfter)
		w.WriteHeader(http.StatusAccepted)
		return
	}
	code, text := enroll.Explain(ctx, s.Logger, err)
	status := httpStatus(code)
	switch status {
	case http.StatusUnauthorized:
		w.Header().Set("WWW-Authenticate", `Basic realm="est"`)
	case http.StatusTooManyRequests:
		retryAfter(enroll.RetryAfter(err))
	case http.StatusServiceUnavailable:
		retryAfter(s.RetryAfter)
	}
	http.Error(w, text, status)
}

func httpStatus(code reason.Code) int {
	switch code {
	case reason.ClientUnauthenticated, reason.CredentialRefused:
		return http.StatusUnauthorized
	case reason.IssuanceLimitReached:
		return http.StatusTooManyRequests
	case reason.RequestMalformed, reason.BadProofOfPossession, reason.KeyNotAccepted, reason.KeyRevokedAsCompromised:
		return http.StatusBadRequest
	case reason.RequestTooLarge:
		return http.StatusRequestEntityTooLarge
	case reason.RequestUnsupported:
		return http.StatusUnsupportedMediaType
	case reason.LedgerUnavailable, reason.RequestAbandoned:
		return http.StatusServiceUnavailable
	case reason.ServiceFailed:
		return http.StatusInternalServerError
	}
	return http.StatusForbidden
}

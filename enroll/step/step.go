// Package step serves the part of step-ca's API that lets the step CLI work with unchanged files: it finds the root,
// lists the ACME provisioners, and renews, rekeys and revokes a certificate for the holder of its key.
//
// The listener must use tls.RequestClientCert, because the issuer decides which certificates count. There is no /sign,
// whose tokens come from provisioners that Quorate does not have. docs/guides/operator/moving.md lists the commands.
package step

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"errors"
	"log/slog"
	"math/big"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/reason"
)

const (
	maxRequestSize = 16 << 10
	// wait is how long a request waits for the ledger. The step CLI cannot poll, and gives up after 15 seconds.
	wait = 12 * time.Second
)

// Issuer is the part of [enroll.Issuer] that the API needs.
type Issuer interface {
	Authenticate(ctx context.Context, cert *x509.Certificate, sent ...*x509.Certificate) (*enroll.Client, error)
	Issue(ctx context.Context, req enroll.Request) (*enroll.Issued, error)
	Certificate(ctx context.Context, serial *big.Int) (*enroll.Issued, error)
	Revoke(ctx context.Context, client *enroll.Client, serial *big.Int, crlReason int) error
	Trust() enroll.Trust
}

// Config configures the handler. Only Logger and Now are optional.
type Config struct {
	Issuer Issuer
	// Directories returns each NAME for which anybody can use /acme/NAME/directory.
	Directories func(ctx context.Context) ([]string, error)
	// Hosts are the service's host names and addresses. A renewal token must be meant for one of them.
	Hosts []string
	// Logger receives internal failures, and refusals at the debug level. The default discards them.
	Logger *slog.Logger
	// Now is the clock. The default is time.Now.
	Now func() time.Time
}

type server struct{ Config }

// An operation returns the value that is sent as JSON.
type operation func(w http.ResponseWriter, r *http.Request) (any, error)

// NewHandler returns the handler for the paths that [Paths] lists.
func NewHandler(cfg Config) (http.Handler, error) {
	if cfg.Issuer == nil || cfg.Directories == nil {
		return nil, errors.New("step: the configuration needs Issuer and Directories")
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	s := &server{cfg}
	mux := http.NewServeMux()
	for _, base := range []string{"", "/1.0"} {
		handle := func(method, path string, status int, do operation) {
			mux.Handle(method+" "+base+path, s.serve(status, do))
		}
		handle("GET", "/health", http.StatusOK, constant(map[string]string{"status": "ok"}))
		handle("GET", "/version", http.StatusOK, constant(map[string]string{"version": "Quorate"}))
		handle("GET", "/root/{fingerprint}", http.StatusOK, s.root)
		handle("GET", "/roots", http.StatusCreated, s.allRoots)
		handle("GET", "/federation", http.StatusCreated, s.allRoots)
		handle("GET", "/provisioners", http.StatusOK, s.provisioners)
		handle("POST", "/renew", http.StatusCreated, s.renew)
		handle("POST", "/rekey", http.StatusCreated, s.rekey)
		handle("POST", "/revoke", http.StatusOK, s.revoke)
		handle("POST", "/sign", http.StatusCreated, refuseToken)
		mux.HandleFunc("GET "+base+"/roots.pem", s.serveRootsPEM)
	}
	// A web page must not make a browser renew or revoke the browser's client certificate.
	return http.NewCrossOriginProtection().Handler(mux), nil
}

// Paths returns the patterns at which to mount the handler, without stripping a prefix.
func Paths() (patterns []string) {
	for path := range strings.FieldsSeq(
		"/health /version /root/ /roots /roots.pem /federation /provisioners /renew /rekey /revoke /sign") {
		patterns = append(patterns, path, "/1.0"+path)
	}
	return patterns
}

// serve answers with an operation's value, or with an error in step-ca's format.
func (s *server) serve(success int, do operation) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), wait)
		defer cancel()
		status := success
		value, err := do(w, r.WithContext(ctx))
		if err != nil {
			code, text := enroll.Explain(ctx, s.Logger, err)
			status = httpStatus(code)
			value = map[string]any{"status": status, "message": text}
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(value) // The client may be gone.
	}
}

func httpStatus(code reason.Code) int {
	switch code {
	case reason.ClientUnauthenticated, reason.ClientNotPublished, reason.ClientRevoked, reason.ClientExpired:
		return http.StatusUnauthorized
	case reason.RequestMalformed, reason.BadProofOfPossession, reason.KeyNotAccepted, reason.CertificateAlreadyRevoked:
		return http.StatusBadRequest
	case reason.CertificateNotIssued:
		return http.StatusNotFound
	case reason.RequestTooLarge:
		return http.StatusRequestEntityTooLarge
	case reason.IssuanceLimitReached:
		return http.StatusTooManyRequests
	case reason.RequestUnsupported:
		return http.StatusNotImplemented
	case reason.LedgerUnavailable, reason.RequestAbandoned:
		return http.StatusServiceUnavailable
	case reason.ServiceFailed:
		return http.StatusInternalServerError
	}
	return http.StatusForbidden
}

func constant(value any) operation {
	return func(http.ResponseWriter, *http.Request) (any, error) { return value, nil }
}

func refuseToken(http.ResponseWriter, *http.Request) (any, error) {
	return nil, reason.New(reason.RequestUnsupported,
		"this CA accepts no provisioner's token; enrol by ACME, and revoke with --cert and --key")
}

// roots returns the current roots, and those that have been announced.
func (s *server) roots() (roots []*x509.Certificate) {
	trust := s.Issuer.Trust()
	all := slices.Clone(trust.Certificates)
	for _, update := range trust.RootUpdates {
		all = append(all, update.NewWithNew)
	}
	for _, cert := range all {
		if slices.Equal(cert.RawSubject, cert.RawIssuer) && !slices.ContainsFunc(roots, cert.Equal) {
			roots = append(roots, cert)
		}
	}
	return roots
}

func (s *server) root(_ http.ResponseWriter, r *http.Request) (any, error) {
	want := strings.ToLower(strings.ReplaceAll(r.PathValue("fingerprint"), "-", ""))
	for _, root := range s.roots() {
		if sum := sha256.Sum256(root.Raw); hex.EncodeToString(sum[:]) == want {
			return map[string]string{"ca": encode(root)[0]}, nil
		}
	}
	return nil, reason.New(reason.CertificateNotIssued, "no root has the fingerprint %.64q", want)
}

func (s *server) allRoots(http.ResponseWriter, *http.Request) (any, error) {
	return map[string][]string{"crts": encode(s.roots()...)}, nil
}

func (s *server) serveRootsPEM(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/x-pem-file")
	_, _ = w.Write([]byte(strings.Join(encode(s.roots()...), ""))) // The client may be gone.
}

// provisioners lists the ACME directories, from which "step ca certificate" chooses one.
func (s *server) provisioners(_ http.ResponseWriter, r *http.Request) (any, error) {
	names, err := s.Directories(r.Context())
	if err != nil {
		return nil, err
	}
	list := []map[string]string{}
	for _, name := range names {
		list = append(list, map[string]string{"type": "ACME", "name": name})
	}
	return map[string]any{"provisioners": list, "nextCursor": ""}, nil
}

// encode returns each certificate in PEM.
func encode(certs ...*x509.Certificate) (texts []string) {
	for _, cert := range certs {
		texts = append(texts, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})))
	}
	return texts
}

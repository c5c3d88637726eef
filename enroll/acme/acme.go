// Package acme is an ACME server (RFC 8555) in front of the issuing path of package enroll.
//
// The server has several directories, and an account works in the one that created it. /acme/directory needs an
// external account binding ([enroll.Credential]). [enroll.DeviceDirectory] needs the published identity key of a device
// that the operator holds. A credential can have a directory of its own, with the URLs of a step-ca provisioner. If
// that credential is open, anybody can create an account there.
//
// The server supports the challenges http-01, dns-01 and tls-alpn-01 (RFC 8737), private IP addresses (RFC 8738),
// renewal information (RFC 9773), and tkauth-01 for 5G network functions (RFC 9447; 3GPP TS 33.310 Annex J).
//
// With PostgreSQL all state is in SQL, so several instances can share the database. With SQLite, the used nonces are
// in memory. docs/guides/operator/acme.md is the guide for users.
//
// An order and its authorisations are one row. A nonce carries a MAC, so the server stores only the used ones.
// strangers.go limits what the accounts of an open credential can use before they have a certificate.
package acme

import (
	"cmp"
	"context"
	"crypto"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/reason"
)

// Issuer is the part of [enroll.Issuer] that the server uses.
type Issuer interface {
	AuthenticateKey(ctx context.Context, key crypto.PublicKey) (*enroll.Client, error)
	CheckNames(ctx context.Context, template string, names enroll.Names) error
	Issue(ctx context.Context, req enroll.Request) (*enroll.Issued, error)
	Result(ctx context.Context, id string) (*enroll.Issued, error)
	Certificate(ctx context.Context, serial *big.Int) (*enroll.Issued, error)
	Revoke(ctx context.Context, client *enroll.Client, serial *big.Int, crlReason int) error
}

// Config configures a [Server]. Issuer, Credentials, DB, Secrets and BaseURL are required.
type Config struct {
	Issuer Issuer
	// Credentials must be stored in DB.
	Credentials *enroll.Credentials
	// DB is a database from servicedb.Open.
	DB *store.DB
	// Secrets encrypts the keys in DB.
	Secrets *secrets.Store
	// Trail records when an account is deactivated or changes its key. It may be nil.
	Trail *audittrail.Trail
	// BaseURL is the URL under which clients reach the service, such as "https://ca.op-one.example". Instances that
	// share a database have the same BaseURL.
	BaseURL string
	// OtherHosts are further DNS names and IP addresses of the service. A client that uses one of them, or the host of
	// BaseURL, gets URLs with the host and the port that it has used.
	OtherHosts []string
	// Network says how challenges are validated. The zero value reaches public addresses only.
	Network Network
	// Logger receives internal failures and failed challenges. Nil discards them.
	Logger *slog.Logger
	// Now is the clock. Nil means time.Now.
	Now func() time.Time
}

// A Server is an http.Handler for the paths below /acme/ and [LegacyPrefix].
// Its methods are safe for concurrent use.
type Server struct {
	issuer      Issuer
	credentials *enroll.Credentials
	db          *database
	base        string
	hosts       []string
	network     Network
	pools       pools
	log         *slog.Logger
	now         func() time.Time
	sharedKey   []byte // of all instances
	nonces      nonceKeys
	secrets     *secrets.Store
	// The patterns of the directory without a name would conflict with those of the others.
	unnamed, named *http.ServeMux
}

// New returns a server. The context covers only the loading of its keys from the database. The caller should also run
// [Server.Run].
func New(ctx context.Context, cfg Config) (*Server, error) {
	if cfg.Issuer == nil || cfg.Credentials == nil || cfg.DB == nil {
		return nil, errors.New("acme: the configuration needs an issuer, credentials and a database")
	}
	u, err := url.Parse(cfg.BaseURL)
	if err != nil || u.Host == "" || u.Scheme != "https" && u.Scheme != "http" {
		return nil, fmt.Errorf("acme: the base URL %q is not an absolute HTTP URL", cfg.BaseURL)
	}
	s := &Server{
		issuer:      cfg.Issuer,
		credentials: cfg.Credentials,
		db:          newDatabase(cfg.DB, cfg.Trail),
		secrets:     cfg.Secrets,
		base:        strings.TrimSuffix(cfg.BaseURL, "/"),
		network:     cfg.Network,
		log:         cfg.Logger,
		now:         cfg.Now,
		pools:       newPools(),
		unnamed:     http.NewServeMux(),
		named:       http.NewServeMux(),
	}
	for _, host := range append([]string{u.Hostname()}, cfg.OtherHosts...) {
		s.hosts = append(s.hosts, strings.ToLower(host))
	}
	s.log = cmp.Or(s.log, slog.New(slog.DiscardHandler))
	if s.now == nil {
		s.now = time.Now
	}
	if s.sharedKey, err = cfg.Secrets.Key(ctx, "acme-nonce"); err != nil {
		return nil, err
	}
	key := &nonceKey{secret: s.sharedKey}
	if cfg.DB.IsSQLite() { // No other instance needs to know the used nonces, so they are not worth a commit each.
		key = newNonceKey()
	}
	s.nonces.current = key
	s.nonces.previous = key
	s.route()
	return s, nil
}

func (s *Server) route() {
	s.handle("directory", http.MethodGet, s.serveDirectory)
	s.handle("new-nonce", http.MethodGet, s.serveNonce)
	s.handle("renewal-info/{id}", http.MethodGet, s.renewalInfo)
	s.post("directory", byAccount, func(_ context.Context, w http.ResponseWriter, r *request) error {
		return s.serveDirectory(w, r.http)
	})
	s.post("new-nonce", byAccount, func(_ context.Context, w http.ResponseWriter, r *request) error {
		return s.serveNonce(w, r.http)
	})
	s.post("new-account", byKey, s.newAccount)
	s.post("account/{id}", byAccount, s.updateAccount)
	s.post("account/{id}/orders", byAccount, s.listOrders)
	s.post("key-change", byAccount, s.changeKey)
	s.post("new-order", byAccount, s.newOrder)
	s.post("order/{id}", byAccount, s.getOrder)
	s.post("order/{id}/finalize", byAccount, s.finalize)
	s.post("authz/{id}/{index}", byAccount, s.serveAuthorization)
	s.post("challenge/{id}/{index}/{type}", byAccount, s.serveChallenge)
	s.post("certificate/{id}", byAccount, s.getCertificate)
	s.post("revoke-cert", byAccount|byKey, s.revoke)
	s.named.HandleFunc("GET "+LegacyPrefix+"{directory}/directory", s.reporting(s.serveDirectory))
	s.named.HandleFunc("/", s.noRoute)
	s.unnamed.HandleFunc("/", s.noRoute)
}

// handle registers a handler in every directory.
func (s *Server) handle(path, method string, h func(http.ResponseWriter, *http.Request) error) {
	s.unnamed.HandleFunc(method+" /acme/"+path, s.reporting(h))
	s.named.HandleFunc(method+" /acme/{directory}/"+path, s.reporting(h))
}

// reporting turns the error of a handler into a problem document.
func (s *Server) reporting(h func(http.ResponseWriter, *http.Request) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := h(w, r); err != nil {
			s.writeError(w, r, err)
		}
	}
}

// post registers a handler of signed requests.
func (s *Server) post(path string, signers signerKind, h func(context.Context, http.ResponseWriter, *request) error) {
	s.handle(path, http.MethodPost, func(w http.ResponseWriter, r *http.Request) error {
		req, err := s.authenticate(w, r, signers)
		if err != nil {
			return err
		}
		return h(r.Context(), w, req)
	})
}

// noRoute answers a request for an unknown path or with the wrong method (RFC 8555 section 6.3).
func (s *Server) noRoute(w http.ResponseWriter, r *http.Request) {
	for _, method := range []string{http.MethodPost, http.MethodGet} {
		_, pattern := s.muxOf(s.directoryOf(r)).Handler(&http.Request{Method: method, URL: r.URL})
		if strings.HasPrefix(pattern, method) {
			w.Header().Set("Allow", method)
			s.writeError(w, r, newProblem(http.StatusMethodNotAllowed, "malformed", reason.RequestMalformed,
				"this resource needs a %s request", method))
			return
		}
	}
	s.writeError(w, r, notFound("resource"))
}

// ServeHTTP serves the ACME API. It expects the whole path, with the prefix /acme/.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	d := s.directoryOf(r)
	if r.URL.Path != d.path("directory") {
		w.Header().Add("Link", link(d.url("directory"), "index"))
	}
	if r.Method == http.MethodPost {
		w.Header().Set("Replay-Nonce", s.newNonce())
	}
	s.muxOf(d).ServeHTTP(w, r)
}

func (s *Server) muxOf(d directory) *http.ServeMux {
	if d.name == "" {
		return s.unnamed
	}
	return s.named
}

// Run calls [Server.Purge] once a minute until the context ends.
func (s *Server) Run(ctx context.Context) {
	daemon.Every(ctx, s.log, "purge old ACME records", time.Minute, s.Purge)
}

// Purge deletes the nonces that have expired, and old orders with their authorisations. It keeps the order of a
// certificate until 30 days after the certificate expires, because the order says which account owns it.
func (s *Server) Purge(ctx context.Context) error {
	now := s.now()
	return s.db.purge(ctx, nonceTime(now.Add(-nonceLifetime-maxClockSkew)), now)
}

func link(target, relation string) string { return "<" + target + `>;rel="` + relation + `"` }

func writeJSON(w http.ResponseWriter, status int, v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	w.Write(body)
	return nil
}

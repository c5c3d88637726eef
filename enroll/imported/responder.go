package imported

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"log/slog"
	"math/big"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/internal/wallclock"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ocsp"
)

const (
	// responderValidity is the lifetime of a responder certificate. It is short because nobody can revoke it.
	responderValidity = 24 * time.Hour
	responderBackdate = 5 * time.Minute // for clients whose clocks are slow
	cachedAnswers     = 1 << 14
)

// ResponderConfig configures a Responder. All fields but Key are required.
type ResponderConfig struct {
	CA  *x509.Certificate
	Key crypto.Signer // the CA's key, which signs only the responder's certificate; nil if it is missing
	// Prefix is the path at which the responder gets its requests, as in ocsp.Config.
	Prefix string
	// AsOf returns the time up to which the caller knows the CA's certificates that are not imported.
	AsOf func() time.Time
	// Status returns the status of such a certificate, or of one that the ledger lists in advance.
	Status func(serial *big.Int) (ocsp.CertStatus, error)
	Logger *slog.Logger
}

// A Responder answers OCSP for the imported certificates of one CA. The nodes cannot, because they know only the
// ledger. It is a delegated responder (RFC 6960 section 4.2.2.2) whose key stays in memory. It replaces that key and
// its certificate twice a day, and is safe for concurrent use.
type Responder struct {
	store *Store
	cfg   ResponderConfig

	mu          sync.Mutex
	only, mixed http.Handler
	term        wallclock.Term // until the next attempt to renew
	notBefore   time.Time
	notAfter    time.Time
}

// NewResponder returns a Responder. It uses the CA's key only once it is asked.
func (s *Store) NewResponder(cfg ResponderConfig) *Responder { return &Responder{store: s, cfg: cfg} }

// Handler returns the handler for a request about some of the CA's serial numbers, or nil if none of them is imported.
// An answer about imported certificates alone is dated now. Any other is dated by ResponderConfig.AsOf.
func (r *Responder) Handler(ctx context.Context, serials []*big.Int) (http.Handler, error) {
	count := 0
	for _, serial := range serials {
		known, _, err := r.store.Status(ctx, IssuerKey(r.cfg.CA), serial)
		if err != nil {
			return nil, err
		}
		if known {
			count++
		}
	}
	if count == 0 {
		return nil, nil
	}
	return r.handler(count < len(serials))
}

// HandlerForAny returns the handler for any of the CA's serial numbers, even if none of them is imported.
func (r *Responder) HandlerForAny() (http.Handler, error) { return r.handler(true) }

func (r *Responder) handler(mixed bool) (http.Handler, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.store.cfg.Now()
	if r.cfg.Key != nil && r.term.Over(now) {
		if err := r.renew(now); err != nil {
			r.cfg.Logger.Error("cannot certify the OCSP responder for imported certificates", "error", err)
			r.term = wallclock.Term{Start: now, Length: failurePause}
		}
	}
	switch {
	case now.Before(r.notBefore), !now.Before(r.notAfter):
		return nil, fmt.Errorf("the responder of %q has no valid certificate", r.cfg.CA.Subject)
	case mixed:
		return r.mixed, nil
	}
	return r.only, nil
}

func (r *Responder) renew(now time.Time) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	// Without a monotonic reading, these dates are compared by the wall clock.
	notBefore := now.Round(0).Add(-responderBackdate)
	notAfter := now.Round(0).Add(responderValidity)
	if notAfter.After(r.cfg.CA.NotAfter) {
		notAfter = r.cfg.CA.NotAfter
	}
	der, err := ocsp.DelegatedResponder(r.cfg.CA, r.cfg.Key, key.Public(), "OCSP responder for imported certificates",
		notBefore, notAfter, rand.Reader)
	if err != nil {
		return err
	}
	var handlers []http.Handler
	for _, asOf := range []func() time.Time{r.store.cfg.Now, r.cfg.AsOf} {
		handler, err := ocsp.New(ocsp.Config{
			Source:      &source{Responder: r, certificate: der, asOf: asOf},
			Key:         key,
			Certificate: der,
			Issuers:     []ocsp.Issuer{{Certificate: r.cfg.CA.Raw, Responder: der}},
			Answers:     cachedAnswers,
			Prefix:      r.cfg.Prefix,
			Now:         r.store.cfg.Now,
			Log:         r.cfg.Logger,
		})
		if err != nil {
			return err
		}
		handlers = append(handlers, handler)
	}
	r.only = handlers[0]
	r.mixed = handlers[1]
	r.notBefore = notBefore
	r.notAfter = notAfter
	r.term = wallclock.Term{Start: now, Length: responderValidity / 2}
	return nil
}

// A source is the ocsp.Source of a Responder.
type source struct {
	*Responder
	certificate []byte // any that the CA has issued
	asOf        func() time.Time
	version     atomic.Uint64
}

// Freshness returns a new version each time, because another instance may have changed a status.
func (s *source) Freshness(context.Context) (ocsp.Freshness, error) {
	return ocsp.Freshness{Time: s.asOf(), Version: s.version.Add(1)}, nil
}

func (s *source) Status(ctx context.Context, id ocsp.CertID) (ocsp.CertStatus, error) {
	own, err := ocsp.NewCertID(id.Hash, s.certificate, s.cfg.CA.Raw)
	if err != nil {
		return ocsp.CertStatus{}, err
	}
	if !bytes.Equal(own.IssuerNameHash, id.IssuerNameHash) || !bytes.Equal(own.IssuerKeyHash, id.IssuerKeyHash) {
		return ocsp.CertStatus{}, nil
	}
	serial := new(big.Int).SetBytes(id.Serial)
	if len(id.Serial) > 0 && id.Serial[0] >= 0x80 { // It is negative, in two's complement.
		serial.Sub(serial, new(big.Int).Lsh(big.NewInt(1), uint(8*len(id.Serial))))
	}
	known, revocation, err := s.store.Status(ctx, IssuerKey(s.cfg.CA), serial)
	switch {
	case err != nil:
		return ocsp.CertStatus{}, err
	case !known:
		return s.cfg.Status(serial)
	case revocation == nil:
		return s.goodUnlessListed(serial)
	}
	return RevokedStatus(revocation.Time, revocation.Reason), nil
}

// goodUnlessListed returns the status of a certificate that the database has as good. The admins may have put it on the
// CRLs with a status in advance, which only the ledger has.
func (s *source) goodUnlessListed(serial *big.Int) (ocsp.CertStatus, error) {
	listed, err := s.cfg.Status(serial)
	if err != nil {
		return ocsp.CertStatus{}, err
	}
	if listed.Known {
		return listed, nil
	}
	return ocsp.CertStatus{Known: true, State: ocsp.Good}, nil
}

// RevokedStatus returns the OCSP status of a certificate that a CRL lists.
func RevokedStatus(since time.Time, crlReason int) ocsp.CertStatus {
	if crlReason == ledger.CertificateHold {
		return ocsp.CertStatus{Known: true, State: ocsp.Suspended, At: since}
	}
	return ocsp.CertStatus{Known: true, State: ocsp.Revoked, At: since, Reason: crlReason}
}

func (*source) Issuers(context.Context) ([]ocsp.RegisteredCA, error) { return nil, nil }

// Proofs returns none, because an imported certificate is not on the ledger.
func (*source) Proofs(context.Context, uint64) (ocsp.Proofs, error) {
	return ocsp.Proofs{}, fmt.Errorf("%w: an imported certificate has no proofs", ocsp.ErrUnsupported)
}

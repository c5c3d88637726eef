package member

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/internal/wallclock"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ocsp"
	"github.com/quorate-pki/quorate/ocsp/ocsppath"
)

// OCSPPrefix is the path of the OCSP responder.
const OCSPPrefix = "/ocsp"

// OCSPConfig is the "ocsp" object of a node's configuration, which docs/reference/configuration.md lists. All fields
// are optional.
type OCSPConfig struct {
	// Staleness is the maximum age of the state that the responder answers from, such as 90s. It is from 1m to 1h, and
	// the default is 15m. See ocsp.Config for the risk of a high value.
	Staleness string `json:"staleness,omitempty"`

	// NonIssued is the status of a registered CA's certificate that is not published: "unknown" (the default), or
	// "revoked" as RFC 6960 section 2.2 allows.
	NonIssued string `json:"non_issued,omitempty"`

	// Answers is the number of signed answers to cache, at about 220 bytes each. The default is 1,048,576.
	Answers int `json:"answers,omitempty"`

	// Paths are paths below /ocsp/ that certificates name as their responder, such as /ocsp/issuing-ca. A POST to any
	// other path there names a channel. Paths outside /ocsp/ need no entry.
	Paths []string `json:"paths,omitempty"`

	// Issuers lists the registered CAs that the responder answers for.
	Issuers []ocspIssuer `json:"issuers,omitempty"`

	staleness time.Duration
}

// ocspIssuer names the files of a registered CA. Each is a PEM file with one certificate.
type ocspIssuer struct {
	// Certificate is the CA's own certificate.
	Certificate string `json:"certificate"`

	// Responder is the certificate that the CA issued for responder.key. The node reads it every hour, and the CA must
	// replace it before it expires. Without it, the responder answers "unauthorized" for the CA's certificates.
	Responder string `json:"responder,omitempty"`
}

// check validates the settings and resolves their paths against dir. It does not read the files.
func (c *OCSPConfig) check(dir string) (err error) {
	if c.Staleness != "" {
		if c.staleness, err = time.ParseDuration(c.Staleness); err != nil {
			return fmt.Errorf("staleness: %w", err)
		}
		if c.staleness < time.Minute || c.staleness > ocsp.MaxStaleness {
			return fmt.Errorf("staleness: %v is not from 1m to 1h", c.staleness)
		}
	}
	if c.NonIssued != "" && c.NonIssued != "unknown" && c.NonIssued != "revoked" {
		return fmt.Errorf("non_issued: %q must be unknown or revoked", c.NonIssued)
	}
	if c.Answers < 0 {
		return errors.New("answers must not be negative")
	}
	for i, path := range c.Paths {
		if !strings.HasPrefix(path, "/") {
			return fmt.Errorf("paths: %q does not begin with a slash", path)
		}
		c.Paths[i] = strings.TrimRight(path, "/")
	}
	for i := range c.Issuers {
		x := &c.Issuers[i]
		if x.Certificate == "" {
			return fmt.Errorf("issuers: %d: certificate is missing", i)
		}
		for _, f := range []*string{&x.Certificate, &x.Responder} {
			if *f != "" && !filepath.IsAbs(*f) {
				*f = filepath.Join(dir, *f)
			}
		}
	}
	return nil
}

// activeResponder holds the responder for the member's current responder key. It implements api.Delegations.
type activeResponder struct {
	mu       sync.Mutex                // keeps a CA's upload from going only to a responder that is being replaced
	current  atomic.Pointer[responder] // nil until the node serves clients
	answered ocsp.Answered
}

// replace builds a responder with the key in cfg, and makes it the current one.
func (a *activeResponder) replace(cfg MemberConfig, from ocspChannel) (*responder, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	r, err := newResponder(cfg, from, cfg.Now, &a.answered)
	if err != nil {
		return nil, err
	}
	a.current.Store(r)
	return r, nil
}

// describeStatus returns the OCSP status that the node gives for a certificate.
func (a *activeResponder) describeStatus(ctx context.Context, certificate []byte) (string, error) {
	return a.current.Load().refreshed().DescribeStatus(ctx, certificate)
}

// responder serves OCSP with one key. It reloads its certificates every hour.
type responder struct {
	cfg         MemberConfig
	from        ocspChannel
	now         func() time.Time
	genesisTime time.Time

	answered *ocsp.Answered // counters that survive renewals and replacements of the responder

	renewing sync.Mutex // held while the certificates are reloaded
	current  atomic.Pointer[loadedResponder]
}

// ocspChannel is the channel that the responder answers from.
type ocspChannel struct {
	channel string
	reader  record.Reader
	dir     string // the node's data directory, which holds the CAs' uploads
}

// loadedResponder is an OCSP responder with the certificates that it was built from, and the time of their next reload.
type loadedResponder struct {
	*ocsp.Responder
	own     []byte
	issuers []ocsp.Issuer
	term    wallclock.Term
}

func newResponder(
	cfg MemberConfig, from ocspChannel, now func() time.Time, answered *ocsp.Answered,
) (*responder, error) {
	r := &responder{cfg: cfg, from: from, now: now, answered: answered}
	var err error
	if r.genesisTime, err = ocsp.FirstBlockTime(context.Background(), from.reader); err != nil {
		return nil, err
	}
	first, err := r.renew(&loadedResponder{}, now())
	if err != nil {
		return nil, input.Usage(fmt.Errorf("ocsp: %w", err))
	}
	r.warn(first.issuers, now())
	r.current.Store(first)
	return r, nil
}

// ServeHTTP serves an OCSP request. It answers a POST to /ocsp/CHANNEL only if the node runs that channel.
func (r *responder) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	current := r.refreshed()
	path := strings.TrimRight(req.URL.Path, "/")
	channel, below := strings.CutPrefix(path, OCSPPrefix+"/")
	alias := below && channel == r.from.channel || slices.Contains(r.cfg.ocsp.Paths, path)
	if req.Method == http.MethodPost && alias {
		req = ocsppath.WithPath(req, OCSPPrefix)
	} else if req.Method == http.MethodGet && !strings.HasPrefix(req.URL.Path, OCSPPrefix+"/M") {
		if encoded, ok := ocsppath.Find(req.URL.Path); ok {
			req = ocsppath.WithPath(req, OCSPPrefix+"/"+encoded)
		}
	}
	current.ServeHTTP(w, req)
}

// refreshed returns the current responder. It first reloads the certificates if that is due.
func (r *responder) refreshed() *loadedResponder {
	current := r.current.Load()
	if now := r.now(); current.term.Over(now) && r.renewing.TryLock() {
		// The old responder serves other requests meanwhile, and stays if the reload fails.
		next, err := r.renew(current, now)
		if err != nil {
			r.cfg.Log.Warn("renewing the OCSP responder certificates", "err", err)
		}
		r.warn(next.issuers, now)
		r.current.Store(next)
		r.renewing.Unlock()
		current = next
	}
	return current
}

// expiries returns the expiries of the responder certificates in use, by the name of their issuer.
func (r *responder) expiries() (out []daemon.Expiry) {
	current := r.refreshed()
	ders := [][]byte{current.own}
	for _, x := range current.issuers {
		ders = append(ders, x.Responder)
	}
	for _, der := range ders {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			continue // The CA has not issued one.
		}
		out = append(out, daemon.Expiry{
			Kind:      "ocsp_responder",
			Name:      c.Issuer.String(),
			At:        c.NotAfter,
			Automatic: true,
		})
	}
	return out
}

// warn logs each CA whose responder certificate is not valid or is in the last quarter of its validity. Without a valid
// one, the responder answers "unauthorized" for that CA, and only the CA can issue another.
func (r *responder) warn(issuers []ocsp.Issuer, now time.Time) {
	for _, x := range issuers {
		c, err := x509.ParseCertificate(x.Responder)
		if err != nil {
			continue // The CA has not issued one.
		}
		if now.Before(c.NotBefore) || c.NotAfter.Sub(now) < c.NotAfter.Sub(c.NotBefore)/4 {
			r.cfg.Log.Warn("a CA's responder certificate expires soon or is not valid", "ca", c.Issuer.String(),
				"notBefore", c.NotBefore, "notAfter", c.NotAfter)
		}
	}
}

// renew reloads the certificates and returns the responder to use, even if it also returns an error. If a CA's
// certificate is unusable, it still renews the node's own and keeps the CAs' previous ones.
func (r *responder) renew(old *loadedResponder, now time.Time) (*loadedResponder, error) {
	next := *old
	next.term = wallclock.Term{Start: now, Length: time.Hour}
	own, err := r.cfg.Certificate(now, r.cfg.Keys.Responder)
	if err != nil {
		return &next, err
	}
	err = r.reloadIssuers(&next, own, now)
	if err != nil && old.Responder != nil {
		err = errors.Join(err, r.rebuild(&next, own, old.issuers))
	}
	return &next, err
}

// reloadIssuers rebuilds x with the node's certificate own, and with the CAs' certificates as they are on disk now.
func (r *responder) reloadIssuers(x *loadedResponder, own []byte, now time.Time) error {
	issuers, err := r.issuers(x.issuers)
	if err != nil {
		return err
	}
	return r.rebuild(x, own, r.delegated(issuers, now))
}

// rebuild builds a new responder in x if the certificates have changed.
func (r *responder) rebuild(x *loadedResponder, own []byte, issuers []ocsp.Issuer) error {
	same := slices.EqualFunc(issuers, x.issuers, func(a, b ocsp.Issuer) bool {
		return bytes.Equal(a.Certificate, b.Certificate) && bytes.Equal(a.Responder, b.Responder)
	})
	if x.Responder != nil && same && bytes.Equal(own, x.own) {
		return nil
	}
	made, err := ocsp.New(ocsp.Config{
		Source:         ocsp.NewLedgerSource(r.from.reader),
		Key:            r.cfg.Keys.Responder,
		Certificate:    own,
		Issuers:        issuers,
		ExtendedRevoke: r.cfg.ocsp.NonIssued == "revoked",
		ArchiveCutoff:  r.genesisTime,
		Answers:        r.cfg.ocsp.Answers,
		NoUnknown:      r.cfg.replica != nil,
		Staleness:      r.cfg.ocsp.staleness,
		Prefix:         OCSPPrefix,
		Now:            r.now,
		Answered:       r.answered,
		Log:            r.cfg.Log,
	})
	if err != nil {
		return err
	}
	x.Responder = made
	x.own = own
	x.issuers = issuers
	return nil
}

// issuers reads the files of the configured CAs. If a CA's files are unusable, it logs that and keeps the CA's entry
// from old, so that other CAs can still be updated.
func (r *responder) issuers(old []ocsp.Issuer) (out []ocsp.Issuer, err error) {
	for i, x := range r.cfg.ocsp.Issuers {
		var before *ocsp.Issuer // nil at startup, when any error is fatal
		if i < len(old) {
			before = &old[i]
		}
		issuer, err := r.issuer(x, before)
		if err != nil {
			if before == nil {
				return nil, fmt.Errorf("issuers: %d: %w", i, err)
			}
			r.cfg.Log.Warn("cannot read a CA's responder certificate", "file", x.Responder, "err", err)
			issuer = *before
		}
		out = append(out, issuer)
	}
	return out, nil
}

// issuer reads the files of one CA. It keeps the previous responder certificate if the file is missing, which can
// happen while it is replaced. It also does so if the new certificate is for another key, as during a rotation.
func (r *responder) issuer(x ocspIssuer, before *ocsp.Issuer) (issuer ocsp.Issuer, err error) {
	if issuer.Certificate, err = ca.ReadCertificate(x.Certificate); err != nil {
		return issuer, err
	}
	if x.Responder != "" {
		issuer.Responder, err = ca.ReadCertificate(x.Responder)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return issuer, err
		}
		if err == nil && r.ofAnotherKey(issuer.Responder) {
			r.cfg.Log.Warn("a CA's responder certificate is for another key", "file", x.Responder)
			issuer.Responder = nil
		}
		if issuer.Responder == nil && before != nil && bytes.Equal(before.Certificate, issuer.Certificate) {
			issuer.Responder = before.Responder
		}
	}
	return issuer, issuer.Check(r.cfg.Keys.Responder)
}

// ofAnotherKey reports whether a certificate has a different key than the one that signs the answers.
func (r *responder) ofAnotherKey(der []byte) bool {
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return false // The caller's later check reports the error.
	}
	spki, err := ca.SPKI(r.cfg.Keys.Responder.Public())
	return err == nil && !bytes.Equal(cert.RawSubjectPublicKeyInfo, spki)
}

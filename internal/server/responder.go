package server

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
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ocsp"
)

const OCSPPrefix = "/ocsp"

// OCSPConfig is the object "ocsp" of a node's configuration; docs/guides/gateway/ocsp.md is its manual. All of it has a default.
type OCSPConfig struct {
	// Staleness is how old the state may be that is answered from, as 90s or 15m; at least 1m. Default 15m. See
	// ocsp.Config for the danger.
	Staleness string `json:"staleness,omitempty"`

	// NonIssued is what is answered about a certificate of a registered CA that is not published: unknown, or revoked
	// (the extended definition of RFC 6960). Default unknown.
	NonIssued string `json:"non_issued,omitempty"`

	// UnknownRate is how many certificates a second are answered unknown. Default 200.
	UnknownRate int `json:"unknown_rate,omitempty"`

	// Answers is how many signed answers are kept, of some 220 bytes each. Default 1,048,576.
	Answers int `json:"answers,omitempty"`

	// Paths are paths below /ocsp/ that certificates name as their responder, such as /ocsp/issuing-ca. A POST to any
	// other path there names a channel. Paths outside /ocsp/ need no entry.
	Paths []string `json:"paths,omitempty"`

	// Issuers are the registered CAs.
	Issuers []ocspIssuer `json:"issuers,omitempty"`

	staleness time.Duration
}

// ocspIssuer is a registered CA, in PEM files of one certificate each.
type ocspIssuer struct {
	// Certificate is the CA's own certificate.
	Certificate string `json:"certificate"`

	// Responder is the certificate that the CA issued for responder.key. Looked at every hour: the CA, or a script of
	// its, replaces the file before the certificate in it ends. While there was no such file yet, or none is named, the
	// answer about the CA's certificates is unauthorized.
	Responder string `json:"responder,omitempty"`
}

// check judges what does not need the files, and makes their names absolute.
func (c *OCSPConfig) check(dir string) (err error) {
	if c.Staleness != "" {
		if c.staleness, err = time.ParseDuration(c.Staleness); err != nil {
			return fmt.Errorf("staleness: %w", err)
		}
		if c.staleness < time.Minute {
			return fmt.Errorf("staleness: %v is below 1m", c.staleness)
		}
	}
	if c.NonIssued != "" && c.NonIssued != "unknown" && c.NonIssued != "revoked" {
		return fmt.Errorf("non_issued: %q is none of unknown, revoked", c.NonIssued)
	}
	if c.UnknownRate < 0 || c.Answers < 0 {
		return errors.New("unknown_rate and answers: below 0")
	}
	for i, path := range c.Paths {
		if c.Paths[i] = strings.TrimRight(path, "/"); !strings.HasPrefix(path, "/") {
			return fmt.Errorf("paths: %q does not begin with a slash", path)
		}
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

// responder answers OCSP, from all channels at once, and below its address from each alone: proofs are of one log, and
// who has asked for them trusts that. A node may run longer than a responder certificate lasts, so it looks at them
// every hour.
type responder struct {
	cfg     MemberConfig
	from    []answeredFrom // the oldest first; at least one
	now     func() time.Time
	founded time.Time

	answered *ocsp.Answered // since the member began to answer: counts go on when certificates are renewed, and when another responder takes over

	renewing sync.Mutex // held by the one request that looks
	current  atomic.Pointer[answering]
}

// answeredFrom is a channel that answers are read from.
type answeredFrom struct {
	channel string
	reader  ledger.Reader
	dir     string // of its node: what CAs gave over the network is there
}

// answering is a responder with the certificates it was made with, until when they need not be looked at.
type answering struct {
	*ocsp.Responder
	apart   map[string]*ocsp.Responder // by channel
	own     []byte
	issuers []ocsp.Issuer
	until   time.Time
}

func newResponder(cfg MemberConfig, from []answeredFrom, now func() time.Time, answered *ocsp.Answered) (*responder, error) {
	r := &responder{cfg: cfg, from: from, now: now, answered: answered}
	var err error
	if r.founded, err = ocsp.Founded(context.Background(), from[0].reader); err != nil {
		return nil, err
	}
	first, err := r.renew(&answering{}, now())
	if err != nil {
		return nil, input.Usage(fmt.Errorf("ocsp: %w", err))
	}
	r.warn(first.issuers, now())
	r.current.Store(first)
	return r, nil
}

// ServeHTTP answers POST to /ocsp/<channel> from that channel. No request by GET has such a path: they begin with an M.
func (r *responder) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	current := r.looked()
	if channel, below := strings.CutPrefix(req.URL.Path, OCSPPrefix+"/"); below && req.Method == http.MethodPost && current.apart[channel] != nil {
		current.apart[channel].ServeHTTP(w, req)
		return
	}
	if req.Method == http.MethodPost && slices.Contains(r.cfg.ocsp.Paths, strings.TrimRight(req.URL.Path, "/")) {
		req = withPath(req, OCSPPrefix)
	} else if req.Method == http.MethodGet && !strings.HasPrefix(req.URL.Path, OCSPPrefix+"/M") {
		if encoded, ok := requestInPath(req.URL.Path); ok {
			req = withPath(req, OCSPPrefix+"/"+encoded)
		}
	}
	current.ServeHTTP(w, req)
}

// looked is what answers, with certificates that were looked at within the hour.
func (r *responder) looked() *answering {
	current := r.current.Load()
	if now := r.now(); now.After(current.until) && r.renewing.TryLock() {
		// What is there goes on answering others meanwhile, and when nothing better is to be had.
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

// ends is when the responder certificates end that answers carry, by the name of who issued each; of several by one
// name, the first to end.
func (r *responder) ends() map[string]time.Time {
	current, out := r.looked(), map[string]time.Time{}
	ders := [][]byte{current.own}
	for _, x := range current.issuers {
		ders = append(ders, x.Responder)
	}
	for _, der := range ders {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			continue // the CA gave none
		}
		name := c.Issuer.String()
		if end, ok := out[name]; !ok || c.NotAfter.Before(end) {
			out[name] = c.NotAfter
		}
	}
	return out
}

// warn tells which CAs' responder certificates are outside their validity, or in the last quarter of it: without a
// valid one every answer about the CA's certificates is unauthorized, and only the CA can give another.
func (r *responder) warn(issuers []ocsp.Issuer, now time.Time) {
	for _, x := range issuers {
		c, err := x509.ParseCertificate(x.Responder)
		if err != nil {
			continue // the CA gave none: what does not parse is never in use
		}
		if now.Before(c.NotBefore) || c.NotAfter.Sub(now) < c.NotAfter.Sub(c.NotBefore)/4 {
			r.cfg.Log.Warn("the responder certificate that a CA gave ends soon", "ca", c.Issuer.String(), "notBefore", c.NotBefore, "notAfter", c.NotAfter)
		}
	}
}

// renew looks at the certificates, and answers by them. When what a CA gave is of no use the node's own is renewed all
// the same, beside what the CAs had given before.
func (r *responder) renew(old *answering, now time.Time) (*answering, error) {
	next := *old
	next.until = now.Add(time.Hour)
	own, err := r.cfg.Certificate(now, r.cfg.Keys.Responder)
	if err != nil {
		return &next, err
	}
	issuers, err := r.issuers(old.issuers)
	if err == nil {
		err = r.answer(&next, own, r.delegated(issuers, now))
	}
	if err != nil && old.Responder != nil {
		err = errors.Join(err, r.answer(&next, own, old.issuers))
	}
	return &next, err
}

// answer makes a new responder, if there are other certificates than before.
func (r *responder) answer(x *answering, own []byte, issuers []ocsp.Issuer) error {
	same := slices.EqualFunc(issuers, x.issuers, func(a, b ocsp.Issuer) bool {
		return bytes.Equal(a.Certificate, b.Certificate) && bytes.Equal(a.Responder, b.Responder)
	})
	if x.Responder != nil && same && bytes.Equal(own, x.own) {
		return nil
	}
	var sources []ocsp.Source
	for _, from := range r.from {
		sources = append(sources, ocsp.NewLedgerSource(from.reader))
	}
	made, err := ocsp.New(ocsp.Config{Source: ocsp.Several(sources...), Key: r.cfg.Keys.Responder, Certificate: own, Issuers: issuers,
		ExtendedRevoke: r.cfg.ocsp.NonIssued == "revoked", ArchiveCutoff: r.founded, UnknownRate: r.cfg.ocsp.UnknownRate, Proxied: r.cfg.proxied, Answers: r.cfg.ocsp.Answers,
		Staleness: r.cfg.ocsp.staleness, Prefix: OCSPPrefix, Now: r.now, Answered: r.answered, Log: r.cfg.Log})
	if err != nil {
		return err
	}
	x.Responder, x.apart, x.own, x.issuers = made, map[string]*ocsp.Responder{}, own, issuers
	for i, from := range r.from {
		x.apart[from.channel] = made.Apart(sources[i], "/"+from.channel)
	}
	return nil
}

// issuers reads the files of the registered CAs. Where one is of no use, which is told, what the CA had given before
// stays: another CA's may be right.
func (r *responder) issuers(old []ocsp.Issuer) (out []ocsp.Issuer, err error) {
	for i, x := range r.cfg.ocsp.Issuers {
		var before *ocsp.Issuer // none when the node starts: then what is wrong is refused
		if i < len(old) {
			before = &old[i]
		}
		issuer, err := r.issuer(x, before)
		if err != nil {
			if before == nil {
				return nil, fmt.Errorf("issuers: %d: %w", i, err)
			}
			r.cfg.Log.Warn("a responder certificate that a CA gave cannot be read", "file", x.Responder, "err", err)
			issuer = *before
		}
		out = append(out, issuer)
	}
	return out, nil
}

// issuer reads the files of one. Where a responder certificate's file is gone, the one that it had stays: whoever
// replaces a file may remove it first. So it does where the new one is over another key: that of the next member set,
// or of the one before.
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
			r.cfg.Log.Warn("a responder certificate that a CA gave is over another key", "file", x.Responder)
			issuer.Responder = nil
		}
		if issuer.Responder == nil && before != nil && bytes.Equal(before.Certificate, issuer.Certificate) {
			issuer.Responder = before.Responder
		}
	}
	return issuer, issuer.Check(r.cfg.Keys.Responder)
}

// ofAnotherKey reports whether a certificate is over another key than answers are signed with.
func (r *responder) ofAnotherKey(der []byte) bool {
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return false // what is wrong with it is told when it is to be used
	}
	spki, err := ca.SPKI(r.cfg.Keys.Responder.Public())
	return err == nil && !bytes.Equal(cert.RawSubjectPublicKeyInfo, spki)
}

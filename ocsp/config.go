package ocsp

import (
	"cmp"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"path"
	"time"

	"github.com/quorate-pki/quorate/internal/share"
)

// MaxStaleness is the longest that a node's answer may last. An operator's relay passes on no answer "good" that lasts
// longer, because a client that keeps it would miss a revocation.
const MaxStaleness = time.Hour

const (
	defaultStaleness = 15 * time.Minute
	minStaleness     = time.Minute
	defaultAnswers   = 1 << 20
)

// Config configures a Responder. Source, Key and Certificate are required.
type Config struct {
	// Source provides certificate statuses.
	Source Source

	// Key signs the responses. It must be ECDSA P-256 or P-384, Ed25519, or RSA of at least 2048 bits, and safe for
	// concurrent use. Anyone who obtains it can convince relying parties that a revoked certificate is good.
	Key crypto.Signer

	// Certificate is the DER certificate for Key. It must have the OCSPSigning extended key usage. It is included in
	// responses about self-issued certificates and about unregistered issuers. Relying parties must be configured to
	// trust it (see SelfSignedResponder).
	Certificate []byte

	// Issuers lists CAs and the responder certificates that they issued to this node. Responses about a CA's
	// certificates include its responder certificate instead of Certificate, so standard clients accept them without
	// configuration. These CAs need not be registered on the ledger. A registered CA that is not listed has delegated
	// nothing to this node.
	Issuers []Issuer

	// ExtendedRevoke makes the responder answer revoked instead of unknown for an unpublished certificate whose issuer
	// is a registered CA. The response has the reason certificateHold, the time 1970 and the extension of RFC 6960
	// section 4.4.8. Use it for clients that treat unknown as success. A certificate that is about to be published is
	// then reported as revoked until it is published.
	ExtendedRevoke bool

	// NoUnknown makes the responder answer unauthorized for a certificate that Source does not know, as a responder
	// without authoritative records does (RFC 5019 section 2.2.3). It then never signs that a certificate is absent.
	NoUnknown bool

	// ArchiveCutoff is the time since which statuses are retained, including those of expired certificates. It is
	// normally the time of the log's first block. If set, it is included in every response about a published
	// certificate (RFC 6960 section 4.4.4).
	ArchiveCutoff time.Time

	// Answers is the number of signed answers that the cache can hold. Each takes about 220 bytes with a P-256 key. If
	// clients ask about more certificates than this, some answers are signed repeatedly. The default is 1,048,576.
	Answers int

	// Staleness is the age of the ledger state at which the responder starts to answer tryLater. It is also the
	// validity of a response: nextUpdate is thisUpdate plus Staleness. A cached answer is signed again after a third of
	// this time. The default is 15 minutes. The minimum is 1 minute, because members renew their cosignatures every 30
	// seconds.
	//
	// Staleness bounds how long a client or cache can use a response from before a revocation, and how long a
	// partitioned node keeps answering.
	Staleness time.Duration

	// MaxRequests is the maximum number of certificates in one request. Each costs a call of Source.Status. A larger
	// request gets malformedRequest. The default is 100.
	MaxRequests int

	// Prefix is the path at which the responder is mounted, such as "/ocsp". It must begin with a slash and must not
	// end with one. The default, "", is the root.
	//
	// The responder must receive paths unchanged. Base64 can contain "//", and a router that cleans paths, such as
	// http.ServeMux, would redirect such a request.
	Prefix string

	// Now is the node's clock. It determines producedAt and whether the state is stale, but never thisUpdate. The
	// default is time.Now.
	Now func() time.Time

	// Answered counts the responses. It may be carried over from an earlier Responder. The default is a new set of
	// counters.
	Answered *Answered

	// Log receives source and signing failures, and each change between fresh and stale. By default nothing is logged.
	Log *slog.Logger
}

// New validates cfg and returns a Responder.
func New(cfg Config) (*Responder, error) {
	if cfg.Source == nil || cfg.Key == nil || len(cfg.Certificate) == 0 {
		return nil, errors.New("an OCSP responder needs a source, a key and a certificate")
	}
	cfg.Staleness = cmp.Or(cfg.Staleness, defaultStaleness)
	if cfg.Staleness < minStaleness {
		return nil, fmt.Errorf("staleness %v is below %v", cfg.Staleness, minStaleness)
	}
	cfg.MaxRequests = cmp.Or(cfg.MaxRequests, DefaultMaxRequests)
	if cfg.MaxRequests < 0 {
		return nil, fmt.Errorf("max requests %d is negative", cfg.MaxRequests)
	}
	cfg.Answers = cmp.Or(cfg.Answers, defaultAnswers)
	if cfg.Answers < 0 {
		return nil, fmt.Errorf("answers %d is negative", cfg.Answers)
	}
	if p := cfg.Prefix; p != "" {
		if p[0] != '/' || p == "/" || path.Clean(p) != p || (&url.URL{Path: p}).EscapedPath() != p {
			return nil, fmt.Errorf("prefix %q is not a clean path that begins with a slash and does not end with one",
				p)
		}
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Answered == nil {
		cfg.Answered = new(Answered)
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	s, err := newSigner(cfg.Key)
	if err != nil {
		return nil, fmt.Errorf("making an OCSP responder: %w", err)
	}
	own, err := s.certificate(cfg.Certificate)
	if err != nil {
		return nil, fmt.Errorf("making an OCSP responder: %w", err)
	}
	configured, err := newAuthorities(cfg.Issuers, s)
	if err != nil {
		return nil, fmt.Errorf("making an OCSP responder: %w", err)
	}
	if now := cfg.Now(); now.Before(own.NotBefore) || now.After(own.NotAfter) {
		// This is only a warning. Clients that pin the certificate may ignore its dates, and the node must still start.
		cfg.Log.Warn("the OCSP responder certificate is outside its validity period: most clients will refuse its answers",
			"notBefore", own.NotBefore, "notAfter", own.NotAfter)
	}
	return &Responder{
		cfg:         cfg,
		signer:      s,
		own:         []*x509.Certificate{own},
		configured:  configured,
		certificate: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cfg.Certificate}),
		answers:     newAnswerCache(cfg.Answers, s.algorithm.size),
		recent:      newResponseCache(),
		provers:     share.NewSlots(maxProvers, clientProofs).WithEviction(0, share.SlotWait),
		signQueue:   newSigningQueue(signingSlots(cfg.Key)),
	}, nil
}

package ocsp

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/internal/share"
)

const (
	// maxAhead is how far the state's time may be ahead of this node's clock. Clients allow a similar skew (OpenSSL
	// allows 300 seconds).
	maxAhead = 5 * time.Minute
	// unknownValidity limits the validity of an unknown answer, because the certificate may be published at any moment.
	unknownValidity = time.Minute
)

// These errors are temporary and result in tryLater, as the errors of package share do.
var (
	errStale         = errors.New("the ledger state is stale")
	errStatusChanged = errors.New("the status changed while its proof was being built")
)

// Responder is an http.Handler that serves OCSP (RFC 6960 appendix A). It is safe for concurrent use.
type Responder struct {
	cfg         Config // with defaults applied
	signer      *signer
	own         []*x509.Certificate // responder certificate for issuers that are not known CAs
	configured  authorities
	registering sync.Mutex // guards configured, and serialises reading the registered CAs
	registered  atomic.Pointer[registered]
	certificate []byte // own, in PEM
	answers     *answerCache
	recent      *responseCache
	dates       dates
	provers     *share.Slots  // concurrency slots for proof requests
	signQueue   *signingQueue // schedules the signing of answers that cannot be cached

	stale atomic.Bool // the last logged state; used only for logging
}

// answer is a signed answer.
type answer struct {
	data      responseData
	signature []byte
	now       time.Time // when the answer is served, which may be long after it was signed
}

// exchange holds the buffers for one request and its response. It is pooled, so nothing may refer to it after the
// request ends.
type exchange struct {
	in       []byte // the request, in DER
	remote   string // the client's address, as host:port
	request  Request
	answer   answer
	out      writer       // the answer, in DER
	response httpResponse // the encoded answer with its headers

	single    [1]singleResponse // backing array for an answer about one certificate
	signature []byte            // buffer for a cached signature
}

// exchanges is a pool of *exchange.
var exchanges = sync.Pool{New: func() any {
	return &exchange{in: make([]byte, 0, 1<<10), out: writer{space: make([]byte, 2<<10)}}
}}

// snapshot holds the times, state version and CAs that apply to one request.
type snapshot struct {
	fresh   time.Time // thisUpdate for new answers, in whole seconds
	now     time.Time // producedAt; never before fresh
	version uint64    // state version
	issuers authorities
}

// parseAndSnapshot parses the request in x.in and takes a snapshot for it.
func (r *Responder) parseAndSnapshot(ctx context.Context, x *exchange) (snapshot, error) {
	if err := x.request.parse(x.in, r.cfg.MaxRequests); err != nil {
		return snapshot{}, err
	}
	return r.snapshot(ctx)
}

// buildAnswer sets x.answer for a parsed request. It reuses a cached signature where possible.
func (r *Responder) buildAnswer(ctx context.Context, x *exchange, m snapshot) (err error) {
	request := &x.request
	if len(request.Certs) == 1 && request.Nonce == nil && !request.Proofs {
		return r.answerOne(ctx, x, m)
	}
	if request.Proofs {
		leave, err := r.provers.Occupy(ctx, share.Client(x.remote), nil)
		if err != nil {
			return err
		}
		defer leave()
	} else {
		// Wait before the lookups, because looking up a hundred certificates costs as much as many signatures. Proof
		// requests are limited by their own slots instead.
		r.signQueue.take(x.remote)
		defer r.signQueue.leave()
	}
	x.answer = answer{
		now:  m.now,
		data: responseData{keyHash: r.signer.keyHash, producedAt: m.now, nonce: request.nonce},
	}
	data := &x.answer.data
	data.responses = make([]singleResponse, 0, len(request.Certs))
	for i := range request.Certs {
		id := &request.Certs[i]
		chain, err := r.responderChain(id, m)
		if request.Proofs && errors.Is(err, errNoAuthority) {
			chain = r.own // proofs can be verified without the CA's delegation
		} else if err != nil {
			return err
		}
		if !slices.Contains(data.certificates, chain[0]) {
			data.certificates = append(data.certificates, chain...)
		}
		status, err := r.lookup(ctx, id)
		if err != nil {
			return err
		}
		single, err := r.singleOf(id, status, m)
		if err != nil {
			return err
		}
		if request.Proofs && status.Known {
			if single.proofs, err = r.proofs(ctx, status); err != nil {
				return err
			}
		}
		data.responses = append(data.responses, single)
	}
	// A proof request queues only now, so that it does not occupy a signing slot while it reads proofs.
	if request.Proofs {
		r.signQueue.take(x.remote)
		defer r.signQueue.leave()
	}
	x.answer.signature, err = r.signer.sign(data)
	return err
}

// lookup is like readStatus, but caches the certificate's log index. Later answers that cannot be cached then skip the
// CertID lookup.
func (r *Responder) lookup(ctx context.Context, id *CertID) (CertStatus, error) {
	key := certKey(sha256.Sum256(id.Raw))
	shard := r.answers.shard(&key)
	index, known := r.answers.logIndex(shard, &key)
	status, err := r.readStatus(ctx, id, index)
	if err != nil {
		return CertStatus{}, err
	}
	if status.Known && !known {
		r.answers.put(shard, &key, cachedAnswer{logIndex: status.LogIndex}, nil)
	}
	return status, nil
}

// answerOne answers a request about one certificate that has no nonce and asks for no proofs. It uses the answer cache,
// and reads the status again only if the state version has changed or the cached answer is too old.
func (r *Responder) answerOne(ctx context.Context, x *exchange, m snapshot) error {
	id := &x.request.Certs[0]
	chain, err := r.responderChain(id, m)
	if err != nil {
		return err
	}
	key := certKey(sha256.Sum256(id.Raw))
	shard := r.answers.shard(&key)
	k, signature, ok := r.answers.get(shard, &key, x.signature)
	if ok && k.version == m.version && k.reusable(m, r.cfg.Staleness) {
		r.reuse(x, chain, &k, signature, m.now)
		return nil
	}
	index := noIndex
	if ok {
		index = k.logIndex
	}
	status, err := r.readStatus(ctx, id, index)
	if err != nil {
		return err
	}
	if !status.Known {
		// Anyone can invent serial numbers, and each needs a new signature.
		r.signQueue.take(x.remote)
		defer r.signQueue.leave()
		return r.sign(x, chain, status, m)
	}
	signs := r.answers.signingLock(&key)
	signs.Lock()
	defer signs.Unlock()
	k, signature, ok = r.answers.get(shard, &key, x.signature)
	if ok && k.certStatus() == status && k.reusable(m, r.cfg.Staleness) {
		r.answers.confirm(shard, &key, m.version)
		r.reuse(x, chain, &k, signature, m.now)
		return nil
	}
	if err := r.sign(x, chain, status, m); err != nil {
		return err
	}
	r.answers.put(shard, &key, newCachedAnswer(status, m), x.answer.signature)
	return nil
}

// sign builds and signs an answer about one certificate.
func (r *Responder) sign(x *exchange, chain []*x509.Certificate, status CertStatus, m snapshot) (err error) {
	if x.single[0], err = r.singleOf(&x.request.Certs[0], status, m); err != nil {
		return err
	}
	r.setSingle(x, chain, m.now, m.now)
	x.answer.signature, err = r.signer.sign(&x.answer.data)
	return err
}

// reuse rebuilds an answer from the cache, with its original signature.
func (r *Responder) reuse(x *exchange, chain []*x509.Certificate, k *cachedAnswer, signature []byte, now time.Time) {
	status := k.certStatus()
	x.single[0] = r.publishedAnswer(&x.request.Certs[0], &status, time.Unix(k.thisUpdate, 0))
	r.setSingle(x, chain, time.Unix(k.producedAt, 0), now)
	x.answer.signature = signature
	x.signature = signature
}

// setSingle sets x.answer to an unsigned answer that contains x.single.
func (r *Responder) setSingle(x *exchange, chain []*x509.Certificate, producedAt, now time.Time) {
	x.answer = answer{
		now: now,
		data: responseData{
			keyHash:      r.signer.keyHash,
			producedAt:   producedAt,
			responses:    x.single[:],
			certificates: chain,
		},
	}
}

// responderChain returns the certificates that authorise this responder to answer for id.
func (r *Responder) responderChain(id *CertID, m snapshot) ([]*x509.Certificate, error) {
	if a := m.issuers.of(id); a != nil {
		return a.at(m.now)
	}
	return r.own, nil
}

// Ready returns nil while the responder answers from the ledger's state. Otherwise it returns the reason, such as that
// the state is older than Config.Staleness.
func (r *Responder) Ready(ctx context.Context) error {
	_, err := r.snapshot(ctx)
	return err
}

// snapshot returns the current snapshot, or errStale. It logs each change between fresh and stale.
func (r *Responder) snapshot(ctx context.Context) (snapshot, error) {
	freshness, err := r.cfg.Source.Freshness(ctx)
	if err != nil {
		return snapshot{}, fmt.Errorf("reading the freshness: %w", err)
	}
	m, err := r.at(freshness.Time, snapshot{now: r.cfg.Now(), version: freshness.Version})
	if was := r.stale.Load(); was != (err != nil) && r.stale.CompareAndSwap(was, !was) {
		if err != nil {
			r.cfg.Log.WarnContext(ctx, "OCSP responder is answering tryLater until the ledger state is fresh", "err",
				err)
		} else {
			r.cfg.Log.InfoContext(ctx, "OCSP responder has recovered: the ledger state is fresh")
		}
	}
	if err != nil {
		return m, err
	}
	m.issuers, err = r.authoritiesAt(ctx, m.version)
	return m, err
}

// at returns m with the state time fresh. It returns errStale if that time is too old or too far in the future.
func (r *Responder) at(fresh time.Time, m snapshot) (snapshot, error) {
	// Truncate first, so that the checks apply to the time that the response will contain.
	m.fresh = fresh.Truncate(time.Second)
	switch {
	case m.fresh.After(m.now.Add(maxAhead)):
		// An honest member attested to a time in the future, so this node's clock must be wrong. The node therefore
		// cannot determine the age of the state.
		return m, fmt.Errorf("%w: its attested time %v is %v ahead of this node's clock",
			errStale, m.fresh.UTC().Format(time.RFC3339), m.fresh.Sub(m.now).Round(time.Second))
	case !m.now.Before(m.fresh.Add(r.cfg.Staleness)):
		// Never sign an answer that is already past its nextUpdate.
		return m, fmt.Errorf("%w: its attested time %v is at least %v ago",
			errStale, m.fresh.UTC().Format(time.RFC3339), r.cfg.Staleness)
	}
	if m.now.Before(m.fresh) {
		m.now = m.fresh // the local clock is slightly behind; producedAt must not precede thisUpdate
	}
	return m, nil
}

// readStatus reads a certificate's status. index is its cached log index, or noIndex.
func (r *Responder) readStatus(ctx context.Context, id *CertID, index uint64) (CertStatus, error) {
	s, err := statusAt(ctx, r.cfg.Source, *id, index)
	if err != nil {
		return CertStatus{}, fmt.Errorf("reading a status: %w", err)
	}
	s, err = r.normalize(s)
	if err != nil {
		return CertStatus{}, fmt.Errorf("reading a status: %w", err)
	}
	return s, nil
}

// normalize returns s in canonical form. If a revocation has an invalid reason or time, normalize replaces that detail
// and keeps the revocation. Returning an error would be less safe, because many clients ignore OCSP errors.
func (r *Responder) normalize(s CertStatus) (CertStatus, error) {
	switch {
	case !s.Known:
		return CertStatus{}, nil
	case s.State == Good:
		return CertStatus{Known: true, State: Good, LogIndex: s.LogIndex}, nil
	case s.State == Suspended:
		s.Reason = reasonCertificateHold
	case s.State != Revoked:
		return CertStatus{}, fmt.Errorf("the source returned an invalid state: %d", s.State)
	case !revocationReason(s.Reason):
		r.cfg.Log.Error("revocation has an invalid reason; reporting it as unspecified", "reason", s.Reason)
		s.Reason = reasonUnspecified
	}
	// A wrong clock may have dated the revocation ahead, and some clients would accept the certificate until then.
	if s.At.UTC().Year() < 1970 || s.At.Sub(r.cfg.Now()) > time.Hour {
		r.cfg.Log.Warn("revocation has an invalid time; reporting it as 1970", "time", s.At)
		s.At = time.Unix(0, 0) // the safest choice is the earliest time
	}
	s.At = s.At.UTC().Truncate(time.Second) // canonical form, so that == works on CertStatus values
	return s, nil
}

// singleOf returns the answer about one certificate.
func (r *Responder) singleOf(id *CertID, status CertStatus, m snapshot) (singleResponse, error) {
	if status.Known {
		return r.publishedAnswer(id, &status, m.fresh), nil
	}
	if r.cfg.NoUnknown {
		return singleResponse{}, errNoAuthority
	}
	s := singleResponse{certID: id.Raw, thisUpdate: m.fresh, nextUpdate: m.fresh.Add(r.cfg.Staleness)}
	if r.cfg.ExtendedRevoke && m.issuers.of(id) != nil {
		s.status = statusNonIssued
	}
	if soon := m.now.Add(unknownValidity); soon.Before(s.nextUpdate) {
		s.nextUpdate = soon
	}
	return s, nil
}

// slowClock is how far a client's clock may be behind, and still see a revocation at once. OpenSSL allows as much for
// thisUpdate.
const slowClock = 5 * time.Minute

// publishedAnswer returns the answer about a published certificate.
//
// It caps revocationTime at slowClock before thisUpdate. Some clients, such as Java's RevocationChecker, accept a
// certificate while its revocationTime is in their future. The cache stores both original times, so a rebuilt answer
// matches its signature.
func (r *Responder) publishedAnswer(id *CertID, status *CertStatus, thisUpdate time.Time) singleResponse {
	s := singleResponse{certID: id.Raw, status: statusRevoked, revokedAt: status.At, reason: status.Reason,
		thisUpdate: thisUpdate, nextUpdate: thisUpdate.Add(r.cfg.Staleness), cutoff: r.cfg.ArchiveCutoff}
	if latest := thisUpdate.Add(-slowClock); s.revokedAt.After(latest) {
		s.revokedAt = latest
	}
	if status.State == Good {
		s.status = statusGood
	}
	return s
}

// proofs reads the proofs for an answer. They may come from a newer state than status. If they prove a worse status,
// proofs returns errStatusChanged so that the response does not contradict them.
func (r *Responder) proofs(ctx context.Context, status CertStatus) (*Proofs, error) {
	p, err := r.cfg.Source.Proofs(ctx, status.LogIndex)
	if err != nil {
		return nil, fmt.Errorf("reading proofs: %w", err)
	}
	if p.State > status.State {
		return nil, errStatusChanged
	}
	return &p, nil
}

// statusOf maps an error to an OCSP response status.
func statusOf(err error) responseStatus {
	switch {
	case err == nil:
		return successful
	case errors.Is(err, ErrMalformed), errors.Is(err, ErrUnsupported):
		return malformedRequest
	case errors.Is(err, errNoAuthority):
		return unauthorized
	case errors.Is(err, errStale), errors.Is(err, errStatusChanged),
		errors.Is(err, share.ErrShare), errors.Is(err, share.ErrFull):
		return tryLater
	}
	return internalError
}

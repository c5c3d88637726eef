// Package api serves a [record.Reader] and a [ledger.Submitter] over HTTP, and defines the JSON requests and responses.
// Clients use /v1/<channel>/. The log itself is at /log/<channel>/<n>/, as C2SP tlog-tiles. Package client is
// the Go client. routes.go lists the routes, and openapi.json describes them.
//
// Every error response is an RFC 9457 problem with a reason code. Handlers read only through the interfaces in
// [Config], and limit the size of every request body.
//
// Package ledger defines the terms. A numeric field named Transaction is a log index. A field named By names
// the authority under which an operation was accepted.
package api

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/go-chi/chi/v5"
	"github.com/go-chi/chi/v5/middleware"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// Config configures the handler of one channel.
type Config struct {
	Channel   string // the channel's name in paths
	Reader    record.Reader
	Submit    ledger.Submitter
	Epochs    Epochs    // required
	Contracts Contracts // required

	Delegations   Delegations      // required; stores OCSP responder certificates
	AbsenceSigner AbsenceSigner    // signs absence statements and attestations; zero for a replica
	Settler       Settler          // required; waits for blocks to become final
	Sealed        Sealed           // checkpoints of earlier logs; nil if there are none
	Bundles       Bundles          // nil if the reader has no compressed entry bundles
	PostQuantum   PostQuantum      // nil if there are no post-quantum proofs
	Wait          time.Duration    // how long a submission waits for finality; default 30 s
	Submissions   *Submissions     // counters, which may outlive the handler; default: new ones
	Logger        *slog.Logger     // required
	Now           func() time.Time // default time.Now

	// OCSP describes this node's OCSP response for a DER certificate, in the form of Expectation.OCSP. If it is nil,
	// the description considers only this channel.
	OCSP func(ctx context.Context, certificate []byte) (string, error)

	// Peers reports on the connections to the other members. It is nil for a replica.
	Peers func() wire.Peers

	// Changed returns a channel that is closed when the head next changes. The change feed waits on it. If Changed is
	// nil, followers see new entries only in their next request.
	Changed func() <-chan struct{}
	// Stopping is closed when the server shuts down. The handler then ends long polls and streams.
	Stopping <-chan struct{}
	Capacity *Capacity     // concurrency limits, shared by a node's handlers; default: new ones
	Slow     time.Duration // write timeout for one page of the change feed; default 20 s
}

// New returns a handler for /v1/<channel>/ and /log/<channel>/<n>/ of one channel.
func New(cfg Config) http.Handler {
	if cfg.Wait == 0 {
		cfg.Wait = 30 * time.Second
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Capacity == nil {
		cfg.Capacity = NewCapacity(0)
	}
	if cfg.Submissions == nil {
		cfg.Submissions = new(Submissions)
	}
	if cfg.Slow == 0 {
		cfg.Slow = 20 * time.Second
	}
	a := &api{cfg: cfg, slots: cfg.Capacity}
	r := chi.NewRouter()
	r.NotFound(func(w http.ResponseWriter, _ *http.Request) { problem.Write(w, reason.New(reason.NotFound, "")) })
	r.MethodNotAllowed(func(w http.ResponseWriter, req *http.Request) {
		w.Header().Set("Allow", allowed(r, req.URL.Path))
		problem.Write(w, reason.New(reason.MethodNotAllowed, ""))
	})
	r.Get("/v1/openapi.json", openAPI)
	r.Head("/v1/openapi.json", openAPI)
	r.Route("/v1/{channel}", func(r chi.Router) {
		r.Use(a.checkChannel, a.chooseProofs, middleware.GetHead)
		a.v1(routes{r, a})
	})
	r.Route("/log/{channel}/{log}", func(r chi.Router) {
		r.Use(a.checkChannel, middleware.GetHead)
		log := routes{r, a}
		log.get("/checkpoint", a.logCheckpoint, reason.NotFound)
		log.get("/tile/*", a.logTile, reason.NotFound, reason.Busy, reason.RateLimited)
	})
	return r
}

// allowed returns the Allow header for a path (RFC 9110 section 15.5.6).
func allowed(r chi.Routes, path string) string {
	if strings.Count(strings.TrimSuffix(path, "/"), "/") == 2 {
		return "GET, HEAD" // chi matches every method at a channel's root path
	}
	var methods []string
	if r.Match(chi.NewRouteContext(), http.MethodGet, path) {
		methods = append(methods, http.MethodGet, http.MethodHead)
	}
	if r.Match(chi.NewRouteContext(), http.MethodPost, path) {
		methods = append(methods, http.MethodPost)
	}
	return strings.Join(methods, ", ")
}

type api struct {
	cfg   Config
	slots *Capacity
}

// checkChannel rejects requests for other channels.
func (a *api) checkChannel(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c := chi.URLParam(r, "channel"); c != a.cfg.Channel {
			problem.Write(w, reason.New(reason.UnknownChannel, "%q", c))
			return
		}
		next.ServeHTTP(w, r)
	})
}

func (a *api) head(w http.ResponseWriter, r *http.Request) error {
	h, err := a.cfg.Reader.Head(r.Context())
	if err != nil {
		return err
	}
	return writeJSON(w, wire.Head{
		Channel: hex.EncodeToString(h.Channel[:]),
		Origin:  h.Origin,
		Height:  h.Height,
		Size:    h.Size,
		Root:    hex.EncodeToString(h.Root[:]),
		Time:    h.Time,
	})
}

func (a *api) checkpoint(w http.ResponseWriter, r *http.Request) error {
	h, err := a.cfg.Reader.Head(r.Context())
	return writeProof(w, h.Note, err)
}

func (a *api) submit(w http.ResponseWriter, r *http.Request) error {
	res, err := a.submitted(w, r)
	if err != nil {
		why := a.refusal(r, err)
		a.cfg.Submissions.undecided(why)
		return a.withUnreachable(why)
	}
	a.cfg.Submissions.decided(res)
	return writeResult(w, res)
}

func (a *api) submitted(w http.ResponseWriter, r *http.Request) (ledger.Result, error) {
	raw, leave, err := a.submission(w, r)
	if err != nil {
		return ledger.Result{}, err
	}
	defer leave()
	ctx, cancel := context.WithTimeout(r.Context(), a.cfg.Wait)
	defer cancel()
	return a.cfg.Submit.Submit(ctx, raw)
}

// maxSmallBody is the size in bytes up to which a submission may use the slots for small ones. It is enough to revoke
// about a hundred certificates, or any number in bulk, with ML-DSA signatures.
const maxSmallBody = 16<<10 + ledger.SignatureRoom

// submission reads a submitted transaction and takes a concurrency slot, which leave releases. Small transactions have
// slots of their own, because a factory's waiting batches can fill all the others.
func (a *api) submission(w http.ResponseWriter, r *http.Request) (raw []byte, leave func(), err error) {
	if r.ContentLength < 0 || r.ContentLength > maxSmallBody {
		if leave, err = problem.Admit(a.slots.bodies, w, r); err != nil {
			return nil, nil, err
		}
		if raw, err = body(w, r, ledger.MaxSubmission); err != nil {
			leave()
		}
		return raw, leave, err
	}
	if raw, err = body(w, r, maxSmallBody); err != nil { // read first, so that a slow sender occupies no slot
		return nil, nil, err
	}
	leave, err = problem.Admit(a.slots.small, w, r)
	return raw, leave, err
}

func writeResult(w http.ResponseWriter, res ledger.Result) error {
	return writeJSON(w, wire.Result{ID: hex.EncodeToString(res.ID[:]), LogIndex: res.LogIndex, Height: res.Height,
		Verdicts: wire.DescribeVerdicts(res.Verdicts)})
}

func (a *api) result(w http.ResponseWriter, r *http.Request) error {
	id, err := ledger.ParseHash(chi.URLParam(r, "id"))
	if err != nil {
		return reason.New(reason.BadRequest, "%v", err)
	}
	res, err := a.cfg.Reader.Result(r.Context(), id)
	if err != nil {
		return err
	}
	return writeResult(w, res)
}

func (a *api) dryRun(w http.ResponseWriter, r *http.Request) error {
	leave, err := problem.Admit(a.slots.dryRuns, w, r)
	if err != nil {
		return err
	}
	defer leave()
	raw, err := body(w, r, ledger.MaxSubmission)
	if err != nil {
		return err
	}
	v, err := a.cfg.Submit.DryRun(r.Context(), raw)
	if err != nil {
		return err
	}
	return writeJSON(w, wire.Verdicts{Verdicts: wire.DescribeVerdicts(v)})
}

func index(r *http.Request) (uint64, error) {
	s := chi.URLParam(r, "index")
	n, err := strconv.ParseUint(s, 10, 63)
	if err != nil || strconv.FormatUint(n, 10) != s {
		return 0, reason.New(reason.BadRequest, "%q is not a valid log index", s)
	}
	return n, nil
}

// logEnd is greater than every log index.
const logEnd = 1 << 63

// indexBefore returns the query parameter "before", or logEnd if it is absent.
func indexBefore(r *http.Request) (uint64, error) {
	s := r.URL.Query().Get("before")
	if s == "" {
		return logEnd, nil
	}
	n, ok := decimal(s)
	if !ok {
		return 0, reason.New(reason.BadRequest, "before must be a log index")
	}
	return n, nil
}

func (a *api) entry(w http.ResponseWriter, r *http.Request) error {
	i, err := index(r)
	if err != nil {
		return err
	}
	e, err := a.cfg.Reader.Entry(r.Context(), i)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/cbor")
	_, _ = w.Write(e) // the client may be gone
	return nil
}

func (a *api) receipt(w http.ResponseWriter, r *http.Request) error {
	i, err := index(r)
	if err != nil {
		return err
	}
	p, err := a.cfg.Reader.Receipt(r.Context(), i)
	return writeProof(w, p, err)
}

func (a *api) status(w http.ResponseWriter, r *http.Request) error {
	i, err := index(r)
	if err != nil {
		return err
	}
	s, err := a.cfg.Reader.Status(r.Context(), i)
	return writeProof(w, s.Proof, err)
}

func writeProof(w http.ResponseWriter, p []byte, err error) error {
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-cache")
	_, _ = w.Write(p) // the client may be gone
	return nil
}

// Limits of a page of records. The next page starts after the last key.
const (
	maxRecords     = 1000
	maxRecordBytes = 2 << 20
	// A larger page needs a slot, because its JSON takes four times as much memory until it is sent.
	largePage = 64 << 10
)

func (a *api) records(w http.ResponseWriter, r *http.Request) error {
	kind := chi.URLParam(r, "kind")
	prefix, prefixErr := hex.DecodeString(r.URL.Query().Get("prefix"))
	after, afterErr := hex.DecodeString(r.URL.Query().Get("after"))
	if prefixErr != nil || afterErr != nil || len(kind) != 1 || !record.Kind(kind[0]).Known() {
		return reason.New(reason.BadRequest,
			"kind must be the letter of a record kind; prefix and after must be hexadecimal")
	}
	if len(after) == 0 {
		after = nil // start at the first record, whose key may be empty
	}
	out := wire.Records{Records: []wire.Record{}}
	size := 0
	placed := false
	for rec, err := range a.cfg.Reader.Records(r.Context(), record.Kind(kind[0]), prefix, after) {
		if err != nil {
			return err
		}
		if err := r.Context().Err(); err != nil {
			return err
		}
		if len(out.Records) == maxRecords || size > maxRecordBytes {
			out.More = true
			break
		}
		size += len(rec.Key) + len(rec.Value)
		if size > largePage && !placed {
			leave, err := problem.Admit(a.slots.batches, w, r)
			if err != nil {
				return err
			}
			defer leave()
			placed = true
		}
		out.Records = append(out.Records, wire.Record{
			Key:   hex.EncodeToString(rec.Key),
			Value: hex.EncodeToString(rec.Value),
		})
	}
	return writeJSON(w, out)
}

func body(w http.ResponseWriter, r *http.Request, limit int64) ([]byte, error) {
	raw, err := io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return nil, reason.New(reason.TooLarge, "at most %d bytes", limit)
	}
	if err != nil && problem.Evicted(r) {
		return nil, reason.New(reason.Busy, "the request body arrived too slowly while other requests were waiting")
	}
	if err != nil {
		return nil, reason.New(reason.BadRequest, "reading the body")
	}
	return raw, nil
}

func writeJSON(w http.ResponseWriter, v any) error {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	return json.NewEncoder(toClient{w}).Encode(v)
}

// toClient is a writer that ignores errors, because a disconnected client cannot receive an error response.
type toClient struct{ w io.Writer }

func (c toClient) Write(p []byte) (int, error) {
	_, _ = c.w.Write(p)
	return len(p), nil
}

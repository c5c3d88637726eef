package api

import (
	"context"
	_ "embed"
	"errors"
	"net/http"
	"slices"

	"github.com/go-chi/chi/v5"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// v1 registers the routes under /v1/<channel>. Each lists the reasons that it can return in addition to everyRoute. A
// test checks that openapi.json matches.
func (a *api) v1(r routes) {
	r.get("/", a.head)
	r.get("/checkpoint", a.checkpoint)
	r.post("/transactions", a.submit, slices.Concat(paying, []reason.Code{
		reason.Malformed, reason.TooLarge, reason.BadRequest, reason.BodyMismatch, reason.NotACertificate,
		reason.WrongChannel, reason.Expired, reason.ExpiryTooFar, reason.BadSignature, reason.NotAuthenticated,
		reason.Replayed, reason.BadStatement, reason.NotAMember, reason.Diverged, reason.Halted, reason.Busy,
		reason.RateLimited, reason.Timeout,
	})...)
	r.get("/transactions/{id}", a.result, reason.BadRequest, reason.NotFound)
	r.post("/dry-run", a.dryRun, slices.Concat(paying, []reason.Code{
		reason.Malformed, reason.TooLarge, reason.BadRequest, reason.BodyMismatch, reason.NotACertificate,
		reason.WrongChannel, reason.Expired, reason.ExpiryTooFar, reason.BadSignature, reason.NotAuthenticated,
		reason.Replayed, reason.Busy, reason.RateLimited,
	})...)
	r.get("/entries/{index}", a.entry, reason.BadRequest, reason.NotFound)
	r.get("/receipts/{index}", a.receipt, reason.BadRequest, reason.NotFound)
	r.post("/receipts", a.receipts, reason.BadRequest, reason.NotFound, reason.TooLarge, reason.Busy,
		reason.RateLimited)
	r.get("/status/{index}", a.status, reason.BadRequest, reason.NotFound)
	r.post("/status", a.statuses, reason.BadRequest, reason.NotFound, reason.TooLarge, reason.Busy, reason.RateLimited)
	r.post("/certificates", a.certificates, reason.BadRequest, reason.TooLarge, reason.Busy, reason.RateLimited)
	r.attested().post("/devices", a.devices, reason.BadRequest, reason.TooLarge, reason.Busy, reason.RateLimited)
	r.post("/keys", a.keys, reason.BadRequest, reason.TooLarge, reason.Busy, reason.RateLimited)
	r.get("/epoch", a.epoch, reason.NotFound)
	r.get("/peers", a.peers, reason.NotFound)
	r.get("/handovers/{index}", a.handover, reason.BadRequest, reason.NotFound, reason.HandoverUnproved)
	r.get("/snapshot", a.snapshot, reason.NotFound, reason.Busy, reason.RateLimited)
	r.get("/snapshot/{index}", a.snapshotUpdate, reason.BadRequest, reason.NotFound, reason.Busy, reason.RateLimited)
	r.get("/records/{kind}", a.records, reason.BadRequest, reason.Busy, reason.RateLimited)
	r.post("/delegations", a.delegate, delegating...)
	r.get("/proposals", a.proposals, reason.BadRequest, reason.Busy, reason.RateLimited)
	r.get("/proposals/{index}", a.proposal, reason.BadRequest, reason.NotFound, reason.Busy, reason.RateLimited)
	r.get("/history/{device}", a.history, reason.BadRequest, reason.NotFound, reason.Busy, reason.RateLimited)
	r.get("/history/certificate/{index}", a.historyByIndex,
		reason.BadRequest, reason.NotFound, reason.NotAPublication, reason.Busy, reason.RateLimited)
	r.post("/history/certificate", a.historyByCertificate,
		reason.BadRequest, reason.TooLarge, reason.Busy, reason.RateLimited)
	a.contractRoutes(r)
	r.get("/events", newFeed(a.cfg, a.slots.followers).serve, reason.BadRequest, reason.NotFound, reason.Busy,
		reason.RateLimited)
}

// everyRoute lists the reasons that any route of a channel can return.
var everyRoute = []reason.Code{
	reason.UnknownChannel, reason.Internal, reason.Stopping, reason.Starting, reason.PostQuantumBehind,
}

// routes registers endpoints at a router.
type routes struct {
	chi.Router
	a *api
}

type handler func(http.ResponseWriter, *http.Request) error

func (r routes) get(path string, h handler, refusals ...reason.Code) {
	r.Method(http.MethodGet, path, endpoint{r.a, h, refusals})
}

func (r routes) post(path string, h handler, refusals ...reason.Code) {
	r.Method(http.MethodPost, path, endpoint{r.a, h, refusals})
}

// endpoint is a handler with the reasons that it can return.
type endpoint struct {
	a        *api
	handle   handler
	refusals []reason.Code
}

// refusal maps an error to a reason code. It logs unexpected errors.
func (a *api) refusal(r *http.Request, err error) *reason.Error {
	refusal, ok := errors.AsType[*reason.Error](err)
	switch {
	case ok:
		return refusal
	case errors.Is(err, ledger.ErrNotFound):
		return reason.New(reason.NotFound, "")
	case errors.Is(err, ledger.ErrBusy):
		return reason.New(reason.Busy, "")
	case errors.Is(err, ledger.ErrStopping):
		return reason.New(reason.Stopping, "")
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return reason.New(reason.Timeout, "")
	}
	a.cfg.Logger.Error("answering a request", "path", r.URL.Path, "err", err)
	return reason.New(reason.Internal, "")
}

// ServeHTTP runs the handler and writes its error as an RFC 9457 problem.
func (e endpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	err := e.handle(w, r)
	if err == nil {
		return
	}
	refusal := e.a.refusal(r, err)
	if refusal.Code == reason.Timeout && problem.Evicted(r) && !slices.Contains(e.refusals, reason.Timeout) {
		// an evicted read leaves nothing pending, so the client can try another node
		refusal = reason.New(reason.Busy, "")
	}
	_, byContract := refusal.Code.Refusal()
	if !byContract && !slices.Contains(e.refusals, refusal.Code) && !slices.Contains(everyRoute, refusal.Code) &&
		r.Context().Err() == nil {
		e.a.cfg.Logger.Error("returned a reason that openapi.json does not list", "path", r.URL.Path, "reason",
			refusal.Code.String())
	}
	problem.Refuse(w, r, refusal)
}

//go:embed openapi.json
var openAPIDocument []byte

// openAPI serves the OpenAPI 3.1 description of the routes under /v1.
func openAPI(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "public, max-age=3600")
	_, _ = w.Write(openAPIDocument) // the client may be gone
}

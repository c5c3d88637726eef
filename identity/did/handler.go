package did

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"mime"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// Prefix is the path under which a node resolves DIDs. A slash and the DID follow it.
const Prefix = "/1.0/identifiers"

// DefaultMaxAge is the default limit on the age of a checkpoint. Members cosign one at least every 30 seconds.
const DefaultMaxAge = 10 * time.Minute

// Config configures a handler.
type Config struct {
	Ledger Ledger           // the main channel; required
	Now    func() time.Time // required
	Logger *slog.Logger     // required
}

type handler struct {
	Config
	cache cache
}

// NewHandler returns the HTTP binding of W3C DID Resolution. It expects paths that start with [Prefix].
func NewHandler(cfg Config) http.Handler {
	return &handler{Config: cfg, cache: cache{limit: 64 << 20}}
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	header.Set("Access-Control-Allow-Origin", "*") // Documents are public, and a browser sends no credentials to "*".
	if r.Method == http.MethodOptions {
		header.Set("Access-Control-Allow-Headers", "*")
		header.Set("Access-Control-Max-Age", "7200")
		w.WriteHeader(http.StatusNoContent)
		return
	}
	req := request{r.URL.EscapedPath(), r.URL.RawQuery, negotiate(strings.Join(r.Header.Values("Accept"), ","))}
	a, err := h.answer(r.Context(), r.Method, req)
	if err != nil {
		a = h.failure(r.Context(), req, err)
	}
	header.Set("Content-Type", a.mediaType)
	header.Set("Content-Length", strconv.Itoa(len(a.body)))
	header.Set("Cache-Control", "no-cache")
	header.Set("Vary", "Accept")
	switch a.status {
	case http.StatusSeeOther:
		header.Set("Location", a.location)
	case http.StatusMethodNotAllowed:
		header.Set("Allow", "GET, HEAD, OPTIONS")
	case http.StatusServiceUnavailable:
		header.Set("Retry-After", "1")
	}
	w.WriteHeader(a.status)
	_, _ = w.Write(a.body) // The client may be gone.
}

func (h *handler) answer(ctx context.Context, method string, req request) (*answer, error) {
	if method != http.MethodGet && method != http.MethodHead {
		return nil, reason.New(reason.MethodNotAllowed, "use GET")
	}
	if req.mediaType == "" {
		return nil, reason.New(reason.DIDMediaTypeNotSupported, "accept %s or %s", MediaResolution, MediaDocument)
	}
	head, err := h.Ledger.Head(ctx)
	if err != nil {
		return nil, err
	}
	// Most clients do not check proofs, so a partitioned node must stop serving keys that may have been revoked.
	if h.Now().Sub(head.Time).Abs() > DefaultMaxAge {
		return nil, reason.New(reason.Stale, "this node's newest checkpoint is from %s", formatTime(head.Time))
	}
	if a := h.cache.get(head.Size, req); a != nil {
		return a, nil
	}
	u, err := parseRequest(req)
	if err != nil {
		return nil, err
	}
	result, err := resolve(ctx, h.Ledger, head, u)
	if err != nil {
		return nil, err
	}
	a, err := render(result, u, req.mediaType)
	if err != nil {
		return nil, err
	}
	h.cache.put(head.Size, req, a)
	return a, nil
}

// parseRequest returns the DID URL of a request. The path holds either a plain DID, which has percent-encoding of its
// own, or a URL-encoded DID URL. An encoded "%" or "#" means the latter, because a serial has neither character.
func parseRequest(req request) (URL, error) {
	s := strings.TrimPrefix(strings.TrimPrefix(req.path, Prefix), "/")
	if !anyDID.MatchString(s) || strings.Contains(s, "%25") || strings.Contains(s, "%23") {
		s, _ = url.PathUnescape(s) // net/http has checked the escapes
	}
	u, err := ParseURL(s)
	if err != nil {
		return u, err
	}
	options, err := url.ParseQuery(req.query)
	if err != nil {
		return u, reason.New(reason.InvalidDIDOptions, "%v", err)
	}
	return u, u.SetOptions(options)
}

// negotiate returns the supported media type that an Accept header prefers (RFC 9110, section 12.5.1), or "".
func negotiate(accept string) (best string) {
	if accept == "" || accept == MediaResolution {
		return MediaResolution
	}
	bestWeight := 0.0
	bestIsRange := false
	for item := range strings.SplitSeq(accept, ",") {
		name, params, err := mime.ParseMediaType(item)
		if err != nil {
			continue
		}
		weight, _ := strconv.ParseFloat(cmp.Or(params["q"], "1"), 64)
		isRange := name == "*/*" || name == "application/*"
		switch {
		case isRange, name == "application/json", params["profile"] == "https://w3id.org/did-resolution":
			name = MediaResolution // The profile is what clients of older drafts ask for.
		case name == MediaResolution, name == MediaDereferencing, name == MediaDocument, name == MediaURIList:
		case name == "application/did+json", name == "application/did+ld+json", name == "application/ld+json":
		default:
			continue
		}
		if weight > bestWeight || weight == bestWeight && bestIsRange && !isRange {
			best = name
			bestWeight = weight
			bestIsRange = isRange
		}
	}
	return best
}

// dereferenced is a DID URL dereferencing result.
type dereferenced struct {
	Content       any                `json:"content"`
	Dereferencing ResolutionMetadata `json:"dereferencingMetadata"`
	Metadata      Metadata           `json:"contentMetadata"`
}

// render returns the response for a result. A result without a document is always sent with its metadata.
func render(result *Result, u URL, mediaType string) (a *answer, err error) {
	a = &answer{status: http.StatusOK, mediaType: mediaType}
	var content any
	switch {
	case result.Resolution.Error != nil:
		a.status = result.Resolution.Error.Status
	case result.Metadata.Deactivated:
		a.status = http.StatusGone
	default:
		if content, err = result.Document.Dereference(u); err != nil {
			return nil, err
		}
	}
	doc, _ := content.(*Document)
	switch {
	case mediaType == MediaURIList && content != nil:
		if !u.selectsServices() {
			return nil, reason.New(reason.DIDMediaTypeNotSupported, "%s needs the parameter service or serviceType",
				mediaType)
		}
		a.status = http.StatusSeeOther
		a.location = doc.Service[0].Endpoint
		return a, nil
	case mediaType == MediaDereferencing, mediaType == MediaResolution && u.Fragment != "":
		a.mediaType = MediaDereferencing
		content = dereferenced{content, result.Resolution, result.Metadata}
	case mediaType == MediaResolution, content == nil:
		a.mediaType = MediaResolution
		content = Result{
			Document:   doc,
			Resolution: result.Resolution,
			Metadata:   result.Metadata,
		}
	}
	a.body, err = json.Marshal(content)
	return a, err
}

// failure returns the response for an error. It is the one place that maps reason codes to those of DID Resolution.
func (h *handler) failure(ctx context.Context, req request, err error) *answer {
	e, ok := errors.AsType[*reason.Error](err)
	if errors.Is(err, ledger.ErrStopping) || ctx.Err() != nil {
		e = reason.New(reason.Busy, "")
	} else if !ok {
		e = reason.New(reason.Internal, "")
	}
	name := "INTERNAL_ERROR"
	status := http.StatusInternalServerError
	switch e.Code {
	case reason.InvalidDID:
		name = "INVALID_DID"
		status = http.StatusBadRequest
	case reason.InvalidDIDURL:
		name = "INVALID_DID_URL"
		status = http.StatusBadRequest
	case reason.InvalidDIDOptions:
		name = "INVALID_OPTIONS"
		status = http.StatusBadRequest
	case reason.DIDNotFound:
		name = "NOT_FOUND"
		status = http.StatusNotFound
	case reason.DIDMediaTypeNotSupported:
		name = "REPRESENTATION_NOT_SUPPORTED"
		status = http.StatusNotAcceptable
	case reason.DIDMethodNotSupported:
		name = "METHOD_NOT_SUPPORTED"
		status = http.StatusNotImplemented
	case reason.DIDFeatureNotSupported:
		name = "FEATURE_NOT_SUPPORTED"
		status = http.StatusNotImplemented
	case reason.MethodNotAllowed:
		name = "FEATURE_NOT_SUPPORTED"
		status = http.StatusMethodNotAllowed
	case reason.Stale, reason.Busy, reason.Diverged:
		status = http.StatusServiceUnavailable
	default:
		h.Logger.Error("resolving a DID failed", "err", err)
	}
	r := reason.Of(e.Code)
	p := &Problem{
		Type:   "https://www.w3.org/ns/did#" + name,
		Title:  r.Sentence,
		Status: status,
		Detail: e.Detail,
		Code:   e.Code,
		Reason: r.Slug,
	}
	a, _ := render(&Result{Resolution: ResolutionMetadata{Error: p}}, URL{}, req.mediaType) // A Problem always encodes.
	return a
}

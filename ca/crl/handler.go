package crl

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/reason"
)

// A Source supplies the newest State, or nil if it has none yet. A *mirror.Tracker is a Source.
type Source interface {
	State() (*State, error)
}

// NewHandler returns a handler that serves each shard in DER at any path that ends in its FileName. It signs a shard on
// the first request after the source's entries have changed, and otherwise at most once a minute. It answers 503 until
// the source has a state. The logger receives failures and may be nil.
func NewHandler(signer *Signer, source Source, log *slog.Logger) http.Handler {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	return &handler{signer: signer, source: source, log: log, shards: make([]cachedShard, signer.cfg.Layout.Count())}
}

type handler struct {
	signer *Signer
	source Source
	log    *slog.Logger
	shards []cachedShard
	failed atomic.Pointer[time.Time] // when reading the state or signing last failed
}

// retryPause is how long the handler leaves its signer alone after a failure, because anyone can ask for a CRL.
const retryPause = 5 * time.Second

type cachedShard struct {
	mu      sync.Mutex
	checked *State    // the newest state that der is known to be good for
	asOf    time.Time // of the state that der was signed for
	der     []byte
	etag    string
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		w.Header().Set("Allow", "GET, HEAD")
		http.Error(w, "use GET to fetch a CRL", http.StatusMethodNotAllowed)
		return
	}
	name := path.Base(r.URL.Path)
	shard, err := strconv.Atoi(strings.TrimSuffix(name, ".crl"))
	if err != nil || shard < 0 || shard >= len(h.shards) || name != FileName(shard) {
		http.NotFound(w, r)
		return
	}
	der, etag := h.current(shard)
	if der == nil {
		w.Header().Set("Retry-After", "5")
		http.Error(w, reason.New(reason.CRLNotReady, "").Error(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "application/pkix-crl")
	w.Header().Set("Cache-Control", "no-cache") // a proxy must revalidate, or it would delay revocations
	w.Header().Set("ETag", etag)
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(der))
}

// current returns a shard's CRL, or nil if there is none. If signing fails, it returns the previous CRL.
func (h *handler) current(shard int) (der []byte, etag string) {
	c := &h.shards[shard]
	c.mu.Lock()
	defer c.mu.Unlock()
	if failed := h.failed.Load(); failed != nil && time.Since(*failed) < retryPause {
		return c.der, c.etag
	}
	state, err := h.source.State()
	if err != nil {
		h.failed.Store(new(time.Now()))
		h.log.Error("cannot read the revoked certificates", "error", err)
	}
	if state == nil {
		return c.der, c.etag
	}
	outdated := c.checked == nil || state.Imported != c.checked.Imported
	if !outdated && state.Size == c.checked.Size && state.AsOf.Equal(c.checked.AsOf) {
		return c.der, c.etag
	}
	refresh := min(time.Minute, h.signer.cfg.Lifetime/4)
	if outdated || state.AsOf.Sub(c.asOf).Abs() >= refresh ||
		!slices.EqualFunc(state.Entries, c.checked.Entries, sameEntry) {
		der, err := h.signer.Sign(state, shard)
		if err != nil {
			h.failed.Store(new(time.Now()))
			h.log.Error("cannot sign a CRL", "shard", shard, "error", err)
			return c.der, c.etag
		}
		c.der = der
		c.asOf = state.AsOf
		c.etag = fmt.Sprintf(`"%x"`, sha256.Sum256(der))
	}
	c.checked = state
	return c.der, c.etag
}

func sameEntry(a, b Entry) bool {
	return a.Index == b.Index && a.Reason == b.Reason && a.Since.Equal(b.Since)
}

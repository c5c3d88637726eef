package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

const (
	maxWait     = 50 * time.Second // longest long poll; below the usual client and proxy timeouts
	defaultWait = 30 * time.Second // default for a long poll
	keepAlive   = 15 * time.Second // longest silence on a stream
	mediaStream = "text/event-stream"
)

// feed serves the change feed, which delivers every log entry in order as soon as it is final. Each request carries the
// follower's position, so a follower survives a restart of either side. A follower uses one slot and one page at a
// time, and followers at the same position share the page. It holds no lock or state view of the node. A follower that
// stops reading is disconnected.
type feed struct {
	cfg   Config
	pages *pages
	slots *share.Slots
}

func newFeed(cfg Config, p *share.Slots) *feed {
	return &feed{cfg: cfg, pages: newPages(cfg.Reader), slots: p}
}

// feedRequest has the parameters of a change feed request.
type feedRequest struct {
	from   uint64
	wait   time.Duration
	stream bool
	bare   bool // events have no decoded fields
}

// parseFeedRequest parses a change feed request. The Last-Event-ID header, which a browser's EventSource sends when it
// reconnects, overrides the parameter "from".
func parseFeedRequest(r *http.Request) (feedRequest, error) {
	q := feedRequest{wait: defaultWait, stream: accepts(r.Header, mediaStream)}
	values, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return q, reason.New(reason.BadRequest, "the query does not parse")
	}
	for name, v := range values {
		n, ok := decimal(v[0])
		if !ok || len(v) > 1 {
			return q, reason.New(reason.BadRequest, "%.40q must be a single decimal number", name)
		}
		switch name {
		case "from":
			q.from = n
		case "wait":
			if n > uint64(maxWait/time.Second) || q.stream {
				return q, reason.New(reason.BadRequest,
					"wait must be at most %d seconds, and is not allowed for a stream", maxWait/time.Second)
			}
			q.wait = time.Duration(n) * time.Second
		case "bare":
			if n > 1 || q.stream {
				return q, reason.New(reason.BadRequest, "bare must be 0 or 1, and is not allowed for a stream")
			}
			q.bare = n == 1
		default:
			return q, reason.New(reason.BadRequest, "there is no parameter %.40q", name)
		}
	}
	if ids := r.Header.Values("Last-Event-ID"); len(ids) > 0 {
		n, ok := decimal(ids[0])
		if !ok || len(ids) > 1 {
			return q, reason.New(reason.BadRequest, "Last-Event-ID must be a log index")
		}
		q.from = n + 1
	}
	return q, nil
}

// decimal parses a decimal number of at most 63 bits, without a sign or leading zeros.
func decimal(s string) (uint64, bool) {
	n, err := strconv.ParseUint(s, 10, 63)
	return n, err == nil && strconv.FormatUint(n, 10) == s
}

// accepts reports whether the Accept header names a media type. It ignores wildcards, so a client must request a stream
// explicitly.
func accepts(h http.Header, media string) bool {
	for _, line := range h.Values("Accept") {
		for part := range strings.SplitSeq(line, ",") {
			name, _, _ := strings.Cut(part, ";")
			if strings.EqualFold(strings.TrimSpace(name), media) {
				return true
			}
		}
	}
	return false
}

func (f *feed) serve(w http.ResponseWriter, r *http.Request) error {
	q, err := parseFeedRequest(r)
	if err != nil {
		return err
	}
	if r.Method == http.MethodHead {
		q.stream = false
		q.wait = 0
	}
	leave, err := problem.Admit(f.slots, w, r)
	if err != nil {
		return err
	}
	defer leave()
	h, changed, err := f.head(r.Context())
	if err != nil {
		return err
	}
	if q.from > h.Size {
		return reason.New(reason.NotFound, "this node's log has only %d entries", h.Size)
	}
	if q.stream {
		return f.stream(w, r, q.from, h, changed)
	}
	return f.poll(w, r, q, h, changed)
}

// head returns the newest head, and a channel that is closed when the head changes.
func (f *feed) head(ctx context.Context) (ledger.Head, <-chan struct{}, error) {
	var changed <-chan struct{}
	if f.cfg.Changed != nil {
		changed = f.cfg.Changed()
	}
	h, err := f.cfg.Reader.Head(ctx)
	return h, changed, err
}

// poll responds with a page when there are new entries or the wait has expired. An empty page still has the newest
// checkpoint.
func (f *feed) poll(
	w http.ResponseWriter, r *http.Request, q feedRequest, h ledger.Head, changed <-chan struct{},
) error {
	enough := time.NewTimer(q.wait)
	defer enough.Stop()
	for waiting := q.wait > 0; waiting && h.Size == q.from; {
		select {
		case <-changed:
			var err error
			if h, changed, err = f.head(r.Context()); err != nil {
				return err
			}
		case <-enough.C:
			waiting = false
		case <-f.cfg.Stopping:
			return ledger.ErrStopping
		case <-r.Context().Done():
			return r.Context().Err()
		}
	}
	events, err := f.pages.get(r.Context(), q.from, h, q.bare)
	if err != nil {
		return err
	}
	if err := f.extendDeadline(w); err != nil {
		return err
	}
	return writePage(w, events)
}

// writePage is like writeJSON. It copies the events, which encoding/json would take most of the time to validate again.
func writePage(w http.ResponseWriter, page wire.Events) error {
	events := page.Events
	page.Events = []json.RawMessage{}
	frame, err := json.Marshal(page)
	if err != nil {
		return err
	}
	inside := bytes.IndexByte(frame, '[') + 1
	out := append(make([]byte, 0, len(frame)+len(events)<<10), frame[:inside]...)
	for i, event := range events {
		if i > 0 {
			out = append(out, ',')
		}
		out = append(out, event...)
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	_, _ = w.Write(append(append(out, frame[inside:]...), '\n')) // a disconnected follower will retry
	return nil
}

// extendDeadline extends the write deadline for the next write. The server's own deadline counts from the start of the
// request and may have passed.
func (f *feed) extendDeadline(w http.ResponseWriter) error {
	err := http.NewResponseController(w).SetWriteDeadline(time.Now().Add(f.cfg.Slow))
	if errors.Is(err, http.ErrNotSupported) {
		return nil
	}
	return err
}

// stream writes server-sent events until the client disconnects or the server stops. It cannot send an error status
// after the first byte, so an error ends the stream. The follower then reconnects with Last-Event-ID.
func (f *feed) stream(
	w http.ResponseWriter, r *http.Request, next uint64, h ledger.Head, changed <-chan struct{},
) error {
	w.Header().Set("Content-Type", mediaStream)
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Accel-Buffering", "no") // stop nginx from buffering events
	quiet := time.NewTicker(keepAlive)
	defer quiet.Stop()
	var announced ledger.Head
	for {
		var err error
		switch {
		case r.Context().Err() != nil:
			return nil // An evicted follower must leave even if it has pages to read.
		case next < h.Size, !h.Time.Equal(announced.Time):
			next, err = f.write(w, r, next, h)
			announced = h
		default:
			select {
			case <-changed:
				h, changed, err = f.head(r.Context())
			case <-quiet.C:
				err = f.send(w, []byte(":\n\n"))
			case <-f.cfg.Stopping:
				err = ledger.ErrStopping
			case <-r.Context().Done():
				err = r.Context().Err()
			}
		}
		if err != nil {
			return nil // the follower has disconnected or will reconnect
		}
	}
}

// write sends a page as server-sent events: one for each entry, then one with the checkpoint that proves them.
func (f *feed) write(w http.ResponseWriter, r *http.Request, from uint64, h ledger.Head) (next uint64, err error) {
	events, err := f.pages.get(r.Context(), from, h, false)
	if err != nil {
		if r.Context().Err() == nil {
			f.cfg.Logger.Error("answering a request", "path", r.URL.Path, "from", from, "err", err)
		}
		return from, err
	}
	if err := f.extendDeadline(w); err != nil {
		return from, err
	}
	for i, e := range events.Events {
		if _, err := fmt.Fprintf(w, "id: %d\nevent: entry\ndata: %s\n\n", from+uint64(i), e); err != nil {
			return from, err
		}
	}
	proven, err := json.Marshal(events.Proven)
	if err != nil {
		return from, err
	}
	return events.Next, f.send(w, fmt.Appendf(nil, "event: checkpoint\ndata: %s\n\n", proven))
}

func (f *feed) send(w http.ResponseWriter, data []byte) error {
	if err := f.extendDeadline(w); err != nil {
		return err
	}
	if _, err := w.Write(data); err != nil {
		return err
	}
	return http.NewResponseController(w).Flush()
}

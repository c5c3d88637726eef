package api

import (
	"context"
	"mime"
	"net/http"
	"strconv"
	"strings"

	"github.com/go-chi/chi/v5"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// A channel's logs form one tree. To recover from a dishonest leader, the members seal the log and continue under the
// next number. So all log numbers serve the same tiles, but each log has its own last checkpoint. The entries under a
// sealed log's checkpoint never change.

// Sealed returns the last checkpoint of a sealed log. It returns [ledger.ErrNotFound] if the node has none, because the
// node was absent at the time or because no block became final in that log.
type Sealed interface {
	Sealed(ctx context.Context, log uint64) ([]byte, error)
}

// Bundles returns a full entry bundle as the gzip stream that the node stores. It returns [ledger.ErrNotFound] if the
// bundle is not final.
type Bundles interface {
	CompressedBundle(ctx context.Context, number uint64) ([]byte, error)
}

// log parses the requested log number and reports whether it is the newest. A higher number is not found.
func (a *api) log(r *http.Request) (number uint64, h ledger.Head, newest bool, err error) {
	s := chi.URLParam(r, "log")
	number, err = strconv.ParseUint(s, 10, 64)
	if err != nil || strconv.FormatUint(number, 10) != s {
		return 0, h, false, reason.New(reason.NotFound, "log %q", s)
	}
	if h, err = a.cfg.Reader.Head(r.Context()); err != nil {
		return 0, h, false, err
	}
	_, last, _ := tlog.LogNumber(h.Origin)
	if number > last {
		return 0, h, false, reason.New(reason.NotFound, "log %d; the newest here is %d", number, last)
	}
	return number, h, number == last, nil
}

func (a *api) logCheckpoint(w http.ResponseWriter, r *http.Request) error {
	number, h, newest, err := a.log(r)
	if err != nil {
		return err
	}
	if newest {
		return writeProof(w, h.Note, nil)
	}
	if a.cfg.Sealed == nil {
		return ledger.ErrNotFound
	}
	note, err := a.cfg.Sealed.Sealed(r.Context(), number)
	return writeProof(w, note, err)
}

func (a *api) logTile(w http.ResponseWriter, r *http.Request) error {
	if _, _, _, err := a.log(r); err != nil {
		return err
	}
	t, err := tlog.ParseTilePath("tile/" + chi.URLParam(r, "*"))
	if err != nil {
		return reason.New(reason.NotFound, "%v", err)
	}
	if t.Level == tlog.EntriesLevel { // hash tiles need no slot: they have 8 KiB, and proofs need many
		leave, err := problem.Admit(a.slots.bundles, w, r)
		if err != nil {
			return err
		}
		defer leave()
	}
	data, err := a.tile(w.Header(), r, t)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
	_, _ = w.Write(data) // the client may be gone
	return nil
}

// tile returns a tile in the encoding that suits the request, and sets the response headers that describe it.
func (a *api) tile(h http.Header, r *http.Request, t tlog.Tile) ([]byte, error) {
	if t.Level != tlog.EntriesLevel || t != t.Full() || a.cfg.Bundles == nil {
		return a.cfg.Reader.Tile(r.Context(), t)
	}
	h.Add("Vary", "Accept-Encoding")
	if !acceptsGzip(r) {
		return a.cfg.Reader.Tile(r.Context(), t)
	}
	data, err := a.cfg.Bundles.CompressedBundle(r.Context(), t.Index)
	if err != nil {
		return nil, err
	}
	h.Set("Content-Encoding", "gzip")
	return data, nil
}

// acceptsGzip reports whether a request lists gzip with a weight above zero (RFC 9110 section 12.5.3).
func acceptsGzip(r *http.Request) bool {
	for coding := range strings.SplitSeq(r.Header.Get("Accept-Encoding"), ",") {
		if name, parameters, _ := mime.ParseMediaType(coding); name == "gzip" {
			weight, err := strconv.ParseFloat(parameters["q"], 64)
			return err != nil || weight > 0
		}
	}
	return false
}

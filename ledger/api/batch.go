package api

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// readJSON decodes a request body of at most limit bytes into v, and rejects unknown fields. A decoded value can take
// ten times the memory of its text. So readJSON first rejects a body with more commas than most, and decodes only one
// body per processor at a time.
func (a *api) readJSON(w http.ResponseWriter, r *http.Request, limit int64, most int, v any) error {
	raw, err := body(w, r, limit)
	if err != nil {
		return err
	}
	if n := bytes.Count(raw, []byte{','}); n > most {
		return reason.New(reason.BadRequest, "the request has too many items; send fewer")
	}
	select {
	case a.slots.decoding <- struct{}{}:
	case <-r.Context().Done():
		return r.Context().Err()
	}
	defer func() { <-a.slots.decoding }()
	d := json.NewDecoder(bytes.NewReader(raw))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return reason.New(reason.BadRequest, "the body is not a valid JSON request for this endpoint")
	}
	if _, err := d.Token(); err != io.EOF {
		return reason.New(reason.BadRequest, "more than one JSON value")
	}
	return nil
}

// logIndexes reads a request for at most limit log entries.
func (a *api) logIndexes(w http.ResponseWriter, r *http.Request, limit int) (q wire.LogIndexes, err error) {
	if err := a.readJSON(w, r, 24*int64(limit)+(1<<10), limit+8, &q); err != nil {
		return q, err
	}
	if len(q.LogIndexes) > limit {
		return q, reason.New(reason.BadRequest, "the request has %d log indexes; the limit is %d",
			len(q.LogIndexes), limit)
	}
	seen := make(map[uint64]bool, len(q.LogIndexes))
	for _, i := range q.LogIndexes {
		if seen[i] {
			return q, reason.New(reason.BadRequest, "log index %d appears twice", i)
		}
		seen[i] = true
	}
	return q, nil
}

// responseSize tracks the size of a batch response and enforces wire.MaxProofBytes.
type responseSize struct{ size int }

func (s *responseSize) add(p []byte) (string, error) {
	s.size += len(p)
	if s.size > wire.MaxProofBytes {
		return "", reason.New(reason.TooLarge, "the proofs exceed %d bytes; request fewer entries", wire.MaxProofBytes)
	}
	return string(p), nil
}

func (a *api) receipts(w http.ResponseWriter, r *http.Request) error {
	q, err := a.logIndexes(w, r, ledger.MaxOperations)
	if err != nil {
		return err
	}
	leave, err := a.admitBatch(w, r, q.MinTreeSize)
	if err != nil {
		return err
	}
	defer leave()
	var size responseSize
	out := wire.Receipts{Receipts: []string{}}
	for _, i := range q.LogIndexes {
		p, err := a.cfg.Reader.Receipt(r.Context(), i)
		if err != nil {
			return err
		}
		text, err := size.add(p)
		if err != nil {
			return err
		}
		out.Receipts = append(out.Receipts, text)
	}
	return writeJSON(w, out)
}

func (a *api) statuses(w http.ResponseWriter, r *http.Request) error {
	q, err := a.logIndexes(w, r, wire.MaxStatuses)
	if err != nil {
		return err
	}
	leave, err := a.admitBatch(w, r, q.MinTreeSize)
	if err != nil {
		return err
	}
	defer leave()
	var size responseSize
	out := wire.Statuses{Proofs: []string{}, Of: []int{}}
	shared := map[uint64]sharedProof{}
	for _, index := range q.LogIndexes {
		if n, ok := shared[index/ledger.ChunkEntries]; ok && index < n.epoch && n.chunk.Get(index) == ledger.Good {
			out.Of = append(out.Of, n.proof)
			continue
		}
		if err := r.Context().Err(); err != nil {
			return err
		}
		s, err := a.cfg.Reader.Status(r.Context(), index)
		if err != nil {
			return err
		}
		text, err := size.add(s.Proof)
		if err != nil {
			return err
		}
		at := len(out.Proofs)
		out.Proofs = append(out.Proofs, text)
		out.Of = append(out.Of, at)
		if n, ok := parseSharedProof(s, at); ok {
			shared[index/ledger.ChunkEntries] = n
		}
	}
	return writeJSON(w, out)
}

// sharedProof is a status proof without a cause, which is valid for every good entry in its chunk.
type sharedProof struct {
	proof int    // index in Statuses.Proofs
	epoch uint64 // the proof covers the entries before this log index
	chunk ledger.Chunk
}

func parseSharedProof(s ledger.StatusAnswer, at int) (sharedProof, bool) {
	p, err := tlog.ParseProof(s.Proof)
	if err != nil {
		return sharedProof{}, false
	}
	x, err := ledger.ParseStatusExtra(p.Extra)
	if err != nil || x.Cause != nil || len(x.Chunk) != ledger.ChunkSize {
		return sharedProof{}, false
	}
	return sharedProof{proof: at, epoch: p.Index, chunk: ledger.Chunk(x.Chunk)}, true
}

package api

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"sync"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
)

const (
	// pageBytes is the total size of entries at which a page of events ends. With the largest possible last entry, a
	// page has less than 200 KiB, or 270 KiB as JSON.
	pageBytes = 128 << 10
	// keptPages is the number of cached pages. Followers at the head of the log all request the same page.
	keptPages = 32
	// maxBuilders limits the pages that are built concurrently. Each reads a bundle of 256 entries, at most 16 MiB.
	maxBuilders = 4
)

// pageKey identifies a page. Requests from the same index under the same checkpoint get the same bytes.
type pageKey struct {
	from uint64
	note string
	bare bool
}

// page is a cached page. The first request for it builds it.
type page struct {
	once   sync.Once
	events wire.Events
	err    error
}

// pages builds pages and caches the newest ones. It is safe for concurrent use.
type pages struct {
	reader   record.Reader
	building chan struct{}

	mu   sync.Mutex
	kept map[pageKey]*page
	age  []pageKey // the keys of kept, oldest first
}

func newPages(r record.Reader) *pages {
	return &pages{reader: r, building: make(chan struct{}, maxBuilders), kept: map[pageKey]*page{}}
}

// get returns the page of events that starts at from, as of the head h. The page is shared and must not be modified.
// Bare events have no decoded fields.
func (p *pages) get(ctx context.Context, from uint64, h ledger.Head, bare bool) (wire.Events, error) {
	key := pageKey{from, string(h.Note), bare}
	p.mu.Lock()
	at, ok := p.kept[key]
	if !ok {
		at = &page{}
		p.kept[key] = at
		p.age = append(p.age, key)
		if len(p.age) > keptPages {
			delete(p.kept, p.age[0])
			p.age = slices.Delete(p.age, 0, 1)
		}
	}
	p.mu.Unlock()
	at.once.Do(func() {
		p.building <- struct{}{}
		defer func() { <-p.building }()
		// Other requests wait for this page too, so it must not fail if the first one is cancelled.
		at.events, at.err = p.build(context.WithoutCancel(ctx), from, h, bare)
		if at.err != nil {
			p.forget(key, at)
		}
	})
	return at.events, at.err
}

// forget removes a failed page from the cache, so that the next request builds it again.
func (p *pages) forget(key pageKey, failed *page) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.kept[key] == failed {
		delete(p.kept, key)
		p.age = slices.DeleteFunc(p.age, func(k pageKey) bool { return k == key })
	}
}

// build creates a page from at most one entry bundle and the tiles of the consistency proof.
func (p *pages) build(ctx context.Context, from uint64, h ledger.Head, bare bool) (wire.Events, error) {
	out := wire.Events{
		From:   from,
		Events: []json.RawMessage{},
		Proven: wire.Proven{Next: from, Checkpoint: string(h.Note), Path: []string{}},
	}
	if bundle, ok := tlog.TileAt(tlog.EntriesLevel, from/tlog.TileWidth, h.Size); ok && from < h.Size {
		raw, err := p.reader.Tile(ctx, bundle)
		if err != nil {
			return wire.Events{}, fmt.Errorf("reading events: %w", err)
		}
		entries, err := tlog.SplitBundle(raw)
		if err != nil {
			return wire.Events{}, fmt.Errorf("reading events: %w", err)
		}
		size := 0
		for _, e := range entries[from%tlog.TileWidth:] {
			if size >= pageBytes {
				break
			}
			line, err := encodeEvent(out.Next, e, bare)
			if err != nil {
				return wire.Events{}, err
			}
			out.Events = append(out.Events, line)
			size += len(e)
			out.Next++
		}
	}
	path, err := tlog.ConsistencyProof(tileReader{ctx, p.reader}, out.Next, h.Size)
	if err != nil {
		return wire.Events{}, err
	}
	for _, hash := range path {
		out.Path = append(out.Path, base64.StdEncoding.EncodeToString(hash[:]))
	}
	return out, nil
}

// encodeEvent returns a log entry as a wire.Event in JSON.
func encodeEvent(index uint64, entry []byte, bare bool) ([]byte, error) {
	if bare {
		line := fmt.Appendf(make([]byte, 0, 48+len(entry)*4/3), `{"log_index":%d,"entry":"`, index)
		return append(base64.StdEncoding.AppendEncode(line, entry), `"}`...), nil
	}
	event, err := wire.Describe(index, entry)
	if err != nil {
		return nil, err
	}
	return json.Marshal(event)
}

// tileReader reads a Reader's tiles for proofs.
type tileReader struct {
	ctx    context.Context
	reader record.Reader
}

func (r tileReader) ReadTile(t tlog.Tile) ([]byte, error) { return r.reader.Tile(r.ctx, t) }

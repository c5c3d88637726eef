package api

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// maxHistoryBytes ends a page of a history or of events early. It counts the bytes of the entries.
const maxHistoryBytes = 512 << 10

func (a *api) contractHistory(w http.ResponseWriter, r *http.Request) error {
	c, err := a.deployed(r)
	if err != nil {
		return err
	}
	values := r.URL.Query()
	limit, err := pageLimit(values, "limit")
	if err != nil {
		return err
	}
	from, ok := decimal(values.Get("from"))
	if values.Has("key") == values.Has("business") || values.Has("from") && !ok {
		return reason.New(reason.BadRequest, "give either key or business; from is the index of an entry")
	}
	leave, err := problem.Admit(a.slots.pages, w, r)
	if err != nil {
		return err
	}
	defer leave()
	out := &wire.ContractHistory{Entries: []wire.Proved{}}
	if values.Has("key") {
		err = a.keyHistory(r.Context(), out, c.Name, values.Get("key"), from, limit)
	} else {
		err = a.businessHistory(r.Context(), out, record.BusinessPrefix(c.Name, values.Get("business")), from, limit)
	}
	if err != nil {
		return err
	}
	return writeJSON(w, out)
}

func (a *api) keyHistory(
	ctx context.Context, out *wire.ContractHistory, name, key string, from uint64, limit int,
) (err error) {
	out.Next = from
	if from == 0 {
		if out.Next, err = a.currentWrite(ctx, name, key); err != nil {
			return err
		}
	}
	for size := 0; out.Next != 0 && len(out.Entries) < limit && size < maxHistoryBytes; {
		e, err := a.provedEntry(ctx, out.Next)
		if err != nil {
			return err
		}
		if e.Write == nil || e.Write.Contract != name || e.Write.Key != key {
			return reason.New(reason.BadRequest, "entry %d is not a write to this key", out.Next)
		}
		out.Entries = append(out.Entries, e)
		out.Next = e.Write.Previous
		size += len(e.Entry)
	}
	return nil
}

func (a *api) businessHistory(
	ctx context.Context, out *wire.ContractHistory, prefix []byte, from uint64, limit int,
) error {
	indexes, err := a.indexedCalls(ctx, prefix, from, limit+1)
	if err != nil {
		return err
	}
	size := 0
	for i, index := range indexes {
		if i == limit || size >= maxHistoryBytes {
			out.Next = index
			break
		}
		e, err := a.provedEntry(ctx, index)
		if err != nil {
			return err
		}
		out.Entries = append(out.Entries, e)
		size += len(e.Entry)
	}
	return nil
}

// indexedCalls returns the indexes of up to limit calls that are listed under a prefix, starting at from.
func (a *api) indexedCalls(ctx context.Context, prefix []byte, from uint64, limit int) (indexes []uint64, _ error) {
	for rec, err := range a.cfg.Reader.Records(ctx, record.KindBusiness, prefix,
		record.CallKey(prefix, max(from, 1)-1)) {
		if err != nil {
			return nil, err
		}
		if len(rec.Key) != len(prefix)+8 {
			return nil, record.ErrBadRecord
		}
		indexes = append(indexes, binary.BigEndian.Uint64(rec.Key[len(prefix):]))
		if len(indexes) == limit {
			break
		}
	}
	return indexes, nil
}

// contractEvents answers a long poll or a request for server-sent events. It takes the parameters of the change feed.
func (a *api) contractEvents(w http.ResponseWriter, r *http.Request) error {
	c, err := a.deployed(r)
	if err != nil {
		return err
	}
	q, err := parseFeedRequest(r)
	if err != nil {
		return err
	}
	if r.Method == http.MethodHead {
		q.stream = false
		q.wait = 0
	}
	leave, err := problem.Admit(a.slots.followers, w, r)
	if err != nil {
		return err
	}
	defer leave()
	f := &feed{cfg: a.cfg}
	if q.stream {
		a.streamEvents(w, r, f, c.Name, q.from)
		return nil
	}
	page, err := a.awaitEvents(r.Context(), f, c.Name, q.from, q.wait)
	if err != nil {
		return err
	}
	if err := f.extendDeadline(w); err != nil {
		return err
	}
	return writeJSON(w, page)
}

// streamEvents sends one server-sent event for each call until an error occurs. The client then reconnects.
func (a *api) streamEvents(w http.ResponseWriter, r *http.Request, f *feed, name string, from uint64) {
	w.Header().Set("Content-Type", mediaStream)
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Accel-Buffering", "no") // stop nginx from buffering events
	for wait := time.Duration(0); r.Context().Err() == nil; wait = keepAlive {
		page, err := a.awaitEvents(r.Context(), f, name, from, wait)
		if err != nil {
			return
		}
		text := []byte(":\n\n")
		for _, call := range page.Calls {
			data, err := json.Marshal(call)
			if err != nil {
				return
			}
			text = fmt.Appendf(text, "id: %d\nevent: call\ndata: %s\n\n", call.LogIndex, data)
		}
		if f.send(w, text) != nil {
			return
		}
		from = page.Next
	}
}

// awaitEvents returns the next page of events. The page is empty if there were none within the wait.
func (a *api) awaitEvents(
	ctx context.Context, f *feed, name string, from uint64, wait time.Duration,
) (*wire.ContractEvents, error) {
	page := &wire.ContractEvents{Calls: []wire.Event{}, Next: from}
	enough := time.After(wait)
	for {
		_, changed, err := f.head(ctx)
		if err != nil {
			return nil, err
		}
		indexes, err := a.indexedCalls(ctx, record.EventsPrefix(name), from, defaultPage)
		if err != nil {
			return nil, err
		}
		for i, size := 0, 0; i < len(indexes) && size < maxHistoryBytes; i++ {
			call, err := a.describedEntry(ctx, indexes[i])
			if err != nil {
				return nil, err
			}
			page.Calls = append(page.Calls, call)
			page.Next = call.LogIndex + 1
			size += len(call.Entry)
		}
		if len(indexes) > 0 {
			return page, nil
		}
		select {
		case <-changed:
		case <-enough:
			return page, nil
		case <-a.cfg.Stopping:
			return nil, ledger.ErrStopping
		case <-ctx.Done():
			return nil, ledger.ErrBusy
		}
	}
}

package client

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/quorate-pki/quorate/internal/failover"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// Contracts reads and administers a channel's contracts. A [Caller] calls their commands.
type Contracts struct{ c *Client }

// Contracts returns the calls for contracts.
func (c *Client) Contracts() Contracts { return Contracts{c} }

// contractPath returns the path of a route of a contract.
func (t *transport) contractPath(name, route string, values url.Values) string {
	return t.v1("/contracts/%s%s?%s", url.PathEscape(name), route, values.Encode())
}

func getJSON[T any](ctx context.Context, c *Client, path string) (*T, error) {
	return askJSON[T](ctx, c, request{method: http.MethodGet, path: path})
}

// askJSON is like getJSON, for any request.
func askJSON[T any](ctx context.Context, c *Client, r request) (*T, error) {
	var raw []byte
	err := c.transport.retryBusy(ctx, failover.Long, func() (err error) {
		raw, err = c.transport.ask(ctx, r)
		return translate(err)
	})
	if err != nil {
		return nil, err
	}
	v := new(T)
	if err := json.Unmarshal(raw, v); err != nil {
		return nil, untrusted("%v", err)
	}
	return v, nil
}

// List lists the deployed contracts. The result is unverified.
func (cs Contracts) List(ctx context.Context) ([]wire.Contract, error) {
	list, err := getJSON[wire.ContractList](ctx, cs.c, cs.c.transport.v1("/contracts"))
	if err != nil {
		return nil, err
	}
	return list.Contracts, nil
}

// Contract returns a contract with its declaration and source, or reason.UnknownContract. The result is unverified.
func (cs Contracts) Contract(ctx context.Context, name string) (*wire.Contract, error) {
	return withFailover(cs.c, func() (*wire.Contract, error) {
		deployed, err := getJSON[wire.Contract](ctx, cs.c, cs.c.transport.contractPath(name, "", nil))
		if err != nil {
			return nil, err
		}
		if deployed.Declaration == nil {
			return nil, untrusted("contract %s has no declaration", name)
		}
		return deployed, nil
	})
}

// Query runs a query at one node and returns its decoded result, which carries no proof. For a paged query, next is
// the Page.After of the following page, or empty on the last. A Page.Limit of 0 means 100.
func (cs Contracts) Query(
	ctx context.Context, name, query string, arguments map[string]any, page contract.Page,
) (result any, next string, err error) {
	encoded, err := contract.EncodeValue(arguments)
	if err != nil {
		return nil, "", reason.New(reason.BadArguments, "%v", err)
	}
	values := url.Values{"page.after": {page.After}}
	if page.Limit != 0 {
		values.Set("page.limit", strconv.Itoa(page.Limit))
	}
	var raw []byte
	err = cs.c.transport.retryBusy(ctx, failover.Long, func() error {
		raw, err = cs.c.transport.do(ctx, http.MethodPost,
			cs.c.transport.contractPath(name, "/queries/"+url.PathEscape(query), values), "application/cbor", encoded)
		return translate(err)
	})
	if err != nil {
		return nil, "", err
	}
	var answer wire.EncodedQueryResult
	if err := ledger.Decode(raw, &answer); err != nil {
		return nil, "", untrusted("%v", err)
	}
	result, err = decodeValue(answer.Result)
	return result, answer.Next, err
}

// QueryAll yields the items of all pages of a paged query. Later pages may see a newer state.
func (cs Contracts) QueryAll(ctx context.Context, name, query string, arguments map[string]any) iter.Seq2[any, error] {
	return func(yield func(any, error) bool) {
		for page := (contract.Page{}); ; {
			result, next, err := cs.Query(ctx, name, query, arguments, page)
			if err != nil {
				yield(nil, err)
				return
			}
			items, ok := result.([]any)
			if !ok || next != "" && next == page.After {
				yield(nil, fmt.Errorf("query %s of %s does not return pages of a list", query, name))
				return
			}
			for _, item := range items {
				if !yield(item, nil) {
					return
				}
			}
			page.After = next
			if next == "" {
				return
			}
		}
	}
}

// A Value is the verified, current value of a contract's key.
type Value struct {
	Value                any       // see contract.DecodeValue
	LogIndex             uint64    // the index of the write
	Written              time.Time // the time of its block
	AsOf                 time.Time // when a quorum last confirmed that it is current
	Receipt, StatusProof []byte    // for verify.Value
}

// defaultValueAge is the age from which Get refuses a proof if Config.MaxAge is not set.
const defaultValueAge = 5 * time.Minute

// Get returns the value of a contract's key and verifies that it was current at most Config.MaxAge ago, or five
// minutes if that is 0. The error wraps ledger.ErrNotFound if the key is deleted, or if the nodes say that it was never
// written; the latter cannot be proved.
func (cs Contracts) Get(ctx context.Context, name, key string) (*Value, error) {
	v, err := withFailover(cs.c, func() (*Value, error) {
		path := cs.c.transport.contractPath(name, "/value", url.Values{"key": {key}})
		reported, err := askJSON[wire.Value](ctx, cs.c, request{method: http.MethodGet, path: path, attestable: true})
		if err != nil {
			return nil, err
		}
		v := &Value{Receipt: []byte(reported.Receipt), StatusProof: []byte(reported.StatusProof)}
		w, status, err := verify.Value(tlog.CachingVerifier(cs.c.Following(ctx)), v.Receipt, v.StatusProof, name, key,
			cs.c.cfg.Now(), cmp.Or(cs.c.cfg.MaxAge, defaultValueAge))
		if err != nil {
			return nil, err
		}
		if status.Size < cs.c.minSize {
			return nil, reason.New(reason.Stale, "the proof covers %d entries, and the log has %d",
				status.Size, cs.c.minSize)
		}
		v.LogIndex = w.LogIndex
		v.Written = w.Time.Time()
		v.AsOf = status.AsOf
		v.Value, err = decodeValue(w.Value)
		return v, err
	})
	if err != nil {
		return nil, err
	}
	if v.Value == nil {
		return nil, fmt.Errorf("%w: %w",
			ledger.ErrNotFound, reason.New(reason.NotFound, "entry %d deleted %q", v.LogIndex, key))
	}
	return v, nil
}

// KeyHistory yields the writes to a contract's key, newest first. Each is verified and names the next, so none is
// left out between them. Use Get to verify which is the current one.
func (cs Contracts) KeyHistory(ctx context.Context, name, key string) iter.Seq2[wire.Event, error] {
	return cs.history(ctx, name, url.Values{"key": {key}}, func(before, e *wire.Event) bool {
		if e == nil {
			return before != nil && before.Write.Previous == 0
		}
		return e.Write != nil && e.Write.Contract == name && e.Write.Key == key &&
			(before == nil || before.Write.Previous == e.LogIndex)
	})
}

// BusinessHistory yields the accepted calls with a business id, oldest first. It verifies each call, but cannot verify
// that the list is complete.
func (cs Contracts) BusinessHistory(ctx context.Context, name, business string) iter.Seq2[wire.Event, error] {
	return cs.history(ctx, name, url.Values{"business": {business}}, func(before, e *wire.Event) bool {
		return e == nil || e.Call != nil && e.Call.Contract == name && e.Call.Business == business &&
			(before == nil || before.LogIndex < e.LogIndex)
	})
}

// history verifies the pages of a history. follows reports whether e may come after before; before is nil at
// the start, and e is nil at the end.
func (cs Contracts) history(
	ctx context.Context, name string, values url.Values, follows func(before, e *wire.Event) bool,
) iter.Seq2[wire.Event, error] {
	return func(yield func(wire.Event, error) bool) {
		var before *wire.Event
		for from := uint64(0); ; {
			page, err := getJSON[wire.ContractHistory](ctx, cs.c,
				cs.c.transport.contractPath(name, "/history", values)+fmt.Sprintf("&from=%d", from))
			if err != nil {
				yield(wire.Event{}, err)
				return
			}
			trust := tlog.CachingVerifier(cs.c.Following(ctx))
			for _, reported := range page.Entries {
				e, err := eventOf(trust, []byte(reported.Receipt), reported.LogIndex)
				if err != nil {
					yield(e, err)
					return
				}
				if !follows(before, &e) {
					yield(e, untrusted("entry %d does not belong at this place in the history", e.LogIndex))
					return
				}
				if !yield(e, nil) {
					return
				}
				before = &e
			}
			from = page.Next
			if from == 0 || len(page.Entries) == 0 {
				break
			}
		}
		if !follows(before, nil) {
			yield(wire.Event{}, untrusted("the history ends too early"))
		}
	}
}

// A ContractEvent is an event that a command emitted.
type ContractEvent struct {
	LogIndex          uint64 // the index of the call's entry; a call may emit several events
	Time              time.Time
	Command, Business string
	Name              string
	Value             any // see contract.DecodeValue
}

// ContractEvents returns the events that a contract emitted in some log entries, such as a batch of package follow.
func ContractEvents(name string, entries []wire.Event) (events []ContractEvent, err error) {
	for _, e := range entries {
		if e.Call == nil || e.Call.Contract != name || len(e.Call.Events) == 0 {
			continue
		}
		entry, err := ledger.ParseEntry(e.Entry)
		if err != nil {
			return nil, fmt.Errorf("parsing a contract event: %w", err)
		}
		for _, event := range entry.Op.Effects.Call.Events {
			value, err := decodeValue(event.Value)
			if err != nil {
				return nil, err
			}
			events = append(events,
				ContractEvent{e.LogIndex, e.Call.Time, e.Call.Command, e.Call.Business, event.Name, value})
		}
	}
	return events, nil
}

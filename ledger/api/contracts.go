package api

import (
	"context"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/go-chi/chi/v5"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// Contracts runs contract code on the final state. A *reason.Error is the contract's outcome.
type Contracts interface {
	Declaration(ctx context.Context, name string) (*contract.Declaration, error)
	Query(ctx context.Context, q contract.Query) (result []byte, next string, err error)
}

// The reasons for which a transaction's signers cannot pay for it, and those for which a contract's code fails.
var (
	paying = []reason.Code{
		reason.NotAuthorised, reason.RightMissing, reason.ServiceKeyRevoked, reason.LineKeyNotActive,
		reason.OrganisationState, reason.WorkQuota, reason.AllowanceUsed,
	}
	running = []reason.Code{
		reason.BadContract, reason.UnknownCommand, reason.BadArguments, reason.OutOfWork, reason.ContractFailed,
		reason.ContractRefused,
	}
)

// contractRoutes registers the routes that every contract has.
func (a *api) contractRoutes(r routes) {
	reading := []reason.Code{
		reason.UnknownContract, reason.BadRequest, reason.NotFound, reason.Busy, reason.RateLimited,
	}
	querying := slices.Concat(reading, running, []reason.Code{reason.TooLarge, reason.Timeout})
	calling := slices.Concat(querying, paying, []reason.Code{
		reason.Malformed, reason.Expired, reason.ExpiryTooFar, reason.BadSignature, reason.NotAuthenticated,
		reason.Diverged, reason.Halted, reason.WrongChannel, reason.ContractPaused, reason.NotASigner,
		reason.CallNotAllowed, reason.BadCallSignature, reason.CallExpired, reason.CallRepeated, reason.WrongSubmitter,
	})
	r.get("/contracts", a.listContracts)
	r.get("/contracts/{contract}", a.showContract, reason.UnknownContract, reason.BadContract)
	r.get("/contracts/{contract}/openapi.json", a.contractOpenAPI, reason.UnknownContract, reason.BadContract)
	r.post("/contracts/{contract}/commands/{command}/prepare", a.prepareCommand, calling...)
	r.post("/contracts/{contract}/commands/{command}", a.command, calling...)
	r.get("/contracts/{contract}/queries/{query}", a.query, querying...)
	r.post("/contracts/{contract}/queries/{query}", a.query, querying...)
	r.attested().get("/contracts/{contract}/value", a.value, reading...)
	r.get("/contracts/{contract}/history", a.contractHistory, reading...)
	r.get("/contracts/{contract}/events", a.contractEvents, reading...)
}

func describeContract(c *record.Contract) wire.Contract {
	return wire.Contract{
		Deployment: *wire.DescribeDeployment(&c.Deploy),
		Code:       hex.EncodeToString(c.Code[:]),
		LogIndex:   c.LogIndex,
	}
}

func (a *api) listContracts(w http.ResponseWriter, r *http.Request) error {
	out := wire.ContractList{Contracts: []wire.Contract{}}
	for rec, err := range a.cfg.Reader.Records(r.Context(), record.KindContract, nil, nil) {
		if err != nil {
			return fmt.Errorf("listing contracts: %w", err)
		}
		var c record.Contract
		if err := ledger.Decode(rec.Value, &c); err != nil {
			return fmt.Errorf("listing contracts: %w", err)
		}
		out.Contracts = append(out.Contracts, describeContract(&c))
	}
	return writeJSON(w, out)
}

// deployed returns the record of the contract that a request names.
func (a *api) deployed(r *http.Request) (*record.Contract, error) {
	name := chi.URLParam(r, "contract")
	c, err := record.ReadContract(record.GetterOf(r.Context(), a.cfg.Reader), name)
	if err != nil {
		return nil, err
	}
	if c == nil {
		return nil, reason.New(reason.UnknownContract, "%.40q", name)
	}
	return c, nil
}

// declared returns the record and the declaration of the contract that a request names.
func (a *api) declared(r *http.Request) (*record.Contract, *contract.Declaration, error) {
	c, err := a.deployed(r)
	if err != nil {
		return nil, nil, err
	}
	d, err := a.cfg.Contracts.Declaration(r.Context(), c.Name)
	return c, d, err
}

func (a *api) showContract(w http.ResponseWriter, r *http.Request) error {
	c, d, err := a.declared(r)
	if err != nil {
		return err
	}
	source, err := record.ReadSource(record.GetterOf(r.Context(), a.cfg.Reader), c.Parts)
	if err != nil {
		return err
	}
	out := describeContract(c)
	out.Declaration = d
	out.Source = string(source)
	return writeJSON(w, out)
}

// Limits of a page of a query, a history or events.
const (
	defaultPage  = 100
	maxPage      = 1000
	maxQueryTime = 20 * time.Second // including the wait for a free processor
	maxJSONBody  = 64 << 10
	mediaCBOR    = "application/cbor"
)

func (a *api) query(w http.ResponseWriter, r *http.Request) error {
	leave, err := problem.Admit(a.slots.queries, w, r)
	if err != nil {
		return err
	}
	defer leave()
	q, err := a.readQuery(w, r)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), maxQueryTime)
	defer cancel()
	result, next, err := a.cfg.Contracts.Query(ctx, q)
	if err != nil && ctx.Err() != nil {
		return ledger.ErrBusy
	}
	if err != nil {
		return err
	}
	if r.Header.Get("Content-Type") != mediaCBOR {
		return writeJSON(w, wire.QueryResult{Result: wire.ValueJSON(result), Next: next})
	}
	w.Header().Set("Content-Type", mediaCBOR)
	_, _ = w.Write(ledger.Encode(wire.EncodedQueryResult{Result: result, Next: next})) // the client may be gone
	return nil
}

// readQuery reads a query's page from the URL, and its arguments from the URL of a GET or the body of a POST.
func (a *api) readQuery(w http.ResponseWriter, r *http.Request) (q contract.Query, err error) {
	c, d, err := a.declared(r)
	if err != nil {
		return q, err
	}
	f := d.Query(chi.URLParam(r, "query"))
	if f == nil {
		return q, reason.New(reason.UnknownCommand, "%s has no query %.40q", c.Name, chi.URLParam(r, "query"))
	}
	values, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return q, reason.New(reason.BadRequest, "the URL's query does not parse")
	}
	q = contract.Query{Contract: c.Name, Name: f.Name, Page: contract.Page{After: values.Get("page.after")}}
	if q.Page.Limit, err = pageLimit(values, "page.limit"); err != nil {
		return q, err
	}
	if r.Method != http.MethodPost {
		var words []string
		for name, list := range values {
			for _, v := range list {
				if name != "page.after" && name != "page.limit" {
					words = append(words, name+"="+v)
				}
			}
		}
		slices.Sort(words)
		arguments, err := contract.ParseWords(words, f.Arguments)
		if err != nil {
			return q, reason.New(reason.BadArguments, "%v", err)
		}
		q.Arguments, err = encodeArguments(arguments)
		return q, err
	}
	if r.Header.Get("Content-Type") == mediaCBOR {
		q.Arguments, err = body(w, r, contract.MaxArguments)
		return q, err
	}
	text, err := body(w, r, maxJSONBody)
	if err != nil {
		return q, err
	}
	arguments, err := contract.FieldsFromJSON(text, f.Arguments)
	if err != nil {
		return q, reason.New(reason.BadArguments, "%v", err)
	}
	q.Arguments, err = encodeArguments(arguments)
	return q, err
}

// encodeArguments encodes the arguments of a command or a query, and checks their size.
func encodeArguments(arguments map[string]any) ([]byte, error) {
	encoded, err := contract.EncodeValue(arguments)
	if err != nil {
		return nil, reason.New(reason.BadArguments, "%v", err)
	}
	if len(encoded) > contract.MaxArguments {
		return nil, reason.New(reason.TooLarge, "the arguments are larger than %d bytes", contract.MaxArguments)
	}
	return encoded, nil
}

func pageLimit(values url.Values, name string) (int, error) {
	if !values.Has(name) {
		return defaultPage, nil
	}
	n, ok := decimal(values.Get(name))
	if !ok || n < 1 || n > maxPage {
		return 0, reason.New(reason.BadRequest, "%s must be 1 to %d", name, maxPage)
	}
	return int(n), nil
}

// currentWrite returns the index of the last write to a key.
func (a *api) currentWrite(ctx context.Context, name, key string) (uint64, error) {
	var v record.Value
	found, err := record.GetterOf(ctx, a.cfg.Reader).Into(record.KindValue, record.ContractKey(name, []byte(key)), &v)
	if err != nil {
		return 0, err
	}
	if !found {
		return 0, reason.New(reason.NotFound, "%s has no key %.128q", name, key)
	}
	return v.LogIndex, nil
}

func (a *api) value(w http.ResponseWriter, r *http.Request) error {
	c, err := a.deployed(r)
	if err != nil {
		return err
	}
	for range 4 { // a block may overwrite the key between the two reads
		index, err := a.currentWrite(r.Context(), c.Name, r.URL.Query().Get("key"))
		if err != nil {
			return err
		}
		status, err := a.cfg.Reader.Status(r.Context(), index)
		if err != nil {
			return err
		}
		if status.Status != ledger.Good {
			continue
		}
		entry, err := a.provedEntry(r.Context(), index)
		if err != nil {
			return err
		}
		if entry.Write == nil {
			return record.ErrBadRecord
		}
		return writeJSON(w, wire.Value{
			Write:       *entry.Write,
			LogIndex:    index,
			Receipt:     entry.Receipt,
			StatusProof: string(status.Proof),
		})
	}
	return ledger.ErrBusy
}

func (a *api) describedEntry(ctx context.Context, index uint64) (wire.Event, error) {
	entry, err := a.cfg.Reader.Entry(ctx, index)
	if err != nil {
		return wire.Event{}, err
	}
	return wire.Describe(index, entry)
}

func (a *api) provedEntry(ctx context.Context, index uint64) (wire.Proved, error) {
	event, err := a.describedEntry(ctx, index)
	if err != nil {
		return wire.Proved{}, err
	}
	receipt, err := a.cfg.Reader.Receipt(ctx, index)
	return wire.Proved{Event: event, Receipt: string(receipt)}, err
}

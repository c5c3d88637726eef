package console

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"iter"

	"github.com/quorate-pki/quorate/console/index"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// A reader reads the log and the final state for one request. Its methods that return no error record their first one
// in err and return zero values. The answer is then replaced by that error.
type reader struct {
	ctx    context.Context
	ledger record.Reader
	index  *index.Index
	get    record.Getter
	err    error

	channel record.Channel          // read before a page is built
	names   map[ledger.OrgID]string // caches the short names of organisations
}

func newReader(ctx context.Context, l record.Reader, x *index.Index) *reader {
	return &reader{ctx: ctx, ledger: l, index: x, get: record.GetterOf(ctx, l), names: map[ledger.OrgID]string{}}
}

// ok records an error, and reports whether there was none so far.
func (r *reader) ok(err error) bool {
	if r.err == nil {
		r.err = err
	}
	return r.err == nil
}

// record reads a record of the final state, and reports whether it exists.
func (r *reader) record(kind record.Kind, key []byte, into any) bool {
	found, err := r.get.Into(kind, key, into)
	return r.ok(err) && found
}

// records yields the keys and decoded values of the records that Reader.Records selects.
func records[T any](r *reader, kind record.Kind, prefix, after []byte) iter.Seq2[[]byte, *T] {
	return func(yield func([]byte, *T) bool) {
		for rec, err := range r.ledger.Records(r.ctx, kind, prefix, after) {
			value := new(T)
			if !r.ok(err) || !r.ok(r.ctx.Err()) || !r.ok(ledger.Decode(rec.Value, value)) || !yield(rec.Key, value) {
				return
			}
		}
	}
}

func uint64Key(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// A logEntry is a log entry in the forms that pages need.
type logEntry struct {
	wire.Event
	effects ledger.Effects // zero unless the entry is an operation
	args    any
}

func (r *reader) entry(index uint64) (e logEntry) {
	raw, err := r.ledger.Entry(r.ctx, index)
	if !r.ok(err) || !r.ok(r.ctx.Err()) {
		return e
	}
	if e.Event, err = wire.Describe(index, raw); !r.ok(err) {
		return e
	}
	if parsed, err := ledger.ParseEntry(raw); r.ok(err) && parsed.Op != nil {
		e.effects = parsed.Op.Effects
		_, e.args, err = ledger.ParseBody(parsed.Op.Body)
		r.ok(err)
	}
	return e
}

// orgName returns the short name of an organisation, or "" if it is not registered.
func (r *reader) orgName(id ledger.OrgID) string {
	name, ok := r.names[id]
	if !ok {
		var org record.Org
		r.record(record.KindOrg, id[:], &org)
		name = org.Name
		r.names[id] = org.Name
	}
	return name
}

// orgNamed returns the organisation with a short name, or nil.
func (r *reader) orgNamed(name string) (ledger.OrgID, *record.Org) {
	for id, org := range records[record.Org](r, record.KindOrg, nil, nil) {
		if org.Name == name {
			return ledger.OrgID(id), org
		}
	}
	return ledger.OrgID{}, nil
}

// parseID reads the hexadecimal id of an organisation or a namespace.
func parseID(s string) (ledger.OrgID, bool) {
	id, err := hex.DecodeString(s)
	if err != nil || len(id) != len(ledger.OrgID{}) {
		return ledger.OrgID{}, false
	}
	return ledger.OrgID(id), true
}

// nameOf returns the name of the organisation or namespace with a hexadecimal id. It returns any other text as it is.
func (r *reader) nameOf(s string) string {
	id, ok := parseID(s)
	var namespace record.GrantedNamespace
	switch {
	case ok && r.orgName(id) != "":
		return r.orgName(id)
	case ok && r.record(record.KindNamespace, id[:], &namespace):
		return ledger.NamespaceTypeName(namespace.Type) + ":" + namespace.Value
	}
	return s
}

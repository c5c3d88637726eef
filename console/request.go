package console

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// A request builds one answer. Its helpers that return no error record their first one in err and return zero values.
// The answer is then replaced by that error.
type request struct {
	page
	redirect string // where to go instead of showing the page
	media    string // of the body
	body     []byte // an answer that is not a page

	c    *console
	http *http.Request
	ctx  context.Context
	now  time.Time
	get  record.Getter
	err  error

	head    ledger.Head
	channel record.Channel
	members *ledger.MemberSet
	names   map[ledger.OrgID]string
}

// noticeableLag is the number of unindexed log entries from which pages show a warning.
const noticeableLag = 100

func newRequest(c *console, req *http.Request) *request {
	r := &request{c: c, http: req, now: c.Now(), names: map[ledger.OrgID]string{}}
	r.Base, r.Language = c.base, languageOf(req)
	if r.Language == chinese {
		r.catalogue = c.chinese
	}
	area, _, _ := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(req.URL.Path, Prefix), "/"+c.Channel+"/"), "/")
	for _, item := range []option{{"", "Overview"}, {"entries", "Log"}, {"devices", "Devices"}, {"batches", "Batches"},
		{"organisations", "Organisations"}, {"namespaces", "Namespaces"}, {"cas", "CAs"}, {"proposals", "Proposals"}, {"contracts", "Contracts"}} {
		r.Navigation = append(r.Navigation, text(r.T(item.Label)).to(c.base+"/"+item.Value).currentIf(item.Value == area))
	}
	for _, item := range []option{{english, "EN"}, {chinese, "中文"}} {
		r.Languages = append(r.Languages, text(item.Label).to(r.with("lang", item.Value)).currentIf(item.Value == r.Language))
	}
	return r
}

// readChannel reads what every page shows.
func (r *request) readChannel() (err error) {
	indexed := r.c.Index.Size()
	if r.head, err = r.c.Ledger.Head(r.ctx); err != nil {
		return err
	}
	if _, err = r.get.Into(record.KindChannel, nil, &r.channel); err != nil {
		return err
	}
	r.Consortium = clean(r.channel.Consortium)
	r.Footer = r.T("Reported by %s. The index has %s of %s log entries.", r.c.Member, number(indexed).Text, number(r.head.Size).Text)
	if behind := r.head.Size - indexed; behind >= noticeableLag {
		r.Behind = r.T("The index is %s log entries behind (%d%% done). Search, lists and charts may be out of date.",
			number(behind).Text, 100*indexed/r.head.Size)
	}
	r.members, err = ledger.ParseMemberSet(r.channel.MemberSet)
	return err
}

// ok records an error, and reports whether there was none so far.
func (r *request) ok(err error) bool {
	if r.err == nil {
		r.err = err
	}
	return r.err == nil
}

// with returns a link to this page with one parameter changed.
func (r *request) with(name, value string) string {
	values := r.http.URL.Query()
	values.Set(name, value)
	return "?" + values.Encode()
}

// more adds the link to the next page of a list.
func (r *request) more(s *section, parameter, cursor string) {
	s.Links = append(s.Links, text(r.T("Next page")).to(r.with(parameter, cursor)))
}

// before returns the cursor of a list that runs from the newest entry to the oldest, or 0 on its first page.
func (r *request) before() uint64 {
	value := r.http.Form.Get("before")
	n, err := strconv.ParseUint(value, 10, 63)
	if value != "" && err != nil {
		r.ok(reason.New(reason.BadFilter, "before %.40q is not a log index", value))
	}
	return n
}

// pathIndex returns the log index in the URL's path.
func (r *request) pathIndex() (uint64, error) {
	n, err := strconv.ParseUint(r.http.PathValue("index"), 10, 63)
	if err != nil {
		return 0, ledger.ErrNotFound
	}
	return n, nil
}

// record reads a record of the final state, and reports whether it exists.
func (r *request) record(kind record.Kind, key []byte, into any) bool {
	found, err := r.get.Into(kind, key, into)
	return r.ok(err) && found
}

// records yields the keys and decoded values of the records that Reader.Records selects.
func records[T any](r *request, kind record.Kind, prefix, after []byte) iter.Seq2[[]byte, *T] {
	return func(yield func([]byte, *T) bool) {
		for rec, err := range r.c.Ledger.Records(r.ctx, kind, prefix, after) {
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

func (r *request) readEntry(index uint64) (e logEntry) {
	raw, err := r.c.Ledger.Entry(r.ctx, index)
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
func (r *request) orgName(id ledger.OrgID) string {
	name, ok := r.names[id]
	if !ok {
		var org record.Org
		r.record(record.KindOrg, id[:], &org)
		name, r.names[id] = org.Name, org.Name
	}
	return name
}

// orgNamed returns the organisation with a short name, or nil.
func (r *request) orgNamed(name string) (ledger.OrgID, *record.Org) {
	for id, org := range records[record.Org](r, record.KindOrg, nil, nil) {
		if org.Name == name {
			return ledger.OrgID(id), org
		}
	}
	return ledger.OrgID{}, nil
}

func (r *request) orgLink(id ledger.OrgID) cell {
	name := r.orgName(id)
	return text(name).to(r.Base + "/organisations/" + url.PathEscape(name))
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
func (r *request) nameOf(s string) string {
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

func profileName(id uint64) string {
	if p, ok := profile.ByID(uint16(id)); ok {
		return p.Name
	}
	if id == ledger.OperatorProfile {
		return "operator"
	}
	return strconv.FormatUint(id, 10)
}

// formatName returns a distinguished name as text, without the quotes that error messages need.
func formatName(der []byte) string {
	name := profile.FormatName(der)
	if unquoted, err := strconv.Unquote(name); err == nil {
		return unquoted
	}
	return name
}

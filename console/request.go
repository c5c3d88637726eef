package console

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// A request builds one answer. Each page is a function that takes a request, such as devicePage.
type request struct {
	page
	redirect string // where to go instead of showing the page
	media    string // of the body
	body     []byte // an answer that is not a page

	c    *console
	http *http.Request
	ctx  context.Context
	now  time.Time
	read *reader // nil until the request is admitted
	path paths

	head    ledger.Head
	members *ledger.MemberSet
}

// noticeableLag is the number of unindexed log entries from which pages show a warning.
const noticeableLag = 100

func newRequest(c *console, req *http.Request) *request {
	r := &request{c: c, http: req, now: c.Now(), path: paths{c.base, c.Channel}}
	r.Base = c.base
	r.Translator = c.catalogue.Translator(languageWishes(req)...)
	area, _, _ := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(req.URL.Path, Prefix), "/"+c.Channel+"/"), "/")
	for _, item := range []struct{ path, label string }{
		{"", "Overview"},
		{"entries", "Log"},
		{"devices", "Devices"},
		{"batches", "Batches"},
		{"organisations", "Organisations"},
		{"namespaces", "Namespaces"},
		{"cas", "CAs"},
		{"proposals", "Proposals"},
		{"contracts", "Contracts"},
	} {
		r.Navigation = append(r.Navigation,
			view.Text(r.T(item.label)).To(c.base+"/"+item.path).CurrentIf(item.path == area))
	}
	r.Languages = r.Switches(func(language string) string { return r.with("lang", language) })
	return r
}

// readChannel reads what every page shows.
func (r *request) readChannel() (err error) {
	indexed := r.c.Index.Size()
	if r.head, err = r.c.Ledger.Head(r.ctx); err != nil {
		return err
	}
	if _, err = r.read.get.Into(record.KindChannel, nil, &r.read.channel); err != nil {
		return err
	}
	r.Consortium = view.Clean(r.read.channel.Consortium)
	r.Footer = r.T("Reported by %s. The index has %s of %s log entries.",
		r.c.Member, view.Number(indexed).Text, view.Number(r.head.Size).Text)
	if behind := r.head.Size - indexed; behind >= noticeableLag {
		r.Behind = r.T("The index is %s log entries behind (%d%% done). Search, lists and charts may be out of date.",
			view.Number(behind).Text, 100*indexed/r.head.Size)
	}
	r.members, err = ledger.ParseMemberSet(r.read.channel.MemberSet)
	return err
}

// ok records an error that replaces the answer, and reports whether there was none so far.
func (r *request) ok(err error) bool { return r.read.ok(err) }

// with returns a link to this page with one parameter changed.
func (r *request) with(name, value string) string {
	values := r.http.URL.Query()
	values.Set(name, value)
	return "?" + values.Encode()
}

// more adds the link to the next page of a list.
func (r *request) more(s *view.Section, parameter, cursor string) {
	s.Links = append(s.Links, view.Text(r.T("Next page")).To(r.with(parameter, cursor)))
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

func (r *request) orgLink(id ledger.OrgID) view.Cell {
	name := r.read.orgName(id)
	return view.Text(name).To(r.Base + "/organisations/" + url.PathEscape(name))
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

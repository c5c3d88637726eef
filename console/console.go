// Package console serves the read-only web console of one channel, and the device list of "quorate device list".
//
// Pages about one record read the node's final state directly. Search, lists and charts come from package index. All
// pages are rendered on the server, and work without JavaScript except for the verification of receipts, which
// assets/receipt.js does in the browser.
package console

import (
	"bytes"
	"context"
	"embed"
	"errors"
	"html/template"
	"log/slog"
	"net/http"
	"time"

	"github.com/quorate-pki/quorate/console/index"
	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// Prefix is the path below which a node serves its console. The pages are at Prefix + "/" + the channel's name.
const Prefix = "/console"

// Health is what a node reports about itself and its peers on one channel.
type Health struct {
	OK     bool
	Error  string // why it is not OK
	Leader string // a member's name; empty if there is none
	Lag    uint64 // ordered blocks that are not final on this node
	// when each member last cosigned; a member that has not since the node started is absent or has the zero time
	Cosigned     map[string]time.Time
	Reachability *wire.Reachability // nil at a replica
}

// Config configures the console of a channel. All fields are required.
type Config struct {
	Channel, Member string
	Ledger          record.Reader
	Contracts       api.Contracts
	Index           *index.Index // the caller runs it
	Health          func(context.Context) (Health, error)
	Slots           *share.Slots // limits the pages in progress
	Now             func() time.Time
	Logger          *slog.Logger
}

const (
	maxRequestTime = 5 * time.Second
	maxQueryString = 16 << 10 // bytes
	pageRows       = 50

	contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
)

//go:embed assets page.html
var files embed.FS

type console struct {
	Config
	base      string // the path of the overview, without the final slash
	mux       *http.ServeMux
	templates *template.Template
	catalogue view.Catalogue
}

// New returns the handler for all paths below the channel's console. It also serves the overview at "/" and at Prefix.
func New(cfg Config) http.Handler {
	c := &console{
		Config:    cfg,
		base:      Prefix + "/" + cfg.Channel,
		mux:       http.NewServeMux(),
		catalogue: view.NewCatalogue(),
		templates: view.Templates(files, "page.html"),
	}
	for path, build := range map[string]func(*request) error{
		"/{$}":                                  overviewPage,
		"/search":                               searchPage,
		"/devices":                              devicesPage,
		"/devices/{hash}":                       devicePage,
		"/entries":                              entriesPage,
		"/entries/{index}":                      entryPage,
		"/organisations":                        organisationsPage,
		"/organisations/{name}":                 organisationPage,
		"/namespaces":                           namespacesPage,
		"/cas":                                  authoritiesPage,
		"/batches":                              batchesPage,
		"/proposals":                            proposalsPage,
		"/proposals/{index}":                    proposalPage,
		"/contracts":                            contractsPage,
		"/contracts/{contract}":                 contractPage,
		"/contracts/{contract}/queries/{query}": queryPage,
		"/":                                     func(*request) error { return ledger.ErrNotFound },
	} {
		c.mux.Handle("GET "+c.base+path, c.page(build))
	}
	c.mux.Handle("GET /{$}", c.page(overviewPage))
	c.mux.Handle("GET "+Prefix, c.page(overviewPage))
	c.mux.Handle("POST "+c.base+"/search", c.page(searchPage))
	c.mux.Handle("GET "+c.base+"/policy", c.data(policyFile))
	c.mux.Handle("GET "+c.base+inventoryPath, c.data(inventoryJSON))
	c.mux.HandleFunc("GET "+c.base+"/assets/{name}", serveAsset)
	return c
}

func (c *console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", contentSecurityPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("X-Robots-Tag", "noindex, nofollow")
	h.Set("Cache-Control", "no-store")
	if len(r.URL.RawQuery) > maxQueryString {
		problem.Write(w, reason.New(reason.TooLarge, "the URL's query is longer than %d bytes", maxQueryString))
		return
	}
	c.mux.ServeHTTP(w, r)
}

func serveAsset(w http.ResponseWriter, r *http.Request) {
	data, err := files.ReadFile("assets/" + r.PathValue("name"))
	if err != nil {
		data, err = view.Asset(r.PathValue("name"))
	}
	if err != nil {
		problem.Write(w, reason.New(reason.NotFound, ""))
		return
	}
	w.Header().Set("Cache-Control", "no-cache")
	w.Header().Set("ETag", `"`+hexOf(ledger.Sum(data))+`"`)
	http.ServeContent(w, r, r.PathValue("name"), time.Time{}, bytes.NewReader(data))
}

// run builds an answer in memory, within the limits on concurrency and time. A slow reader therefore holds no slot.
func (c *console) run(w http.ResponseWriter, req *http.Request, build func(*request) error) (*request, *reason.Error) {
	req.Body = http.MaxBytesReader(w, req.Body, 3*maxSearch)
	r := newRequest(c, req)
	if err := req.ParseForm(); err != nil {
		return r, reason.New(reason.BadRequest, "the form is malformed or too large")
	}
	leave, err := problem.Admit(c.Slots, w, req)
	if err != nil {
		return r, r.refusal(err)
	}
	defer leave()
	ctx, cancel := context.WithTimeout(req.Context(), maxRequestTime)
	defer cancel()
	r.ctx = ctx
	r.read = newReader(ctx, c.Ledger, c.Index)
	if r.ok(r.readChannel()) {
		r.ok(build(r))
	}
	if r.read.err != nil {
		return r, r.refusal(r.read.err)
	}
	return r, nil
}

// page returns the handler of an HTML page.
func (c *console) page(build func(*request) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		r, refusal := c.run(w, req, build)
		if req.URL.Query().Has("lang") {
			http.SetCookie(w, &http.Cookie{Name: languageCookie, Value: r.Language, Path: "/", MaxAge: 365 * 24 * 3600,
				HttpOnly: true, SameSite: http.SameSiteLaxMode})
		}
		status := http.StatusOK
		if refusal != nil {
			status = r.showRefusal(refusal)
		} else if r.redirect != "" {
			http.Redirect(w, req, r.redirect, http.StatusSeeOther)
			return
		}
		var html bytes.Buffer
		if err := c.templates.ExecuteTemplate(&html, "page.html", &r.page); err != nil {
			problem.Write(w, r.refusal(err))
			return
		}
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.WriteHeader(status)
		_, _ = html.WriteTo(w) // The client may be gone.
	})
}

// data returns the handler of an answer for programs. build sets the request's body and its media type.
func (c *console) data(build func(*request) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		r, refusal := c.run(w, req, build)
		if refusal != nil {
			problem.Refuse(w, req, refusal)
			return
		}
		w.Header().Set("Content-Type", r.media)
		_, _ = w.Write(r.body) // The client may be gone.
	})
}

// refusal maps an error to a reason code.
func (r *request) refusal(err error) *reason.Error {
	refusal, ok := errors.AsType[*reason.Error](err)
	switch {
	case ok:
		return refusal
	case errors.Is(err, ledger.ErrNotFound):
		return reason.New(reason.NotFound, "")
	case errors.Is(err, ledger.ErrStopping):
		return reason.New(reason.Stopping, "")
	case errors.Is(err, ledger.ErrBusy), errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return reason.New(reason.Busy, "")
	}
	r.c.Logger.Error("the console cannot answer a request", "path", r.http.URL.Path, "err", err)
	return reason.New(reason.Internal, "")
}

// showRefusal turns the page into an error page, and returns its HTTP status.
func (r *request) showRefusal(e *reason.Error) int {
	title := "Something went wrong"
	lead := "The node could not build this page. Its log has the cause."
	status := problem.Status(e.Code)
	switch {
	case status == http.StatusNotFound:
		title = "Not found"
		lead = "This node's log has nothing at this address."
	case e.Code == reason.IndexUnavailable:
		title = "The index is starting"
		lead = "Try again in a moment."
	case status == http.StatusServiceUnavailable, status == http.StatusTooManyRequests:
		title = "The node is busy"
		lead = "Try again in a moment."
	case e.Code == reason.SearchPrivateKey:
		title = "That is a private key"
		lead = "Paste only the certificate. The node did not store the key, but it did receive it."
	case status < http.StatusInternalServerError:
		title = "The request is not valid"
		lead = "Correct it and try again."
	}
	r.Content = view.Content{Title: r.T(title), Lead: r.T(lead), Problem: e.Code.String()}
	if e.Detail != "" {
		r.Problem += ": " + view.Clean(e.Detail)
	}
	return status
}

// policyFile serves the trust policy of the current member set, as this node reports it.
func policyFile(r *request) error {
	p := r.members.PolicyUntil(r.read.channel.Log, 0)
	p.SetValidity(r.now, ledger.PolicyLifetime)
	r.media = "text/plain; charset=utf-8"
	r.body = p.Format()
	return nil
}

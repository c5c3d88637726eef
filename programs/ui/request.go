package ui

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"mime"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/reason"
)

// PageRows is the number of rows on one page of a list.
const PageRows = 50

const pageTimeout = 30 * time.Second

// A Request builds one page. Its methods translate the labels and titles that they take. Pass every other English text
// through T, and every untrusted text through view.Text, view.Mono or view.Clean.
type Request struct {
	view.Page
	*Access
	Params url.Values // the query of the URL
	Now    time.Time
	// Refresh makes the browser load the page again every few seconds. Such a page has no form.
	Refresh bool
	// Neighbours links to the areas in the group of this page.
	Neighbours []view.Cell

	s        *Server
	http     *http.Request
	download string // the name of the file that replaces the page
	file     []byte
	path     string // of a file to send in place of file
	err      error  // replaces the page
}

func (s *Server) newRequest(req *http.Request) *Request {
	r := &Request{Access: s.currentAccess(), Params: req.URL.Query(), Now: s.cfg.Now(), s: s, http: req}
	r.Translator = s.catalogue.Translator(strings.Split(req.Header.Get("Accept-Language"), ",")...)
	r.Missing = func(text string) { s.cfg.Logger.Warn("a text has no translation", "text", text) }
	return r
}

// Context ends when the browser is gone, or the page has taken too long.
func (r *Request) Context() context.Context { return r.http.Context() }

// PathValue returns the value of a wildcard in the page's pattern.
func (r *Request) PathValue(name string) string { return r.http.PathValue(name) }

// Installation returns the name of the installation that the pages are for.
func (r *Request) Installation() string { return r.s.cfg.Name }

// Link returns a path with a query. pairs has names and values, of which those with an empty value are left out.
func Link(path string, pairs ...string) string {
	query := url.Values{}
	for pair := range slices.Chunk(pairs, 2) {
		if pair[1] != "" {
			query.Add(pair[0], pair[1])
		}
	}
	return strings.TrimSuffix(path+"?"+query.Encode(), "?")
}

// With returns a link to this page with one parameter changed.
func (r *Request) With(name, value string) string {
	query := r.http.URL.Query()
	query.Del(searchParameter)
	query.Set(name, value)
	return "?" + query.Encode()
}

// The styles of a link that looks like a button. The empty style is an ordinary one.
const (
	Primary  = "primary"  // leads to the main action of a page
	Danger   = "danger"   // leads to an action that cannot be undone
	Download = "download" // saves the file of a page that calls [Request.Download]
)

// Button adds a link below the page's title.
func (r *Request) Button(label, link, style string) {
	r.Buttons = append(r.Buttons, view.Cell{Text: r.T(label), Link: link, Class: style})
}

// Download makes a file the answer, in place of the page. The link to such a page has the style [Download].
func (r *Request) Download(name string, data []byte) {
	r.download = name
	r.file = data
}

// DownloadFile is like [Request.Download] for a regular file of any size on this computer.
func (r *Request) DownloadFile(path string) error {
	r.download = filepath.Base(path)
	r.path = path
	return checkRegular(path)
}

// Next links a section to the next page of its list, which gets the cursor in the parameter "after". It does nothing
// if the cursor is empty.
func (r *Request) Next(s *view.Section, cursor string) {
	if cursor != "" {
		s.Links = append(s.Links, view.Text(r.T("Next page")).To(r.With("after", cursor)))
	}
}

// List returns one page of a route of the service that returns an admin.Page, and links the section to the next one.
func List[T any](r *Request, s *view.Section, path string, in admin.PagedRequest) ([]T, error) {
	*in.Paging() = admin.PageRequest{After: r.Params.Get("after"), Limit: PageRows}
	page, err := admin.Post[admin.Page[T]](r.Context(), r.Service, path, in)
	if err != nil {
		return nil, err
	}
	r.Next(s, page.Next)
	return page.Items, nil
}

// Read runs a command that changes nothing. command has its words and flags. If into is a *string, it gets the
// command's text. Otherwise Read adds --json, and decodes the result into it, even if the exit code is not 0.
func (r *Request) Read(into any, command []string, arguments ...string) error {
	text, wantsText := into.(*string)
	if !wantsText {
		command = append(slices.Clip(command), "--json")
	}
	var out bytes.Buffer
	root := r.s.cfg.Root()
	ctx, cancel := context.WithTimeout(r.s.ctx, pageTimeout)
	defer cancel()
	defer context.AfterFunc(r.Context(), cancel)()
	err := cli.Host{Out: &out, Err: io.Discard}.Run(ctx, root, join(r.s.inherit(root, command), arguments))
	if _, printed := errors.AsType[cli.Exit](err); err != nil && !printed {
		return err
	}
	if wantsText {
		*text = out.String()
		return nil
	}
	return json.Unmarshal(out.Bytes(), into)
}

// ShowCommand adds to a section the command that prints what the section shows.
func (r *Request) ShowCommand(s *view.Section, command []string, arguments ...string) {
	root := r.s.cfg.Root()
	r.ShowLine(s, commandLine(root.Name(), join(r.s.inherit(root, command), arguments)))
}

// ShowLine is like [Request.ShowCommand] for a complete command line.
func (r *Request) ShowLine(s *view.Section, line string) {
	s.Command = view.Fact{Label: r.T("The same on the command line"), Value: view.Text(line)}
}

// Operation adds a section with everything that an operation says.
func (r *Request) Operation(x *describe.Description) {
	s := r.Add("", "")
	s.Title = r.Summary(x).Text
	s.Code = view.Lines(x.Text)
	for _, d := range x.Details {
		r.Fact(s, d.Label, r.Detail(d.Label, d.Value))
	}
	for _, k := range x.Keys {
		r.Fact(s, "registers", r.Key(k))
	}
}

// Offer shows the review of the offer that a command has read, and returns it. It returns nil for any other result.
func (r *Request) Offer(result *Result) *signing.Report {
	report, ok := result.Review.(*signing.Report)
	if !ok {
		return nil
	}
	for _, x := range report.Operations {
		x.Keys = nil // The details have them.
		r.Operation(&x)
	}
	return report
}

// ListOffer adds a form that lists every operation of the offer at path, if its review is a summary.
func (r *Request) ListOffer(report *signing.Report, path string) {
	if report.Count > len(report.Operations) {
		r.Form("", Action{
			Command: []string{"sign", "--list"},
			Fields:  []Field{KeptFile(path)},
			Submit:  "List every operation",
			Stdout:  "operations.txt",
		}).Class = "aside"
	}
}

// LedgerCommand returns the command line of another program, with this one's flags for the ledger. The command must
// have the flags of cli.Remote.
func (r *Request) LedgerCommand(program string, command []string, arguments ...string) string {
	for _, flag := range r.s.cfg.Inherited {
		if flag[0] != "service" {
			command = append(slices.Clip(command), "--"+flag[0], flag[1])
		}
	}
	return commandLine(program, join(command, arguments))
}

// Tasks returns the tasks of all areas that the admin sees, and the commands that run or wait for an answer.
func (r *Request) Tasks() (tasks []Task, err error) {
	for _, j := range r.s.jobs.all() {
		texts := map[string]string{running: "A command is running", asking: "A command waits for your confirmation"}
		if text, busy := texts[j.currentState()]; busy {
			tasks = append(tasks, Task{Link: view.Text(r.T(text)).To(j.path()).Noting(j.command)})
		}
	}
	for _, area := range r.s.cfg.Areas {
		if area.Tasks != nil && area.allows(r.Access) {
			more, failed := area.Tasks(r)
			tasks = append(tasks, more...)
			err = errors.Join(err, failed)
		}
	}
	return tasks, err
}

func (a Area) allows(access *Access) bool { return a.Allowed == nil || a.Allowed(access) }

// page returns the handler of a page.
func (s *Server) page(area Area, build func(*Request) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		ctx, cancel := context.WithTimeout(req.Context(), pageTimeout)
		defer cancel()
		r := s.newRequest(req.WithContext(ctx))
		r.navigate(area)
		var err error = reason.New(reason.AdminRoleMissing, "")
		if area.allows(r.Access) {
			err = build(r)
		}
		err = errors.Join(err, r.err)
		switch {
		case err != nil:
			s.render(w, r.showError(err), "page", r)
		case r.path != "":
			attach(w, r.download)
			if err := copyFile(w, r.path); err != nil {
				s.abort(r.download, err)
			}
		case r.download != "":
			attach(w, r.download)
			_, _ = w.Write(r.file) // The browser may be gone.
		default:
			s.render(w, http.StatusOK, "page", r)
		}
	})
}

// attach makes a response a file to save.
func attach(w http.ResponseWriter, name string) {
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition",
		mime.FormatMediaType("attachment", map[string]string{"filename": fileName(name)}))
}

// navigate fills in the parts that every page has.
func (r *Request) navigate(current Area) {
	group := func(a Area) string { return cmp.Or(a.Group, a.Title) }
	var groups []string
	for _, area := range r.s.cfg.Areas {
		if !area.allows(r.Access) {
			continue
		}
		here := group(area) == group(current)
		if !slices.Contains(groups, group(area)) {
			groups = append(groups, group(area))
			r.Navigation = append(r.Navigation, view.Text(r.T(group(area))).To(area.Path).CurrentIf(here))
		}
		if here {
			r.Neighbours = append(r.Neighbours,
				view.Text(r.T(area.Title)).To(area.Path).CurrentIf(area.Path == current.Path))
		}
	}
	r.Languages = r.Switches(func(language string) string { return r.With("lang", language) })
	r.Footer = r.T("These pages run on this computer. They end after %d minutes without use.", int(IdleLimit.Minutes()))
}

// showError reports an error on the page, and returns the HTTP status. A search that the page has already added stays,
// so that the admin can correct it.
func (r *Request) showError(err error) int {
	title := "Something went wrong"
	status := http.StatusBadGateway
	code, coded := reason.CodeOf(err)
	if coded {
		status = problem.Status(code)
	}
	switch {
	case status == http.StatusNotFound || errors.Is(err, ledger.ErrNotFound):
		title = "Not found"
		status = http.StatusNotFound
	case code == reason.AdminRoleMissing:
		title = "Your roles and keys do not allow this page"
	case status == http.StatusUnauthorized: // That status tells the script that its own session has ended.
		status = http.StatusForbidden
	}
	searches := slices.DeleteFunc(r.Sections, func(s *view.Section) bool { return s.Form == nil })
	for _, s := range searches {
		*s = view.Section{Title: s.Title, Form: s.Form}
	}
	if len(searches) == 0 {
		r.Content = view.Content{Title: r.T(title)}
	}
	r.Sections = searches
	r.Problem = explain(err)
	return status
}

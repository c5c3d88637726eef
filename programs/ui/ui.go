// Package ui is the frame of the pages that an admin uses on their own computer (docs/guides/pages.md).
//
// The program listens on loopback. It gives every browser the same empty page, whose script exchanges a one-time token
// for a session secret and then sends that secret with each request for content. [Server] checks the requests.
//
// The subpackages have the pages. A page is a function that fills in a [Request]. It changes nothing itself. It
// describes an [Action] instead, and the frame runs the command that it shows, in this process. The browser takes the
// place of the terminal: it shows what the command has printed, and answers the command's questions. So a page signs
// exactly what the command would, and a key is read only while its command runs.
package ui

import (
	"bytes"
	"context"
	"embed"
	"html/template"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/reason"
)

const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

//go:embed assets page.html shell.html zh.json
var files embed.FS

// An Area is one item of the navigation, with its pages.
type Area struct {
	Title string // in English
	Path  string // of its first page
	// Group, in English, names the tab that the area shares with others. Without it, the area has a tab of its own.
	Group string
	// Allowed says whether the admin sees the area and can open its pages. Nil means always.
	Allowed func(*Access) bool
	// Pages has a function for each pattern of http.ServeMux, without a method.
	Pages map[string]func(*Request) error
	// Tasks, if not nil, returns what the first page offers this admin. It is called at each refresh, so it should ask
	// only the nodes, or routes of the service that stay out of the audit trail.
	Tasks func(*Request) ([]Task, error)
	// Search, if not nil, adds a table of the items in which a text starts a word. See store.Matches.
	Search func(r *Request, text string) error
	// Chinese is a JSON object with the translations of its texts. All areas share all translations.
	Chinese []byte
}

// A Task is something to do that the first page links to.
type Task struct {
	Link view.Cell // translated; its note says more
	// First marks the first step on a new installation. Any other task waits for this admin.
	First bool
}

// Config configures a [Server]. Service, Ledger, KeyDir and Inherited may be empty.
type Config struct {
	Address string // the host and the port by which the browser reaches the server
	Areas   []Area
	// Root returns a new tree of the program's commands.
	Root func() *cobra.Command
	// Inherited has pairs of a flag's name and its value. Every command that has such a flag gets it.
	Inherited [][2]string
	Name      string // of the installation, for the top of each page
	Service   *admin.Client
	Ledger    *client.Client
	KeyDir    string // has the keys that can sign
	Dir       string // has the files that outlast the server, which are those of lots
	Logger    *slog.Logger
	Now       func() time.Time
}

// A Server is the http.Handler of the pages. It is safe for concurrent use.
type Server struct {
	cfg       Config
	ctx       context.Context // of the commands; it ends with Close
	stop      context.CancelFunc
	dir       string // private; it has a directory for each job
	content   *http.ServeMux
	templates *template.Template
	catalogue view.Catalogue

	session session
	access  accessCache
	forms   recent[*form]
	jobs    recent[*job]
	running sync.WaitGroup
}

// New returns a server, which the caller must close. ctx comes from the command that runs the server.
func New(ctx context.Context, cfg Config) (*Server, error) {
	dir, err := os.MkdirTemp("", "quorate-ui-")
	if err != nil {
		return nil, err
	}
	s := &Server{cfg: cfg, dir: dir, content: http.NewServeMux(), templates: view.Templates(files, "*.html")}
	s.ctx, s.stop = context.WithCancel(ctx)
	s.session.used = cfg.Now()
	own, _ := files.ReadFile("zh.json") // NewCatalogue panics without it.
	catalogues := [][]byte{own}
	for _, area := range cfg.Areas {
		for pattern, build := range area.Pages {
			s.content.Handle("GET "+pattern, s.page(area, build))
		}
		if area.Chinese != nil {
			catalogues = append(catalogues, area.Chinese)
		}
	}
	s.catalogue = view.NewCatalogue(catalogues...)
	s.content.Handle("GET /", s.page(Area{}, func(*Request) error { return reason.New(reason.NotFound, "") }))
	s.content.Handle("GET /search", s.page(Area{}, searchPage))
	s.content.Handle("GET /jobs/{id}", s.page(Area{}, s.jobPage))
	s.content.HandleFunc("POST /forms/{id}", s.submit)
	s.content.HandleFunc("POST /forms/{id}/command", s.preview)
	s.content.HandleFunc("GET /jobs/{id}/state", s.withJob(s.serveState))
	s.content.HandleFunc("POST /jobs/{id}/answer", s.withJob(s.serveAnswer))
	s.content.HandleFunc("POST /jobs/{id}/stop", s.withJob(s.serveStop))
	s.content.HandleFunc("GET /jobs/{id}/files/{name}", s.withJob(s.serveFile))
	return s, nil
}

// Close ends the session, interrupts the commands that run, and deletes all uploads and downloads.
func (s *Server) Close() error {
	s.session.end()
	s.stop()
	s.running.Wait()
	return os.RemoveAll(s.dir)
}

// ServeHTTP answers a request. Without the session secret, it serves only files that are the same for everybody.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", contentSecurityPolicy)
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
	public := r.Method == http.MethodGet && r.Header.Get("Authorization") == ""
	switch {
	case r.Host != s.cfg.Address: // A name that an attacker has pointed to this machine.
		problem.Write(w, reason.New(reason.NotAuthorised, "open the pages by the link that the command has printed"))
	case public:
		s.servePublic(w, r)
	case s.fromElsewhere(r):
		problem.Write(w, reason.New(reason.NotAuthorised, "the request comes from another site"))
	case r.Method == http.MethodPost && r.URL.Path == "/session":
		s.exchange(w, r)
	case !s.session.admit(bearer(r), r.Header.Get(refreshHeader) == "", s.cfg.Now()):
		refuseSession(w)
	default:
		s.content.ServeHTTP(w, r)
	}
}

func (s *Server) origin() string { return "http://" + s.cfg.Address }

// fromElsewhere reports whether a browser says that another origin has caused a request. Another port of this machine
// is "same-site". A local process can forge these headers, so they never replace the session secret.
func (s *Server) fromElsewhere(r *http.Request) bool {
	origin := r.Header.Get("Origin")
	site := r.Header.Get("Sec-Fetch-Site")
	return origin != "" && origin != s.origin() || site != "" && site != "same-origin" && site != "none"
}

// servePublic serves an asset, or else the empty page. That page stays empty if another site has opened it, so that a
// link cannot fill in a form or keep the session alive.
func (s *Server) servePublic(w http.ResponseWriter, r *http.Request) {
	name, isAsset := strings.CutPrefix(r.URL.Path, "/assets/")
	if !isAsset {
		s.render(w, http.StatusOK, "shell.html", s.fromElsewhere(r))
		return
	}
	data, err := files.ReadFile("assets/" + name)
	if err != nil {
		data, err = view.Asset(name)
	}
	if err != nil {
		problem.Write(w, reason.New(reason.NotFound, ""))
		return
	}
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(data))
}

// render writes one template.
func (s *Server) render(w http.ResponseWriter, status int, name string, data any) {
	var html bytes.Buffer
	if err := s.templates.ExecuteTemplate(&html, name, data); err != nil {
		s.cfg.Logger.Error("cannot render a page", "error", err)
		problem.Write(w, reason.New(reason.Internal, ""))
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = html.WriteTo(w) // The browser may be gone.
}

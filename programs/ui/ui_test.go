package ui_test

import (
	"bytes"
	"cmp"
	"fmt"
	"html"
	"io"
	"log/slog"
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/ui"
	"github.com/quorate-pki/quorate/reason"
)

const (
	address = "127.0.0.1:4000"
	private = "the private figures"
	hostile = `<img src=x onerror="steal()">` + "\u202e"
)

// A desk is a server with a few pages and commands, and the browser that uses it.
type desk struct {
	t               testing.TB
	server          *ui.Server
	token, launcher string
	secret          string
	elapsed         atomic.Int64

	mu     sync.Mutex
	signed []string
}

// root has the commands. "sign" signs each argument after it has shown it and asked.
func (d *desk) root() *cobra.Command {
	sign := cli.YesFlag(&cobra.Command{Use: "sign", RunE: func(cmd *cobra.Command, args []string) error {
		for _, text := range args {
			if text == "flood" {
				fmt.Fprint(cmd.OutOrStdout(), strings.Repeat(" ", 2<<20))
			}
			fmt.Fprintln(cmd.OutOrStdout(), "review of", text)
			if err := cli.Confirm(cmd, "This signs %s.", text); err != nil {
				return err
			}
			d.mu.Lock()
			d.signed = append(d.signed, text)
			d.mu.Unlock()
		}
		return nil
	}})
	sign.Flags().String("signer", "", "")
	issue := &cobra.Command{Use: "issue", RunE: func(cmd *cobra.Command, _ []string) error {
		if name := cmd.Flag("name").Value.String(); name == "taken" {
			return reason.InField("name", reason.New(reason.AdminExists, "%q exists", name))
		} else if name == "quoted" {
			return fmt.Errorf("--name %q has met a full disk", name)
		} else if name == "bug" {
			panic(name)
		}
		fmt.Fprintln(cmd.OutOrStdout(), "s3cret from", cmd.Flag("in").Value)
		return os.WriteFile(cmd.Flag("out").Value.String(), []byte("s3cret"), 0o600)
	}}
	for _, flag := range []string{"name", "in", "out", "signer"} {
		issue.Flags().String(flag, "", "")
	}
	return cli.Root(cli.Noun("program", "", sign, issue))
}

func formPage(a ui.Action) func(*ui.Request) error {
	return func(r *ui.Request) error {
		r.Form("", a)
		return nil
	}
}

func areas() []ui.Area {
	key := ui.KeyField("signer", "Key", []ui.Key{{Path: "admin.key"}})
	issue := []ui.Field{
		{Name: "name", Label: "Name", Required: true},
		{Name: "in", Kind: ui.Upload, Label: "File"},
		{Name: "out", Kind: ui.Output, File: "secret.txt"},
	}
	figures := func(r *ui.Request) error {
		r.Table("", "", "Name").Row(view.Text(private), view.Text(hostile).To("javascript:steal()").Noting(hostile))
		r.Sections[0].Headers = []string{"Figure", "Name"}
		return nil
	}
	return []ui.Area{{Path: "/", Pages: map[string]func(*ui.Request) error{
		"/{$}": figures,
		"/tasks": func(r *ui.Request) error {
			tasks, err := r.Tasks()
			for _, task := range tasks {
				r.Fact(r.Add("", ""), "Task", task.Link)
			}
			return err
		},
		"/sign": formPage(ui.Action{Command: []string{"sign"},
			Fields: []ui.Field{key, {Name: "texts", Positional: true, Kind: ui.Lines, Label: "Texts"}}}),
		"/issue":   formPage(ui.Action{Command: []string{"issue"}, Fields: issue, Secret: true}),
		"/silent":  formPage(ui.Action{Command: []string{"issue"}, Fields: append(issue[:3:3], key)}),
		"/unknown": formPage(ui.Action{Command: []string{"issue"}, Fields: []ui.Field{{Name: "typo"}}}),
	}}, {
		Title:   "Audit",
		Path:    "/audit",
		Allowed: func(a *ui.Access) bool { return a.Has(admin.RoleAudit) },
		Pages:   map[string]func(*ui.Request) error{"/audit": figures},
	}}
}

// newDesk returns a server whose link is not used yet.
func newDesk(t testing.TB) *desk {
	d, start := &desk{t: t}, time.Now()
	d.server = testkit.Must(ui.New(t.Context(), ui.Config{
		Address: address,
		Areas:   areas(),
		Root:    d.root,
		Logger:  slog.New(slog.DiscardHandler),
		Now:     func() time.Time { return start.Add(time.Duration(d.elapsed.Load())) },
	}))
	t.Cleanup(func() { testkit.Check(t, d.server.Close()) })
	link, file, err := d.server.Invite()
	testkit.Check(t, err)
	_, d.token, _ = strings.Cut(link, "#")
	d.launcher = file
	return d
}

func openDesk(t testing.TB) *desk {
	d := newDesk(t)
	_, d.secret = d.send("POST /session", nil, "Authorization", "Bearer "+d.token)
	return d
}

// send sends a request as the page's script does. headers has pairs of a name and a value, which replace the script's.
func (d *desk) send(line string, body io.Reader, headers ...string) (int, string) {
	method, path, _ := strings.Cut(line, " ")
	r := httptest.NewRequest(method, "http://"+address+path, body)
	usual := []string{
		"Authorization", "Bearer " + d.secret, "Origin", "http://" + address, "Sec-Fetch-Site", "same-origin",
	}
	for pair := range slices.Chunk(append(usual, headers...), 2) {
		r.Header.Set(pair[0], pair[1])
	}
	r.Host = cmp.Or(r.Header.Get("Host"), r.Host)
	w := httptest.NewRecorder()
	d.server.ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

func find(page, pattern string) string {
	if match := regexp.MustCompile(pattern).FindStringSubmatch(page); match != nil {
		return html.UnescapeString(match[1])
	}
	return ""
}

// encode returns a form with pairs of a name and a value. The value of "in" is the name of a file.
func encode(pairs ...string) (body io.Reader, contentType string) {
	var data bytes.Buffer
	w := multipart.NewWriter(&data)
	for pair := range slices.Chunk(pairs, 2) {
		if pair[0] == "in" {
			fmt.Fprint(testkit.Must(w.CreateFormFile(pair[0], pair[1])), "content")
		} else {
			_ = w.WriteField(pair[0], pair[1])
		}
	}
	_ = w.Close()
	return &data, w.FormDataContentType()
}

func (d *desk) formOf(path string) string {
	_, page := d.send("GET "+path, nil)
	return find(page, `data-form="(.*?)"`)
}

// submit sends the form of a page, and returns the job once it has stopped running.
func (d *desk) submit(path string, pairs ...string) string {
	body, contentType := encode(pairs...)
	return d.settle(d.send("POST "+d.formOf(path), body, "Content-Type", contentType))
}

func (d *desk) settle(_ int, job string) string {
	for stateOf(job) == "running" {
		_, job = d.send("GET "+find(job, `data-path="(.*?)"`)+"/state", nil)
	}
	return job
}

func stateOf(job string) string { return find(job, `data-state="(.*?)"`) }

func answerTo(job, answer string) string {
	return "POST " + find(job, `data-post="([^"]*answer=`+answer+`)"`)
}

func (d *desk) wantSigned(texts ...string) {
	d.t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	if !slices.Equal(d.signed, texts) {
		d.t.Errorf("signed %q, want %q", d.signed, texts)
	}
}

// TestStrangers gives each stranger the addresses of a form and of an open question, which it could not even guess.
func TestStrangers(t *testing.T) {
	d := openDesk(t)
	job := d.submit("/sign", "signer", "admin.key", "texts", private)
	form := d.formOf("/sign")
	requests := []string{"GET /", "POST /session", "POST " + form, "POST " + form + "/command",
		answerTo(job, "yes"), "GET " + find(job, `data-path="(.*?)"`) + "/state"}
	for name, headers := range map[string][]string{
		"a process that forges the headers": {"Authorization", ""},
		"an empty secret":                   {"Authorization", "Bearer "},
		"a guess":                           {"Authorization", "Bearer " + strings.Repeat("A", len(d.secret))},
		"the used token":                    {"Authorization", "Bearer " + d.token},
		"a cookie":                          {"Authorization", "", "Cookie", "secret=" + d.secret},
		// These have the secret, so that each check is tested by itself.
		"another site":     {"Origin", "https://evil.example"},
		"another port":     {"Origin", "http://127.0.0.1:4001"},
		"a sandboxed page": {"Origin", "null"},
		"a page's image":   {"Origin", "", "Sec-Fetch-Site", "same-site"},
		"a rebound name":   {"Host", "evil.example:4000", "Origin", ""},
	} {
		for _, line := range requests {
			body, contentType := encode("signer", "admin.key", "texts", "theft")
			status, page := d.send(line, body, append([]string{"Content-Type", contentType}, headers...)...)
			if status == http.StatusOK && !strings.Contains(page, "<noscript>") || strings.Contains(page, private) {
				t.Errorf("%s: %s gave %d:\n%s", name, line, status, page)
			}
		}
	}
	d.wantSigned()
	d.settle(d.send(answerTo(job, "yes"), nil))
	d.wantSigned(private)
}

func TestToken(t *testing.T) {
	d := newDesk(t)
	for path, mode := range map[string]os.FileMode{d.launcher: 0o600, filepath.Dir(d.launcher): 0o700} {
		if got := testkit.Must(os.Stat(path)).Mode().Perm(); got != mode {
			t.Errorf("%s has the mode %o", path, got)
		}
	}
	for _, step := range []struct {
		line, bearer string
		want         int
	}{
		{"GET /", " ", http.StatusUnauthorized},
		{"GET /", d.token, http.StatusUnauthorized},
		{"POST /session", "guess", http.StatusUnauthorized},
		{"POST /session", d.token, http.StatusOK},
		{"POST /session", d.token, http.StatusUnauthorized},
		{"POST /session", "", http.StatusUnauthorized},
	} {
		if status, _ := d.send(step.line, nil, "Authorization", "Bearer "+step.bearer); status != step.want {
			t.Errorf("%+v gave %d", step, status)
		}
	}
	if _, err := os.Stat(d.launcher); err == nil {
		t.Error("the file with the token remains")
	}
}

func TestRefreshIsNotUse(t *testing.T) {
	d := openDesk(t)
	for i, step := range []struct {
		refresh string
		want    int
	}{{"", http.StatusOK}, {"", http.StatusOK}, {"1", http.StatusOK}, {"", http.StatusUnauthorized}} {
		d.elapsed.Add(int64(ui.IdleLimit * 2 / 3))
		status, _ := d.send("GET /", nil, "Quorate-Refresh", step.refresh)
		if idle := d.server.Idle(); status != step.want || idle != (status != http.StatusOK) {
			t.Errorf("step %d gave %d, and Idle is %t", i, status, idle)
		}
	}
}

func TestPages(t *testing.T) {
	d := openDesk(t)
	_, page := d.send("GET /", nil)
	unwanted := regexp.MustCompile("<img src=x|javascript:|\u202e|/audit")
	if !strings.Contains(page, private) || unwanted.MatchString(page) {
		t.Errorf("the first page is\n%s", page)
	}
	for path, want := range map[string]string{
		"/audit": "admin-role-missing", "/nowhere": "not-found", "/unknown": "has no flag --typo",
	} {
		if status, page := d.send("GET "+path, nil); status == http.StatusOK || !strings.Contains(page, want) {
			t.Errorf("%s gave %d:\n%s", path, status, page)
		}
	}
}

func TestEachSignatureIsConfirmed(t *testing.T) {
	d := openDesk(t)
	first := d.submit("/sign", "signer", "admin.key", "texts", "--yes\nit's\nthird")
	const line = `program sign --signer admin.key -- --yes 'it'\''s' third`
	if text := html.UnescapeString(first); !strings.Contains(text, "review of --yes") || !strings.Contains(text, line) {
		t.Errorf("the question is\n%s", text)
	}
	d.wantSigned()
	second := d.settle(d.send(answerTo(first, "yes"), nil))
	d.settle(d.send(answerTo(first, "yes"), nil)) // A second click must not answer the next question.
	if end := d.settle(d.send(answerTo(second, "no"), nil)); stateOf(end) != "cancelled" {
		t.Errorf("the job is\n%s", end)
	}
	d.wantSigned("--yes")

	if job := d.submit("/sign", "signer", "admin.key", "texts", "flood"); stateOf(job) != "failed" {
		t.Errorf("a review that the page cannot show left the job %s", stateOf(job))
	}
	if job := d.submit("/silent", "signer", "admin.key", "name", "a"); stateOf(job) != "asking" {
		t.Errorf("a command that has a key but no question of its own is %s", stateOf(job))
	}
}

func TestOpenQuestionIsATask(t *testing.T) {
	d := openDesk(t)
	job := d.submit("/sign", "signer", "admin.key", "texts", "first")
	link := find(job, `data-path="(.*?)"`) + `">A command waits for your confirmation`
	if _, page := d.send("GET /tasks", nil); !strings.Contains(page, link) {
		t.Errorf("the tasks are\n%s", page)
	}
	d.settle(d.send(answerTo(job, "no"), nil))
	if _, page := d.send("GET /tasks", nil); strings.Contains(page, "A command") {
		t.Errorf("after the answer, the tasks are\n%s", page)
	}
}

func TestErrorsNameTheirField(t *testing.T) {
	d := openDesk(t)
	for _, c := range []struct {
		path, field, want string
		pairs             []string
	}{
		{"/issue", "name", "This is required", nil},
		{"/issue", "name", `"error">` + reason.Of(reason.AdminExists).Sentence[:15], []string{"name", "taken"}},
		{"/issue", "name", "exists (admin-exists)<", []string{"name", "taken"}},
		{"/issue", "", "full disk", []string{"name", "quoted"}}, // The words of a message blame no field.
		{"/issue", "", "has crashed", []string{"name", "bug"}},
		{"/issue", "name", "control character", []string{"name", "a\x1b[2J"}},
		{"/issue", "name", "too long", []string{"name", strings.Repeat("a", 2<<20)}},
		{"/issue", "name", "not one of the choices", []string{"name", "a", "name", "b"}},
		{"/issue", "", "has no field", []string{"name", "a", "yes", "on"}},
		{"/sign", "signer", "not one of the choices", []string{"signer", "/etc/root.key"}},
	} {
		job := d.submit(c.path, c.pairs...)
		if stateOf(job) != "failed" || find(job, `data-field="(.*?)"`) != c.field || !strings.Contains(job, c.want) {
			t.Errorf("%s, %s: the job is\n%s", c.path, c.want, job)
		}
	}
}

func TestSecretIsShownOnce(t *testing.T) {
	d := openDesk(t)
	job := d.submit("/issue", "name", "a", "in", `..\..\-lot 7.csv`, "out", "/tmp/elsewhere")
	path := find(job, `data-path="(.*?)"`)
	if !strings.Contains(job, "s3cret from _._.._-lot_7.csv") || strings.Count(job, "/files/") != 1 {
		t.Fatalf("the result is\n%s", job)
	}
	for _, step := range []struct {
		path  string
		shown bool
	}{{"/state", false}, {"/files/..%2Fopen.html", false}, {"/files/secret.txt", true}, {"/files/secret.txt", false}} {
		if _, text := d.send("GET "+path+step.path, nil); strings.Contains(text, "s3cret") != step.shown {
			t.Errorf("%s gave\n%s", step.path, text)
		}
	}
}

// FuzzForm checks that no form makes a command sign without a question, or writes outside the job's directory.
func FuzzForm(f *testing.F) {
	f.Add("texts", "--yes\nx")
	f.Add("in", "../../x")
	d := openDesk(f)
	f.Fuzz(func(t *testing.T, name, value string) {
		d.t = t
		d.submit("/issue", "name", "a", name, value)
		if job := d.submit("/sign", "signer", "admin.key", name, value); stateOf(job) == "asking" {
			d.settle(d.send(answerTo(job, "no"), nil))
		}
		d.wantSigned()
		for _, entry := range testkit.Must(os.ReadDir(filepath.Dir(d.launcher))) {
			if !entry.IsDir() {
				t.Errorf("%s is outside the jobs' directories", entry.Name())
			}
		}
	})
}

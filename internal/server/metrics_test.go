package server

import (
	"go/ast"
	"go/parser"
	"go/token"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// TestOperationsPage: the page of alarms has every metric, and no other.
func TestOperationsPage(t *testing.T) {
	page, err := os.ReadFile("../../docs/operations.md")
	if err != nil {
		t.Fatal(err)
	}
	served := metricsServed(t)
	for name := range served {
		if !strings.Contains(string(page), "\n| `"+name+"` |") {
			t.Errorf("%s has no row", name)
		}
	}
	for _, m := range regexp.MustCompile("\n\\| `(quorate_[a-z_]+)` \\|").FindAllStringSubmatch(string(page), -1) {
		if !served[m[1]] {
			t.Errorf("%s is not served", m[1])
		}
	}
}

// TestAlerts: docs/alerts.yaml has a rule for every metric with an alarm in the table, or names it as one that compares
// members; it asks for no other metric, and waits as long as the table says. promtool takes it, and finds the alarms in
// testdata/alerts.yaml.
func TestAlerts(t *testing.T) {
	page, err := os.ReadFile("../../docs/operations.md")
	if err != nil {
		t.Fatal(err)
	}
	file, err := os.ReadFile("../../docs/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	head, rules, _ := strings.Cut(string(file), "\ngroups:\n")
	metric := regexp.MustCompile(`quorate_[a-z_]+`)
	served, ruled := metricsServed(t), map[string]string{} // by metric: the rules that ask for it
	for rule := range strings.SplitSeq(rules, "- alert: ") {
		asked, _, _ := strings.Cut(rule, "annotations:")
		for _, name := range metric.FindAllString(asked, -1) {
			ruled[name] += asked
			if !served[name] {
				t.Errorf("%s is not served", name)
			}
		}
	}
	compares := metric.FindAllString(head, -1)
	rows := regexp.MustCompile("(?m)^\\| `(quorate_[a-z_]+)` \\|[^|]*\\| ([^|]*)\\|").FindAllStringSubmatch(string(page), -1)
	for _, row := range rows {
		name, alarm := row[1], row[2]
		if alarm == "" || strings.HasPrefix(alarm, "none") || slices.Contains(compares, name) {
			continue
		}
		minute, minutes := strings.Contains(alarm, "a minute"), strings.Contains(alarm, "5 minutes")
		if rule := ruled[name]; rule == "" || minute && !strings.Contains(rule, "1m") || minutes && !strings.Contains(rule, "5m") {
			t.Errorf("%s: no rule says %q", name, alarm)
		}
	}
	if len(rows) != len(served) {
		t.Errorf("%d rows, %d metrics", len(rows), len(served))
	}
	if _, err := exec.LookPath("promtool"); err != nil {
		if os.Getenv("CI") == "true" {
			t.Fatal("promtool is not installed, and CI=true")
		}
		t.Skip("promtool is not installed")
	}
	for _, args := range [][]string{{"check", "rules", "../../docs/alerts.yaml"}, {"test", "rules", "testdata/alerts.yaml"}} {
		if out, err := exec.Command("promtool", args...).CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}

// metricsServed are the names of all metrics.
func metricsServed(t *testing.T) map[string]bool {
	t.Helper()
	descs := make(chan *prometheus.Desc)
	go func() {
		for _, c := range collectors(nil, nil, time.Now) {
			c.Describe(descs)
		}
		close(descs)
	}()
	served := map[string]bool{}
	name := regexp.MustCompile(`fqName: "([a-z_]+)"`)
	for d := range descs {
		m := name.FindStringSubmatch(d.String())
		if m == nil {
			t.Fatalf("no name in %s", d)
		}
		served[m[1]] = true
	}
	return served
}

// TestOperationsMessages: the page of alarms has every message that a node logs at level Warn or above, and no other. A
// row names it whole, or up to a colon.
func TestOperationsMessages(t *testing.T) {
	page, err := os.ReadFile("../../docs/operations.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## What a message in the log means\n")
	section, _, _ = strings.Cut(section, "\n## ")
	logged := map[string]bool{} // by what the rows name
	for _, row := range regexp.MustCompile("(?m)^\\| (`[^|]+`) \\|").FindAllStringSubmatch(section, -1) {
		for _, m := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(row[1], -1) {
			logged[m[1]] = false
		}
	}
	fset := token.NewFileSet()
	for _, name := range linked(t) {
		f, err := parser.ParseFile(fset, name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(f, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				return true
			}
			message, loud := said(call)
			if !loud {
				return true
			}
			if message == "" {
				t.Errorf("%s: the message is no literal: put what changes beside it", fset.Position(call.Pos()))
				return true
			}
			explained := false
			for row := range logged {
				if message == row || strings.HasPrefix(message, row+":") {
					logged[row], explained = true, true
				}
			}
			if !explained {
				t.Errorf("%s: %q has no row", fset.Position(call.Pos()), message)
			}
			return true
		})
	}
	for row, ok := range logged {
		if !ok {
			t.Errorf("no node logs %q at level Warn or above", row)
		}
	}
	if len(logged) < 50 {
		t.Errorf("only %d messages", len(logged))
	}
}

// linked are our source files that this binary is built from, but for the auditor's: docs/audit.md has its alarms.
func linked(t *testing.T) []string {
	t.Helper()
	out, err := exec.Command("go", "list", "-deps", "-f", `{{with .Module}}{{if .Main}}{{range $.GoFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}{{end}}{{end}}`, ".", "../devnet").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var files []string
	for name := range strings.Lines(string(out)) {
		if name = strings.TrimSpace(name); name != "" && !strings.Contains(name, "/ledger/audit/") {
			files = append(files, name)
		}
	}
	return files
}

// said is what a call logs at level Warn or above, "" when it is no literal. Types are not looked at: a method of slog's names with that many arguments is slog's.
func said(call *ast.CallExpr) (message string, loud bool) {
	f, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return "", false
	}
	if of, ok := f.X.(*ast.Ident); ok && of.Name == "http" {
		return "", false // http.Error answers a request
	}
	if f.Sel.Name == "NewLogLogger" {
		return "http", true // what net/http has to say begins with it
	}
	at, ok := map[string]int{"Warn": 0, "Error": 0, "WarnContext": 1, "ErrorContext": 1, "Log": 2, "LogAttrs": 2}[f.Sel.Name]
	if !ok || len(call.Args) <= at {
		return "", false // err.Error()
	}
	if at == 2 {
		if level, ok := call.Args[1].(*ast.SelectorExpr); ok && (level.Sel.Name == "LevelDebug" || level.Sel.Name == "LevelInfo") {
			return "", false
		}
	}
	if text, ok := call.Args[at].(*ast.BasicLit); ok && text.Kind == token.STRING {
		message, _ = strconv.Unquote(text.Value)
	}
	return message, true
}

// TestScrapesShared: who scrapes, or probes, without end has a quarter of the places, and others are answered meanwhile. Behind a proxy that bounds its clients one
// address may have all. There are more places for probes: a load balancer that is refused takes the member for broken.
func TestScrapesShared(t *testing.T) {
	scraped := func(channels func() []*ChannelID, proxied bool) http.Handler {
		return metrics(channels, nil, time.Now, proxied)
	}
	t.Run("metrics", func(t *testing.T) { shared(t, scraped, 16, http.StatusOK) })
	t.Run("healthz", func(t *testing.T) { shared(t, health, 256, http.StatusNotFound) }) // of no channel
}

func shared(t *testing.T, page func(channels func() []*ChannelID, proxied bool) http.Handler, total, answer int) {
	type asks struct { // until it is refused
		from            string
		places, refused int
	}
	for proxied, all := range map[bool][]asks{
		false: {{"192.0.2.1:1000", total / 4, 429}, {"192.0.2.2:1000", total / 4, 429}, {"[2001:db8::1]:1", total / 4, 429}, {"[2001:db8:1::1]:1", total / 4, 429},
			{"192.0.2.3:1000", 0, 503}},
		true: {{"192.0.2.1:1000", total, 429}, {"192.0.2.2:1000", 0, 503}},
	} {
		begun, end := make(chan struct{}), make(chan struct{})
		h := page(func() []*ChannelID {
			begun <- struct{}{}
			<-end
			return nil
		}, proxied)
		codes := make(chan int)
		scrape := func(from string) (refused int) { // 0: it is under way
			go func() {
				req, w := httptest.NewRequest("GET", "/", nil), httptest.NewRecorder()
				req.RemoteAddr = from
				h.ServeHTTP(w, req)
				codes <- w.Code
			}()
			select {
			case <-begun:
				return 0
			case code := <-codes:
				return code
			}
		}
		under := 0
		for _, x := range all {
			places, code := 0, scrape(x.from)
			for ; code == 0 && places < total; code = scrape(x.from) {
				places++
			}
			if places != x.places || code != x.refused {
				t.Errorf("proxied %v: %s has %d places, then %d; want %d, %d", proxied, x.from, places, code, x.places, x.refused)
			}
			under += places
		}
		close(end)
		for range under {
			if code := <-codes; code != answer {
				t.Errorf("who had a place was answered %d", code)
			}
		}
		if code := scrape(all[0].from); code != 0 {
			t.Errorf("when all have left: %d", code)
			continue
		}
		<-codes
	}
}

//go:build e2e

package proxy

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
)

// evidenceCases returns the cases for the commands that handle evidence of misbehaviour.
func evidenceCases() []commandCase {
	return []commandCase{
		{"evidence show", "evidence show", (*world).sharedReport, plain, []string{"channel", "records", "entries", "receipts"}, false, nil},
		{"evidence submit", "evidence submit", (*world).newEvidence, plain, []string{"channel", "records", "entries", "evidence", "receipts"}, true, (*world).evidenceIsLogged},
		{"evidence list", "evidence list", (*world).sharedReport, noArgs, []string{"channel", "records", "entries", "receipts"}, true, nil},
	}
}

// newEvidence writes new evidence against ca-a and returns its file.
func (w *world) newEvidence() string {
	w.t.Helper()
	w.serial++
	c, err := harness.Contradiction(w.dir, "headers", uint64(w.serial), "ca-a")
	if err != nil {
		w.t.Fatal(err)
	}
	path := filepath.Join(w.dir, fmt.Sprintf("evidence-%d", w.serial))
	if err := os.WriteFile(path, c.Encode(), 0o600); err != nil {
		w.t.Fatal(err)
	}
	return path
}

// evidenceIsLogged reports whether the evidence was already in the log. It finds out by submitting the evidence.
func (w *world) evidenceIsLogged(path, _ string) bool {
	code, out := w.run(w.node, "evidence submit", path)
	return code == cli.ExitNo && strings.Contains(out, "evidence-known")
}

// newReport submits new evidence and returns the log index of the misbehaviour report.
func (w *world) newReport() string {
	w.t.Helper()
	out := w.must("evidence submit", w.newEvidence())
	return strings.Trim(strings.Fields(out)[3], ",")
}

// sharedReport returns the log index of a report that the cases share, because a node limits how many it submits.
func (w *world) sharedReport() string {
	w.t.Helper()
	if w.reportIndex == "" {
		w.reportIndex = w.newReport()
	}
	return w.reportIndex
}

func reportIsShown(w *world, logIndex string) bool {
	code, _ := w.run(w.node, "evidence show", logIndex)
	return code == cli.ExitYes
}

// TestProxyLiesAboutMisbehaviour checks that the commands accept only the log's proof that evidence was recorded, and
// of whom it accuses.
func TestProxyLiesAboutMisbehaviour(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 4)
	other, logIndex := w.newReport(), w.newReport()
	says := func(v any, status int, contentType string) func(*answer) {
		return func(a *answer) {
			a.status, a.header = status, http.Header{"Content-Type": {contentType}}
			a.body, _ = json.Marshal(v)
		}
	}
	number := func(logIndex string) (n uint64) {
		if _, err := fmt.Sscan(logIndex, &n); err != nil {
			t.Fatal(err)
		}
		return n
	}
	ok := func(index uint64) func(*answer) {
		return says(wire.Reported{LogIndex: index}, http.StatusOK, "application/json")
	}
	for name, lie := range map[string]func(*answer){
		"index of another report":                ok(number(other)),
		"index of an entry that is not a report": ok(3),
		"index beyond the log":                   ok(1 << 40),
		"falsely reported as known":              says(problem.Details{Code: reason.EvidenceKnown, Detail: "in leaf " + other}, http.StatusConflict, problem.ContentType),
	} {
		file := w.newEvidence()
		w.withHook(func(kind string, body []byte, a *answer) []byte {
			if kind == "evidence" && a != nil {
				lie(a)
			}
			if kind == "evidence" && a == nil {
				return []byte("nothing") // The honest node does not get the evidence.
			}
			return body
		}, func() {
			if code, out := w.run(w.proxy, "evidence submit", file); code == cli.ExitYes || strings.Contains(out, "report    log index") || strings.Contains(out, "refused") {
				t.Errorf("%s: exit %d\n%s", name, code, out)
			}
		})
	}
	receipt := w.get("/v1/main/receipts/%s", other)
	entry := w.get("/v1/main/entries/1")
	for name, lie := range map[string]struct {
		kind string
		as   func(*answer)
	}{
		"receipt of another report": {"receipts", func(a *answer) { a.body = receipt }},
		"altered member key": {"entries", func(a *answer) {
			e, err := ledger.ParseEntry(entry)
			if err != nil {
				t.Fatal(err)
			}
			e.Op.Body[len(e.Op.Body)-40] ^= 1 // This byte is in a member's key.
			a.body = e.Op.Encode()
		}},
		"receipt with trailing data": {"receipts", func(a *answer) { a.body = append(a.body, 'x') }},
	} {
		w.withHook(func(kind string, body []byte, a *answer) []byte {
			if kind == lie.kind && a != nil {
				lie.as(a)
			}
			return body
		}, func() {
			if code, out := w.run(w.proxy, "evidence show", logIndex); code == cli.ExitYes {
				t.Errorf("%s: exit %d\n%s", name, code, out)
			}
		})
	}
	if !reportIsShown(w, logIndex) {
		t.Error("evidence show fails with the honest node")
	}
}

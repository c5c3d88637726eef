//go:build e2e

package proxy

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
)

// evidenceCases returns the cases for the command that verifies evidence of misbehaviour.
func evidenceCases() []commandCase {
	return []commandCase{
		{"audit evidence", "audit evidence", (*world).newEvidence, plain,
			[]string{"channel", "records", "entries"}, false, nil},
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

// TestProxyLiesAboutMemberKeys checks that evidence is verified only with keys that the trust policy proves.
func TestProxyLiesAboutMemberKeys(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 4)
	file := w.newEvidence()
	w.must("audit evidence", file)
	e, err := ledger.ParseEntry(w.get("/v1/main/entries/1"))
	if err != nil {
		t.Fatal(err)
	}
	e.Op.Body[len(e.Op.Body)-40] ^= 1 // This byte is in a member's key.
	substitute := alterByClass(map[string]func(*answer){"entries": func(a *answer) { a.body = e.Op.Encode() }})
	w.traffic.withHook(substitute, func() {
		if code, out := w.run(w.proxy, "audit evidence", file); code == cli.ExitYes {
			t.Errorf("exit %d\n%s", code, out)
		}
	})
}

//go:build e2e

package pages

import (
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestOverview opens the pages after "quorate init", and watches the first one notice that the daemon has stopped.
func TestOverview(t *testing.T) {
	testtier.Soak(t)
	w, daemon := alone(t, "--operator --vendor")
	b := w.pages("")
	b.until(`$("h1").innerText == "All is well"`)
	b.shows("main", `Service\s+healthy`, `Ledger\s+healthy`, `Keys\s+3`,
		`Certificates today\s+corp\s+0 %`)
	b.tour("/")

	w.run(`quorate serve admin add leaver --role audit --days 5 --out leaver.json`)
	b.until(`$("h1").innerText == "Something needs attention"`)
	b.shows("main", `Admin's token\s+leaver\s+warning`)
	if queries := w.run(`quorate serve audit list --all --json |
		jq -r '.[].action | select(test("[.](show|status|list)$"))'`); strings.Count(queries, "\n") > 2 {
		t.Errorf("the refreshes have filled the audit trail:\n%s", queries)
	}

	daemon.stop()
	b.until(`$("h1").innerText == "Something is wrong"`)
	b.shows("main", `Service\s+unreachable`, `Ledger\s+unreachable`, `Expires soon\s+This is not known`)
	b.inspect("laptop overview of a stopped daemon")
}

// TestKeysInASafe follows the guide with keys that have moved, and lets them come and go.
func TestKeysInASafe(t *testing.T) {
	w, _ := alone(t, "")
	guide := harness.Section(t, "../../docs/guides/pages.md", "## Sign with keys from a safe")
	b := w.pages(strings.TrimPrefix(harness.Lines(harness.Blocks(guide, "sh")...)[0], "quorate ui"))
	b.shows("main", `No signing key was found`)
	// The private keys are damaged, which shows that the pages do not read them.
	w.run(`for key in corp/offline/*.key; do echo damaged > $key; done; mkdir safe; mv corp/offline safe`)
	b.until(`/Keys\s+2/.test($("main").innerText)`)
}

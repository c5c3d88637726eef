//go:build e2e

package pages

import "testing"

// TestOverview opens the pages after "quorate init", and watches the first one notice that the daemon has stopped.
func TestOverview(t *testing.T) {
	w, daemon := alone(t, "--operator --vendor")
	b := w.pages("")
	b.shows("main", `All is well`, `Service\s+healthy`, `Ledger\s+healthy`, `Keys\s+3`,
		`Certificates today\s+corp\s+0 %`)
	b.tour("/")

	daemon.stop()
	b.until(`$("h1").innerText == "Something is wrong"`)
	b.shows("main", `Service\s+unreachable`, `Ledger\s+unreachable`)
	b.inspect("laptop overview of a stopped daemon")
}

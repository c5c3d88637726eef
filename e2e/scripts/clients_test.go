//go:build e2e

package scripts

import (
	"os"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestClientsOutliveTheFounder runs testdata/founder.sh, which cuts the founder of a ledger off and then removes it.
// Each organisation has its own network namespace.
func TestClientsOutliveTheFounder(t *testing.T) {
	testtier.Soak(t)
	for _, peer := range []string{"openssl", "curl", "jq", "setpriv"} {
		testtier.Peer(t, peer)
	}
	w := newIsolatedWalkThrough(t)
	t.Cleanup((&deployment{walkThrough: w}).showLogs)
	script := "declare -A enter\n"
	for machine, words := range w.enter {
		script += "enter[" + machine + "]='" + strings.Join(words, " ") + "'\n"
	}
	script += string(testkit.Must(os.ReadFile("testdata/founder.sh")))
	if out, err := w.shell(w.ctx, "switch", script).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

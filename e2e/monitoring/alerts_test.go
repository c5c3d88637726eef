//go:build e2e

package monitoring

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

const (
	deployed   = "../../deploy/monitoring/"
	runbook    = "../../docs/guides/runbook.md"
	runbookURL = "https://github.com/quorate-pki/quorate/blob/main/docs/guides/runbook.md#"
)

func read(path string) string { return string(testkit.Must(os.ReadFile(path))) }

func rules() string { return read(deployed+"alerts.yaml") + read(deployed+"daemon-alerts.yaml") }

// TestAlerts checks that every alert has a runbook entry and a test in which it fires, and runs those tests.
func TestAlerts(t *testing.T) {
	t.Parallel()
	entries, tests := read(runbook), read("testdata/alerts.yaml")
	alerts := strings.Split(rules(), "- alert: ")[1:]
	for _, rule := range alerts {
		name, _, _ := strings.Cut(rule, "\n")
		if !strings.Contains(rule, "runbook_url: "+runbookURL+strings.ToLower(name)+"\n") ||
			!strings.Contains(entries, "\n### "+name+"\n") {
			t.Errorf("%s does not link to an entry in the runbook", name)
		}
		if !regexp.MustCompile(`alertname="` + name + `",alertstate="firing".*\s+eval_time: \w+, exp_samples: \[\{`).
			MatchString(tests) {
			t.Errorf("%s has no test in which it fires", name)
		}
	}
	if n := strings.Count(entries, "\n### Quorate"); n != len(alerts) {
		t.Errorf("the runbook has %d entries for %d alerts", n, len(alerts))
	}
	promtool := testtier.Peer(t, "promtool")
	for _, args := range [][]string{
		{"check", "config", deployed + "prometheus.yaml"},
		{"test", "rules", "testdata/alerts.yaml"},
	} {
		if out, err := exec.Command(promtool, args...).CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}

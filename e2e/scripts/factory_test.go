//go:build e2e

package scripts

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// onOwnHosts returns a reader whose machines each have their own network.
func onOwnHosts(t *testing.T, peers ...string) *walkThrough {
	harness.Uses(t)
	for _, peer := range append(peers, "ip", "unshare", "nsenter") {
		testtier.Peer(t, peer)
	}
	if os.Geteuid() != 0 {
		testtier.Missing(t, "root, for network namespaces")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
	t.Cleanup(cancel)
	w := &walkThrough{t: t, ctx: ctx, root: t.TempDir(), exports: map[string]string{}}
	w.isolate()
	return w
}

// until repeats a script until its output has a match of the pattern, and returns that output.
func (w *walkThrough) until(machine, script, pattern string) string {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.ctx, 90*time.Second)
	defer cancel()
	for last := ""; ; {
		out, _ := w.shell(ctx, machine, script).CombinedOutput() // Only the output counts.
		if regexp.MustCompile(pattern).Match(out) {
			return string(out)
		}
		if len(out) > 0 {
			last = string(out)
		}
		select {
		case <-time.After(200 * time.Millisecond):
		case <-ctx.Done():
			log, _ := os.ReadFile(filepath.Join(w.root, machine+".log"))
			w.t.Fatalf("%s: %s did not print %q:\n%s\nits daemon's log:\n%s", machine, script, pattern, last, log)
		}
	}
}

// TestFactoryGuide runs the commands of the factory guide that name a machine, from the vendor's init to its
// customer's gateway. A comment is text that the command must print.
func TestFactoryGuide(t *testing.T) {
	t.Parallel()
	english, chinese := factoryCommands(t, "README.md"), factoryCommands(t, "README.zh-CN.md")
	if english != chinese {
		t.Errorf("the Chinese guide has other commands:\n%s", chinese)
	}
	w := onOwnHosts(t, "openssl", "curl")
	var machine, printed, fingerprint string
	exports := map[string]string{}
	for _, line := range regexp.MustCompile(`(?s)[^\n]*<<END\n.*?\nEND\n|[^\n]*\n`).FindAllString(english, -1) {
		command, wanted, _ := strings.Cut(strings.TrimSpace(strings.ReplaceAll(line, "FINGERPRINT", fingerprint)), "# ")
		command, daemon := strings.CutSuffix(strings.TrimSpace(command), " &")
		switch {
		case command == "":
			if machine = strings.TrimPrefix(wanted, "on "); machine == "customer" {
				w.copy(filepath.Join(w.dir("acme"), "shipped"), w.dir(machine))
			}
		case strings.HasPrefix(command, "export "):
			exports[machine] += command + "; "
		case daemon:
			w.start(machine, command)
			w.await(machine, wanted)
		case wanted != "":
			w.until(machine, exports[machine]+command, regexp.QuoteMeta(wanted))
		case strings.HasPrefix(command, "quorate init "):
			printed = w.must(machine, command)
			fingerprint = regexp.MustCompile(`\b\w{64}\b`).FindString(printed)
		default:
			if strings.HasPrefix(command, "quorate policy fetch ") && !strings.Contains(printed, command) {
				t.Errorf("init did not print the customer's command %q:\n%s", command, printed)
			}
			w.must(machine, exports[machine]+command)
		}
	}
	if !strings.Contains(printed, "Anybody who reaches port 8440 can read the whole log") {
		t.Errorf("init did not say who can read the log:\n%s", printed)
	}
	w.until("customer", exports["customer"]+"quorate cert status $CERT", "verdict: revoked")
}

// factoryCommands returns those blocks of a factory guide that name a machine, without continuation lines.
func factoryCommands(t *testing.T, name string) (commands string) {
	page, err := os.ReadFile("../../docs/guides/factory/" + name)
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range harness.Steps(string(page)) {
		if strings.HasPrefix(step.Block, "# on ") {
			commands += strings.ReplaceAll(step.Block, "\\\n", "")
		}
	}
	return commands
}

//go:build e2e

package scripts

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/installation"
)

// TestMembersGuide runs the commands of docs/guides/member/members.md, with a directory for each machine. A ledger of
// one member gets a second, with its own service, and then a vendor. The second member rotates keys and leaves.
func TestMembersGuide(t *testing.T) {
	t.Parallel()
	harness.Uses(t)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	g := newMembersGuide(&walkThrough{t: t, ctx: ctx, root: t.TempDir()})
	g.run("corp", "quorate init corp --dns corp.example --host localhost --port "+g.ports["corp"])
	g.do("corp", "quorate serve --config corp/quorate.json &")
	g.await("corp", "ready ")
	g.run("corp", "cp corp/state/policy first-policy")
	g.run("corp", "cp corp/quorate.json first.json")

	page, err := os.ReadFile("../../docs/guides/member/members.md")
	testkit.Check(t, err)
	text, _, _ := strings.Cut(string(page), "\n## Policy files\n")
	steps := regexp.MustCompile("(?ms)^```sh\n(.*?)^```|^- Copy `([^`]+)` from (\\w+) to (\\w+)")
	for _, m := range steps.FindAllStringSubmatch(text, -1) {
		if m[1] == "" {
			g.copy(filepath.Join(g.dir(m[3]), m[2]), g.dir(m[4]))
			continue
		}
		var machine string
		for line := range strings.Lines(strings.ReplaceAll(m[1], "\\\n", "")) {
			if name, ok := strings.CutPrefix(line, "# on "); ok {
				machine = strings.TrimSpace(name)
			} else {
				g.do(machine, strings.TrimSpace(line))
			}
		}
	}

	g.await("partner", "this member was removed")
	g.run("corp", "cmp corp/quorate.json first.json")
	g.run("corp", "quorate gov member list --policy first-policy | grep '^member set 4  quorum 1 of 1 '")
	g.run("corp", "quorate cert status --policy first-policy acme/ACME-000100")
	g.run("corp", "grep 'member-set 2' policy")
	for _, want := range []string{
		`Take a new backup once partner has joined`,
		`(?s)every block is valid.*namespace +dns:corp.example of corp`,
		`may be down or dishonest without a halt: 0; must collude to forge a receipt: 2\n` +
			`! any one of the 2 members can then stop all writes, including its own removal`,
		`partner is a member, in member set 2`,
		`Registered the issuing CA and the service key`,
		`acme is registered`,
		`hand out the new trust policy`,
	} {
		if !regexp.MustCompile(want).MatchString(g.printed.String()) {
			t.Errorf("no command printed %q", want)
		}
	}
}

// A membersGuide is a reader of the guide, with the values that earlier commands have printed.
type membersGuide struct {
	*walkThrough
	ports        map[string]string // the first port of each machine
	addresses    *strings.Replacer
	placeholders map[string]string
	printed      strings.Builder
}

func newMembersGuide(w *walkThrough) *membersGuide {
	first, err := freeport.Range(2 * installation.PortCount)
	testkit.Check(w.t, err)
	port := func(offset int) string { return strconv.Itoa(first + offset) }
	return &membersGuide{
		walkThrough:  w,
		ports:        map[string]string{"corp": port(0), "partner": port(10)},
		placeholders: map[string]string{},
		addresses: strings.NewReplacer(
			"ca.corp.example:8440", "127.0.0.1:"+port(0),
			// Without --delay, every later proposal would wait for two days.
			"--host ledger.partner.example", "--host localhost --delay 0s --port "+port(10),
		),
	}
}

// do runs one line of the guide. A comment says what the reader waits for.
func (g *membersGuide) do(machine, line string) {
	line = g.addresses.Replace(line)
	for name, value := range g.placeholders {
		line = strings.ReplaceAll(line, name, value)
	}
	line, comment, _ := strings.Cut(line, "# ")
	line = strings.TrimSpace(line)
	if wanted, ok := strings.CutPrefix(comment, "until it shows "); ok {
		line = fmt.Sprintf("sh -c 'until %s | grep %s; do sleep 0.2; done'", line, wanted)
	}
	command, daemon := strings.CutSuffix(line, " &")
	if !daemon {
		g.remember(g.run(machine, command))
		return
	}
	if old := g.daemons[machine]; old != nil {
		testkit.Check(g.t, old.Process.Signal(syscall.SIGTERM))
		testkit.Check(g.t, old.Wait())
		defer g.await(machine, "ready https") // The guide restarts a daemon only to start its service.
	}
	g.start(machine, command)
}

// remember takes the values of the guide's placeholders from a command's output.
func (g *membersGuide) remember(out string) {
	g.printed.WriteString(out)
	for name, pattern := range map[string]string{
		"FINGERPRINT": `(?m)^member set .* fingerprint (\w+)`,
		"KEYS":        `(?m)^  \w+=(\w{64})$`,
		"INDEX":       `(?m)^proposed\D+(\d+)`,
	} {
		if m := regexp.MustCompile(pattern).FindStringSubmatch(out); m != nil {
			g.placeholders[name] = m[1]
		}
	}
}

// applies DIR POLICY MEMBER,... FLAG... runs `quorate join` for a future member on free ports, with the fingerprint of
// a trust policy as the members would confirm it. It sets $PORT_DIR, in capitals, to the port of the node's API.
func scriptApplies(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) < 3 {
		ts.Fatalf("usage: applies DIR POLICY MEMBER,... FLAG...")
	}
	policy, err := input.ReadPolicy(ts.MkAbs(args[1]))
	ts.Check(err)
	port, err := freeport.Range(installation.PortCount)
	ts.Check(err)
	ts.Setenv("PORT_"+strings.ToUpper(args[0]), strconv.Itoa(port))
	// The saved context must not become the default of the script's other commands.
	command := []string{"QUORATE_CONFIG=" + ts.MkAbs(args[0]+".contexts/config.json"),
		"quorate", "join", args[0], "--host", "127.0.0.1", "--port", strconv.Itoa(port)}
	for member := range strings.SplitSeq(args[2], ",") {
		command = append(command, fmt.Sprintf("--confirmed=%s=%x", member, policy.Fingerprint()))
	}
	program("env")(ts, neg, append(command, args[3:]...))
}

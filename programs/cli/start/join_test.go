package start_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/tree"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/governance"
	"github.com/quorate-pki/quorate/programs/installation"
)

// A soleLedger is a running ledger of the member ca-a, and a directory for applicants.
type soleLedger struct {
	t                  *testing.T
	dir, keys          string // keys is the directory of the ledger's organisations
	node, policy       string
	confirmed, founder string // flags
}

func newSoleLedger(t *testing.T) *soleLedger { return soleLedgerOf(t, devnettest.Start(t, 1)) }

func soleLedgerOf(t *testing.T, net *devnettest.Net) *soleLedger {
	policy, err := input.ReadPolicy(net.Policy)
	testkit.Check(t, err)
	keys := filepath.Join(net.Dir, "orgs")
	return &soleLedger{
		t: t, dir: t.TempDir(), keys: keys, node: net.Nodes[0], policy: net.Policy,
		confirmed: fmt.Sprintf("--confirmed=ca-a=%x", policy.Fingerprint()),
		founder:   "--signer=" + filepath.Join(keys, "ca-a", "governance.key"),
	}
}

func (l *soleLedger) path(name string) string { return filepath.Join(l.dir, name) }

// run runs a command, which must end with the given exit code and print a match of the pattern.
func (l *soleLedger) run(want int, pattern string, args ...string) string {
	l.t.Helper()
	code, out := cli.Execute(l.t.Context(), tree.New(), args...)
	if code != want || !regexp.MustCompile("(?s)"+pattern).MatchString(out) {
		l.t.Fatalf("%v: exit code %d, want %d and %q\n%s", args, code, want, pattern, out)
	}
	return out
}

func (l *soleLedger) gov(want int, pattern string, args ...string) string {
	l.t.Helper()
	return l.run(want, pattern, append(append([]string{"gov"}, args...), "--node", l.node, "--policy", l.policy)...)
}

// apply creates the folder of a future member, and returns the path of its application.
func (l *soleLedger) apply(name string, flags ...string) string {
	l.t.Helper()
	port, err := freeport.Range(installation.PortCount)
	testkit.Check(l.t, err)
	l.run(cli.ExitYes, "every block is valid.*namespace +serial:ACME- of acme-cells.*contract +standard: ",
		append([]string{"join", l.path(name), "--node", l.node, l.confirmed, "--org", name,
			"--host", "localhost", "--port", strconv.Itoa(port)}, flags...)...)
	return l.path(name + "/application")
}

func (l *soleLedger) write(name, content string) string {
	testkit.Check(l.t, os.WriteFile(l.path(name), []byte(content), 0o644))
	return l.path(name)
}

func (l *soleLedger) read(name string) []byte {
	data, err := os.ReadFile(l.path(name))
	testkit.Check(l.t, err)
	return data
}

func TestJoinLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	l := newSoleLedger(t)
	l.run(cli.ExitYes, "", "key", "new", l.path("ann"))
	ann, zeros := l.path("ann.pub"), strings.Repeat("0", 64)
	for _, test := range []struct {
		code  int
		want  string
		flags string
	}{
		{cli.ExitUsage, "--host is missing", "--org new"},
		{cli.ExitUsage, "--service-host is missing", "--org new --operator"},
		{cli.ExitUsage, "--service-host is for an operator", "--org new --host localhost --service-host localhost"},
		{cli.ExitUsage, "are for an operator", "--org new --host localhost --ca-key ca.key"},
		{cli.ExitUsage, "for a later run", "--org new --host localhost --offer offer"},
		{cli.ExitUsage, "needs a domain", "--org new --operator --service-host localhost"},
		{cli.ExitNo, "name-taken", "--org op-one --operator --service-host localhost"},
		{cli.ExitUsage, "--namespace is missing", "--org new --vendor"},
		{cli.ExitUsage, `invalid namespace "NEW-"`, "--org new --vendor --namespace NEW-"},
		{cli.ExitUsage, "invalid organisation name", "--org New --role operator"},
		{cli.ExitUsage, "neither a DNS name", "--org new --host http://new.example"},
		{cli.ExitUsage, "add an --admin", "--org new --role operator --admins-needed 2"},
		{cli.ExitUsage, "are the same key", "--org new --role operator --admin " + ann + " --admin " + ann},
		{cli.ExitUsage, "--remove is for a member", "--org new --role operator --remove ca-a"},
		{cli.ExitUsage, "that is not a member", "--org new --host localhost --remove ca-x"},
		{cli.ExitUsage, "has no main channel", "--org new --host localhost --main-node " + l.node},
		{cli.ExitNo, "name-taken", "--org acme-cells --host localhost --admin " + ann},
		{cli.ExitNo, "name-taken", "--org ca-a --host localhost"},
		{cli.ExitNo, "is a keyword", "--org all --host localhost"}, // This fails after the keys are generated.
		{cli.ExitNo, "member-set-unknown", "--org new --role operator --confirmed ca-a=" + zeros},
		{cli.ExitNoNode, `"listen": ":8440"`, "--org new --role operator --node http://127.0.0.1:1"},
	} {
		args := append([]string{"join", l.path("new")}, strings.Fields(test.flags)...)
		if !strings.Contains(test.flags, "--confirmed") {
			args = append(args, l.confirmed)
		}
		if !strings.Contains(test.flags, " --node") {
			args = append(args, "--node", l.node)
		}
		l.run(test.code, test.want, args...)
		if _, err := os.Stat(l.path("new")); err == nil {
			t.Fatalf("%s: the directory exists", test.flags)
		}
	}
	l.run(cli.ExitUsage, "is not empty", "join", l.dir, "--node", l.node, l.confirmed,
		"--org", "new", "--role=operator")
}

// TestProposeExpectsAnApplication checks that a stranger's file does no more than the member expects of it.
func TestProposeExpectsAnApplication(t *testing.T) {
	t.Parallel()
	l := newSoleLedger(t)
	const takeOver = `{"operations": [{"organisation-change": {"organisation": "acme-cells", "state": "ended"}}]}`
	l.gov(cli.ExitUsage, "is not an application", "propose", l.founder, l.write("application", takeOver))
	l.gov(cli.ExitNo, "not one complete application",
		"propose", l.founder, "--confirmed", "new=00", l.write("application.json", takeOver))

	file := l.apply("new", "--remove", "ca-a", "--operator", "--namespace", "dns:new.example")
	l.gov(cli.ExitUsage, "would also remove the member ca-a", "propose", l.founder, file)
	l.gov(cli.ExitNo, "proposal-differs", "propose", l.founder, "--remove", "ca-a", "--confirmed", "new=00", file)
	l.gov(cli.ExitUsage, "add --confirmed new=FINGERPRINT, or add --yes",
		"propose", l.founder, "--remove", "ca-a", file)
	l.gov(cli.ExitYes, `\AINDEX[^\n]*\n\z`, "list", "--all")

	// A voter computes the same fingerprint from the proposal as the applicant from its keys.
	confirmed := regexp.MustCompile(`new=\w{64}`).FindString(l.run(cli.ExitYes, "No proposal", "join", l.path("new")))
	l.gov(cli.ExitYes, "- member 1 ca-a.*applicant "+confirmed,
		"propose", l.founder, "--remove", "ca-a", "--confirmed", confirmed, "--dry-run", file)

	for name, change := range map[string]func(*governance.Application){
		"threshold": func(a *governance.Application) { a.Organisation.AdminM++ },
		"roles":     func(a *governance.Application) { a.Organisation.Roles |= ledger.RoleVendor },
		"namespace": func(a *governance.Application) { a.Namespaces[0].Value = "bank.example" },
	} {
		a := testkit.Must(governance.ParseApplication(l.read("new/application")))
		change(a)
		l.gov(cli.ExitNo, "proposal-differs",
			"propose", l.founder, "--remove", "ca-a", "--confirmed", confirmed, l.write(name, string(a.Encode())))
	}
}

// TestJoinAfterInstallation runs join on what is left of a folder whose daemon has become a service.
func TestJoinAfterInstallation(t *testing.T) {
	t.Parallel()
	l := newSoleLedger(t)
	l.apply("new")
	testkit.Check(t, os.Mkdir(l.path("unit"), 0o700))
	for _, name := range []string{installation.ConfigName, installation.StateDir} {
		testkit.Check(t, os.Rename(l.path("new/"+name), l.path("unit/"+name)))
	}
	l.run(cli.ExitUsage, "sudo -u quorate quorate join /var/lib/quorate", "join", l.path("new"))
	l.run(cli.ExitYes, "No proposal", "join", l.path("unit"))
}

// TestJoinAgain follows applicants through a withdrawn admission, a later decision and another member's arrival.
func TestJoinAgain(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	l := newSoleLedger(t)
	first := l.apply("first", "--delay", "0s", "--namespace", "dns:first.example")
	l.run(cli.ExitUsage, "has an application already", "join", l.path("first"), "--org", "other")
	// A registered vendor applies with one of its admin keys.
	admin := l.run(cli.ExitYes, "", "key", "public", filepath.Join(l.keys, "acme-cells", "admin-1.key"))
	second := l.apply("acme-cells", "--admin", l.write("admin.pub", admin))

	var admitted struct{ Proposal uint64 }
	out := l.gov(cli.ExitYes, "", "propose", l.founder, "--evidence", "dns:"+first, "--yes", "--json", first)
	testkit.Check(t, json.Unmarshal([]byte(out[strings.Index(out, "{"):]), &admitted))
	index := strconv.FormatUint(admitted.Proposal, 10)
	l.gov(cli.ExitYes, "control: dns.*candidate first, .*must also accept the decision", "show", index)
	l.run(cli.ExitUsage, "decision +proposal "+index+".*add --yes", "join", l.path("first"))
	l.run(cli.ExitYes, "decision +proposal "+index+".*admitted first as a candidate", "join", "--yes", l.path("first"))
	l.gov(cli.ExitYes, "", "withdraw", l.founder, index)
	l.gov(cli.ExitNo, "first is registered already", "propose", l.founder, first)
	l.run(cli.ExitYes, `\AThe application of first no longer fitted`, "join", l.path("first"))
	l.gov(cli.ExitYes, "get the fingerprint from its admins.*new backup once first has joined.*hand out",
		"propose", l.founder, "--yes", first)

	l.gov(cli.ExitNo, "member-joining.*has approved first", "propose", l.founder, "--yes", second)
	l.gov(cli.ExitYes, "", "member", "rotate", l.founder,
		"--config", filepath.Join(l.keys, "../members/ca-a/quorate.json"), "--out", l.path("set"))
	l.gov(cli.ExitYes, "this ends the admission of first",
		"propose", l.founder, "--title", "new keys", "--dry-run", l.path("set"))

	// The founder changes the terms, so the candidate's node waits until its owner has seen that.
	l.gov(cli.ExitYes, "", "propose", l.founder, l.write("names.json",
		`{"operations": [{"namespace": {"owner": "ca-a", "type": "dns", "value": "late.example"}}]}`))
	cfg, err := installation.ReadConfig(l.path("first/quorate.json"))
	testkit.Check(t, err)
	running, err := installation.Start(t.Context(), cfg, io.Discard)
	testkit.Check(t, err)
	defer running.Stop()
	l.gov(cli.ExitYes, "member set 1 .*candidate first, .*must also accept the decision", "member", "list")
	l.run(cli.ExitYes, "grant namespace dns:late.example", "join", "--yes", l.path("first"))
	testkit.Check(t, running.WaitReady(t.Context()))

	config := l.read("first/quorate.json")
	for !strings.Contains(l.run(cli.ExitYes, "", "join", l.path("first")), "first is a member") {
	}
	if !bytes.Equal(config, l.read("first/quorate.json")) {
		t.Error("join changed the configuration of a member")
	}
	l.run(cli.ExitUsage, "at least two members must confirm",
		"join", l.path("late"), "--node", l.node, l.confirmed, "--org", "late", "--role=operator")

	l.gov(cli.ExitNo, "the members have changed since acme-cells applied", "propose", l.founder, second)
	l.run(cli.ExitYes, "no longer fitted", "join", "--yes", l.path("acme-cells"))
	l.gov(cli.ExitUsage, "nothing was signed", "propose", l.founder, "--approve", second)
	l.gov(cli.ExitYes, "any one of the 3 members", "propose", l.founder, second)
	l.run(cli.ExitYes, "waits for votes", "join", l.path("acme-cells"))
}

func TestFingerprintDoesNotApproveALongDelay(t *testing.T) {
	t.Parallel()
	l := newSoleLedger(t)
	file := l.apply("new", "--delay", "2160h")
	a := testkit.Must(governance.ParseApplication(l.read("new/application")))
	confirmed := fmt.Sprintf("--confirmed=new=%x", a.Fingerprint())
	l.gov(cli.ExitUsage, "nothing was signed.*2160h", "propose", l.founder, confirmed, file)
	l.gov(cli.ExitYes, "", "propose", l.founder, confirmed, "--yes", file)
}

package integration

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/tree"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/governance"
)

// runner returns a function that runs a command line on a ledger, and checks its exit code and its output. In the
// line, KEYS stands for the directory with the keys of the member ca-a.
func runner(t *testing.T, net *devnettest.Net) func(code int, line string, patterns ...string) string {
	return func(want int, line string, patterns ...string) string {
		t.Helper()
		args := strings.Fields(strings.ReplaceAll(line, "KEYS", filepath.Join(net.Dir, "orgs", "ca-a")))
		args = append(args, "--node", net.Nodes[0], "--policy", net.Policy)
		code, out := cli.Execute(t.Context(), tree.New(), args...)
		if code != want {
			t.Fatalf("%s: exit code %d, want %d\n%s", line, code, want, out)
		}
		for _, pattern := range patterns {
			if !regexp.MustCompile("(?m)" + pattern).MatchString(out) {
				t.Errorf("%s: the output does not match %s:\n%s", line, pattern, out)
			}
		}
		return out
	}
}

func TestAloneChangesInOneStep(t *testing.T) {
	t.Parallel()
	run := runner(t, devnettest.Start(t, 1))
	for _, line := range []string{
		"org update --add dns:lab.example --add role:vendor --add profile:iot --add plmn:234-15 --add e164:+4477009",
		"org update --remove dns:lab.example --add dns:a.lab.example --remove profile:iot --allowance-mib 20",
		"contract pause audit",
		"contract pause --resume audit",
		"contract deploy audit",
	} {
		out := run(0, line+" --signer KEYS/governance.key", `^Done\. The change is in effect`)
		if word := regexp.MustCompile(`(?i)propos|members|quorum|vote`).FindString(out); word != "" {
			t.Errorf("%s: the output says %q:\n%s", line, word, out)
		}
		run(1, line+" --signer KEYS/admin-1.key", `admin-1.key is an admin key, .* Use --signer .*/governance.key`)
	}
	run(0, "org list --org ca-a", ` member,vendor .* none +100000 +10000000 +0/20 MiB`)
	run(0, "org namespaces --org ca-a", `\A.*\ndns:a.lab.example .*\ne164:\+4477009 .*\nplmn:234015 .*\n\z`)
	for line, code := range map[string]int{
		"--remove dns:lab.example --add dns:a.lab.example --quota-day 100000": 0,
		"--remove dns:never.example":                                          2,
		"--add dns:*.example":                                                 2,
		"--add lab.example":                                                   2,
		"--add profile:iot --remove profile:iot":                              2,
		"--add role:vendor --needed 1 --of 1":                                 2,
		"--add dns:a.op-one.example":                                          1,
	} {
		if out := run(code, "org update --signer KEYS/governance.key "+line); strings.Contains(out, "Done") {
			t.Errorf("%s changed something:\n%s", line, out)
		}
	}
	run(0, "org update --quota-day 0 --signer KEYS/governance.key", `^\+ .*certificates per day: 0$`)
	run(1, "org update --org ca-a --needed 1 --of 1 --signer KEYS/governance.key", "is a governance key, .* admin key")
}

// TestAloneFinishesInterruptedRun leaves a proposal without its vote, as a run does that stops between the two. The
// second operation contains an id that depends on the proposal's nonce.
func TestAloneFinishesInterruptedRun(t *testing.T) {
	t.Parallel()
	net, file := devnettest.Start(t, 1), filepath.Join(t.TempDir(), "change.json")
	run := runner(t, net)
	admin := testkit.Must(cli.GenerateKeys("",
		cli.NewKeyFile{Name: filepath.Join(filepath.Dir(file), "admin-1"), Kind: profile.P256}))[0].Public
	testkit.Check(t, os.WriteFile(file, []byte(`{"operations": [
		{"organisation": {"name": "new", "roles": ["vendor"], "admins": ["`+admin+`"], "admins_needed": 1}},
		{"namespace": {"owner": "new", "type": "serial", "value": "NEW-"}}]}`), 0o600))
	p := ledger.Propose{Title: "first run", Expires: ledger.MillisOf(time.Now().Add(time.Hour)), Nonce: [16]byte{1}}
	p.Bodies = testkit.Must(governance.Encode(t.Context(), net.Client, file, ledger.ProposalSeed(p.Nonce, 1)))
	bodies := [][]byte{ledger.EncodeBody(ledger.OpPropose, p)}
	testkit.Must(net.Client.Operate(t.Context(), bodies, ledger.EachAlone, time.Now(), net.Governors(t)...))

	run(0, "org update --add dns:other.example --signer KEYS/governance.key", "^Done",
		"has: .*dns:other.example .*role:member")
	run(0, "gov list", " open .* first run ")
	run(0, "gov propose --signer KEYS/governance.key "+file, "^Done")
	if out := run(0, "gov list --all", " in effect .* first run "); strings.Contains(out, "change.json") {
		t.Errorf("the second run made another proposal:\n%s", out)
	}
	run(0, "org list --org new", " 100000 +10000000 ")
}

func TestUpdateTakesMinimumDelay(t *testing.T) {
	t.Parallel()
	run, file := runner(t, devnettest.Start(t, 1)), filepath.Join(t.TempDir(), "delay.json")
	delay := `{"operations": [{"parameters": {"version": 1, "delay": "48h"}}]}`
	testkit.Check(t, os.WriteFile(file, []byte(delay), 0o600))
	run(0, "gov propose --signer KEYS/governance.key "+file, "^Done")
	const update = "org update --org op-one --signer KEYS/governance.key "
	run(0, update+"--add dns:lab.example", "^The change waits until ")
	run(0, update+"--quota-day 1", "^Done")
	run(1, update+"--add dns:shop.example --quota-day 0", "delay-not-allowed")
}

func TestUpdateInConsortiumProposes(t *testing.T) {
	t.Parallel()
	net := devnettest.Start(t, 2)
	run := runner(t, net)
	const update = "org update --org op-one --add dns:lab.example --signer KEYS/governance.key"
	first := run(0, update, `is open, with 1 of 2 approvals`)
	if again := run(0, update); again != first {
		t.Errorf("the second run did not find the proposal of the first:\n%s\n%s", first, again)
	}
	_, approve, _ := strings.Cut(first, "They approve it with: quorate ")
	approve, _, _ = strings.Cut(approve, "\n")
	run(0, strings.Replace(approve, "KEY", "KEYS/../ca-b/governance.key", 1), "in effect")
	run(0, "org namespaces", `^dns:lab.example +op-one `)
}

// TestFailedProposalExitsWithOne lets two proposals grant the same name, so that the second cannot take effect.
func TestFailedProposalExitsWithOne(t *testing.T) {
	t.Parallel()
	run := runner(t, devnettest.Start(t, 2))
	var indexes []string
	for _, org := range []string{"op-one", "op-two", "acme-cells"} {
		out := run(0, "org update --add dns:lab.example --signer KEYS/governance.key --org "+org)
		indexes = append(indexes, regexp.MustCompile(`Proposal (\d+)`).FindStringSubmatch(out)[1])
	}
	const approve = "gov approve --signer KEYS/../ca-b/governance.key "
	run(0, approve+indexes[0], "^state +in effect")
	run(1, approve+indexes[1], "^voted ", "^state +failed; .*overlap")
	run(1, approve+indexes[2]+" --json", `"state": ?"failed"`)
}

func TestReviewMarksWhatNoFingerprintCovers(t *testing.T) {
	t.Parallel()
	run, dir := runner(t, devnettest.Start(t, 1)), t.TempDir()
	admin := testkit.Must(cli.GenerateKeys("", cli.NewKeyFile{Name: filepath.Join(dir, "admin"), Kind: profile.P256}))
	review := func(owner string, patterns ...string) string {
		file := filepath.Join(dir, owner+".json")
		testkit.Check(t, os.WriteFile(file, []byte(`{"operations": [
			{"organisation": {"name": "new", "roles": ["vendor"], "admins_needed": 1,
				"admins": ["`+admin[0].Public+`"]}},
			{"namespace": {"owner": "`+owner+`", "type": "dns", "value": "new.example"}}]}`), 0o600))
		return run(0, "gov propose --dry-run --signer KEYS/governance.key "+file, patterns...)
	}
	if out := review("new", "^applicant new="); strings.Contains(out, "no fingerprint") {
		t.Errorf("the review of a plain application has a mark:\n%s", out)
	}
	review("op-two", "^! no fingerprint covers operation 2: .*op-two")
}

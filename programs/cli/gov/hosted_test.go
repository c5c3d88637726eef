package gov_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/programs/cli/tree"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
)

// TestPageAsksOnceBeforeEachSignature runs commands as a page does. Each is first declined and then confirmed.
func TestPageAsksOnceBeforeEachSignature(t *testing.T) {
	t.Parallel()
	net, dir := devnettest.Start(t, 2), t.TempDir()
	run, offer := runner(t, net), filepath.Join(dir, "x.offer")
	testkit.Check(t, os.WriteFile(filepath.Join(dir, "delay.json"),
		[]byte(`{"operations": [{"parameters": {"version": 1, "delay": "48h"}}]}`), 0o600))
	key := testkit.Must(cli.GenerateKeys("", testkit.Must(cli.AdminKeyFiles(dir, 1))...))[0].Public
	testkit.Check(t, os.WriteFile(filepath.Join(dir, "new.json"), []byte(`{"operations": [
		{"organisation": {"name": "new", "roles": ["vendor"], "admins": ["`+key+`"], "admins_needed": 1}},
		{"namespace": {"owner": "new", "type": "serial", "value": "NEW-"}}]}`), 0o600))
	newest := func() string { return regexp.MustCompile(`(?m)^\d+`).FindString(run(0, "gov list")) }
	state := func() string {
		_, err := os.Stat(offer)
		return fmt.Sprint(run(0, "gov list --all"), err == nil)
	}
	const governor, admin = " --signer ORGS/ca-a/governance.key", " --signer ORGS/ca-a/admin-1.key"
	for _, c := range []struct{ line, review, question string }{
		{"org update --org op-one --add dns:lab.example" + governor, `lab.example`, "the change above"},
		{"gov abstain NEWEST" + governor, `choice +abstain`, "the operations above"},
		{"gov approve NEWEST" + governor, `choice +approve`, "This approves proposal"},
		{"gov withdraw NEWEST" + governor, `withdraw proposal \d+`, "will be withdrawn"},
		{"gov propose DIR/delay.json" + governor, `minimum activation delay +48h`, "the operations above"},
		{"gov propose DIR/new.json" + governor, `grant namespace serial:NEW-\s+owner +new\n`, "the operations above"},
		{"contract pause audit" + governor, `title +Pause contract audit`, "the change above"},
		{"org update --needed 1 --of 1 --offer DIR/x.offer" + admin, `expires (?s:.*)signs +admin key 1 of ca-a`,
			"will require 1 of 1"},
	} {
		names := strings.NewReplacer("ORGS", filepath.Join(net.Dir, "orgs"), "DIR", dir, "NEWEST", newest())
		args := append(strings.Fields(names.Replace(c.line)), "--node", net.Nodes[0], "--policy", net.Policy)
		for _, answer := range []bool{false, true} {
			var out strings.Builder
			before, asked := state(), 0
			err := cli.Host{Out: &out, Err: &out, Ask: func(format string, args ...any) bool {
				asked++
				if question := fmt.Sprintf(format, args...); !strings.Contains(question, c.question) ||
					strings.Count(out.String(), "grant namespace") > 1 ||
					!regexp.MustCompile(`(?m)^channel (?s:.*)`+c.review).MatchString(out.String()) {
					t.Errorf("%s asks %q after:\n%s", c.line, question, &out)
				}
				return answer
			}}.Run(t.Context(), tree.New(), args)
			succeeded := err == nil || err == cli.Exit(cli.ExitYes)
			if changed := state() != before; asked != 1 || changed != answer || succeeded != answer {
				t.Fatalf("%s, answer %t: %d questions, changed %t, error %v\n%s",
					c.line, answer, asked, changed, err, &out)
			}
		}
	}
}

func TestPageLeavesNoOperationOut(t *testing.T) {
	t.Parallel()
	net := devnettest.Start(t, 1)
	var bodies [][]byte
	for i := range uint64(103) {
		bodies = append(bodies, ledger.EncodeBody(ledger.OpWithdraw, ledger.Withdraw{Proposal: i + 1}))
	}
	var out strings.Builder
	cmd := &cobra.Command{RunE: func(cmd *cobra.Command, _ []string) error {
		return signing.Approve(cmd, net.Client, net.Governors(t), bodies, ledger.EachAlone, signing.Question{})
	}}
	host := cli.Host{Out: &out, Err: &out, Ask: func(string, ...any) bool { return true }}
	testkit.Check(t, host.Run(t.Context(), cmd, []string{}))
	const want = `(?s)contains 103 operations.*proposal 101\s+withdraw proposal 102\s+withdraw proposal 103\s+signs `
	if !regexp.MustCompile(want).MatchString(out.String()) {
		t.Errorf("the review does not match %s:\n%s", want, &out)
	}
}

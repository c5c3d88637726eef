package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/cli"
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
	key := testkit.Must(cli.GenerateKeys("",
		cli.NewKeyFile{Name: filepath.Join(dir, "admin-1"), Kind: profile.P256}))[0].Public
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
		{"org update --org op-one --add dns:lab.example" + governor, `\+ grant namespace dns:lab`, "the change above"},
		{"gov abstain NEWEST" + governor, `operation grant namespace`, "the vote abstain"},
		{"gov approve NEWEST" + governor, `operation grant namespace`, "This approves proposal"},
		{"gov withdraw NEWEST" + governor, `withdraw proposal \d+`, "will be withdrawn"},
		{"gov propose DIR/delay.json" + governor, `minimum activation delay: 48h`, "the change above"},
		{"gov propose DIR/new.json" + governor,
			`key +admin 1 of new.*\n\+ register organisation new;.*\n\+ grant namespace serial:NEW-; owner: new`,
			"the change above"},
		{"contract pause audit" + governor, `pause contract audit`, "the change above"},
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
					!regexp.MustCompile(c.review).MatchString(out.String()) {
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

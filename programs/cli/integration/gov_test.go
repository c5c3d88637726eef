package integration

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/console"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/tree"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/governance"
)

func TestCommands(t *testing.T) {
	t.Parallel()
	net, dir := devnettest.Start(t, 4), t.TempDir()
	signer := func(member string) string {
		return "--signer=" + filepath.Join(net.Dir, "orgs", member, "governance.key")
	}
	local := func(want int, args ...string) string {
		t.Helper()
		code, out := cli.Execute(t.Context(), tree.New(), args...)
		if code != want {
			t.Fatalf("%v: exit code %d, want %d\n%s", args, code, want, out)
		}
		return out
	}
	run := func(want int, args ...string) string {
		t.Helper()
		return local(want, append(args, "--node", net.Nodes[0], "--policy", net.Policy)...)
	}
	decode := func(out string, v any) {
		t.Helper()
		if err := json.Unmarshal([]byte(out), v); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	contains := func(out string, wanted ...string) {
		t.Helper()
		for _, want := range wanted {
			if !strings.Contains(out, want) {
				t.Errorf("the output lacks %q:\n%s", want, out)
			}
		}
	}

	// A voter sees the key ids that the applicant saw when it generated the keys.
	keys, err := cli.GenerateKeys("", cli.NewKeyFile{Name: filepath.Join(dir, "a"), Kind: profile.P256}, cli.NewKeyFile{
		Name: filepath.Join(dir, "b"), Kind: profile.Ed25519,
	})
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, "proposal.json")
	if err := os.WriteFile(file,
		[]byte(`{"operations": [{"organisation": {"name": "new-cells", "legal_name": "New Cells", "roles": ["vendor"],
		"profiles": ["small-cell"], "admins": ["a.pub", "b.pub"], "admins_needed": 1, "quota_day": 1, "quota_total": 1}}]}`), 0o644); err != nil {
		t.Fatal(err)
	}
	var proposed struct{ Proposal uint64 }
	decode(run(cli.ExitYes, "gov", "propose", signer("ca-a"), "--title", "New Cells", "--approve", "--json", file),
		&proposed)
	index := fmt.Sprint(proposed.Proposal)
	wantKeys := []describe.Key{{Owner: "new-cells", Role: "admin 1", Algorithm: "P-256", ID: keys[0].ID},
		{Owner: "new-cells", Role: "admin 2", Algorithm: "Ed25519", ID: keys[1].ID}}
	lines := []string{
		"admin 1 of new-cells: P-256, key id " + keys[0].ID,
		"admin 2 of new-cells: Ed25519, key id " + keys[1].ID,
	}
	contains(run(cli.ExitYes, "gov", "show", index), lines...)
	contains(run(cli.ExitYes, "gov", "approve", signer("ca-b"), index), lines...)
	for _, args := range [][]string{
		{"gov", "show", "--json", index},
		{"gov", "approve", "--json", signer("ca-c"), index},
	} {
		var got struct{ Keys []describe.Key }
		if decode(run(cli.ExitYes, args...), &got); !slices.Equal(got.Keys, wantKeys) {
			t.Errorf("%v: keys %v, want %v", args, got.Keys, wantKeys)
		}
	}

	// The fourth member learns that its vote is not needed.
	message := "Proposal " + index + " is already approved and in effect. No vote is needed."
	contains(run(cli.ExitNo, "gov", "approve", signer("ca-d"), index), message)
	var refused struct{ Reason, Detail string }
	if decode(run(cli.ExitNo, "gov", "approve", "--json", signer("ca-d"), index),
		&refused); refused.Reason != "proposal-decided" || refused.Detail != message {
		t.Errorf("refusal: %+v", refused)
	}
	contains(run(cli.ExitNo, "gov", "reject", signer("ca-d"), index), "To undo it, make a new proposal.")

	// A new governance key needs a file, which another member proposes. The voters see every new key in full.
	config, next := filepath.Join(net.Dir, "members/ca-b/quorate.json"), filepath.Join(dir, "next")
	generated := testkit.Must(cli.GenerateKeys("", cli.NewKeyFile{Name: next, Kind: profile.Ed25519}))
	rotate := []string{"gov", "member", "rotate", "--config", config, "--signer", next + ".key"}
	contains(run(cli.ExitUsage, rotate...), "is not the governance key of ca-b")
	contains(run(cli.ExitUsage, append(rotate, "--out", next, "--key", "admin=x")...), "--key must begin with")
	run(cli.ExitYes, append(rotate, "--out", next)...)
	warned := run(cli.ExitYes, "gov", "propose", signer("ca-a"), "--title", "new keys", "--json", next)
	contains(warned, "member ca-b gets new keys")
	decode(warned[strings.Index(warned, "{"):], &proposed)
	contains(run(cli.ExitYes, "gov", "show", fmt.Sprint(proposed.Proposal)),
		"governance of ca-b: Ed25519, key id "+generated[0].ID)
	contains(run(cli.ExitYes, "gov", "member", "change", signer("ca-a"), "--quorum", "4", "--dry-run"),
		"quorum changes from 3 to 4")

	// member list shows the members' real keys.
	key, _, err := input.ReadSigner(strings.TrimPrefix(signer("ca-d"), "--signer="))
	if err != nil {
		t.Fatal(err)
	}
	id := fmt.Sprintf("%x", key.KeyID())
	table := regexp.MustCompile(`(?s)^NUMBER +NAME .*\n1 +ca-a .*\n4 +ca-d [^\n]* ` + id[:8] + ` +\w+\n.*quorum 3 of 4`)
	if out := run(cli.ExitYes, "gov", "member", "list"); !table.MatchString(out) {
		t.Errorf("gov member list:\n%s", out)
	}
	var set governance.MemberSet
	if decode(run(cli.ExitYes, "gov", "member", "list", "--json"), &set); set.Quorum != 3 ||
		set.Members[3].Keys[5].ID != id {
		t.Errorf("gov member list --json: %+v", set)
	}

	net.Publish(t, "ACME-1")
	contains(run(cli.ExitYes, "gov", "rule", "explain", "acme-cells/ACME-1"), "No rule refused this certificate.")

	// Another change of the members supersedes the rotation.
	rotation := fmt.Sprint(proposed.Proposal)
	contains(run(cli.ExitYes, "gov", "list"), " open ")
	warned = run(cli.ExitYes, "gov", "member", "rotate", "--config", config, signer("ca-b"), "--json", "--yes")
	decode(warned[strings.Index(warned, "{"):], &proposed)
	for _, member := range []string{"ca-c", "ca-a"} {
		run(cli.ExitYes, "gov", "approve", signer(member), "--yes", fmt.Sprint(proposed.Proposal))
	}
	testkit.Eventually(t, "the next member set", func() bool {
		_, out := cli.Execute(t.Context(), tree.New(), "gov", "list", "--node", net.Nodes[0], "--policy", net.Policy)
		return strings.Contains(out, " superseded ") && !strings.Contains(out, " open ")
	})
	contains(run(cli.ExitYes, "gov", "show", rotation), "superseded; the members have changed")
	resp := testkit.Must(http.Get(net.Nodes[0] + console.Prefix + "/main/proposals"))
	defer resp.Body.Close()
	contains(string(testkit.Must(io.ReadAll(resp.Body))), ">superseded<")
}

package cli

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

// runWithProbe runs a command line, checks its exit code and returns its output. The command "probe" prints the nodes
// and the policy that it was given.
func runWithProbe(t *testing.T, want int, line string) string {
	t.Helper()
	var r Remote
	probe := &cobra.Command{Use: "probe", Run: func(cmd *cobra.Command, _ []string) {
		fmt.Fprint(cmd.OutOrStdout(), r.Nodes, " ", r.Policy)
	}}
	r.Flags(probe)
	code, out := Execute(t.Context(), Root(Noun("quorate", "", probe, NewContext())), strings.Fields(line)...)
	if code != want {
		t.Fatalf("%s: exit code %d, want %d\n%s", line, code, want, out)
	}
	return out
}

func TestContexts(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("QUORATE_CONFIG", filepath.Join(dir, "new", "config.json"))
	for _, flag := range []string{"node", "policy", "service"} {
		t.Setenv(variableFor(flag), "")
	}
	if err := bootstrap.Prepare("q", "", 1); err != nil {
		t.Fatal(err)
	}
	policy := filepath.Join(dir, "q", "policy")
	for _, step := range []struct {
		env, line string // env is the value of QUORATE_NODE
		code      int
		want      string
	}{
		{"", "context use one", ExitUsage, `there is no context "one"`},
		{"", "context add one", ExitUsage, "would be empty"},
		{"", "context add one --policy missing", ExitUsage, "no such file"},
		{"", "context add one --node ftp://a", ExitUsage, "ftp://a"},
		{"", "context add one --node http://a,http://b --policy q/policy", ExitYes, "It is the current context."},
		{"", "context add one --node http://x", ExitUsage, "--replace"},
		{"", "context add two --node http://x", ExitYes, "quorate context use two"},
		{"", "context add two --node http://c --replace", ExitYes, "Saved"},
		{"", "probe", ExitYes, "[http://a http://b] " + policy + "$"},
		{"", "probe --context two", ExitYes, "[http://c] $"},
		{"", "probe --context=", ExitYes, "[] $"},
		{"", "probe --context three", ExitUsage, `there is no context "three"`},
		{"", "probe --policy=", ExitYes, "[http://a http://b] $"},
		{"http://env", "probe", ExitYes, "[http://env] " + policy + "$"},
		{"http://env", "probe --node http://flag", ExitYes, "[http://flag] " + policy + "$"},
		{"http://env", "probe --context two", ExitYes, "QUORATE_NODE overrides --node of the context\n[http://env] $"},
		{"", "context use three", ExitUsage, `there is no context "three"`},
		{"", "context list", ExitYes, "one   yes      http://a,http://b"},
		{"", "context use two", ExitYes, "Switched"},
		{"", "probe", ExitYes, "[http://c] $"},
		{"", "context remove two", ExitYes, "no current context"},
		{"", "probe", ExitYes, "[] $"},
	} {
		t.Setenv("QUORATE_NODE", step.env)
		if out := runWithProbe(t, step.code, step.line) + "$"; !strings.Contains(out, step.want) {
			t.Fatalf("%s: got %q, want %q", step.line, out, step.want)
		}
	}
	var listed []struct{ Name, Policy string }
	err := json.Unmarshal([]byte(runWithProbe(t, ExitYes, "context list --json")), &listed)
	if err != nil || len(listed) != 1 || listed[0].Name != "one" || listed[0].Policy != policy {
		t.Errorf("context list --json: %v, %v", listed, err)
	}

	// A damaged file is reported and kept. It does not stop a command that needs nothing from it.
	if err := os.WriteFile(os.Getenv("QUORATE_CONFIG"), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	runWithProbe(t, ExitUsage, "context add three --node http://a")
	runWithProbe(t, ExitUsage, "probe")
	runWithProbe(t, ExitYes, "probe --node http://a --policy p")
}

// TestOnlyMainReadsUserConfig checks that a command that runs inside a test does not see the user's own file.
func TestOnlyMainReadsUserConfig(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CONFIG_HOME", "")
	t.Setenv("QUORATE_CONFIG", "")
	c, err := readUserConfig(withUserConfigDir(t.Context()))
	if err != nil {
		t.Fatal(err)
	}
	c.Contexts = map[string]savedContext{"mine": {Nodes: []string{"http://a"}}}
	if err := c.write(); err != nil {
		t.Fatal(err)
	}
	if c, err = readUserConfig(withUserConfigDir(t.Context())); err != nil || len(c.Contexts) != 1 {
		t.Fatalf("read %v, %v", c, err)
	}
	runWithProbe(t, ExitUsage, "probe --context mine")
}

// TestSaveContext checks that the context of a folder has its own files, and never changes an earlier context.
func TestSaveContext(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("QUORATE_CONFIG", filepath.Join("home", "config.json"))
	for _, flag := range []string{"node", "policy", "service"} {
		t.Setenv(variableFor(flag), "")
	}
	if err := bootstrap.Prepare("q", "", 1); err != nil {
		t.Fatal(err)
	}
	long := strings.Repeat("a", maxContextName)
	for _, step := range []struct{ name, policy, want string }{
		{"corp", "missing", ""},
		{"corp", "q/policy", "corp"},
		{"corp", "q/policy", "corp-2"},
		{long, "q/policy", long},
		{long, "q/policy", long[2:] + "-2"},
	} {
		f := FolderContext{Name: step.name, Nodes: []string{"http://" + step.want}, Policy: step.policy}
		name, current, err := SaveContext(t.Context(), f)
		if name != step.want || (err != nil) != (step.want == "") || err == nil && current != "corp" {
			t.Fatalf("%v: got %q, the current context %q and %v", step, name, current, err)
		}
	}

	// A user who starts over gets the new context, as often as they do so.
	for _, step := range []struct{ name, current string }{{"acme", "corp"}, {"corp", "corp-3"}, {"corp", "corp-4"}} {
		f := FolderContext{Name: step.name, Nodes: []string{"http://corp"}, Policy: "q/policy"}
		if _, current, err := SaveContext(t.Context(), f); err != nil || current != step.current {
			t.Fatalf("%v: got the current context %q and %v", step, current, err)
		}
	}
	runWithProbe(t, ExitYes, "context use corp")
	if err := os.RemoveAll("q"); err != nil {
		t.Fatal(err)
	}
	nodes, policy, _ := strings.Cut(runWithProbe(t, ExitYes, "probe"), " ")
	if _, err := os.Stat(policy); nodes != "[http://corp]" || err != nil {
		t.Fatalf("the context has the nodes %s and the policy %s: %v", nodes, policy, err)
	}
	runWithProbe(t, ExitYes, "context remove corp")
	if _, err := os.Stat(policy); err == nil {
		t.Errorf("%s has outlived its context", policy)
	}
}

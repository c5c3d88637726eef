package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/tree"
)

// TestSize keeps the command line small enough to learn. Put a new command under an existing noun.
func TestSize(t *testing.T) {
	const maxTopLevel, maxCommands, screenLines, screenColumns = 29, 268, 37, 100
	root := tree.New()
	all := commands(root)
	top := slices.DeleteFunc(slices.Clone(all), func(cmd *cobra.Command) bool { return cmd.Parent() != root })
	if len(top) > maxTopLevel {
		t.Errorf("there are %d top-level commands, want at most %d", len(top), maxTopLevel)
	}
	n := len(slices.DeleteFunc(slices.Clone(all), isNoun))
	t.Logf("%d commands under %d nouns", n, len(all)-n)
	if n > maxCommands {
		t.Errorf("there are %d commands, want at most %d", n, maxCommands)
	}

	_, help := cli.Execute(t.Context(), root, "--help")
	if n := strings.Count(help, "\n"); n > screenLines {
		t.Errorf("the help has %d lines, want at most %d", n, screenLines)
	}
	for line := range strings.SplitSeq(help, "\n") {
		if len(line) > screenColumns {
			t.Errorf("this line of the help has more than %d columns: %s", screenColumns, line)
		}
	}
	for _, cmd := range top {
		if !strings.Contains(help, "  "+cmd.Name()+"  ") {
			t.Errorf("the help does not list %s", cmd.Name())
		}
	}
}

func TestSuggestions(t *testing.T) {
	suggestion := regexp.MustCompile(`(?m)^  quorate (.*?)  `)
	const revoke = "batch revoke, cert revoke, org revoke, "
	for typed, want := range map[string]string{ // The suggestions begin with want, and end with a full stop.
		"revok":                       revoke,
		"revok --node URL x.pem":      revoke,
		"revoke --help":               revoke,
		"help revoke":                 revoke,
		"device revoke x.pem":         revoke,
		"reset-clock":                 "node reset-clock.",
		"cret status x.pem":           "cert status.",
		"revoke cert":                 "cert revoke",
		"Device":                      "device",
		"gov member lsit":             "gov member list.",
		"member list":                 "gov member list.",
		"node rerty --config x":       "node retry.",
		"node --config x plan":        "node continue plan.",
		"serve issuer list --service": "authority issuer list.",
		"frobnicate":                  ".",
		"node frobnicate":             ".",
	} {
		code, out := cli.Execute(t.Context(), tree.New(), strings.Fields(typed)...)
		var got []string
		for _, m := range suggestion.FindAllStringSubmatch(out, -1) {
			got = append(got, m[1])
		}
		if code != cli.ExitUsage || !strings.HasPrefix(strings.Join(got, ", ")+".", want) {
			t.Errorf("%s: exit code %d, want 2 and the suggestions %q in:\n%s", typed, code, want, out)
		}
	}
}

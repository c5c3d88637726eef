package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/quorate-pki/quorate/programs/cli/scenario"
	"github.com/quorate-pki/quorate/programs/cli/tree"
)

// TestHelp checks that every usage line names only flags that exist, and that no stray back quote in the description of
// a flag is shown as its type.
func TestHelp(t *testing.T) {
	var look func(*cobra.Command)
	look = func(cmd *cobra.Command) {
		if cmd.Name() == "completion" {
			return // the library's
		}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if kind, _ := pflag.UnquoteUsage(f); strings.Contains(kind, " ") {
				t.Errorf("%s: --%s is of kind %q: a quote in its usage", cmd.CommandPath(), f.Name, kind)
			}
		})
		for _, word := range strings.FieldsFunc(cmd.Use, func(r rune) bool {
			return strings.ContainsRune(" []|().,", r)
		}) {
			if name, ok := strings.CutPrefix(word, "--"); ok && cmd.Flags().Lookup(name) == nil {
				t.Errorf("%s has no flag --%s", cmd.CommandPath(), name)
			}
		}
		for _, sub := range cmd.Commands() {
			look(sub)
		}
	}
	look(tree.New())
	look(scenario.Program())
}

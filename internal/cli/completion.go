package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// completeFlags has shells offer the values of flags that take one of a few, in a command and all below it. They are
// those that the flag's help lists.
func completeFlags(cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		completeFlags(sub)
	}
	for _, name := range []string{"scope", "reason", "profile", "key", "type"} {
		f := cmd.Flags().Lookup(name)
		if f == nil {
			continue
		}
		if values := listed(f.Usage); slices.Contains(values, f.DefValue) { // else it is a file, or the like
			_ = cmd.RegisterFlagCompletionFunc(name, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp)) // it fails only without the flag
		}
	}
}

// listed are the first words of what a flag's help lists.
func listed(help string) (out []string) {
	if _, after, ok := strings.Cut(help, ": "); ok {
		help = after
	}
	help, _, _ = strings.Cut(help, ";")
	for _, item := range strings.FieldsFunc(strings.ReplaceAll(help, " or ", ", "), func(r rune) bool { return r == ',' }) {
		if words := strings.Fields(item); len(words) > 0 {
			out = append(out, words[0])
		}
	}
	return out
}

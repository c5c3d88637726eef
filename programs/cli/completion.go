package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// completeFlags registers shell completion for the flags that take one of a few values, in cmd and all commands below
// it. It takes the values from the flag's help text. Cobra keeps these for ever, so only [Main] calls it.
func completeFlags(cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		completeFlags(sub)
	}
	if cmd.Flags().Lookup("context") != nil {
		_ = cmd.RegisterFlagCompletionFunc("context", completeContexts) // It fails only if the flag is missing.
	}
	for _, name := range []string{"scope", "reason", "profile", "key-type"} {
		f := cmd.Flags().Lookup(name)
		if f == nil {
			continue
		}
		// Otherwise the flag takes a file name or free text.
		if values := listed(f.Usage); slices.Contains(values, f.DefValue) {
			// It fails only if the flag is missing.
			_ = cmd.RegisterFlagCompletionFunc(name, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp))
		}
	}
}

// listed returns the first word of each item that a flag's help text lists.
func listed(help string) (out []string) {
	if _, after, ok := strings.Cut(help, ": "); ok {
		help = after
	}
	help, _, _ = strings.Cut(help, ";")
	for _, item := range strings.FieldsFunc(strings.ReplaceAll(help, " or ", ", "),
		func(r rune) bool { return r == ',' }) {
		if words := strings.Fields(item); len(words) > 0 {
			out = append(out, words[0])
		}
	}
	return out
}

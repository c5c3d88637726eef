package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
)

// maxSuggestions limits the list for a verb that many nouns have.
const maxSuggestions = 8

// A noCommandError reports words that name no command.
type noCommandError struct {
	parent *cobra.Command // the last command that was recognised
	words  []string       // the arguments after it; the first is not one of its subcommands
}

// noCommand returns the usage error for words whose first is not a subcommand of parent.
func noCommand(parent *cobra.Command, words []string) error {
	return input.Usage(&noCommandError{parent, words})
}

// unknownCommand returns a usage error if cmd has subcommands and was given arguments, and otherwise nil.
func unknownCommand(cmd *cobra.Command) error {
	if words := cmd.Flags().Args(); cmd.HasSubCommands() && len(words) > 0 {
		return noCommand(cmd, words)
	}
	return nil
}

func (e *noCommandError) Error() string {
	name := strings.Join(append(pathOf(e.parent), e.words[0]), " ")
	return fmt.Sprintf("there is no command %q; see %s --help", name, e.parent.CommandPath())
}

// hint returns the lines that follow the error at a terminal, or "" if no command is similar.
func (e *noCommandError) hint() string {
	commands := e.suggestions()
	width := 0
	if len(commands) == 0 {
		return ""
	}
	for _, cmd := range commands {
		width = max(width, len(cmd.CommandPath()))
	}
	text := "\n\nDid you mean this?"
	for _, cmd := range commands {
		text += fmt.Sprintf("\n  %-*s  %s", width, cmd.CommandPath(), cmd.Short)
	}
	return text
}

// suggestions searches the whole tree, and returns the commands that match best. Those with fewer words come first.
func (e *noCommandError) suggestions() (commands []*cobra.Command) {
	best := 1
	for _, cmd := range Descendants(e.parent.Root()) {
		switch score := e.score(pathOf(cmd)); {
		case score > best:
			best = score
			commands = []*cobra.Command{cmd}
		case score == best:
			commands = append(commands, cmd)
		}
	}
	slices.SortStableFunc(commands, func(a, b *cobra.Command) int {
		return cmp.Compare(len(pathOf(a)), len(pathOf(b)))
	})
	return commands[:min(len(commands), maxSuggestions)]
}

// score says how well the words of a command match those that the user typed, in any order. It is 0 unless the user
// typed the command's last word, and the command accounts for one of the words that were not recognised.
func (e *noCommandError) score(path []string) int {
	known := pathOf(e.parent)
	name := path[len(path)-1:]
	if similarity(slices.Concat(known, e.words), name) == 0 || similarity(e.words, path) == 0 {
		return 0
	}
	// The word that was not found counts twice.
	return similarity(slices.Concat(known, e.words, e.words[:1]), path)
}

// similarity counts 3 for each word that is one of the names, and 2 for each that only resembles one.
func similarity(words, names []string) (score int) {
	for _, word := range words {
		if slices.Contains(names, word) {
			score += 3
		} else if slices.ContainsFunc(names, func(name string) bool { return resembles(word, name) }) {
			score += 2
		}
	}
	return score
}

// resembles reports whether a word is the beginning of a name, or differs from it by case and typing errors.
func resembles(word, name string) bool {
	word = strings.ToLower(word)
	return len(word) >= 3 && strings.HasPrefix(name, word) || withinEdits(word, name, 1+len(name)/8)
}

// withinEdits reports whether at most n edits turn a into b. An edit inserts, deletes or replaces one byte, or swaps
// two adjacent ones.
func withinEdits(a, b string, n int) bool {
	switch {
	case a == "" || b == "":
		return len(a)+len(b) <= n
	case a[0] == b[0]:
		return withinEdits(a[1:], b[1:], n)
	case n == 0:
		return false
	case len(a) > 1 && len(b) > 1 && a[0] == b[1] && a[1] == b[0] && withinEdits(a[2:], b[2:], n-1):
		return true
	}
	return withinEdits(a[1:], b, n-1) || withinEdits(a, b[1:], n-1) || withinEdits(a[1:], b[1:], n-1)
}

// pathOf returns the words that name a command, without the name of the program.
func pathOf(cmd *cobra.Command) []string { return strings.Fields(cmd.CommandPath())[1:] }

// Descendants returns all visible commands below cmd, each before its subcommands.
func Descendants(cmd *cobra.Command) (all []*cobra.Command) {
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			all = append(append(all, sub), Descendants(sub)...)
		}
	}
	return all
}

// setUpHelp makes "help" and --help refuse an unknown command. By default, cobra prints the help of its parent.
func setUpHelp(root *cobra.Command) {
	help := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		if unknownCommand(cmd) == nil { // Otherwise execute reports the error.
			help(cmd, args)
		}
	})
	root.SetHelpCommand(&cobra.Command{
		Use:   "help [command]",
		Short: "Help about a command",
		RunE: func(_ *cobra.Command, words []string) error {
			cmd, rest, err := root.Find(words)
			if len(rest) > 0 {
				return noCommand(cmd, rest)
			}
			if err != nil {
				return input.Usage(err)
			}
			return cmd.Help()
		},
	})
}

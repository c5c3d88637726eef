package cli

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/reason"
)

// Root completes the root command of a program, which must already have its subcommands. It adds help, completion,
// --version, and the defaults from the environment and from saved contexts.
func Root(root *cobra.Command) *cobra.Command {
	setUpRoot(root)
	describeDefaults(root)
	root.InitDefaultCompletionCmd()
	for _, cmd := range root.Commands() {
		if cmd.Name() == "completion" {
			cmd.Args = Args(cobra.NoArgs)
			cmd.RunE = func(cmd *cobra.Command, _ []string) error {
				return input.Usage(fmt.Errorf("a shell is missing; see %s --help", cmd.CommandPath()))
			}
			cmd.Example = "  source <(" + cmd.CommandPath() + " bash)"
			for _, shell := range cmd.Commands() {
				shell.Example = "  " + shell.CommandPath()
			}
		}
	}
	return root
}

// Durations returns a usage error if a duration flag is negative.
func Durations(flags *pflag.FlagSet) (err error) {
	flags.Visit(func(f *pflag.Flag) {
		if f.Value.Type() == "duration" && strings.HasPrefix(f.Value.String(), "-") {
			err = input.Usage(fmt.Errorf("--%s %s: the duration must not be negative", f.Name, f.Value))
		}
	})
	return err
}

// Args wraps cobra's argument checks as usage errors.
func Args(check cobra.PositionalArgs) cobra.PositionalArgs {
	return func(cmd *cobra.Command, a []string) error {
		err := check(cmd, a)
		if err == nil {
			return nil
		}
		if _, wrapped := errors.AsType[input.UsageError](err); wrapped {
			return err
		}
		if cmd.HasSubCommands() && len(a) > 0 {
			return noCommand(cmd, a)
		}
		return input.Usage(fmt.Errorf("%w: %s; see %s --help", err, strings.TrimSuffix(cmd.UseLine(), " [flags]"),
			cmd.CommandPath()))
	}
}

// Needs returns a usage error if one of the given flags is empty. flags maps the names of flags to their values.
func Needs(flags map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(flags)) {
		if flags[name] == "" {
			return errMissing(name)
		}
	}
	return nil
}

// FlagError turns a flag parser's error into a usage error.
func FlagError(cmd *cobra.Command, err error) error {
	// Report the unknown subcommand rather than its flags.
	if unknown := unknownCommand(cmd); unknown != nil {
		return unknown
	}
	if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		err = reason.InField(invalid.GetFlag().Name, err)
	}
	return input.Usage(fmt.Errorf("%w; see %s --help", err, cmd.CommandPath()))
}

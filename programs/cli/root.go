package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
)

// A Group is one section of the top-level help: the commands that one kind of user needs.
type Group struct {
	Title    string
	Commands []*cobra.Command
}

// NewRoot returns the quorate command with the given groups of subcommands.
func NewRoot(groups ...Group) *cobra.Command {
	root := &cobra.Command{
		Use:   "quorate",
		Short: "Certificates published by a consortium instead of issued by an authority",
		Long: `A device generates its own certificate, and its manufacturer submits it to a shared log. Every consortium member
validates the certificate. It is published once a quorum of members has cosigned the log.

Exit codes: 0 yes; 1 no (refused, invalid, revoked, suspended); 2 usage; 3 indeterminate (status unchecked,
unknown or stale, or interrupted); 4 no node answered, or all were busy.`,
		Example: `  quorate up --dir /tmp/q &
  until [ -f /tmp/q/env ]; do sleep 1; done; . /tmp/q/env
  quorate device new --org acme-cells --serial ACME-000001 --out dev1
  quorate submit --signer /tmp/q/orgs/acme-cells/line.key dev1/cert.pem`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return noCommand(cmd, args)
			}
			return input.Usage(errors.New("a command is missing; see quorate --help"))
		},
		RunE: func(*cobra.Command, []string) error { return nil },
	}
	for _, g := range groups {
		root.AddGroup(&cobra.Group{ID: g.Title, Title: g.Title})
		for _, cmd := range g.Commands {
			cmd.GroupID = g.Title
			root.AddCommand(cmd)
		}
	}
	root.AddCommand(newContext(), newVersion())
	return Root(root)
}

// Root completes the root command of a program, which must already have its subcommands. It adds help, completion,
// --version, and the defaults from the environment and from saved contexts.
func Root(root *cobra.Command) *cobra.Command {
	setUpRoot(root)
	completeFlags(root)
	describeDefaults(root)
	root.InitDefaultCompletionCmd()
	for _, cmd := range root.Commands() {
		if cmd.Name() == "completion" {
			cmd.Args, cmd.RunE = Args(cobra.NoArgs), func(cmd *cobra.Command, _ []string) error {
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

func newVersion() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "version",
		Short:   "Print the version of this program and the newest protocol version that it supports",
		Example: "  quorate version",
	}
	return Command(cmd, func(*cobra.Command, []string) (build, error) { return thisBuild(), nil }, func(w io.Writer, b build) error {
		_, err := fmt.Fprint(w, b)
		return err
	})
}

// build describes a build of this program.
type build struct {
	Version  string            `json:"version"`
	Go       string            `json:"go"`
	VCS      map[string]string `json:"vcs"`      // "revision", "time", and "modified" if it is true
	Protocol uint64            `json:"protocol"` // the newest protocol version that it supports
}

func thisBuild() build {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = &debug.BuildInfo{}
	}
	b := build{Version, cmp.Or(info.GoVersion, "unknown Go"), map[string]string{}, ledger.NewestProtocolVersion}
	for _, s := range info.Settings {
		if name, ok := strings.CutPrefix(s.Key, "vcs."); ok && s.Value != "false" {
			b.VCS[name] = s.Value
		}
	}
	return b
}

func (b build) String() string {
	var out strings.Builder
	fmt.Fprintf(&out, "quorate %s, %s\n", b.Version, b.Go)
	for _, name := range []string{"revision", "time", "modified"} {
		if value, ok := b.VCS[name]; ok {
			fmt.Fprintf(&out, "%s %s\n", name, value)
		}
	}
	fmt.Fprintf(&out, "protocol version %d\n", b.Protocol)
	return out.String()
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
		if _, wrapped := errors.AsType[input.UsageError](err); err == nil || wrapped {
			return err
		}
		if cmd.HasSubCommands() && len(a) > 0 {
			return noCommand(cmd, a)
		}
		return input.Usage(fmt.Errorf("%w: %s; see %s --help", err, strings.TrimSuffix(cmd.UseLine(), " [flags]"), cmd.CommandPath()))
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
	return input.Usage(fmt.Errorf("%w; see %s --help", err, cmd.CommandPath()))
}

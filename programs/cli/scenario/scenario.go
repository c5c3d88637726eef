// Package scenario holds the commands of quorate-scenarios, which offers the scenarios of package catalog.
package scenario

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/programs/catalog"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/scenarios"
)

// Program returns the root command of quorate-scenarios.
func Program() *cobra.Command {
	builder := scenarios.CLI{Connect: func(cmd *cobra.Command) func() (*client.Client, *trustpolicy.Keeper, error) {
		var remote cli.Remote
		remote.Flags(cmd)
		return func() (*client.Client, *trustpolicy.Keeper, error) { return remote.RenewingClient("", nil) }
	}}
	var nouns []*cobra.Command
	for _, s := range catalog.All() {
		verbs := append([]*cobra.Command{newDemo(s), newContract(s)}, s.Commands(builder)...)
		nouns = append(nouns, cli.Noun(s.Name, s.Summary, verbs...))
	}
	return cli.Root(cli.Noun("quorate-scenarios", "Try and use the ready-made applications", append(nouns, newUI())...))
}

func newContract(s scenarios.Scenario) *cobra.Command {
	names := slices.Sorted(maps.Keys(s.Contracts))
	cmd := &cobra.Command{
		Use:   "contract",
		Short: "Print the contract's source",
		Long: `Print the source of a contract, for "quorate contract deploy". Deploy it as ` +
			strings.Join(names, " or ") + ".",
		Args:      cli.Args(cobra.MaximumNArgs(1)),
		ValidArgs: names,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				args = names
			}
			source, ok := s.Contracts[args[0]]
			if !ok || len(args) > 1 {
				return input.Usage(fmt.Errorf("name one of the contracts: %s", strings.Join(names, ", ")))
			}
			_, err := io.WriteString(cmd.OutOrStdout(), source)
			return err
		},
	}
	words := "contract"
	if len(names) > 1 {
		cmd.Use = "contract NAME"
		words = "contract " + names[0]
	}
	cmd.Example = fmt.Sprintf("  quorate-scenarios %s %s > %s.star", s.Name, words, names[0])
	return cmd
}

func newDemo(s scenarios.Scenario) *cobra.Command {
	return &cobra.Command{
		Use:   "demo",
		Short: "Run a worked example",
		Long: `Run a worked example with generated data. The demo starts a temporary consortium of one member, and moves
its clock forward.`,
		Example: "  quorate-scenarios " + s.Name + " demo",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return catalog.Play(cmd.Context(), cmd.OutOrStdout(), s.Story)
		},
	}
}

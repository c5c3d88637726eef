package operator

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/operator"
)

// callCommand is a cli.AdminCommand that posts in to one route. Flags usually fill in. prepare, which may be nil, checks
// them and adds the arguments.
func callCommand[Out any](cmd *cobra.Command, path string, in any, prepare func(args []string) error,
	show func(io.Writer, Out) error) *cobra.Command {
	return cli.AdminCommand(cmd, func(ctx context.Context, api *admin.Client, args []string) (out Out, err error) {
		if prepare != nil {
			if err := prepare(args); err != nil {
				return out, err
			}
		}
		return admin.Post[Out](ctx, api, path, in)
	}, show)
}

// listCommand is a cli.AdminCommand that reads all pages of a route that returns an admin.Page. It prints a JSON array, or a
// table with the cells that row returns.
func listCommand[T any](cmd *cobra.Command, path string, in admin.PagedRequest, headers []string, row func(T) []any) *cobra.Command {
	return cli.AdminCommand(cmd, func(ctx context.Context, api *admin.Client, _ []string) ([]T, error) {
		all := []T{}
		for item, err := range admin.Items[T](ctx, api, path, in) {
			if err != nil {
				return nil, err
			}
			all = append(all, item)
		}
		return all, nil
	}, cli.Rows(headers, row))
}

// firstArgument returns a function for callCommand that stores the command's argument.
func firstArgument(into *string) func([]string) error {
	return func(args []string) error {
		*into = args[0]
		return nil
	}
}

// localCommand completes a command that uses the service's files instead of the admin API. It adds --config.
func localCommand(cmd *cobra.Command, run func(context.Context, *operator.Config, []string) (*cli.Summary, error)) *cobra.Command {
	file := cmd.Flags().String("config", "", "the service's configuration file")
	return cli.Command(cli.Require(cmd, "config"), func(cmd *cobra.Command, args []string) (*cli.Summary, error) {
		cfg, err := operator.ReadConfig(*file)
		if err != nil {
			return nil, input.Usage(err)
		}
		return run(cmd.Context(), cfg, args)
	}, cli.ShowSummary)
}

func printFields(w io.Writer, pairs ...string) error {
	cli.PrintFields(w, 13, pairs...)
	return nil
}

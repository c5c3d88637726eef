package operator

import (
	"context"
	"io"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/service/admin"
)

// noun returns a command that only groups its verbs. Its example is that of the first verb.
func noun(name, short string, verbs ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: name, Short: short, Example: verbs[0].Example, Args: cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	cmd.AddCommand(verbs...)
	return cmd
}

// adminCommand completes a command that uses the admin API. It adds --service and --json, and prints the result of run
// as JSON or with show. The command takes no arguments unless cmd.Args is set.
func adminCommand[Out any](cmd *cobra.Command, run func(ctx context.Context, api *admin.Client, args []string) (Out, error),
	show func(io.Writer, Out) error) *cobra.Command {
	var svc cli.Service
	svc.Flags(cmd)
	asJSON := cli.JSONFlag(cmd)
	if cmd.Args == nil {
		cmd.Args = cli.Args(cobra.NoArgs)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		api, err := svc.Client()
		if err != nil {
			return err
		}
		result, err := run(cmd.Context(), api, args)
		if err != nil {
			return err
		}
		if *asJSON {
			return cli.PrintJSON(cmd.OutOrStdout(), result)
		}
		return show(cmd.OutOrStdout(), result)
	}
	return cmd
}

// callCommand is an adminCommand that posts in to one route. Flags usually fill in. prepare, which may be nil, checks
// them and adds the arguments.
func callCommand[Out any](cmd *cobra.Command, path string, in any, prepare func(args []string) error,
	show func(io.Writer, Out) error) *cobra.Command {
	return adminCommand(cmd, func(ctx context.Context, api *admin.Client, args []string) (out Out, err error) {
		if prepare != nil {
			if err := prepare(args); err != nil {
				return out, err
			}
		}
		err = api.Call(ctx, http.MethodPost, path, in, &out)
		return out, err
	}, show)
}

// A pagedInput is a pointer to an admin.PageRequest, or to a struct that embeds one.
type pagedInput interface{ Paging() *admin.PageRequest }

// listCommand is an adminCommand that reads all pages of a route that returns an admin.Page. It prints a JSON array, or a
// table with the cells that row returns.
func listCommand[T any](cmd *cobra.Command, path string, in pagedInput, headers []string, row func(T) []any) *cobra.Command {
	return adminCommand(cmd, func(ctx context.Context, api *admin.Client, _ []string) ([]T, error) {
		return allPages[T](ctx, api, path, in)
	}, func(w io.Writer, items []T) error {
		table := cli.NewTable(headers...)
		for _, item := range items {
			table.Add(row(item)...)
		}
		return table.Print(w)
	})
}

// allPages returns the items of all pages of a route.
func allPages[T any](ctx context.Context, api *admin.Client, path string, in pagedInput) ([]T, error) {
	all := []T{}
	for {
		var page admin.Page[T]
		if err := api.Call(ctx, http.MethodPost, path, in, &page); err != nil {
			return nil, err
		}
		if all = append(all, page.Items...); page.Next == "" {
			return all, nil
		}
		in.Paging().After = page.Next
	}
}

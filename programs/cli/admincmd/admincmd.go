// Package admincmd holds what the commands that administer an operator's service share.
package admincmd

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/operator"
)

// Call is a cli.AdminCommand that posts in to one route. Flags usually fill in. prepare, which may be nil, checks
// them and adds the arguments.
func Call[Out any](cmd *cobra.Command, path string, in any, prepare func(args []string) error,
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

// List is a cli.AdminCommand that reads all pages of a route that returns an admin.Page. It prints a JSON array, or a
// table with the cells that row returns. If the flags of [PageFlags] set a limit, it reads only one page.
func List[T any](
	cmd *cobra.Command, path string, in admin.PagedRequest, headers []string, row func(T) []any,
) *cobra.Command {
	return cli.AdminCommand(cmd, func(ctx context.Context, api *admin.Client, _ []string) ([]T, error) {
		if in.Paging().Limit > 0 {
			page, err := admin.Post[admin.Page[T]](ctx, api, path, in)
			if err != nil {
				return nil, err
			}
			if page.Next != "" {
				cli.PrintLine(cmd.ErrOrStderr(), "For the next page, add --after %s", page.Next)
			}
			return page.Items, nil
		}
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

// PageFlags adds the flags with which a [List] that can be very long prints one page.
func PageFlags(cmd *cobra.Command, in *admin.PageRequest) {
	cmd.Flags().IntVar(&in.Limit, "limit", 0, fmt.Sprintf("print one page of this size, at most %d", admin.MaxPage))
	cmd.Flags().StringVar(&in.After, "after", "", "position to continue from, as the previous page has printed it")
}

// FirstArgument returns a function for Call that stores the command's argument.
func FirstArgument(into *string) func([]string) error {
	return func(args []string) error {
		*into = args[0]
		return nil
	}
}

// Local completes a command that uses the service's files instead of the admin API. It adds --config.
func Local(
	cmd *cobra.Command, run func(context.Context, *operator.Config, []string) (*cli.Summary, error),
) *cobra.Command {
	file := cmd.Flags().String("config", "", "the service's configuration file")
	return cli.Command(cli.Require(cmd, "config"), func(cmd *cobra.Command, args []string) (*cli.Summary, error) {
		cfg, err := installation.ReadService(*file)
		if err != nil {
			return nil, input.Usage(err)
		}
		return run(cmd.Context(), cfg, args)
	}, cli.ShowSummary)
}

// PrintFields prints pairs of a label and a value in two columns.
func PrintFields(w io.Writer, pairs ...string) error {
	cli.PrintFields(w, 13, pairs...)
	return nil
}

// SignersOrOffer returns the admins' keys, or with --offer a function that writes the service's registrations to that
// file.
func SignersOrOffer(cmd *cobra.Command, admins *signing.Flags) (operator.Admins, error) {
	if admins.Offer == "" {
		keys, err := input.ReadSigners(admins.Signers)
		return operator.Admins{Keys: keys}, err
	}
	return operator.Admins{Offer: func(c *client.Client, operator ledger.OrgID, bodies [][]byte) error {
		s, err := admins.OpenWith(cmd, c)
		if err != nil {
			return err
		}
		if err = s.WriteOffer(bodies, ledger.EachAlone, operator); errors.Is(err, signing.Offered) {
			fmt.Fprintln(cmd.ErrOrStderr(),
				"After the offer is submitted, run this command again without --offer and --signer.")
		}
		return err
	}}, admins.Check()
}

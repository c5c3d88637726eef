package person

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/match"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/operator/matching"
)

func newMatch() *cobra.Command {
	cmd := cli.Noun("match", "Exchange fraud warnings with other operators",
		newMatchRoute("join", matching.Build, "Start to exchange fraud warnings", fmt.Sprintf(
			`Build the operator's tag list and announce it on the ledger. Every other operator that has joined can
then learn whether a number is on your blocklist or is your subscriber, for up to %d numbers a day.
Use quorate person match quota to change that.`, match.DefaultQuota)),
		newMatchQuery(), newMatchAdd(), newMatchRemove(), newMatchList(), newMatchQuota(),
		newMatchRoute("status", callForStatus, "Show the tag list and today's query counts", ""),
		newMatchRoute("publish", matching.Build, "Rebuild the tag list and report the query counts now",
			"Rebuild the tag list and report the query counts to the ledger. The service also does this every five minutes."),
		newMatchRoute("rotate", matching.Build, "Replace the key of the tag list",
			"Replace the key of the tag list, so that earlier answers say nothing about later lists. The service also does this every 30 days."),
		cli.Irreversible(newMatchRoute("leave", callForStatus, "Stop exchanging fraud warnings",
			"Delete the keys and the tag list, and remove the operator from the exchange. The blocklist stays."),
			"This deletes the keys and the tag list, and removes the operator from the exchange."))
	cmd.Long = `Check phone numbers against other operators' blocklists and subscribers, without revealing the
numbers to them. See docs/guides/operator/identity-services.md.`
	return cmd
}

func callForStatus(ctx context.Context, api *admin.Client, route string) (match.Status, error) {
	return matching.Call[match.Status](ctx, api, route, nil)
}

// newMatchRoute returns a command that calls the route with its name and prints the status.
func newMatchRoute(
	name string, call func(context.Context, *admin.Client, string) (match.Status, error), short, long string,
) *cobra.Command {
	cmd := &cobra.Command{Use: name + "", Short: short, Long: long, Example: "  quorate person match " + name}
	return cli.AdminCommand(cmd, func(ctx context.Context, api *admin.Client, _ []string) (match.Status, error) {
		return call(ctx, api, name)
	}, printMatchStatus)
}

func printMatchStatus(w io.Writer, s match.Status) error {
	switch {
	case !s.Joined:
		cli.PrintLine(w, "The operator does not exchange fraud warnings. Run quorate person match join to start.")
		return nil
	case s.Failure != "":
		cli.PrintLine(w, "The last build of the tag list failed: %s", s.Failure)
	case s.Pending:
		cli.PrintLine(w, "The service is building the tag list.")
	}
	if !s.BuiltAt.IsZero() {
		cli.PrintLine(w, "The list has %s as of %s. Its key dates from %s.", cli.Count(int(s.Entries), "tag"),
			s.BuiltAt.Format(time.RFC3339), s.KeyCreated.Format(time.RFC3339))
	}
	table := cli.NewTable("OPERATOR", "SENT TODAY", "ANSWERED TODAY", "DAILY QUOTA")
	for _, u := range s.Usage {
		table.Add(u.Operator, u.Sent, u.Answered, u.Quota)
	}
	return table.Print(w)
}

func newMatchQuota() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "quota ELEMENTS [--operator NAME]",
		Short: "Set how much another operator may ask in a day",
		Long: `Set the number of blinded elements that each other operator may send in a UTC day. A number costs one
element, or two with a name and an ID number. A quota of 0 refuses all requests.`,
		Example: "  quorate person match quota 50000\n  quorate person match quota 0 --operator op-two",
		Args:    cobra.ExactArgs(1),
	}
	operator := cmd.Flags().String("operator", "", "set the quota of this operator only")
	return cli.AdminCommand(cmd, func(ctx context.Context, api *admin.Client, args []string) (match.Quota, error) {
		elements, err := strconv.ParseUint(args[0], 10, 62)
		if err != nil {
			return match.Quota{}, input.Usage(fmt.Errorf("the quota is %q; want a whole number", args[0]))
		}
		return matching.Call[match.Quota](ctx, api, "quota", match.Quota{
			Operator: *operator,
			Elements: int64(elements),
		})
	}, cli.Line(func(q match.Quota) string {
		return fmt.Sprintf("%s may send %s a day.", cmp.Or(q.Operator, "Each operator without a quota of its own"),
			cli.Count(int(q.Elements), "element"))
	}))
}

package channel

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/programs/cli"
)

func newList() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list --node URL --policy FILE [--json]",
		Short: "List the consortium's additional channels",
		Long: `List the additional channels that the main channel has created. A channel is verified against the log
once a member has announced it. Until then it is unverified. The node reports, unverified, that the list is complete.`,
		Example: "  quorate channel list --node http://127.0.0.1:8440 --policy q/policy",
	}
	return cli.Query(cmd, new(cli.Remote), func(cmd *cobra.Command, c *client.Client, _ []string) ([]object, error) {
		all, err := c.Channels().List(cmd.Context())
		rows := []object{}
		for _, f := range all {
			row := object{
				"name":     f.Name,
				"channel":  fmt.Sprintf("%x", f.ID),
				"members":  f.Members,
				"verified": f.Proved,
			}
			if f.Proved {
				row["log_index"] = f.Restated
			}
			rows = append(rows, row)
		}
		return rows, err
	}, cli.Rows([]string{"NAME", "ID", "MEMBERS", "VERIFIED"}, func(o object) []any {
		verified := "no, not announced"
		if index, ok := o["log_index"]; ok {
			verified = fmt.Sprint("at log index ", index)
		}
		return []any{o["name"], o["channel"], strings.Join(o["members"].([]string), ", "), verified}
	}))
}

func newProof() *cobra.Command {
	var out string
	cmd := &cobra.Command{
		Use:   "proof --node URL --policy FILE --out FILE [--json] NAME",
		Short: "Save the proof of an additional channel for offline verification",
		Long: `Write a file that proves an additional channel to anyone who has the main channel's trust policy. It
contains the channel's announcement and its initial members and keys. quorate cert verify uses it to check the
channel's receipts offline. At least one --node must serve the main channel, and at least one the additional channel.`,
		Example: "  quorate channel proof --node http://127.0.0.1:8440 --policy q/policy --out b2b.channel b2b",
		Args:    cobra.ExactArgs(1),
	}
	cmd.Flags().StringVar(&out, "out", "", "file to write")
	return cli.Query(cli.Require(cmd, "out"),
		new(cli.Remote), func(cmd *cobra.Command, c *client.Client, a []string) (*cli.Summary, error) {
			raw, f, err := c.Channels().Proof(cmd.Context(), a[0])
			if err != nil {
				return nil, err
			}
			if err := input.WriteNamed(out, raw); err != nil {
				return nil, err
			}
			return cli.Summarise(object{
				"file":      out,
				"name":      f.Name,
				"channel":   fmt.Sprintf("%x", f.ID),
				"members":   f.Set.Names(),
				"log_index": f.LogIndex,
			},
				"%s", cli.DescribeChannel(f)), nil
		}, cli.ShowSummary)
}

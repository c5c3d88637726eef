package govern

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
)

// ReadChannelOperation reads the proposal file that `channel create` wrote.
func ReadChannelOperation(path string) (*ledger.Channel, error) {
	raw, err := input.ReadSmall(path, ledger.MaxBody)
	if err != nil {
		return nil, err
	}
	_, args, err := ledger.ParseBody(raw)
	if err != nil {
		return nil, input.Usage(fmt.Errorf("%s: %w", path, err))
	}
	c, ok := args.(*ledger.Channel)
	if !ok {
		return nil, input.Usage(fmt.Errorf("%s is not a proposal file from quorate channel create", path))
	}
	return c, nil
}

func newChannelPropose() *cobra.Command {
	var p proposalFlags
	cmd := &cobra.Command{
		Use:   "propose --node URL --policy FILE --signer GOVERNANCE.KEY [--title TEXT] [--valid 168h] [--delay 48h] [--dry-run] [--json] PROPOSAL",
		Short: "Propose an additional channel to the main channel's members",
		Long: `Propose an additional channel. PROPOSAL is the file from quorate channel create. The main channel's members vote with
quorate gov approve. The main channel's log shows only the new channel's name, id, members and genesis block hash.`,
		Example: "  quorate channel propose --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/ca-a/governance.key b2b/proposal",
		Args:    cobra.ExactArgs(1),
	}
	p.add(cmd, `title of the proposal (default: "channel NAME")`)
	return withSession(cmd, func(s *session, a []string) (*cli.Summary, error) {
		o, err := ReadChannelOperation(a[0])
		if err != nil {
			return nil, err
		}
		p.title = cmp.Or(p.title, "channel "+o.Name)
		return p.run(s, func(ledger.Hash) ([][]byte, error) { return [][]byte{ledger.EncodeBody(ledger.OpChannel, o)}, nil })
	}, cli.ShowSummary)
}

func newChannelAnnounce() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "announce --node URL --policy FILE --signer GOVERNANCE.KEY [--json] PROPOSAL",
		Short: "Record on the main channel that an approved channel exists",
		Long: `Add an entry to the main channel's log that confirms that an approved channel exists. Any member can do this once the
proposal has taken effect. An approval alone does not prove that, because a proposal can be delayed or can fail.

After the announcement, anyone with the main channel's trust policy can verify what is published on the new channel.`,
		Example: "  quorate channel announce --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/ca-a/governance.key b2b/proposal",
		Args:    cobra.ExactArgs(1),
	}
	signerFlag(cmd)
	return withSession(cmd, func(s *session, a []string) (*cli.Summary, error) {
		o, err := ReadChannelOperation(a[0])
		if err != nil {
			return nil, err
		}
		index, err := s.submit(ledger.EncodeBody(ledger.OpChannel, o))
		if err != nil {
			return nil, err
		}
		return cli.Summarise(object{"name": o.Name, "channel": fmt.Sprintf("%x", o.ID), "log_index": index}, "announced channel %s at log index %d", o.Name, index), nil
	}, cli.ShowSummary)
}

func newChannelList() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list --node URL --policy FILE [--json]",
		Short: "List the consortium's additional channels",
		Long: `List the additional channels that the main channel has created. A channel is verified against the log once a member has
announced it. Until then it is unverified. The node reports, unverified, that the list is complete.`,
		Example: "  quorate channel list --node http://127.0.0.1:8440 --policy q/policy",
	}
	return cli.Query(cmd, new(cli.Remote), func(cmd *cobra.Command, c *client.Client, _ []string) ([]object, error) {
		all, err := c.Channels(cmd.Context())
		rows := []object{}
		for _, f := range all {
			row := object{"name": f.Name, "channel": fmt.Sprintf("%x", f.ID), "members": f.Members, "verified": f.Proved}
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

func newChannelProof() *cobra.Command {
	var out string
	cmd := &cobra.Command{
		Use:   "proof --node URL --policy FILE --out FILE [--json] NAME",
		Short: "Save the proof of an additional channel for offline verification",
		Long: `Write a file that proves an additional channel to anyone who has the main channel's trust policy. It contains the
channel's announcement and its initial members and keys. quorate verify uses it to check the channel's receipts offline.
At least one --node must serve the main channel, and at least one the additional channel.`,
		Example: "  quorate channel proof --node http://127.0.0.1:8440 --policy q/policy --out b2b.channel b2b",
		Args:    cobra.ExactArgs(1),
	}
	cmd.Flags().StringVar(&out, "out", "", "file to write")
	return cli.Query(cli.Require(cmd, "out"), new(cli.Remote), func(cmd *cobra.Command, c *client.Client, a []string) (*cli.Summary, error) {
		raw, f, err := c.ChannelProof(cmd.Context(), a[0])
		if err != nil {
			return nil, err
		}
		if err := input.WriteNamed(out, raw); err != nil {
			return nil, err
		}
		return cli.Summarise(object{"file": out, "name": f.Name, "channel": fmt.Sprintf("%x", f.ID), "members": f.Set.Names(), "log_index": f.LogIndex},
			"%s", cli.DescribeChannel(f)), nil
	}, cli.ShowSummary)
}

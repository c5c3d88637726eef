package govern

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
)

// ReadChannelOperation reads what `channel create` made for the main channel.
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
		return nil, input.Usage(fmt.Errorf("%s is no proposal of a channel", path))
	}
	return c, nil
}

func newChannelPropose() *cobra.Command {
	var p proposing
	cmd := &cobra.Command{
		Use:   "propose --node URL --policy FILE --signer GOVERNANCE.KEY [--title TEXT] [--expires 168h] [--hold 48h] [--dry-run] PROPOSAL",
		Short: "Ask the members of the main channel to create a channel",
		Long: `Put a further channel to the vote of the main channel's members; they vote by quorate gov approve. A quorum of
them creates it. What they and everybody else on the main channel see is its name, its id, the hash of its
genesis block and who is in it.`,
		Example: "  quorate channel propose --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/ca-a/governance.key b2b/proposal",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error {
			o, err := ReadChannelOperation(a[0])
			if err != nil {
				return err
			}
			if p.title == "" {
				p.title = fmt.Sprintf("channel %s", o.Name)
			}
			return p.put(cmd, func(*client.Client, ledger.Hash) ([][]byte, error) {
				return [][]byte{ledger.EncodeBody(ledger.OpChannel, o)}, nil
			})
		},
	}
	p.flags(cmd, "default: the channel's name")
	return cmd
}

func newChannelAnnounce() *cobra.Command {
	var r cli.Remote
	var signer string
	cmd := &cobra.Command{
		Use:   "announce --node URL --policy FILE --signer GOVERNANCE.KEY PROPOSAL",
		Short: "Have the main channel state that a channel was created",
		Long: `Write a statement of the channel on the main channel's log, signed by any of its members. It is accepted only
when it is what is in force, word for word: a vote decides, and may have to wait, or may fail when its time
comes; the statement's receipt proves what came of it. With it anybody who has the main channel's policy can
verify what is published on the new channel.`,
		Example: "  quorate channel announce --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/ca-a/governance.key b2b/proposal",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error {
			o, err := ReadChannelOperation(a[0])
			if err != nil {
				return err
			}
			c, key, err := governor(&r, signer)
			if err != nil {
				return err
			}
			g := &governed{cmd: cmd, client: c}
			v, err := g.operate(ledger.EncodeBody(ledger.OpChannel, o), key)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "stated    channel %s in leaf %d\n", o.Name, v.Leaf)
			return err
		},
	}
	r.Flags(cmd)
	cmd.Flags().StringVar(&signer, "signer", "", "governance key file of a member of the main channel")
	return cmd
}

func newChannelList() *cobra.Command {
	var r cli.Remote
	cmd := &cobra.Command{
		Use:   "list --node URL --policy FILE",
		Short: "List the consortium's further channels, with proof",
		Long: `List the further channels that the main channel has created: name, id, members. Each line says how it is
known: "proved" by a statement on the log, or "told" by a node while no member has announced the channel. That
there is no other is told.`,
		Example: "  quorate channel list --node http://127.0.0.1:8440 --policy q/policy",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := r.Client()
			if err != nil {
				return err
			}
			all, err := c.Channels(cmd.Context())
			if err != nil {
				return err
			}
			set, _, err := c.Members(cmd.Context())
			if err != nil {
				return err
			}
			g := &governed{cmd: cmd, client: c, names: memberByNumber(set)}
			for _, f := range all {
				known := "told"
				if f.Proved {
					known = fmt.Sprintf("proved by leaf %d", f.Restated)
				}
				fmt.Fprintf(cmd.OutOrStdout(), "%s  id %x  members %s  %s\n", f.Name, f.ID, g.members(f.Members), known)
			}
			return nil
		},
	}
	r.Flags(cmd)
	return cmd
}

func newChannelProof() *cobra.Command {
	var r cli.Remote
	var out string
	cmd := &cobra.Command{
		Use:   "proof --node URL --policy FILE --out FILE NAME",
		Short: "Fetch what proves a channel to whoever has the main channel's policy",
		Long: `Write a file that, with nothing but the main channel's policy, proves a further channel: the main channel's
statement of it, and as much of its genesis as says who its members are and by which keys they cosign. quorate
verify takes it, offline, to check receipts of that channel. The nodes asked must serve both channels, one of
them each.`,
		Example: "  quorate channel proof --node http://127.0.0.1:8440 --policy q/policy --out b2b.channel b2b",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error {
			if err := cli.Needs(map[string]string{"out": out}); err != nil {
				return err
			}
			c, err := r.Client()
			if err != nil {
				return err
			}
			raw, f, err := c.ChannelProof(cmd.Context(), a[0])
			if err != nil {
				return err
			}
			if err := input.WriteNamed(out, raw); err != nil {
				return err
			}
			cli.TellChannel(cmd.OutOrStdout(), f)
			return nil
		},
	}
	r.Flags(cmd)
	cmd.Flags().StringVar(&out, "out", "", "file to write")
	return cmd
}

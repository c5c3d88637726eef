package gov

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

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

// NewChannelPropose returns the command "channel propose", which a member of the main channel runs.
func NewChannelPropose() *cobra.Command {
	var p proposalFlags
	cmd := &cobra.Command{
		Use: "propose --node URL --policy FILE --signer GOVERNANCE.KEY [--title TEXT] [--valid 168h] [--delay 48h] " +
			"[--dry-run] [--json] PROPOSAL",
		Short: "Propose an additional channel to the main channel's members",
		Long: `Propose an additional channel. PROPOSAL is the file from quorate channel create. The main channel's
members vote with quorate gov approve. The main channel's log shows only the new channel's name, id, members and
genesis block hash.`,
		Example: "  quorate channel propose --node http://127.0.0.1:8440 --policy q/policy " +
			"--signer q/orgs/ca-a/governance.key b2b/proposal",
		Args: cobra.ExactArgs(1),
	}
	p.add(cmd, `title of the proposal (default: "channel NAME")`)
	return withSession(cmd, func(s *session, a []string) (*cli.Summary, error) {
		o, err := ReadChannelOperation(a[0])
		if err != nil {
			return nil, err
		}
		p.title = cmp.Or(p.title, "channel "+o.Name)
		return p.run(s, func(ledger.Hash) ([][]byte, error) {
			return [][]byte{ledger.EncodeBody(ledger.OpChannel, o)}, nil
		})
	}, cli.ShowSummary)
}

// NewChannelAnnounce returns the command "channel announce", which a member of the main channel runs.
func NewChannelAnnounce() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "announce --node URL --policy FILE --signer GOVERNANCE.KEY [--json] PROPOSAL",
		Short: "Record on the main channel that an approved channel exists",
		Long: `Add an entry to the main channel's log that confirms that an approved channel exists. Any member can
do this once the proposal has taken effect. An approval alone does not prove that, because a proposal can be delayed
or can fail.

After the announcement, anyone with the main channel's trust policy can verify what is published on the new channel.`,
		Example: "  quorate channel announce --node http://127.0.0.1:8440 --policy q/policy " +
			"--signer q/orgs/ca-a/governance.key b2b/proposal",
		Args: cobra.ExactArgs(1),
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
		return cli.Summarise(object{"name": o.Name, "channel": fmt.Sprintf("%x", o.ID), "log_index": index},
			"announced channel %s at log index %d", o.Name, index), nil
	}, cli.ShowSummary)
}

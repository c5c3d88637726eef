package govern

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/bootstrap"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
)

func newChannel() *cobra.Command {
	cmd := cli.Noun("channel", "Create and use additional channels",
		newChannelDraft(), newChannelCreate(), newChannelPropose(), newChannelAnnounce(),
		newChannelList(), newChannelProof(), newChannelConfigure(), newChannelReaders(), newChannelConsole(), newChannelImport(), newChannelDevices())
	cmd.Long = `An additional channel is a separate ledger for some of the consortium's organisations, with its own organisations, rules and
log. The members of the main channel vote to create it. Members outside it learn only its name, id and members, and store
none of its data. See docs/guides/member/channels.md.

To create a channel, run these commands in order:

  draft     one member writes the channel's initial state, and each member of the channel signs it with quorate sign
  create    one member combines the signatures into a genesis block
  propose   one member proposes the channel, and the main channel's members vote
  announce  any member records on the main channel that the channel exists
  configure each member of the channel writes the configuration of its node

Every channel has its own nodes and keys. A private channel serves only the readers that it lists.`
	return cmd
}

// ProposalName is the name of the file in which `channel create` writes the operation that the main channel votes on.
const ProposalName = "proposal"

func newChannelDraft() *cobra.Command {
	var main signing.MainChannel
	var genesis, keys, out string
	cmd := &cobra.Command{
		Use:   "draft --main GENESIS.BLOCK [--node URL --policy FILE] --genesis FILE --keys DIR --out FILE [--json]",
		Short: "Write the draft of an additional channel",
		Long: `Validate the genesis file of an additional channel, and write a draft for the channel's members to sign. The genesis
file (docs/guides/member/genesis.md) must have the main channel's consortium name and a new channel name.

The channel's members are any organisations of the main channel, with new keys from quorate bootstrap keys.
If the main channel's members have changed since its genesis block, give --node and --policy to verify the current ones.

DIR/NAME holds the public keys that each organisation sent, such as admin-1.pub and admin-2.pub. The command
generates no keys. Each organisation registers its line keys and service keys once the channel runs.`,
		Example: `  quorate channel draft --main q/genesis.block --genesis b2b.json --keys public --out b2b.draft
  quorate channel draft --main q/genesis.block --node http://127.0.0.1:8440 --policy q/policy --genesis b2b.json --keys public --out b2b.draft`,
	}
	main.Flags(cmd)
	cmd.Flags().StringVar(&genesis, "genesis", "", "genesis file of the new channel (docs/guides/member/genesis.md)")
	cmd.Flags().StringVar(&keys, "keys", "", "directory with a subdirectory of public keys for each organisation")
	cmd.Flags().StringVar(&out, "out", "", "file to write")
	return cli.Command(cli.Require(cmd, "main", "genesis", "keys", "out"), func(*cobra.Command, []string) (*signing.Draft, error) {
		first, err := main.Read()
		if err != nil {
			return nil, err
		}
		d, err := bootstrap.Draft(genesis, keys, first.ID, first.Set, time.Now())
		if err != nil {
			return nil, input.Usage(err)
		}
		if err := input.WriteNamed(out, d.Encode()); err != nil {
			return nil, input.Usage(err)
		}
		return signing.DescribeDraft(d, out)
	}, signing.ShowDraft)
}

func newChannelCreate() *cobra.Command {
	var main signing.MainChannel
	var path, block, out string
	cmd := &cobra.Command{
		Use:   "create --main GENESIS.BLOCK [--node URL --policy FILE] --draft FILE --block-key BLOCK.KEY --out DIR [--json] SIGNATURE...",
		Short: "Build a channel's genesis block from its members' signatures",
		Long: `Build and validate the genesis block of a draft that all of the channel's members have signed. DIR receives:

  genesis.block  for quorate channel configure; give it only to the channel's members
  proposal       for quorate channel propose
  policy         the channel's trust policy

If the main channel's members have changed since its genesis block, give --node and --policy to verify the current ones.`,
		Example: "  quorate channel create --main q/genesis.block --draft b2b.draft --block-key keys/block.key --out b2b ca-a.sig ca-b.sig",
		Args:    cobra.MinimumNArgs(1),
	}
	main.Flags(cmd)
	cmd.Flags().StringVar(&path, "draft", "", "file from quorate channel draft")
	cmd.Flags().StringVar(&block, "block-key", "", "block key file of a member of the channel")
	cmd.Flags().StringVar(&out, "out", "", "directory to write to; created if it is missing")
	return cli.Command(cli.Require(cmd, "main", "draft", "block-key", "out"), func(_ *cobra.Command, files []string) (*cli.Summary, error) {
		d, err := bootstrap.ParseDraft(path)
		if err == nil {
			err = main.CheckDraft(d)
		}
		if err != nil {
			return nil, err
		}
		raw, c, err := bootstrap.GenesisOf(d, block, files)
		if err != nil {
			return nil, input.Usage(err)
		}
		if err := os.MkdirAll(out, 0o700); err != nil {
			return nil, input.Usage(err)
		}
		if err := input.WriteEach(map[string][]byte{filepath.Join(out, bootstrap.GenesisName): raw, filepath.Join(out, ProposalName): ledger.EncodeBody(ledger.OpChannel, c),
			filepath.Join(out, bootstrap.PolicyName): bootstrap.FirstPolicy(d.Members(), time.Now())}); err != nil {
			return nil, err
		}
		return cli.Summarise(object{"directory": out, "name": c.Name, "channel": fmt.Sprintf("%x", c.ID), "block": fmt.Sprintf("%x", c.Genesis),
			"members": d.Members().Names()}, "channel %s of %s has id %x; its genesis block has SHA-256 %x", c.Name, memberNames(d.Members()), c.ID, c.Genesis), nil
	}, cli.ShowSummary)
}

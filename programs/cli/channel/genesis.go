package channel

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/programs/memberdir"
)

// ProposalName is the file in which "channel create" writes the operation that the main channel votes on.
const ProposalName = "proposal"

func newDraft() *cobra.Command {
	var main signing.MainChannel
	var genesis, keys, out string
	cmd := &cobra.Command{
		Use:   "draft [--main GENESIS.BLOCK [--node URL --policy FILE]] --genesis FILE --keys DIR --out FILE",
		Short: "Describe a new channel from its members' public keys",
		Long: `Validate a genesis file, and write the draft that the members then sign. The genesis file must not ask
for line keys or service keys. Their owners register them once the channel runs.

DIR/NAME holds the public keys of each organisation. A member generates them with "quorate channel keys". Any other
organisation needs only admin-1.pub, admin-2.pub and so on, from "quorate key new".

Without --main, the channel is the main channel of a new consortium. With --main, it is an additional channel. Its
members are then any organisations of the main channel, and the genesis file must have the same consortium name. If the
main channel's members have changed since its genesis block, give --node and --policy to verify the current ones.`,
		Example: `  quorate channel draft --genesis genesis.json --keys public --out q.draft
  quorate channel draft --main q/genesis.block --genesis b2b.json --keys public --out b2b.draft`,
	}
	main.Flags(cmd)
	cmd.Flags().StringVar(&genesis, "genesis", "", "genesis file, see docs/guides/member/genesis.md")
	cmd.Flags().StringVar(&keys, "keys", "", "directory with a subdirectory of public keys for each organisation")
	cmd.Flags().StringVar(&out, "out", "", "file to write the draft to")
	cli.Require(cmd, "genesis", "keys", "out")
	return cli.Command(cmd, func(*cobra.Command, []string) (*signing.Draft, error) {
		d, err := draft(&main, genesis, keys)
		if err != nil {
			return nil, err
		}
		if err := input.WriteNamed(out, d.Encode()); err != nil {
			return nil, input.Usage(err)
		}
		return signing.DescribeDraft(d, out)
	}, signing.ShowDraft)
}

// draft returns the draft of an additional channel if a main channel is given, and otherwise that of a consortium.
func draft(main *signing.MainChannel, genesis, keys string) (d *ledger.ChannelDraft, err error) {
	if main.Given() {
		var first *member.Channel
		if first, err = main.Read(); err != nil {
			return nil, err
		}
		d, err = bootstrap.Draft(genesis, keys, first.ID, first.Set, time.Now())
	} else {
		d, err = bootstrap.DraftConsortium(genesis, keys, time.Now())
	}
	if err != nil {
		return nil, input.Usage(err)
	}
	return d, nil
}

// createFlags holds the flags of "quorate channel create".
type createFlags struct {
	main                                  signing.MainChannel
	draft, genesis, signer, blockKey, out string
	keys                                  []string
}

func newCreate() *cobra.Command {
	var f createFlags
	cmd := &cobra.Command{
		Use: "create --draft FILE [--genesis FILE | --main GENESIS.BLOCK] (--keys DIR | --block-key KEY) --out DIR " +
			"[SIGNATURE]...",
		Short: "Combine the members' signatures into a genesis block",
		Long: `Write the genesis block and the trust policy of a draft that all members have signed. Only one member may
run this command, because a different block key produces a different genesis block. The command prints the block's
SHA-256, which must be the same for all members.

For a new consortium, --keys adds your own signature, as "quorate sign" would. --genesis also writes DIR/members/NAME
for each member, with its node.json, the genesis block and the trust policy. None of these files is secret.

For an additional channel, give --main and --block-key. The command also writes DIR/proposal for
"quorate channel propose". Give the genesis block only to the channel's members. If the main channel's members have
changed since its genesis block, give --node and --policy to verify the current ones.`,
		Example: `  quorate channel create --draft q.draft --genesis genesis.json --keys keys --out q *.sig
  quorate channel create --main q/genesis.block --draft b2b.draft --block-key keys/block.key --out b2b *.sig`,
		Args: cobra.ArbitraryArgs,
	}
	f.main.Flags(cmd)
	x := cmd.Flags()
	x.StringVar(&f.draft, "draft", "", "draft file, from quorate channel draft")
	x.StringVar(&f.genesis, "genesis", "", "genesis file with the members' addresses, for the node configurations")
	x.StringArrayVar(&f.keys, "keys", nil,
		"directory of the member's own keys, to sign the draft as well; may be repeated")
	x.StringVar(&f.signer, "signer", "", "the member's governance key (default: governance.key in the first --keys)")
	x.StringVar(&f.blockKey, "block-key", "", "the member's block key (default: block.key in the first --keys)")
	x.StringVar(&f.out, "out", "", "directory to write to; created if it is missing")
	cli.Require(cmd, "draft", "out")
	return cli.Command(cmd, func(_ *cobra.Command, signatures []string) (*cli.Summary, error) {
		d, err := bootstrap.ParseDraft(f.draft)
		if err != nil {
			return nil, err
		}
		if f.main.Given() || d.Main != (ledger.Hash{}) {
			return f.createAdditional(d, signatures)
		}
		return f.createConsortium(d, signatures)
	}, cli.ShowSummary)
}

// createConsortium builds the genesis block of a main channel from the given signature files, and writes all results.
func (f *createFlags) createConsortium(d *ledger.ChannelDraft, signatures []string) (*cli.Summary, error) {
	if f.blockKey == "" && len(f.keys) > 0 {
		f.blockKey = filepath.Join(f.keys[0], bootstrap.MemberKeys[ledger.KeyBlock])
	}
	if err := cli.Needs(map[string]string{"keys": f.blockKey}); err != nil {
		return nil, err
	}
	own, err := f.sign(d)
	if err != nil {
		return nil, err
	}
	block, _, err := bootstrap.GenesisOf(d, f.blockKey, signatures, own...)
	if err != nil {
		return nil, input.Usage(err)
	}
	c, err := memberdir.Create(f.out, block, f.genesis)
	if err != nil {
		return nil, err
	}
	return describeConsortium(c), nil
}

// sign returns the user's own signature of the draft, or none without --keys.
func (f *createFlags) sign(d *ledger.ChannelDraft) ([]*ledger.DraftSignature, error) {
	if len(f.keys) == 0 {
		return nil, nil
	}
	key, _, err := input.ReadSigner(cmp.Or(f.signer, filepath.Join(f.keys[0], "governance.key")))
	if err != nil {
		return nil, err
	}
	if err := bootstrap.OwnKeysOf(f.signer, f.keys...).CheckSigner(d, key); err != nil {
		return nil, err
	}
	signature, err := d.Sign(key)
	return []*ledger.DraftSignature{signature}, err
}

// createAdditional is like createConsortium for an additional channel.
func (f *createFlags) createAdditional(d *ledger.ChannelDraft, signatures []string) (*cli.Summary, error) {
	if err := f.main.CheckDraft(d); err != nil {
		return nil, err
	}
	if f.genesis != "" || f.signer != "" || len(f.keys) > 0 {
		return nil, input.Usage(errors.New("--genesis, --keys and --signer cannot be combined with --main"))
	}
	if err := cli.Needs(map[string]string{"block-key": f.blockKey}); err != nil {
		return nil, err
	}
	block, c, err := bootstrap.GenesisOf(d, f.blockKey, signatures)
	if err != nil {
		return nil, input.Usage(err)
	}
	if err := os.MkdirAll(f.out, 0o700); err != nil {
		return nil, input.Usage(err)
	}
	if err := memberdir.WriteGenesis(f.out, block, bootstrap.FirstPolicy(d.Members(), time.Now())); err != nil {
		return nil, err
	}
	err = input.WriteNamed(filepath.Join(f.out, ProposalName), ledger.EncodeBody(ledger.OpChannel, c))
	if err != nil {
		return nil, err
	}
	members := d.Members().Names()
	result := object{"directory": f.out, "name": c.Name, "channel": fmt.Sprintf("%x", c.ID),
		"block": fmt.Sprintf("%x", c.Genesis), "members": members}
	return cli.Summarise(result, "channel %s of %s has id %x; its genesis block has SHA-256 %x",
		c.Name, strings.Join(members, ", "), c.ID, c.Genesis), nil
}

func describeConsortium(c *memberdir.Consortium) *cli.Summary {
	s := cli.Summarise(c, "channel      %s", c.Channel)
	s.Add("fingerprint  %s", c.Fingerprint)
	s.Add("block        %s", c.Block)
	for _, path := range c.Configs {
		s.Add("config       %s", path)
	}
	return s
}

package operate

import (
	"cmp"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/bootstrap"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/programs/memberdir"
)

func newBootstrap() *cobra.Command {
	var dir, genesis string
	var members int
	cmd := &cobra.Command{
		Use:   "bootstrap --dir DIR [--members 4] [--genesis FILE]",
		Short: "Create the keys, genesis block, trust policy and node configurations of a new consortium",
		Long: `Create a consortium for a trial, with everyone's keys in one directory. The command starts nothing. Start each
member with quorate node --config DIR/members/NAME/node.json. The nodes listen on 127.0.0.1, from port 8440, unless the
genesis file has addresses.

The command prints the channel id and the fingerprint of the trust policy, which clients need for quorate policy verify.

In production, the members bootstrap together, so that no private key leaves its machine
(docs/guides/member/README.md):

  keys    each member generates its keys
  draft   one member describes the new consortium, and the others sign that draft with quorate sign
  create  the member that drafted combines the signatures`,
		Example: "  quorate bootstrap --dir /tmp/q --genesis genesis.json",
	}
	cmd.Flags().StringVar(&dir, "dir", "", "directory to create the consortium in; must be new or empty")
	cmd.Flags().IntVar(&members, "members", 0, "number of members (default: as in the genesis file, or 4)")
	cmd.Flags().StringVar(&genesis, "genesis", "", "genesis file, see docs/guides/member/genesis.md (default: built in)")
	cmd.AddCommand(newBootstrapKeys(), newBootstrapDraft(), newBootstrapCreate())
	return cli.Command(cli.Require(cmd, "dir"), func(cmd *cobra.Command, _ []string) (*memberdir.Consortium, error) {
		if err := CheckMembers(cmd, members); err != nil {
			return nil, err
		}
		return memberdir.CreateTrial(dir, genesis, members)
	}, showConsortium)
}

// CheckMembers checks the value of a command's --members flag.
func CheckMembers(cmd *cobra.Command, members int) error {
	if cmd.Flags().Changed("members") && (members < 1 || members > ledger.MaxMembers) {
		return input.Usage(fmt.Errorf("--members %d is out of range: use 1 to %d", members, ledger.MaxMembers))
	}
	return nil
}

func showConsortium(w io.Writer, c *memberdir.Consortium) error {
	fmt.Fprintf(w, "channel      %s\nfingerprint  %s\nblock        %s\n", c.Channel, c.Fingerprint, c.Block)
	for _, path := range c.Configs {
		cli.PrintLine(w, "config       %s", path)
	}
	return nil
}

// memberKeys is the result of "quorate bootstrap keys".
type memberKeys struct {
	Keys   []cli.GeneratedKey `json:"keys"`
	Public string             `json:"public"` // directory of the public keys
}

func newBootstrapKeys() *cobra.Command {
	var member, dir, token string
	var admins int
	cmd := &cobra.Command{
		Use:   "keys --member NAME [--admins 1] [--dir DIR]",
		Short: "Generate all keys of a member of a new consortium",
		Long: `Generate a member's six node keys, its governance key and its admin keys in DIR/keys. The command also copies the
public keys to DIR/public/NAME. Send that directory to the member that runs quorate bootstrap draft. Existing keys are
never overwritten.

The node does not need governance.key or the admin keys. Keep them elsewhere once the consortium runs.`,
		Example: "  quorate bootstrap keys --member ca-a",
	}
	cli.TokenFlag(cmd, &token)
	cmd.Flags().StringVar(&member, "member", "", "the member's name, as in the genesis file")
	cmd.Flags().IntVar(&admins, "admins", 1, "number of admin keys, as in the genesis file")
	cmd.Flags().StringVar(&dir, "dir", ".", "directory to write to")
	return cli.Command(cli.Require(cmd, "member"), func(cmd *cobra.Command, _ []string) (*memberKeys, error) {
		if !ledger.ValidName(member) {
			return nil, input.Usage(fmt.Errorf("invalid member name %q: use 1 to 32 lower-case letters, digits and hyphens", member))
		}
		keys, public := filepath.Join(dir, "keys"), filepath.Join(dir, "public", member)
		files, err := cli.AdminKeyFiles(keys, admins)
		if err != nil {
			return nil, err
		}
		own, _ := signing.MemberKeyFiles(keys, nil) // It fails only for an unknown name.
		generated, err := cli.GenerateKeys(token, append(files, own...)...)
		if err != nil {
			return nil, err
		}
		return &memberKeys{generated, public}, cli.CopyPublicKeys(public, generated)
	}, func(w io.Writer, k *memberKeys) error {
		err := cli.PrintKeys(w, k.Keys)
		cli.PrintLine(w, "Send the directory %s to the member that writes the draft. It contains only public keys.", k.Public)
		return err
	})
}

// The commands in this file create a consortium without anyone holding the private keys of two members. One member
// drafts the genesis from public keys, every member signs the draft, and one member combines the signatures.

func newBootstrapDraft() *cobra.Command {
	var genesis, keys, out string
	cmd := &cobra.Command{
		Use:   "draft --genesis FILE --keys DIR --out FILE",
		Short: "Describe a new consortium from its members' public keys",
		Long: `Validate a genesis file and write the draft that the members then sign. The genesis file must not ask for line
keys or service keys. Their owners register them once the consortium runs.

DIR/NAME holds the public keys of each organisation. A member generates them with quorate bootstrap keys. Any other
organisation needs only admin-1.pub, admin-2.pub and so on, from quorate key new.`,
		Example: "  quorate bootstrap draft --genesis genesis.json --keys public --out q.draft",
	}
	cmd.Flags().StringVar(&genesis, "genesis", "", "genesis file, see docs/guides/member/genesis.md")
	cmd.Flags().StringVar(&keys, "keys", "", "directory with a subdirectory of public keys for each organisation")
	cmd.Flags().StringVar(&out, "out", "", "file to write the draft to")
	return cli.Command(cli.Require(cmd, "genesis", "keys", "out"), func(*cobra.Command, []string) (*signing.Draft, error) {
		d, err := bootstrap.DraftConsortium(genesis, keys, time.Now())
		if err != nil {
			return nil, input.Usage(err)
		}
		if err := input.WriteNamed(out, d.Encode()); err != nil {
			return nil, err
		}
		return signing.DescribeDraft(d, out)
	}, signing.ShowDraft)
}

// createFlags holds the flags of "quorate bootstrap create".
type createFlags struct {
	draft, genesis, signer, blockKey, out string
	keys                                  []string
}

func newBootstrapCreate() *cobra.Command {
	var f createFlags
	cmd := &cobra.Command{
		Use:   "create --draft FILE [--genesis FILE] (--keys DIR | --block-key KEY) --out DIR [SIGNATURE]...",
		Short: "Combine the members' signatures into the genesis block and node configurations",
		Long: `Write the genesis block and the trust policy of a draft that all members have signed. With --keys, the command adds
your own signature, as quorate sign would.

With --genesis, it also writes DIR/members/NAME for each member, from the addresses in the genesis file. That directory
holds the member's node.json, the genesis block and the trust policy. None of these files is secret.

Only one member may run this command, because a different block key produces a different genesis block. The command
prints the block's SHA-256, which must be the same for all members.`,
		Example: "  quorate bootstrap create --draft q.draft --genesis genesis.json --keys keys --out q ca-b.sig ca-c.sig ca-d.sig",
		Args:    cobra.ArbitraryArgs,
	}
	cmd.Flags().StringVar(&f.draft, "draft", "", "draft file, from quorate bootstrap draft")
	cmd.Flags().StringVar(&f.genesis, "genesis", "", "genesis file with the members' addresses, for the node configurations")
	cmd.Flags().StringArrayVar(&f.keys, "keys", nil, "directory of the member's own keys, to sign the draft as well; may be repeated")
	cmd.Flags().StringVar(&f.signer, "signer", "", "the member's governance key (default: governance.key in the first --keys)")
	cmd.Flags().StringVar(&f.blockKey, "block-key", "", "the member's block key (default: block.key in the first --keys)")
	cmd.Flags().StringVar(&f.out, "out", "", "directory to write to; created if it is missing")
	return cli.Command(cli.Require(cmd, "draft", "out"), f.create, showConsortium)
}

// create builds the genesis block from the given signature files and writes all results.
func (f *createFlags) create(_ *cobra.Command, signatures []string) (*memberdir.Consortium, error) {
	if f.blockKey == "" && len(f.keys) > 0 {
		f.blockKey = filepath.Join(f.keys[0], bootstrap.MemberKeys[ledger.KeyBlock])
	}
	if err := cli.Needs(map[string]string{"keys": f.blockKey}); err != nil {
		return nil, err
	}
	d, err := bootstrap.ParseDraft(f.draft)
	if err != nil {
		return nil, err
	}
	if d.Main != (ledger.Hash{}) {
		return nil, input.Usage(fmt.Errorf("%s is the draft of an additional channel, not of a consortium; see quorate channel --help", f.draft))
	}
	own, err := f.sign(d)
	if err != nil {
		return nil, err
	}
	block, _, err := bootstrap.GenesisOf(d, f.blockKey, signatures, own...)
	if err != nil {
		return nil, input.Usage(err)
	}
	return memberdir.Create(f.out, block, f.genesis)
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

package govern

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/bootstrap"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/cli/rely"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/keystore"
	"github.com/quorate-pki/quorate/internal/server"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
)

func newChannel() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "channel",
		Short: "Further channels: a ledger of some of the members, created by all",
		Long: `A further channel is a ledger of its own: some of the consortium's members, their own organisations, rules and
log. The members of the main channel create it by a vote; those outside learn its name, its id and who is in
it, and store nothing of it. docs/guides/member/channels.md is the manual.

  draft     say what the channel begins with           one member
  sign      agree to it                                each of its members
  create    put the signatures together                one member
  propose   ask the main channel for it                one member; then the members of the main channel vote
  announce  have the main channel state that it is so  any member
  join      run it                                     each of its members
  list      which there are, with proof                anybody
  proof     all that a relying party needs to know     anybody`,
		Example: "  quorate channel list --node http://127.0.0.1:8440 --policy q/policy",
		Args:    cli.Args(cobra.NoArgs),
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newChannelDraft(), newChannelSign(), newChannelCreate(), newChannelPropose(), newChannelAnnounce(), newChannelJoin(),
		newChannelList(), newChannelProof())
	return cmd
}

// Files that `channel create` makes; the genesis block is called as everywhere.
const (
	ProposalName = "proposal" // the operation that the main channel votes on
)

// mainChannel is how a command that makes a further channel knows the main one: its id by the genesis block, and its
// members by that too, or as they are now, when a node and a policy are given.
type mainChannel struct {
	cli.Remote
	genesis string
}

func (m *mainChannel) flags(cmd *cobra.Command) {
	m.Remote.Flags(cmd)
	cmd.Flags().StringVar(&m.genesis, "main", "", "genesis block of the main channel")
}

// online reports whether a node is to be asked for the current members. The environment counts only if it has both a
// node and a policy, because the command also works with neither.
func (m *mainChannel) online() bool {
	hasNode, hasPolicy, flags := len(m.Nodes) > 0, m.Policy != "", m.Cmd.Flags()
	return hasNode && hasPolicy || hasNode && flags.Changed("node") || hasPolicy && flags.Changed("policy")
}

// read is the main channel with the members that it began with, or with those in force, proved.
func (m *mainChannel) read() (*server.Channel, error) {
	first, err := readMain(m.genesis)
	if err != nil || !m.online() {
		return first, err
	}
	c, err := m.Client()
	if err != nil {
		return nil, err
	}
	id, err := c.Channel(m.Cmd.Context())
	if err != nil {
		return nil, err
	}
	now, err := rely.InForce(m.Cmd, c, time.Hour)
	if err != nil {
		return nil, err
	}
	if id != first.ID || now.Set.Consortium != first.Set.Consortium || now.Set.Channel != first.Set.Channel {
		return nil, input.Usage(fmt.Errorf("%s is the genesis block of %s/%s, id %x; the nodes and the policy are of %s/%s, id %x",
			m.genesis, first.Set.Consortium, first.Set.Channel, first.ID, now.Set.Consortium, now.Set.Channel, id))

	}
	first.Set = now.Set
	return first, nil
}

// readMain reads the main channel's genesis block.
func readMain(path string) (*server.Channel, error) {
	raw, err := input.ReadSmall(path, ledger.MaxBlock)
	if err != nil {
		return nil, err
	}
	c, err := server.NewChannelOf(raw)
	if err != nil {
		return nil, input.Usage(err)
	}
	return c, nil
}

func newChannelDraft() *cobra.Command {
	var main mainChannel
	var genesis, keys, out string
	cmd := &cobra.Command{
		Use:   "draft --main GENESIS.BLOCK [--node URL --policy FILE] --genesis FILE --keys DIR --out FILE",
		Short: "Say what a further channel begins with",
		Long: `Write the draft of a further channel's genesis: what its members then sign. The genesis file is one as
"quorate up" takes (docs/guides/member/genesis.md), of the main channel's consortium and with another channel's name. Its
members are members of the main channel and have the keys that they have there: those that it began with, or,
once its members have changed, those in force, which --node and --policy prove. The keys of other
organisations are read from DIR/NAME/, or made there when they are missing: admin-1.key, line.key, ...

It is judged by the rules before it is written, signatures apart.`,
		Example: `  quorate channel draft --main q/genesis.block --genesis b2b.json --keys q/orgs --out b2b.draft
  quorate channel draft --main q/genesis.block --node http://127.0.0.1:8440 --policy q/policy --genesis b2b.json --keys q/orgs --out b2b.draft`,
		Args: cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.Needs(map[string]string{"genesis": genesis, "main": main.genesis, "keys": keys, "out": out}); err != nil {
				return err
			}
			first, err := main.read()
			if err != nil {
				return err
			}
			d, err := bootstrap.Draft(genesis, keys, first.ID, first.Set, time.Now())
			if err != nil {
				return input.Usage(err)
			}
			if err := input.WriteNamed(out, d.Encode()); err != nil {
				return input.Usage(err)
			}
			return Summarise(cmd.OutOrStdout(), d)
		},
	}
	main.flags(cmd)
	cmd.Flags().StringVar(&genesis, "genesis", "", "genesis file of the further channel (docs/guides/member/genesis.md)")
	cmd.Flags().StringVar(&keys, "keys", "", "directory of the organisations' directories of keys")
	cmd.Flags().StringVar(&out, "out", "", "file to write")
	return cmd
}

// Summarise says what a draft founds, for those who are to sign it. Nobody has judged yet what somebody else drafted.
func Summarise(w io.Writer, d *ledger.ChannelDraft) error {
	set := d.Members()
	cli.PrintLine(w, "channel      %s of %s", set.Channel, set.Consortium)
	cli.PrintLine(w, "id           %x", d.ID())
	if d.Main != (ledger.Hash{}) {
		cli.PrintLine(w, "created by   channel %x", d.Main)
	} else {
		cli.PrintLine(w, "fingerprint  %x", ledger.Sum(ledger.Encode(set)))
	}
	for _, m := range set.Members {
		cli.PrintLine(w, "member       %d %s", m.Number, m.Name)
	}
	cli.PrintLine(w, "quorum       %d of %d", set.Quorum, len(set.Members))
	seed, names := d.Seed(), map[ledger.OrgID]string{}
	for i, body := range d.Bodies {
		_, args, err := ledger.ParseBody(body)
		if err != nil {
			return input.Usage(err)
		}
		switch a := args.(type) {
		case *ledger.Consortium:
			cli.PrintLine(w, "rules        version %d", a.RuleVersion)
		case *ledger.Organisation:
			names[ledger.RecordID(seed, uint16(i))] = a.Name
			cli.PrintLine(w, "organisation %s (%s): %s; %d of %d admin keys act for it; profiles %s; %d publications a day, %d in all", a.Name, a.LegalName,
				strings.Join(ledger.RoleNames(a.Roles), ", "), a.AdminM, len(a.AdminKeys), input.ProfileNames(a.Profiles), a.QuotaDay, a.QuotaTotal)
			for _, spki := range a.AdminKeys {
				cli.PrintLine(w, "admin key    %x of %s", ledger.Sum(spki), a.Name)
			}
		case *ledger.Namespace:
			cli.PrintLine(w, "namespace    %s:%s of %s", ledger.NamespaceTypeName(a.Type), a.Value, names[a.Owner])
		case *ledger.LineKey:
			cli.PrintLine(w, "line key     %x of %s", ledger.Sum(a.SPKI), names[a.Owner])
		}
	}
	return nil
}

// SignDraft writes a member's signature on a draft, and says what it agrees to.
func SignDraft(w io.Writer, d *ledger.ChannelDraft, key ledger.Signer, signer, out string) error {
	sig, err := d.Sign(key)
	if err != nil {
		return input.Usage(fmt.Errorf("%s: %w", keystore.Redact(signer), err))
	}
	if err := input.WriteNamed(out, ledger.Encode(sig)); err != nil {
		return err
	}
	return Summarise(w, d)
}

// readDraft reads a draft and holds it against the main channel: its members are that one's, key for key.
func readDraft(path string, main *mainChannel) (*ledger.ChannelDraft, *ledger.MemberSet, error) {
	first, err := main.read()
	if err != nil {
		return nil, nil, err
	}
	set := first.Set
	d, err := bootstrap.ParseDraft(path)
	if err != nil {
		return nil, nil, err
	}
	if d.Main == (ledger.Hash{}) {
		return nil, nil, input.Usage(fmt.Errorf("%s is the draft of a consortium, not of a further channel; see quorate bootstrap --help", path))
	}
	if d.Main != first.ID {
		return nil, nil, input.Usage(fmt.Errorf("%s is to be created by channel %x, not by %x", path, d.Main, first.ID))
	}
	if err := server.Within(d.Members(), set); err != nil {
		return nil, nil, input.Usage(fmt.Errorf("%s: %w", path, err))
	}
	for _, m := range d.Members().Members {
		i := slices.IndexFunc(set.Members, func(x ledger.Member) bool { return x.Number == m.Number && x.Name == m.Name })
		if i < 0 {
			return nil, nil, input.Usage(fmt.Errorf("%s: the main channel has no member %d %s", path, m.Number, m.Name))
		}
		for purpose, spki := range m.Keys {
			if string(spki) != string(set.Members[i].Keys[purpose]) {
				return nil, nil, input.Usage(fmt.Errorf("%s: %s of %s is not the one that it has on the main channel", path, bootstrap.MemberKeys[purpose], m.Name))
			}
		}
	}
	return d, set, nil
}

func newChannelSign() *cobra.Command {
	var main mainChannel
	var path, signer, out string
	cmd := &cobra.Command{
		Use:   "sign --main GENESIS.BLOCK [--node URL --policy FILE] --draft FILE --signer GOVERNANCE.KEY --out FILE",
		Short: "Agree to be a member of a further channel",
		Long: `Sign a draft by a member's governance key, and print what it says. The file that is written holds two
signatures: one on the genesis transaction, one that tells the main channel that this member agrees. It goes
back to whoever drafted. Once the main channel's members have changed, --node and --policy prove who they are.`,
		Example: "  quorate channel sign --main q/genesis.block --draft b2b.draft --signer q/orgs/ca-a/governance.key --out ca-a.sig",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.Needs(map[string]string{"draft": path, "main": main.genesis, "signer": signer, "out": out}); err != nil {
				return err
			}
			d, _, err := readDraft(path, &main)
			if err != nil {
				return err
			}
			key, _, err := input.ReadSigner(signer)
			if err != nil {
				return err
			}
			return SignDraft(cmd.OutOrStdout(), d, key, signer, out)
		},
	}
	main.flags(cmd)
	cmd.Flags().StringVar(&path, "draft", "", "the draft")
	cmd.Flags().StringVar(&signer, "signer", "", "governance key file of a member of the channel")
	cmd.Flags().StringVar(&out, "out", "", "file to write")
	return cmd
}

func newChannelCreate() *cobra.Command {
	var main mainChannel
	var path, block, out string
	cmd := &cobra.Command{
		Use:   "create --main GENESIS.BLOCK [--node URL --policy FILE] --draft FILE --block-key BLOCK.KEY --out DIR SIGNATURE...",
		Short: "Make the genesis block of what all its members signed",
		Long: `Make the genesis block of a draft that all of the channel's members signed, and what the main channel is to
vote on. In DIR: the genesis block for the members of the channel and nobody else; "proposal" for quorate
channel propose; the channel's policy file. The block is judged as every node will judge it. Once the main
channel's members have changed, --node and --policy prove who they are.`,
		Example: "  quorate channel create --main q/genesis.block --draft b2b.draft --block-key q/orgs/ca-a/block.key --out b2b ca-a.sig ca-b.sig",
		Args:    cli.Args(cobra.MinimumNArgs(1)),
		RunE: func(cmd *cobra.Command, files []string) error {
			if err := cli.Needs(map[string]string{"draft": path, "main": main.genesis, "block-key": block, "out": out}); err != nil {
				return err
			}
			d, set, err := readDraft(path, &main)
			if err != nil {
				return err
			}
			raw, c, err := complete(d, set, block, files)
			if err != nil {
				return input.Usage(err)
			}
			if err := os.MkdirAll(out, 0o700); err != nil {
				return input.Usage(err)
			}
			for name, data := range map[string][]byte{bootstrap.GenesisName: raw, ProposalName: ledger.EncodeBody(ledger.OpChannel, c), bootstrap.PolicyName: bootstrap.FirstPolicy(d.Members(), time.Now())} {
				if err := input.WriteNamed(filepath.Join(out, name), data); err != nil {
					return input.Usage(err)
				}
			}
			fmt.Fprintf(cmd.OutOrStdout(), "channel %s of %v has id %x; its genesis block has SHA-256 %x\n", c.Name, bootstrap.MemberNames(d.Members()), c.ID, c.Genesis)
			return nil
		},
	}
	main.flags(cmd)
	cmd.Flags().StringVar(&path, "draft", "", "the draft")
	cmd.Flags().StringVar(&block, "block-key", "", "block key file of a member of the channel")
	cmd.Flags().StringVar(&out, "out", "", "directory to write to; made if it is missing")
	return cmd
}

func complete(d *ledger.ChannelDraft, main *ledger.MemberSet, block string, files []string) ([]byte, *ledger.Channel, error) {
	raw, c, err := bootstrap.GenesisOf(d, block, files)
	if err != nil {
		return nil, nil, err
	}
	if no := state.Consented(d.Main, main, c); no != nil {
		return nil, nil, no
	}
	return raw, c, nil
}

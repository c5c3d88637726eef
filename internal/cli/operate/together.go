package operate

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/bootstrap"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/cli/govern"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// Founding a consortium without anybody who ever has the keys of two members: one drafts of public keys, each signs,
// one puts it together.

func newBootstrapDraft() *cobra.Command {
	var genesis, keys, out string
	cmd := &cobra.Command{
		Use:   "draft --genesis FILE --keys DIR --out FILE",
		Short: "Say what a consortium begins with, of public keys alone",
		Long: `Write the draft of a consortium's genesis: what its members then sign. The genesis file is as for quorate
bootstrap (docs/guides/member/genesis.md), without line keys, which their owners register once it runs. DIR/NAME/ has the public
keys of each organisation, which made them itself: admin-1.pub, ... by quorate key new, and of a member
log.pub, cosigning.pub, block.pub, tls.pub, responder.pub and governance.pub by quorate member keys.

It is judged by the rules before it is written, signatures apart.`,
		Example: "  quorate bootstrap draft --genesis genesis.json --keys public --out q.draft",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.Needs(map[string]string{"genesis": genesis, "keys": keys, "out": out}); err != nil {
				return err
			}
			spec, err := input.ReadSmall(genesis, ledger.MaxSubmission)
			if err != nil {
				return err
			}
			d, err := foundingDraft(spec, keys, time.Now())
			if err != nil {
				return input.Usage(err)
			}
			if err := input.WriteNamed(out, d.Encode()); err != nil {
				return err
			}
			return govern.Summarise(cmd.OutOrStdout(), d)
		},
	}
	cmd.Flags().StringVar(&genesis, "genesis", "", "genesis file (docs/guides/member/genesis.md)")
	cmd.Flags().StringVar(&keys, "keys", "", "directory of the organisations' directories of public keys")
	cmd.Flags().StringVar(&out, "out", "", "file to write")
	return cmd
}

func foundingDraft(spec []byte, keys string, now time.Time) (*ledger.ChannelDraft, error) {
	g, err := bootstrap.ParseGenesisFile(spec)
	if err != nil {
		return nil, err
	}
	f, _, _, err := g.Keys(bootstrap.KeySource{Dir: keys, Public: true})
	if err != nil {
		return nil, err
	}
	f.Time = ledger.MillisOf(now)
	rand.Read(f.Nonce[:])
	if err := bootstrap.Rehearse(*f); err != nil {
		return nil, err
	}
	return f.Draft()
}

// readFounding reads the draft of a consortium, and no further channel's.
func readFounding(path string) (*ledger.ChannelDraft, error) {
	d, err := bootstrap.ParseDraft(path)
	if err != nil {
		return nil, err
	}
	if d.Main != (ledger.Hash{}) {
		return nil, input.Usage(fmt.Errorf("%s is the draft of a further channel, not of a consortium; see quorate channel --help", path))
	}
	return d, nil
}

func newBootstrapSign() *cobra.Command {
	var path, keys, signer, out string
	cmd := &cobra.Command{
		Use:   "sign --draft FILE --keys DIR --signer GOVERNANCE.KEY --out FILE",
		Short: "Agree to be a member of a new consortium",
		Long: `Sign a draft by a member's governance key, and print what it says. It is refused when any of the member's six
keys in the draft is another than the public key in --keys, where the member made them: whoever had another
one in there would speak for it. Tell the other members the fingerprint that is printed, by a way of its own,
before the file goes back to whoever drafted.`,
		Example: "  quorate bootstrap sign --draft q.draft --keys keys --signer keys/governance.key --out ca-b.sig",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.Needs(map[string]string{"draft": path, "keys": keys, "signer": signer, "out": out}); err != nil {
				return err
			}
			d, err := readFounding(path)
			if err != nil {
				return err
			}
			key, _, err := input.ReadSigner(signer)
			if err != nil {
				return err
			}
			number, err := govern.MemberOf(d.Members(), key)
			if err != nil {
				return err
			}
			me := d.Members().ByNumber(number)
			for name, purpose := range bootstrap.PurposeNames() {
				own, err := input.ReadPublic(filepath.Join(keys, name+".pub"))
				if err != nil {
					return err
				}
				if !bytes.Equal(own, me.Keys[purpose]) {
					return input.Usage(fmt.Errorf("%s gives %s another %s key than %s has: it would speak for you; do not sign", path, me.Name, name, keys))
				}
			}
			return govern.SignDraft(cmd.OutOrStdout(), d, key, signer, out)
		},
	}
	cmd.Flags().StringVar(&path, "draft", "", "the draft")
	cmd.Flags().StringVar(&keys, "keys", "", "directory of the member's own public keys, as quorate member keys made them")
	cmd.Flags().StringVar(&signer, "signer", "", "the member's governance key file")
	cmd.Flags().StringVar(&out, "out", "", "file to write")
	return cmd
}

// writeFounding writes the policy, and then the genesis block, so that a run that was interrupted can be run again.
// What another founding left is not written over.
func writeFounding(dir string, genesis, policy []byte) error {
	block, file := filepath.Join(dir, bootstrap.GenesisName), filepath.Join(dir, bootstrap.PolicyName)
	there, err := os.ReadFile(block)
	if err == nil && !bytes.Equal(there, genesis) || err != nil && !errors.Is(err, os.ErrNotExist) {
		return input.Usage(fmt.Errorf("%s is there: a consortium is bootstrapped once", block))
	}
	if _, err := os.Lstat(file); err == nil {
		old, err1 := input.ReadPolicy(file)
		own, err2 := tlog.ParsePolicy(policy)
		if err1 != nil || err2 != nil || old.Set == nil || *old.Set != *own.Set {
			return input.Usage(fmt.Errorf("%s exists and belongs to another consortium", file))
		}
	} else if err := input.WriteNamed(file, policy); err != nil {
		return err
	}
	return input.WriteNamed(block, genesis)
}

func newBootstrapCreate() *cobra.Command {
	var path, block, out string
	cmd := &cobra.Command{
		Use:   "create --draft FILE --block-key BLOCK.KEY --out DIR SIGNATURE...",
		Short: "Make the genesis block of what all members signed",
		Long: `Make the genesis block of a draft that all members signed, and the policy file, in DIR: both for everybody.
The block is judged as every node will judge it. Each member then runs quorate init, once, and quorate node
(docs/guides/member/node.md). Prints the channel's id, the fingerprint of the member set, which each member saw when it
signed, and the SHA-256 of the block, which quorate init prints too: all members must have the same, and
another block key makes another.`,
		Example: "  quorate bootstrap create --draft q.draft --block-key keys/block.key --out q ca-a.sig ca-b.sig ca-c.sig ca-d.sig",
		Args:    cli.Args(cobra.MinimumNArgs(1)),
		RunE: func(cmd *cobra.Command, signatures []string) error {
			if err := cli.Needs(map[string]string{"draft": path, "block-key": block, "out": out}); err != nil {
				return err
			}
			d, err := readFounding(path)
			if err != nil {
				return err
			}
			raw, _, err := bootstrap.GenesisOf(d, block, signatures)
			if err != nil {
				return input.Usage(err)
			}
			if err := os.MkdirAll(out, 0o755); err != nil {
				return input.Usage(err)
			}
			if err := writeFounding(out, raw, bootstrap.FirstPolicy(d.Members(), time.Now())); err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "channel      %x\nfingerprint  %x\nblock        %x\n", d.ID(), ledger.Sum(ledger.Encode(d.Members())), ledger.Sum(raw))
			return err
		},
	}
	cmd.Flags().StringVar(&path, "draft", "", "the draft")
	cmd.Flags().StringVar(&block, "block-key", "", "block key file of one of the members")
	cmd.Flags().StringVar(&out, "out", "", "directory to write to; made if it is missing")
	return cmd
}

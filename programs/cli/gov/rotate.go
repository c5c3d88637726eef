package gov

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/governance"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
)

// nodePatience is how long the node may take to open its new keys.
const nodePatience = 30 * time.Second

// rotateFlags holds the flags of "gov member rotate".
type rotateFlags struct {
	config, token, out string
	existing           []string // as NAME=URI
	signers            []string // the governance key afterwards, and optionally the one that it replaces
}

func newMemberRotate() *cobra.Command {
	var f rotateFlags
	cmd := &cobra.Command{
		Use:   "rotate --config FILE --node URL --policy FILE --signer KEY... [--pkcs11 URI] [--out FILE] [--json]",
		Short: "Give your node new keys",
		Long: `Generate six new keys beside those of your node, propose the member set that has them, and vote for it.
Run the command on the node's machine, as the node's user or as root. The other members approve the proposal. The
running node then signs with the new keys, and deletes the old ones after the next block. If the ledger needs
every member, the command first waits until the running node has opened the keys.

To replace your governance key too, give the new one as --signer, and add --out. The command then only writes the
signed member set to that file. Any member can pass it to quorate gov propose, so this also works if the old key is
lost. If the ledger needs every member, you must give the old key as a second --signer. The file then has your approval,
which nobody can take back, and only the other members vote. See docs/guides/member/members.md.`,
		Example: "  quorate gov member rotate --config partner/quorate.json --signer partner/offline/governance.key",
	}
	cli.AllowRoot(cmd) // Only root may be able to read both the folder and the signer's key.
	cli.YesFlag(cli.Require(cmd, "signer"))
	cmd.Flags().StringArrayVar(&f.signers, "signer", nil,
		"the member's governance key, as a file or a KMS URI; to replace it, give the new key and then the old one")
	cli.TokenFlag(cmd, &f.token)
	cmd.Flags().StringVar(&f.config, "config", "", "configuration file of your node")
	cmd.Flags().StringArrayVar(&f.existing, "key", nil,
		"NAME=URI, where the KMS URI names a key to use in place of a generated one; may be repeated")
	cmd.Flags().StringVar(&f.out, "out", "", "write the member set to this file, with --signer as its governance key")
	return withSession(cli.Require(cmd, "config"), f.run, cli.ShowSummary)
}

func (f *rotateFlags) run(s *session, _ []string) (*cli.Summary, error) {
	now, err := s.currentMembers()
	if err != nil {
		return nil, err
	}
	name, dir, err := f.node(s, now)
	if err != nil {
		return nil, err
	}
	if len(f.signers) > 1 && s.hasKeyOf(now.ByName(name)) {
		return nil, input.Usage(fmt.Errorf("%s is the current governance key of %s; to replace it, give the new key as the first --signer",
			keystore.Redact(s.keyFile), name))
	}
	inAdvance := !s.hasKeyOf(now.ByName(name)) && governance.Fragile(uint64(len(now.Members)), now.Quorum)
	var replaced ledger.Signer
	if inAdvance {
		replaced, err = f.replacedKey(now.ByName(name))
		if err != nil {
			return nil, err
		}
	}
	var keys map[uint64][]byte
	err = cli.AsOwner(filepath.Dir(f.config), func() (err error) {
		keys, err = f.generate(s.cmd.Context(), dir, now)
		return err
	})
	if err != nil {
		return nil, input.Usage(err)
	}
	change, err := governance.Rotation(now, name, keys, s.key, s.keySPKI)
	if err != nil {
		return nil, err
	}
	if inAdvance {
		if err := governance.ApproveInAdvance(change, replaced); err != nil {
			return nil, err
		}
	}
	const backUp = "Back up the folder now, because earlier backups lack the new keys."
	if f.out != "" {
		if err := printMemberSetChange(s.out, now, change); err != nil {
			return nil, err
		}
		if err := governance.WriteMemberFile(f.out, change); err != nil {
			return nil, err
		}
		result := cli.Summarise(object{"file": f.out}, "Wrote %s. A member proposes it with: quorate gov propose --signer KEY --title TEXT %[1]s", f.out)
		if inAdvance {
			result.Add("The file has the approval of %s, so only the other members vote on it.", name)
		}
		return result.Add(backUp), nil
	}
	p := proposalFlags{title: name + " has new keys", valid: defaultValidity, approve: true}
	result, err := p.runOne(s, ledger.EncodeBody(ledger.OpMemberSet, change))
	if err != nil {
		return nil, err
	}
	return result.Add(backUp), nil
}

// node returns the name and the key directory of the configured member. It checks that the node is on the session's
// ledger, and that the session's key can propose for it. Otherwise the keys would go to a node that does not need them.
func (f *rotateFlags) node(s *session, now *ledger.MemberSet) (name, dir string, _ error) {
	file, err := installation.ReadFile(f.config)
	if err != nil {
		return "", "", err
	}
	channel, err := s.client.Channel(s.cmd.Context())
	if err != nil {
		return "", "", err
	}
	n := file.Node
	if n == nil || now.ByName(n.Member) == nil || n.Channel != "" && n.Channel != fmt.Sprintf("%x", channel) {
		return "", "", input.Usage(fmt.Errorf("%s has no node of this ledger's members, which are %s; check --config and the context", f.config, memberNames(now)))
	}
	if f.out == "" && !s.hasKeyOf(now.ByName(n.Member)) {
		return "", "", input.Usage(fmt.Errorf("%s is not the governance key of %s; to make it that, add --out",
			keystore.Redact(s.keyFile), n.Member))
	}
	return n.Member, file.Path(installation.NodeKeysDir), nil
}

// hasKeyOf reports whether the session's key is a member's governance key.
func (s *session) hasKeyOf(m *ledger.Member) bool {
	return ledger.Sum(m.Keys[ledger.KeyGovernance]) == s.key.KeyID()
}

// replacedKey returns the member's current governance key, which must be the second --signer.
func (f *rotateFlags) replacedKey(m *ledger.Member) (ledger.Signer, error) {
	if len(f.signers) != 2 {
		return nil, input.Usage(fmt.Errorf("the ledger needs every member, so %s must approve with its current governance key; give the new key as --signer, and the current one as a second --signer", m.Name))
	}
	key, _, err := input.ReadSigner(f.signers[1])
	if err != nil {
		return nil, err
	}
	if key.KeyID() != ledger.Sum(m.Keys[ledger.KeyGovernance]) {
		return nil, input.Usage(fmt.Errorf("%s is not the current governance key of %s; give that key as the second --signer",
			keystore.Redact(f.signers[1]), m.Name))
	}
	return key, nil
}

// generate adds the new keys to a node's key directory, and returns their public halves by purpose. If the other
// members are a quorum, the node need not run, because it may have lost its keys.
func (f *rotateFlags) generate(ctx context.Context, dir string, now *ledger.MemberSet) (map[uint64][]byte, error) {
	var wait time.Duration
	if now.Quorum == uint64(len(now.Members)) {
		wait = nodePatience
	}
	uris := map[string]string{}
	for _, text := range f.existing {
		name, uri, _ := strings.Cut(text, "=")
		if names := []string{"log", "cosigning", "block", "tls", "responder"}; !slices.Contains(names, name) {
			return nil, fmt.Errorf("--key must begin with one of %s, and then =", strings.Join(names, ", "))
		}
		uris[name] = uri
	}
	return member.AddNextKeys(ctx, dir, wait, func(name, old string, purpose uint64) error {
		key := cli.NewKeyFile{Name: name, Kind: bootstrap.MemberKeyKind(purpose), URI: uris[filepath.Base(name)],
			OrFile: true}
		// The old file could name the token, but a thief who can write it would then choose the library that we load.
		if keystore.Reference(old) != "" && key.URI == "" && f.token == "" {
			return fmt.Errorf("%s refers to a key in a module or an agent; say where its successor is with --pkcs11 or --key", old)
		}
		_, err := cli.GenerateKeys(f.token, key)
		return err
	})
}

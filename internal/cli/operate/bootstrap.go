package operate

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/bootstrap"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/server"
	"github.com/quorate-pki/quorate/ledger"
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

  keys    generate your keys            each member
  draft   describe the new consortium   one member
  sign    agree to the draft            each other member
  create  combine the signatures        the member that drafted`,
		Example: "  quorate bootstrap --dir /tmp/q --genesis genesis.json",
		Args:    cli.Args(cobra.NoArgs),
	}
	asJSON := cli.JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := cli.Needs(map[string]string{"dir": dir}); err != nil {
			return err
		}
		if err := CheckMembers(cmd, members); err != nil {
			return err
		}
		result, err := bootstrapTrial(dir, genesis, members)
		if err != nil {
			return err
		}
		return result.print(cmd.OutOrStdout(), *asJSON)
	}
	cmd.Flags().StringVar(&dir, "dir", "", "directory to create the consortium in; must be new or empty")
	cmd.Flags().IntVar(&members, "members", 0, "number of members (default: as in the genesis file, or 4)")
	cmd.Flags().StringVar(&genesis, "genesis", "", "genesis file, see docs/guides/member/genesis.md (default: built in)")
	cmd.AddCommand(newBootstrapKeys(), newBootstrapDraft(), newBootstrapSign(), newBootstrapCreate())
	return cmd
}

// CheckMembers checks the value of a command's --members flag.
func CheckMembers(cmd *cobra.Command, members int) error {
	if cmd.Flags().Changed("members") && (members < 1 || members > ledger.MaxMembers) {
		return input.Usage(fmt.Errorf("--members %d is out of range: use 1 to %d", members, ledger.MaxMembers))
	}
	return nil
}

// bootstrapTrial creates a consortium with all its keys in dir, and a configuration for each member that refers to them.
func bootstrapTrial(dir, genesis string, members int) (*newConsortium, error) {
	if bootstrap.RemoveIfEmpty(dir) != nil {
		return nil, input.Usage(fmt.Errorf("%s already exists; choose a new or empty directory", dir))
	}
	g, err := bootstrap.ReadGenesisFile(genesis, members)
	if err != nil {
		return nil, input.Usage(err)
	}
	if err := bootstrap.Create(filepath.Clean(dir), g, time.Now()); err != nil {
		return nil, input.Usage(err)
	}
	block, err := os.ReadFile(filepath.Join(dir, bootstrap.GenesisName))
	if err != nil {
		return nil, err
	}
	channel, err := server.NewChannelOf(block)
	if err != nil {
		return nil, err
	}
	addresses := g.Addresses()
	if len(addresses) == 0 {
		addresses = bootstrap.LoopbackAddresses(channel.Set.Names())
	}
	return writeMemberDirs(dir, channel, addresses, func(c *server.Config) {
		c.Keys, c.Data = "../../orgs/"+c.Member, "../../nodes/"+c.Member
	})
}

// newConsortium is the result of bootstrapping. The hashes are in hex.
type newConsortium struct {
	Channel     string   `json:"channel"`     // channel id
	Fingerprint string   `json:"fingerprint"` // of the trust policy
	Block       string   `json:"block"`       // SHA-256 of the genesis block
	Configs     []string `json:"configs"`     // paths of the node configurations
}

func (c *newConsortium) print(w io.Writer, asJSON bool) error {
	if asJSON {
		return cli.PrintJSON(w, c)
	}
	fmt.Fprintf(w, "channel      %s\nfingerprint  %s\nblock        %s\n", c.Channel, c.Fingerprint, c.Block)
	for _, path := range c.Configs {
		cli.PrintLine(w, "config       %s", path)
	}
	return nil
}

// writeMemberDirs writes DIR/members/NAME for each member that has addresses. Each directory gets a node configuration
// and copies of the genesis block and of DIR's trust policy. If adjust is not nil, it can change each configuration.
func writeMemberDirs(dir string, channel *server.Channel, addresses map[string]bootstrap.Addresses, adjust func(*server.Config)) (*newConsortium, error) {
	result := &newConsortium{
		Channel:     fmt.Sprintf("%x", channel.ID),
		Fingerprint: fmt.Sprintf("%x", channel.Set.Fingerprint()),
		Block:       fmt.Sprintf("%x", ledger.Sum(channel.GenesisBlock)),
		Configs:     []string{},
	}
	policy, err := os.ReadFile(filepath.Join(dir, bootstrap.PolicyName))
	if err != nil {
		return nil, err
	}
	for _, name := range channel.Set.Names() {
		if _, ok := addresses[name]; !ok {
			continue
		}
		c := server.NewConfig(name, channel.ID, addresses)
		if adjust != nil {
			adjust(c)
		}
		config, err := json.MarshalIndent(c, "", "  ")
		if err != nil {
			return nil, err
		}
		own := filepath.Join(dir, "members", name)
		if err := os.MkdirAll(own, 0o755); err != nil {
			return nil, input.Usage(err)
		}
		files := map[string][]byte{bootstrap.GenesisName: channel.GenesisBlock, bootstrap.PolicyName: policy, "node.json": append(config, '\n')}
		for file, data := range files {
			if err := input.WriteNamed(filepath.Join(own, file), data); err != nil {
				return nil, err
			}
		}
		result.Configs = append(result.Configs, filepath.Join(own, "node.json"))
	}
	return result, nil
}

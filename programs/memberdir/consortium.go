package memberdir

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
)

// Consortium is the result of bootstrapping. The hashes are in hex.
type Consortium struct {
	Channel     string   `json:"channel"`     // channel id
	Fingerprint string   `json:"fingerprint"` // of the trust policy
	Block       string   `json:"block"`       // SHA-256 of the genesis block
	Configs     []string `json:"configs"`     // paths of the node configurations
}

// CreateTrial creates a consortium with all its keys in dir, and a configuration for each member that refers to them.
func CreateTrial(dir, genesis string, members int) (*Consortium, error) {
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
	channel, err := member.ReadGenesis(filepath.Join(dir, bootstrap.GenesisName))
	if err != nil {
		return nil, err
	}
	addresses := g.Addresses()
	if len(addresses) == 0 {
		addresses = bootstrap.LoopbackAddresses(channel.Set.Names())
	}
	return writeMemberDirs(dir, channel, addresses, func(c *member.Config) {
		c.Keys, c.Data = "../../orgs/"+c.Member, "../../nodes/"+c.Member
	})
}

// Create writes a genesis block and its trust policy to dir, and a directory for each member that has addresses in the
// genesis file. The path of that file may be empty.
func Create(dir string, block []byte, genesis string) (*Consortium, error) {
	channel, err := member.NewChannelOf(block)
	if err != nil {
		return nil, err
	}
	addresses, err := readAddresses(genesis, channel.Set)
	if err != nil {
		return nil, input.Usage(err)
	}
	if err := WriteGenesis(dir, block, bootstrap.FirstPolicy(channel.Set, time.Now())); err != nil {
		return nil, err
	}
	return writeMemberDirs(dir, channel, addresses, nil)
}

// writeMemberDirs writes DIR/members/NAME for each member that has addresses. Each directory gets a node configuration
// and copies of the genesis block and of DIR's trust policy. If adjust is not nil, it can change each configuration.
func writeMemberDirs(
	dir string, channel *member.Channel, addresses map[string]bootstrap.Addresses, adjust func(*member.Config),
) (*Consortium, error) {
	result := &Consortium{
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
		c := member.NewConfig(name, channel.ID, addresses)
		if adjust != nil {
			adjust(c)
		}
		path, err := writeMemberDir(filepath.Join(dir, "members", name), c, channel.GenesisBlock, policy)
		if err != nil {
			return nil, err
		}
		result.Configs = append(result.Configs, path)
	}
	return result, nil
}

// readAddresses returns the addresses in a genesis file, which must cover exactly the members of set. It returns none
// if the path is empty.
func readAddresses(genesis string, set *ledger.MemberSet) (map[string]bootstrap.Addresses, error) {
	if genesis == "" {
		return nil, nil
	}
	g, err := bootstrap.ReadGenesisFile(genesis, 0)
	if err != nil {
		return nil, err
	}
	addresses, members := g.Addresses(), set.Names()
	slices.Sort(members)
	if names := slices.Sorted(maps.Keys(addresses)); !slices.Equal(names, members) {
		return nil, fmt.Errorf("%s has addresses for %v, but the draft's members are %v; give each a peer_address",
			genesis, names, members)
	}
	return addresses, nil
}

// WriteGenesis writes the trust policy and the genesis block to dir. It completes the work of an interrupted run, but
// never overwrites the files of another consortium.
func WriteGenesis(dir string, genesis, policy []byte) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return input.Usage(err)
	}
	block, file := filepath.Join(dir, bootstrap.GenesisName), filepath.Join(dir, bootstrap.PolicyName)
	existing, err := os.ReadFile(block)
	if err == nil && !bytes.Equal(existing, genesis) || err != nil && !errors.Is(err, os.ErrNotExist) {
		return input.Usage(fmt.Errorf("%s already holds a different genesis block; "+
			"a channel is bootstrapped only once, in a directory of its own", block))
	}
	if _, err := os.Lstat(file); err == nil {
		old, err1 := input.ReadPolicy(file)
		own, err2 := tlog.ParsePolicy(policy)
		if err1 != nil || err2 != nil || old.Fingerprint() != own.Fingerprint() {
			return input.Usage(fmt.Errorf("%s exists and belongs to another consortium or channel", file))
		}
	} else if err := input.WriteNamed(file, policy); err != nil {
		return err
	}
	return input.WriteNamed(block, genesis)
}

// configName is the name of a node's configuration file in the member's directory.
const configName = "node.json"

// writeMemberDir writes a node's genesis block, trust policy and configuration to dir. It returns the path of the last.
func writeMemberDir(dir string, c *member.Config, genesis, policy []byte) (string, error) {
	config, err := json.MarshalIndent(c, "", "  ")
	if err != nil {
		return "", err
	}
	if err := WriteGenesis(dir, genesis, policy); err != nil {
		return "", err
	}
	path := filepath.Join(dir, configName)
	return path, input.WriteNamed(path, append(config, '\n'))
}

// Recover prepares the recovery of the member that a configuration file describes, and returns its name.
func Recover(config string) (name string, _ error) {
	c, err := member.ReadMemberConfig(config)
	if err != nil {
		return "", err
	}
	// The stored addresses are lost with the data, so the node needs a first guess.
	if !slices.ContainsFunc(slices.Collect(maps.Keys(c.Peers)), func(name string) bool { return name != c.Member }) {
		return "", input.Usage(fmt.Errorf("peers: add the address of one other member; %w", bootstrap.ErrSoleMember))
	}
	if err := bootstrap.InitData(c.Data, c.Data+bootstrap.RecoveringSuffix, c.GenesisBlock, true); err != nil {
		return "", input.Usage(fmt.Errorf("data: %w", err))
	}
	return c.Member, nil
}

// RecoverLocal prepares the recovery of a member of a development consortium.
func RecoverLocal(dir, name string) error {
	c, err := member.ReadGenesis(filepath.Join(dir, bootstrap.GenesisName))
	if err != nil {
		return fmt.Errorf("%s is not a directory that `quorate up` created: %w", dir, err)
	}
	if c.Set.ByName(name) == nil {
		return input.Usage(fmt.Errorf("%q is not a member that runs in %s; those are %v", name, dir, c.Set.Names()))
	}
	nodes, err := os.ReadDir(filepath.Join(dir, "nodes"))
	if durable.Unreadable(err) { // Without that directory, no other member has data.
		return err
	}
	hasPeer := slices.ContainsFunc(nodes, func(e os.DirEntry) bool {
		return e.Name() != name && ledger.ValidName(e.Name())
	})
	if len(c.Set.Members) == 1 && !hasPeer {
		return input.Usage(bootstrap.ErrSoleMember)
	}
	if err := bootstrap.Recover(dir, name, c.GenesisBlock); err != nil {
		return input.Usage(err)
	}
	return nil
}

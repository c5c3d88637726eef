// Package memberdir writes the directories of the members that have founded a channel together.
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
	return writeMemberDirs(dir, channel, addresses)
}

// writeMemberDirs writes DIR/members/NAME for each member that has addresses. Each directory gets a node configuration
// and copies of the genesis block and of DIR's trust policy.
func writeMemberDirs(
	dir string, channel *member.Channel, addresses map[string]bootstrap.Addresses,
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

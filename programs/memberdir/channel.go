package memberdir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/programs/bootstrap"
	"github.com/quorate-pki/quorate/programs/devnet"
	"github.com/quorate-pki/quorate/programs/member"
)

// Channels is the directory that holds a member's additional channels.
type Channels struct {
	dir    string
	first  *member.Channel // the main channel
	Member string
}

// FindChannels finds the directory by a node's configuration file, or else by the directory of a development
// consortium and a member's name.
func FindChannels(config, dir, name string) (*Channels, error) {
	if config != "" {
		if dir != "" || name != "" {
			return nil, input.Usage(errors.New("give either --config, or --dir and --member"))
		}
		c, err := member.ReadMemberConfig(config)
		if err != nil {
			return nil, err
		}
		if c.Channels == "" {
			return nil, input.Usage(fmt.Errorf("%s has no \"channels\" setting; set it to the directory for additional channels, and restart the node", config))
		}
		return &Channels{c.Channels, &member.Channel{Name: c.Set.Channel, ID: c.ChannelID, Set: c.Set}, c.Member}, nil
	}
	first, err := member.ReadGenesis(filepath.Join(dir, bootstrap.GenesisName))
	if err != nil {
		return nil, fmt.Errorf("%s is not a directory that `quorate up` created: %w", dir, err)
	}
	if err := devnet.CheckLocalMember(dir, name, first.Set); err != nil {
		return nil, err
	}
	return &Channels{filepath.Join(dir, member.ChannelsName, name), first, name}, nil
}

// Add creates a channel's directory. It fills a temporary directory and renames it, so that a running node never sees a
// partial one.
func (p *Channels) Add(genesis, sets []byte, s member.ChannelSettings, lost bool) (*member.Channel, error) {
	set, err := bootstrap.GenesisMembers(genesis)
	if err != nil {
		return nil, err
	}
	if lost && len(set.Members) == 1 {
		return nil, bootstrap.ErrSoleMember
	}
	target := filepath.Join(p.dir, set.Channel)
	tmp := target + bootstrap.RecoveringSuffix
	if _, err := os.Lstat(target); err == nil {
		return nil, fmt.Errorf("%s already exists; move it away first", target)
	} else if !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	if err := os.RemoveAll(tmp); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(tmp, 0o700); err != nil {
		return nil, err
	}
	files := map[string][]byte{bootstrap.GenesisName: genesis, bootstrap.PolicyName: bootstrap.FirstPolicy(set, time.Now())}
	if sets != nil {
		files[member.ChannelSets] = sets
	}
	if s != (member.ChannelSettings{}) {
		files[member.ChannelConfig] = s.Encode()
	}
	for name, data := range files {
		if err := bootstrap.ReplaceFile(filepath.Join(tmp, name), data); err != nil {
			return nil, err
		}
	}
	c, err := member.ReadChannel(tmp, strings.TrimSuffix(filepath.Base(tmp), bootstrap.RecoveringSuffix), p.first, p.Member)
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(tmp))
	}
	if err := bootstrap.InitData(filepath.Join(tmp, member.ChannelData), filepath.Join(tmp, member.ChannelData+bootstrap.RecoveringSuffix), genesis, lost); err != nil {
		return nil, err
	}
	if err := os.Rename(tmp, target); err != nil {
		return nil, err
	}
	for d := p.dir; ; d = filepath.Dir(d) { // Sync the directories that MkdirAll may have created.
		if err := durable.SyncDir(d); err != nil {
			return nil, err
		}
		if d == filepath.Dir(p.dir) || d == filepath.Dir(d) {
			return c, nil
		}
	}
}

// ConfigurePrivate writes the files of a member's node for a private channel to dir, and returns the path of its
// configuration. The genesis file has the members' addresses. The node relays revocations from mainNodes, which serve the
// channel main. needsTLS is set if clients reach the node from other machines.
func ConfigurePrivate(dir string, c *member.Channel, memberName, genesis, main string, mainNodes []string) (path string, needsTLS bool, err error) {
	g, err := bootstrap.ReadGenesisFile(genesis, 0)
	if err != nil {
		return "", false, input.Usage(err)
	}
	own, ok := g.Addresses()[memberName]
	if !ok {
		return "", false, input.Usage(fmt.Errorf("%s has no addresses for a member %q; give it peer_address and client_address", genesis, memberName))
	}
	if _, err := os.Lstat(filepath.Join(dir, configName)); err == nil {
		return "", false, input.Usage(fmt.Errorf("%s exists; a private channel needs a directory of its own", filepath.Join(dir, configName)))
	}
	config := member.NewConfig(memberName, c.ID, g.Addresses())
	config.Channels, config.MainNodes, config.MainChannel = "", mainNodes, main
	if needsTLS = own.Client != "" && config.Listen != own.Client; needsTLS {
		config.URLs = []string{"https://" + own.Client}
	}
	path, err = writeMemberDir(dir, config, c.GenesisBlock, bootstrap.FirstPolicy(c.Set, time.Now()))
	return path, needsTLS, err
}

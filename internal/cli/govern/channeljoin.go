package govern

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/bootstrap"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/devnet"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/server"
	"github.com/quorate-pki/quorate/ledger"
)

func newChannelJoin() *cobra.Command {
	var config, dir, name, listen, members string
	var lost bool
	cmd := &cobra.Command{
		Use:   "join (--config FILE | --dir DIR --member NAME) [--listen HOST:PORT] [--members SETS] [--lost] [--json] GENESIS.BLOCK",
		Short: "Add an additional channel to a member's node",
		Long: `Add an additional channel to the node of one of its members. The node starts the channel once the main channel has
approved it, without a restart. It serves the channel at its usual address, unless you give --listen. Choose an address
that members outside the channel cannot reach.

A member that was added to the channel later must give --members. Any member of the channel can write that file with
quorate policy update --members.

Use --lost if the member has run this channel before and lost its data. It does what quorate recover does, but only for
this channel.`,
		Example: "  quorate channel join --config node.json --listen 10.1.2.3:8450 b2b/genesis.block\n  quorate channel join --dir q --member ca-a b2b/genesis.block",
		Args:    cli.Args(cobra.ExactArgs(1)),
	}
	withJSON(cmd, func(cmd *cobra.Command, a []string) (any, error) {
		p, err := findChannelDirectory(config, dir, name)
		if err != nil {
			return nil, err
		}
		raw, err := input.ReadSmall(a[0], ledger.MaxBlock)
		if err != nil {
			return nil, err
		}
		var sets []byte
		if members != "" {
			if sets, err = input.ReadSmall(members, ledger.MaxMemberChain); err != nil {
				return nil, err
			}
		}
		c, err := p.add(raw, sets, server.ChannelSettings{Listen: listen}, lost)
		if err != nil {
			return nil, input.Usage(err)
		}
		fmt.Fprintf(cmd.OutOrStdout(), "%s will take part in channel %s, id %x\n", p.member, c.Name, c.ID)
		return object{"member": p.member, "name": c.Name, "channel": fmt.Sprintf("%x", c.ID)}, nil
	})
	cmd.Flags().StringVar(&config, "config", "", "configuration file of the member's node (docs/guides/member/node.md)")
	cmd.Flags().StringVar(&dir, "dir", "", "directory of a consortium that quorate up created")
	cmd.Flags().StringVar(&name, "member", "", "name of the member, with --dir")
	cmd.Flags().StringVar(&listen, "listen", "", "host:port on which to serve the channel's API (default: the node's own address)")
	cmd.Flags().StringVar(&members, "members", "", "file with the channel's member sets, up to one that includes this member; not needed for an initial member")
	cmd.Flags().BoolVar(&lost, "lost", false, "recover the channel after losing its data")
	return cmd
}

// channelDirectory is the directory that holds a member's additional channels.
type channelDirectory struct {
	dir    string
	first  *server.Channel // the main channel
	member string
}

func findChannelDirectory(config, dir, name string) (*channelDirectory, error) {
	if config != "" {
		if dir != "" || name != "" {
			return nil, input.Usage(errors.New("give either --config, or --dir and --member"))
		}
		c, err := server.ReadMemberConfig(config)
		if err != nil {
			return nil, err
		}
		if c.Channels == "" {
			return nil, input.Usage(fmt.Errorf("%s has no \"channels\" setting; set it to the directory for additional channels, and restart the node", config))
		}
		return &channelDirectory{c.Channels, &server.Channel{Name: c.Set.Channel, ID: c.ChannelID, Set: c.Set}, c.Member}, nil
	}
	if err := cli.Needs(map[string]string{"dir": dir, "member": name}); err != nil {
		return nil, err
	}
	first, err := readMain(filepath.Join(dir, bootstrap.GenesisName))
	if err != nil {
		return nil, err
	}
	if err := devnet.CheckLocalMember(dir, name, first.Set); err != nil {
		return nil, err
	}
	return &channelDirectory{filepath.Join(dir, server.ChannelsName, name), first, name}, nil
}

// add creates a channel's directory. It fills a temporary directory and renames it, so that a running node never sees a
// partial one.
func (p *channelDirectory) add(genesis, sets []byte, s server.ChannelSettings, lost bool) (*server.Channel, error) {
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
		files[server.ChannelSets] = sets
	}
	if s != (server.ChannelSettings{}) {
		files[server.ChannelConfig] = s.Encode()
	}
	for name, data := range files {
		if err := bootstrap.ReplaceFile(filepath.Join(tmp, name), data); err != nil {
			return nil, err
		}
	}
	c, err := server.ReadChannel(tmp, strings.TrimSuffix(filepath.Base(tmp), bootstrap.RecoveringSuffix), p.first, p.member)
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(tmp))
	}
	if err := bootstrap.InitData(filepath.Join(tmp, server.ChannelData), filepath.Join(tmp, server.ChannelData+bootstrap.RecoveringSuffix), genesis, lost); err != nil {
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

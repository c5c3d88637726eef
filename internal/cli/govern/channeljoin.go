package govern

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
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
		Use:   "join --config FILE | --dir DIR --member NAME  [--listen HOST:PORT] [--members SETS] [--lost] GENESIS.BLOCK",
		Short: "Run a further channel",
		Long: `Give a member the genesis block of a further channel that it is a member of. A node that runs picks it up by
itself, once the main channel has created the channel; one that does not, when it is started. Its users are
answered where the node's are, or with
--listen at an address of their own: take one that members outside cannot reach.

Who came to the channel after it began gives with --members the member sets up to one that it is in, as
quorate policy update --members writes them for a member of the channel: each signed by a quorum of the one
before.

With --lost the member took part in this channel before and has lost its data of it: as quorate recover, for this
channel alone.`,
		Example: "  quorate channel join --config node.json --listen 10.1.2.3:8450 b2b/genesis.block\n  quorate channel join --dir q --member ca-a b2b/genesis.block",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error {
			p, err := placeOf(config, dir, name)
			if err != nil {
				return err
			}
			raw, err := input.ReadSmall(a[0], ledger.MaxBlock)
			if err != nil {
				return err
			}
			var sets []byte
			if members != "" {
				if sets, err = input.ReadSmall(members, ledger.MaxMemberChain); err != nil {
					return err
				}
			}
			c, err := p.add(raw, sets, server.ChannelSettings{Listen: listen}, lost)
			if err != nil {
				return input.Usage(err)
			}
			fmt.Fprintf(cmd.OutOrStdout(), "%s will take part in channel %s, id %x\n", p.member, c.Name, c.ID)
			return nil
		},
	}
	cmd.Flags().StringVar(&config, "config", "", "configuration of the member (docs/guides/member/node.md)")
	cmd.Flags().StringVar(&dir, "dir", "", "directory of a consortium that quorate up founded")
	cmd.Flags().StringVar(&name, "member", "", "name of the member, with --dir")
	cmd.Flags().StringVar(&listen, "listen", "", "host:port for the channel's users; default: where the node's own are")
	cmd.Flags().StringVar(&members, "members", "", "member sets of the channel up to one that has this member, when it is none of those that the channel began with")
	cmd.Flags().BoolVar(&lost, "lost", false, "the member has lost its data of this channel")
	return cmd
}

// channelPlace is where a member's further channels are.
type channelPlace struct {
	dir    string
	first  *server.Channel
	member string
}

func placeOf(config, dir, name string) (*channelPlace, error) {
	if config != "" {
		if dir != "" || name != "" {
			return nil, input.Usage(errors.New("--config says what --dir and --member say"))
		}
		c, err := server.ReadConfig(config)
		if err != nil {
			return nil, err
		}
		if c.Channels == "" {
			return nil, input.Usage(fmt.Errorf("%s: channels is missing: the directory of further channels", config))
		}
		return &channelPlace{c.Channels, &server.Channel{Name: c.Set.Channel, ID: c.ChannelID, Set: c.Set}, c.Member}, nil
	}
	if err := cli.Needs(map[string]string{"dir": dir, "member": name}); err != nil {
		return nil, err
	}
	first, err := readMain(filepath.Join(dir, bootstrap.GenesisName))
	if err != nil {
		return nil, err
	}
	if err := devnet.CheckResident(dir, name, first.Set); err != nil {
		return nil, err
	}
	return &channelPlace{filepath.Join(dir, server.ChannelsName, name), first, name}, nil
}

// add makes a channel's directory. It is made beside its place and renamed into it, so that a node that runs sees all
// of it or nothing.
func (p *channelPlace) add(genesis, sets []byte, s server.ChannelSettings, lost bool) (*server.Channel, error) {
	set, err := bootstrap.GenesisMembers(genesis)
	if err != nil {
		return nil, err
	}
	if lost && len(set.Members) == 1 {
		return nil, bootstrap.ErrAlone
	}
	place := filepath.Join(p.dir, set.Channel)
	tmp := place + bootstrap.Joining
	if _, err := os.Lstat(place); err == nil {
		return nil, fmt.Errorf("%s is there: move it away first", place)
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
	c, err := server.ReadChannel(tmp, strings.TrimSuffix(filepath.Base(tmp), bootstrap.Joining), p.first, p.member)
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(tmp))
	}
	if err := bootstrap.InitData(filepath.Join(tmp, server.ChannelData), filepath.Join(tmp, server.ChannelData+bootstrap.Joining), genesis, lost); err != nil {
		return nil, err
	}
	if err := os.Rename(tmp, place); err != nil {
		return nil, err
	}
	for d := p.dir; ; d = filepath.Dir(d) { // as far up as MkdirAll may have gone
		if err := durable.SyncDir(vfs.Default, d); err != nil {
			return nil, err
		}
		if d == filepath.Dir(p.dir) || d == filepath.Dir(d) {
			return c, nil
		}
	}
}

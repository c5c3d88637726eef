package memberdir

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
)

// ConfigureChannel writes the files of a member's node for a further channel to dir, and returns the path of its
// configuration. The genesis file has the members' addresses. The node relays revocations from mainNodes, which serve
// the channel main. needsTLS is set if clients reach a private channel's node from other machines.
func ConfigureChannel(
	dir string, c *member.Channel, memberName, genesis, main string, mainNodes []string,
) (path string, needsTLS bool, err error) {
	g, err := bootstrap.ReadGenesisFile(genesis, 0)
	if err != nil {
		return "", false, input.Usage(err)
	}
	own, ok := g.Addresses()[memberName]
	if !ok {
		return "", false, input.Usage(fmt.Errorf("%s has no addresses for a member %q; "+
			"give it peer_address and client_address", genesis, memberName))
	}
	if _, err := os.Lstat(filepath.Join(dir, configName)); err == nil {
		return "", false, input.Usage(fmt.Errorf("%s exists; a further channel needs a directory of its own",
			filepath.Join(dir, configName)))
	}
	config := member.NewConfig(memberName, c.ID, g.Addresses())
	config.MainNodes, config.MainChannel = mainNodes, main
	if needsTLS = c.Private() && own.Client != "" && config.Listen != own.Client; needsTLS {
		config.URLs = []string{"https://" + own.Client}
	}
	path, err = writeMemberDir(dir, config, c.GenesisBlock, bootstrap.FirstPolicy(c.Set, time.Now()))
	return path, needsTLS, err
}

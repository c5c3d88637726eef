// Package catalog lists the scenarios, and runs their stories (scripted worked examples) on a real node.
package catalog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/programs/devnet"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/circulation"
	"github.com/quorate-pki/quorate/scenarios/cloud"
	"github.com/quorate-pki/quorate/scenarios/equipment"
	"github.com/quorate-pki/quorate/scenarios/iot"
	"github.com/quorate-pki/quorate/scenarios/mec"
	"github.com/quorate-pki/quorate/scenarios/roaming"
	"github.com/quorate-pki/quorate/scenarios/spectrum"
)

// All returns the scenarios. A line here gives a scenario its commands, its demo, its benchmark and its end-to-end
// test.
func All() []scenarios.Scenario {
	return []scenarios.Scenario{
		equipment.Scenario(),
		spectrum.Scenario(),
		roaming.Scenario(),
		circulation.Scenario(),
		iot.Scenario(),
		cloud.Scenario(),
		mec.Scenario(),
	}
}

// Play runs a story on a new consortium of one member, in this process and in a temporary directory.
func Play(ctx context.Context, out io.Writer, story func(*scenarios.Stage)) error {
	return play(ctx, new(scenarios.Consortium), out, story)
}

// play starts a world, of which only the clock may be set, and runs a story on it.
func play(ctx context.Context, world *scenarios.Consortium, out io.Writer, story func(*scenarios.Stage)) (err error) {
	tmp, err := os.MkdirTemp("", "quorate-scenario-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(tmp)
	world.Dir = filepath.Join(tmp, "q")
	genesis, err := bootstrap.ReadGenesisFile("", 1)
	if err != nil {
		return err
	}
	if err := bootstrap.Create(world.Dir, genesis, world.Now()); err != nil {
		return err
	}
	policy, err := input.ReadPolicy(filepath.Join(world.Dir, bootstrap.PolicyName))
	if err != nil {
		return err
	}
	consortium, err := devnet.Open(world.Dir, bootstrap.QuietLog())
	if err != nil {
		return err
	}
	consortium.Now = world.Now
	members, err := consortium.Start(ctx, "127.0.0.1:0")
	if err != nil {
		return err
	}
	running := &nodes{members}
	defer func() { err = errors.Join(err, member.StopAll(running.members)) }()
	world.Nodes = devnet.URLs(members)
	if world.Client, err = client.New(client.Config{Nodes: world.Nodes, Policy: policy, Now: world.Now}); err != nil {
		return err
	}
	world.NewChannel = func(ctx context.Context, name string, genesis []byte) (*scenarios.Consortium, error) {
		return running.startChannel(ctx, world, filepath.Join(tmp, name), genesis)
	}
	return scenarios.Play(ctx, world, out, story)
}

// nodes are the running members of a story's channels.
type nodes struct{ members []*member.Member }

// startChannel creates a private channel in dir, and starts its members.
func (n *nodes) startChannel(
	ctx context.Context, main *scenarios.Consortium, dir string, genesis []byte,
) (*scenarios.Consortium, error) {
	private, err := devnet.CreateChannel(ctx, main.Client, main.Nodes, dir, genesis, main.Now)
	if err != nil {
		return nil, err
	}
	started, err := private.Start(ctx, "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	first := len(n.members)
	n.members = append(n.members, started...)
	// The client asks one node, so that a query sees every call before it.
	channel := &scenarios.Consortium{Dir: dir, Main: main, Nodes: devnet.URLs(started[:1])}
	channel.Restart = func(ctx context.Context, name string, meanwhile func()) error {
		i := slices.IndexFunc(started, func(m *member.Member) bool { return m.Name == name })
		if i < 1 {
			return fmt.Errorf("%s is not a member, or runs the client's node", name)
		}
		m := n.members[first+i]
		n.members[first+i] = nil // It stays stopped if meanwhile ends the story.
		n.members[first+i], err = private.Restart(ctx, m, "127.0.0.1:0", meanwhile)
		return err
	}
	keys, err := channel.Keys(started[0].Name, "service.key")
	if err != nil {
		return nil, err
	}
	channel.Client, err = client.New(client.Config{
		Nodes:   channel.Nodes,
		Channel: private.Set.Channel,
		Policy:  private.Set.Policy(0),
		Reader:  keys[0],
		Now:     main.Now,
	})
	return channel, err
}

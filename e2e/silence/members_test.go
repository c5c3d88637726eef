//go:build e2e && unix

package silence

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
)

// TestMembers is the row for the connections between the members' nodes.
func TestMembers(t *testing.T) { row{start: startMembers}.run(t) }

// startMembers starts two members, so that no entry becomes final without the connections between them.
func startMembers(t *testing.T) *cell {
	dir := filepath.Join(t.TempDir(), "q")
	genesis := testkit.Must(bootstrap.ParseGenesisFile(harness.FixedGenesis(2)))
	testkit.Check(t, bootstrap.Create(dir, genesis, time.Now()))
	toA, toB := newRelay(t, "tcp", freeAddress()), newRelay(t, "tcp", freeAddress())
	start := func(name string, own *relay) *process {
		path := bootstrap.MemberPath(dir, name, bootstrap.ConfigName)
		cfg := member.Config{
			Member:      name,
			Listen:      freeAddress(),
			ListenPeers: own.target,
			Peers:       map[string]string{"ca-a": toA.address, "ca-b": toB.address},
			FixedPeers:  []string{"ca-a", "ca-b"},
		}
		cfg.Locate(filepath.Dir(path))
		testkit.Check(t, os.WriteFile(path, testkit.Must(json.Marshal(map[string]any{"node": cfg})), 0o600))
		return startProcess(t, cfg.Listen, exec.Command("quorate", "serve", "--config", path))
	}
	a, b := start("ca-a", toA), start("ca-b", toB)

	policy := testkit.Must(input.ReadPolicy(filepath.Join(dir, bootstrap.PolicyName)))
	node := testkit.Must(client.New(client.Config{Nodes: []string{"http://" + a.monitor}, Policy: policy}))
	lineKey, _, err := input.ReadSigner(filepath.Join(dir, "orgs", "acme-cells", "line.key"))
	testkit.Check(t, err)
	publisher := &client.Publisher{Client: node, Signer: lineKey, Profile: 1, Now: time.Now}
	return &cell{
		daemon: a,
		relays: []*relay{toA, toB},
		work:   func(ctx context.Context) error { return publishDevice(ctx, node, publisher) },
		unrelated: func(ctx context.Context) error {
			if _, err := getOK(ctx, "http://"+a.monitor+"/readyz/ocsp"); err != nil {
				return err
			}
			_, _, err := node.Checkpoint(ctx)
			return err
		},
		reported: a.probeNames("/readyz", "unreachable: ca-b"),
		restartPeer: func() {
			b.kill()
			b = start("ca-b", toB)
		},
	}
}

// publishDevice publishes a new device, and waits for its receipt.
func publishDevice(ctx context.Context, node *client.Client, publisher *client.Publisher) error {
	serial := "ACME-" + rand.Text()
	der, err := harness.SelfIssued(serial)
	if err != nil {
		return err
	}
	channel, err := node.Channel(ctx)
	if err != nil {
		return err
	}
	outcomes, err := publisher.Publish(ctx, channel, []client.Item{{Name: serial, DER: der}})
	if err != nil {
		return err
	}
	if o := outcomes[0]; o.Found == nil {
		return fmt.Errorf("%s is not published: %v, %v", serial, o.Code, o.Err)
	}
	return nil
}

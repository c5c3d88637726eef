package node_test

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/peer"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// guessOnly returns a hook that leaves each member its own address, and those of the named members.
func guessOnly(names ...string) func(string, *peer.Config) {
	return func(self string, cfg *peer.Config) {
		maps.DeleteFunc(cfg.Addresses, func(name, _ string) bool {
			return name != self && !slices.Contains(names, name)
		})
	}
}

// awaitUnreachable waits until a member's node lists exactly the given members as unreachable.
func (c *cluster) awaitUnreachable(at string, want ...string) {
	c.t.Helper()
	c.eventually(fmt.Sprint(at, " lists ", want), func() error {
		if r := c.health(at).Reachability; !slices.Equal(r.Unreachable, want) || r.MayFail != 1-len(want) {
			return errors.New(r.String())
		}
		return nil
	})
}

// TestMembersMove starts four members from one first guess, and moves two of them at once. All then restart without any
// configured address, and one recovers its lost data from one first guess.
func TestMembersMove(t *testing.T) {
	c := newClusterWith(t, 4, func(c *nodetest.Cluster) { c.ConfigureNetwork = guessOnly("ca-a") })
	c.publish("ca-d", 1)
	for _, name := range c.Names() {
		c.awaitUnreachable(name)
	}

	c.Stop("ca-a")
	c.Stop("ca-b")
	c.awaitUnreachable("ca-c", "ca-a", "ca-b")
	moved := map[string]string{"ca-a": c.Move("ca-a"), "ca-b": c.Move("ca-b")}
	c.ConfigureNetwork = guessOnly()
	c.Start("ca-a", "ca-b")
	for _, name := range c.Names() {
		c.awaitUnreachable(name)
	}
	c.Stop("ca-d") // The quorum needs both members that moved.
	c.publish("ca-c", 1)

	for _, name := range c.Running() {
		c.Stop(name)
	}
	stored := map[string]string{}
	for _, a := range testkit.Must(node.ReadAnnouncements(vfs.Default, c.Dir("ca-c"))) {
		stored[a.Member] = a.Address
	}
	if len(stored) != 4 || stored["ca-a"] != moved["ca-a"] || stored["ca-b"] != moved["ca-b"] {
		t.Errorf("ca-c stored %v, want four addresses that include %v", stored, moved)
	}
	c.ConfigureNetwork = func(_ string, cfg *peer.Config) { cfg.Addresses = nil }
	c.Start("ca-a", "ca-b", "ca-c")
	c.publish("ca-a", 1)

	c.Wipe("ca-d")
	c.Move("ca-d")
	c.ConfigureNetwork = guessOnly("ca-b")
	c.Start("ca-d")
	c.awaitUnreachable("ca-a")
	c.Check(c.ctx, c.oracle)
}

// TestPeerAddresses checks that a client returns the members' addresses, and none that a node has altered.
func TestPeerAddresses(t *testing.T) {
	c := newCluster(t, 4, 0)
	c.publish("ca-a", 1)
	c.awaitUnreachable("ca-a")
	n := c.Node("ca-a")
	serve := func(peers func() wire.Peers) string {
		s := httptest.NewServer(api.New(api.Config{Channel: "main", Reader: n, Epochs: n, Peers: peers,
			Logger: slog.New(slog.DiscardHandler)}))
		t.Cleanup(s.Close)
		return s.URL
	}
	want := map[string]string{}
	for _, a := range n.Peers().Announcements {
		want[a.Member] = a.Address
	}
	if len(want) != 4 {
		t.Fatalf("the node has the addresses %v", want)
	}
	honest, replica, liar := serve(n.Peers), serve(nil), serve(func() wire.Peers {
		p := n.Peers()
		p.Announcements[1].Address = "liar.example:1"
		return p
	})
	ask := func(nodes ...string) (map[string]string, error) {
		cfg := client.Config{Nodes: nodes, Policy: c.C.Set.PolicyUntil(0, c.Now().Add(time.Hour).Unix()), Now: c.Now}
		return testkit.Must(client.New(cfg)).PeerAddresses(c.ctx)
	}
	if got, err := ask(replica, liar, honest); err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
	delete(want, "ca-b")
	if got, err := ask(liar); err != nil || !maps.Equal(got, want) {
		t.Errorf("from the liar alone: got %v, %v; want %v", got, err, want)
	}
	if _, err := ask(replica); !errors.Is(err, ledger.ErrNotFound) {
		t.Errorf("from a replica: got %v", err)
	}
}

// TestDamagedAddresses checks that a node replaces a damaged file of addresses.
func TestDamagedAddresses(t *testing.T) {
	c := newCluster(t, 1, 0)
	c.Stop("ca-a")
	if err := os.WriteFile(filepath.Join(c.Dir("ca-a"), layout.Addresses), []byte("noise"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := node.ReadAnnouncements(vfs.Default, c.Dir("ca-a")); !errors.Is(err, layout.ErrDamaged) {
		t.Errorf("got %v, want ErrDamaged", err)
	}
	c.Start("ca-a")
	if list, err := node.ReadAnnouncements(vfs.Default, c.Dir("ca-a")); err != nil || len(list) != 1 {
		t.Errorf("after a start: got %v, %v", list, err)
	}
}

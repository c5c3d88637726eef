package bootstrap

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
)

// TestMemberConfig checks where a member listens, and that it gets a monitor only on a machine of its own.
func TestMemberConfig(t *testing.T) {
	addresses := map[string]Addresses{
		"public": {Client: "a.example:1", Peer: "a.example:2"},
		"local":  {Client: "127.0.0.1:3", Peer: "[::1]:4"},
		"closed": {Peer: "c.example:5"},
	}
	for name, want := range map[string]string{
		"public": "127.0.0.1:8449,:1,:2,3",
		"local":  ",127.0.0.1:3,[::1]:4,3",
		"closed": ",127.0.0.1:8440,:5,3",
	} {
		var file struct {
			Monitor string
			Node    struct {
				Listen      string
				ListenPeers string `json:"listen_peers"`
				Peers       map[string]string
			}
		}
		testkit.Check(t, json.Unmarshal(new(genesisFile).memberConfig(name, ledger.Hash{}, addresses), &file))
		n := file.Node
		if got := fmt.Sprintf("%s,%s,%s,%d", file.Monitor, n.Listen, n.ListenPeers, len(n.Peers)); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}

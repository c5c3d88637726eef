package member

import (
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

func TestNewConfig(t *testing.T) {
	addresses := map[string]bootstrap.Addresses{
		"a": {Peer: "a.example:1", Client: "192.0.2.1:2"},
		"b": {Peer: "[::1]:3", Client: "localhost:4"},
		"c": {Peer: "c.example:5"},
	}
	for member, want := range map[string][2]string{
		"a": {":1", ":2"},
		"b": {"[::1]:3", "localhost:4"},
		"c": {":5", "127.0.0.1:8440"},
	} {
		c := NewConfig(member, ledger.Hash{}, addresses)
		if (c.Monitor != "") != (member == "a") {
			t.Errorf("%s has the monitor %q", member, c.Monitor)
		}
		if got := [2]string{c.ListenPeers, c.Listen}; got != want || c.Peers["a"] != "a.example:1" {
			t.Errorf("%s listens on %v, want %v; peers %v", member, got, want, c.Peers)
		}
	}
	c := NewConfig("a", ledger.Hash{}, bootstrap.LoopbackAddresses([]string{"a"}))
	if c.ListenPeers != "127.0.0.1:8540" || c.Peers["a"] != c.ListenPeers {
		t.Errorf("a sole member is not ready for peers: %+v", c)
	}
	c = NewConfig("a", ledger.Hash{}, map[string]bootstrap.Addresses{"a": {Client: "a.example:1"}})
	if c.ListenPeers != "" || c.Peers != nil {
		t.Errorf("a member without a peer address has peers: %+v", c)
	}
}

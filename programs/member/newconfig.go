package member

import (
	"encoding/hex"
	"net"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

// NewConfig returns the initial configuration of a member of a new consortium, for writing to a file. addresses has an
// entry for every member. The configuration expects the genesis block and the directory "keys" next to the file, and
// keeps the node's data there too. A member without a client address serves clients on
// 127.0.0.1:8440. A member that clients reach from other machines gets a monitor on 127.0.0.1:8449. The others may
// share a machine, so they do not.
func NewConfig(member string, channel ledger.Hash, addresses map[string]bootstrap.Addresses) *Config {
	c := &Config{
		Member:  member,
		Channel: hex.EncodeToString(channel[:]),
		Listen:  "127.0.0.1:8440",
	}
	if own := addresses[member].Client; own != "" {
		if c.Listen = listenAddress(own); c.Listen != own {
			c.Monitor = "127.0.0.1:8449"
		}
	}
	if addresses[member].Peer != "" {
		c.ListenPeers, c.Peers = listenAddress(addresses[member].Peer), map[string]string{}
		for name, a := range addresses {
			c.Peers[name] = a.Peer
		}
	}
	return c
}

// listenAddress returns the address to listen on so that others can reach a node at the given one. Unless that is a
// loopback address, the node listens on all interfaces, because its public address may belong to a NAT gateway.
func listenAddress(public string) string {
	_, port, _ := net.SplitHostPort(public)
	if bootstrap.IsLoopback(public) {
		return public
	}
	return ":" + port
}

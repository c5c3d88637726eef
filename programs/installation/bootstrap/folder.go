package bootstrap

import (
	"encoding/hex"
	"encoding/json"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
)

// The paths in a folder that a node uses. Package installation describes the whole layout.
const (
	ConfigName    = "quorate.json"
	PolicyFile    = "state/" + PolicyName
	NodeDir       = "state/node"
	GenesisFile   = NodeDir + "/" + GenesisName
	NodeKeysDir   = NodeDir + "/keys"
	NodeDataDir   = NodeDir + "/data"
	ResponderFile = NodeDir + "/" + ResponderName
)

// MemberPath returns a path of the layout, such as ConfigName, in the folder that [Create] has made for a member in the
// consortium's directory dir.
func MemberPath(dir, member, path string) string {
	return filepath.Join(dir, "members", member, filepath.FromSlash(path))
}

// writeMember creates a member's folder in a consortium's directory, and moves the node's keys there from orgs/.
func writeMember(dir, name string, genesis, policy, config []byte) error {
	in := func(path string) string { return MemberPath(dir, name, path) }
	if err := os.MkdirAll(in(NodeKeysDir), 0o700); err != nil {
		return err
	}
	for purpose, file := range MemberKeys {
		if purpose == ledger.KeyGovernance {
			continue // A person holds it.
		}
		if err := os.Rename(filepath.Join(dir, "orgs", name, file), in(NodeKeysDir+"/"+file)); err != nil {
			return err
		}
	}
	if err := ReplaceFile(in(GenesisFile), genesis); err != nil {
		return err
	}
	if err := ReplaceFile(in(PolicyFile), policy); err != nil {
		return err
	}
	if err := InitData(in(NodeDataDir), in(NodeDataDir)+".new", genesis, false); err != nil {
		return err
	}
	return durable.WriteFile(in(ConfigName), config, 0o600)
}

// memberConfig returns the configuration file of one of the first members. A member that clients reach from other
// machines gets a monitor. The others may share a machine, so they do not.
func (g *genesisFile) memberConfig(name string, channel ledger.Hash, addresses map[string]Addresses) []byte {
	own := addresses[name]
	node := map[string]any{"member": name, "channel": hex.EncodeToString(channel[:]), "listen": "127.0.0.1:8440"}
	file := map[string]any{"node": node}
	if own.Client != "" {
		node["listen"] = listenAddress(own.Client)
		if !IsLoopback(own.Client) {
			file["monitor"] = "127.0.0.1:8449"
		}
	}
	if own.Peer != "" {
		peers := map[string]string{}
		for name, a := range addresses {
			peers[name] = a.Peer
		}
		node["listen_peers"] = listenAddress(own.Peer)
		node["peers"] = peers
	}
	if g.MainNodes != nil {
		node["main_nodes"] = g.MainNodes
	}
	text, _ := json.MarshalIndent(file, "", "  ") // Strings always encode.
	return append(text, '\n')
}

// listenAddress returns the address to listen on so that others can reach a node at the given one. Unless that is a
// loopback address, the node listens on all interfaces, because its public address may belong to a NAT gateway.
func listenAddress(public string) string {
	_, port, _ := net.SplitHostPort(public)
	if IsLoopback(public) {
		return public
	}
	return ":" + port
}

// IsLoopback reports whether only this machine can reach an address.
func IsLoopback(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	ip, _ := netip.ParseAddr(host)
	return host == "localhost" || ip.IsLoopback() || strings.HasPrefix(address, "unix:")
}

// SyncDirs makes the entries of a directory and of all directories below it durable.
func SyncDirs(root string) error {
	return filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if !e.IsDir() {
			return nil
		}
		return durable.SyncDir(path)
	})
}

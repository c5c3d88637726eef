package bootstrap

import (
	"fmt"
	"net"
	"slices"
	"strconv"
)

// Addresses says where a member's node can be reached. Each address has the form host:port. Addresses go only into the
// nodes' configuration files, and not into the genesis block.
type Addresses struct {
	Peer   string `json:"peer_address,omitempty"`   // for the other members
	Client string `json:"client_address,omitempty"` // for clients
}

// Addresses returns the addresses in the genesis file, by member name. The map is empty if the file has none.
func (g *genesisFile) Addresses() map[string]Addresses {
	all := map[string]Addresses{}
	for _, o := range g.Organisations {
		if o.Addresses != (Addresses{}) {
			all[o.Name] = o.Addresses
		}
	}
	return all
}

// LoopbackAddresses returns addresses for members that all run on one machine. Client ports start at 8440, and peer
// ports at 8540.
func LoopbackAddresses(members []string) map[string]Addresses {
	all := map[string]Addresses{}
	for i, name := range members {
		all[name] = Addresses{Peer: fmt.Sprint("127.0.0.1:", 8540+i), Client: fmt.Sprint("127.0.0.1:", 8440+i)}
	}
	return all
}

// checkAddresses checks that only members have addresses, that either all or none of them have a peer address, and that
// all addresses are well formed and distinct.
func (g *genesisFile) checkAddresses() error {
	if len(g.Addresses()) == 0 {
		return nil
	}
	seen := map[string]bool{}
	for _, o := range g.Organisations {
		switch member := slices.Contains(o.Roles, "member"); {
		case !member && o.Addresses != (Addresses{}):
			return fmt.Errorf("organisation %q has an address but is not a member; remove the address", o.Name)
		case member && o.Peer == "" && g.members() > 1:
			return fmt.Errorf("member %q has no peer_address; give every member one, or remove all addresses", o.Name)
		}
		for _, address := range []string{o.Peer, o.Client} {
			if address == "" {
				continue
			}
			host, port, _ := net.SplitHostPort(address)
			if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || host == "" {
				return fmt.Errorf("member %q: address %q must have the form host:port", o.Name, address)
			}
			if seen[address] {
				return fmt.Errorf("member %q: address %s is used twice", o.Name, address)
			}
			seen[address] = true
		}
	}
	return nil
}

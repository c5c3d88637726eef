package installation

import (
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"syscall"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/programs/operator/component"
)

const (
	// DefaultPort is the first port of an installation, unless its owner chooses another.
	DefaultPort = 8440
	// PortCount is the length of the range in which an installation's ports lie.
	PortCount = 10

	loopback = "127.0.0.1"
)

// The ports of an installation, as distances from its first.
const (
	nodePort    = 0
	peerPort    = 1
	httpPort    = 2
	httpsPort   = 3
	loginPort   = 4
	adminPort   = 5
	monitorPort = 9
)

// Addresses are the addresses of a new installation.
type Addresses struct {
	// Host is the DNS name or IP address at which others reach this machine. If it is localhost or a loopback address,
	// nothing listens on another interface.
	Host string
	// Port is the first of the ports. In order, they are the node's API, the peer port, HTTP, HTTPS, login and the
	// admin API. The monitor has Port+9.
	Port int

	// only is the IP address or the name to which listeners for other machines are bound. Empty means all addresses.
	only string
}

// ChoosePort returns the first port of a range that is free on this machine. If port is 0, that is DefaultPort or the
// next free range above it. Otherwise it is port, or there is a usage error. The ports in taken never count as free.
func ChoosePort(port int, taken ...int) (int, error) {
	if last := 1<<16 - PortCount; port < 0 || port > last {
		return 0, input.Usage(fmt.Errorf("port %d is out of range: use 1 to %d", port, last))
	}
	if port != 0 {
		return port, checkPorts(port, taken)
	}
	const ranges = 20
	for port = DefaultPort; port < DefaultPort+ranges*PortCount; port += PortCount {
		if checkPorts(port, taken) == nil {
			return port, nil
		}
	}
	return 0, checkPorts(DefaultPort, taken)
}

// checkPorts checks that nothing listens on the ports of a range. It accepts a port that needs privileges, because the
// daemon may get them from its service manager.
func checkPorts(first int, taken []int) error {
	for _, offset := range []int{nodePort, peerPort, httpPort, httpsPort, loginPort, adminPort, monitorPort} {
		if err := checkPort(first+offset, taken); err != nil && !errors.Is(err, syscall.EACCES) {
			return input.Usage(fmt.Errorf("port %d is not free; choose the first of %d free ports with --port: %w",
				first+offset, PortCount, err))
		}
	}
	return nil
}

// checkPort checks that a port is not among the taken ones, and that this process can listen on it.
func checkPort(port int, taken []int) error {
	if slices.Contains(taken, port) {
		return errors.New("the CA that is taken over has it")
	}
	l, err := net.Listen("tcp", ":"+strconv.Itoa(port))
	if err != nil {
		return err
	}
	return l.Close()
}

// Check checks that the host is a DNS name in lower case, or an IP address that others can dial.
func (a Addresses) Check() error {
	ip, _ := netip.ParseAddr(a.Host)
	if !validName(a.Host) && (!ip.IsValid() || ip.IsUnspecified() || ip.Zone() != "") {
		return fmt.Errorf("--host %q is neither a DNS name nor an IP address; give it without a scheme or a port",
			a.Host)
	}
	return nil
}

// Local reports whether only this machine can reach the host.
func (a Addresses) Local() bool {
	ip, _ := netip.ParseAddr(a.Host)
	return a.Host == "localhost" || ip.IsLoopback()
}

func (a Addresses) at(host string, offset int) string {
	return net.JoinHostPort(host, strconv.Itoa(a.Port+offset))
}

// listen returns the address on which a listener for other machines listens.
func (a Addresses) listen(offset int) string {
	switch {
	case a.Host == "localhost":
		return a.at(loopback, offset)
	case a.Local():
		return a.at(a.Host, offset)
	}
	return a.at(a.only, offset)
}

// OpenNode returns the setting "listen" of a node that serves everybody who can reach the host.
func (a Addresses) OpenNode() string { return a.listen(nodePort) }

// NodeURL returns the URL at which others reach such a node.
func (a Addresses) NodeURL() string { return a.endpoint("http", nodePort).URL }

func (a Addresses) endpoint(scheme string, offset int) component.Endpoint {
	return component.Endpoint{Listen: a.listen(offset), URL: scheme + "://" + a.at(a.Host, offset)}
}

// NewFile returns the configuration of a folder that has only a node. The node's API and the monitor listen on
// loopback. The table of peers has only the member's own address.
func NewFile(name string, channel ledger.Hash, a Addresses) *File {
	return &File{
		Config: operator.Config{Settings: daemon.Settings{Monitor: a.at(loopback, monitorPort)}},
		Node: &member.Config{
			Member:      name,
			Channel:     hex.EncodeToString(channel[:]),
			Listen:      a.at(loopback, nodePort),
			ListenPeers: a.listen(peerPort),
			Peers:       map[string]string{name: a.at(a.Host, peerPort)},
		},
	}
}

// NewReplicaFile returns the configuration of a folder that has only a replica.
func NewReplicaFile(channel ledger.Hash, a Addresses, replica *member.ReplicaConfig) *File {
	return &File{
		Config: operator.Config{Settings: daemon.Settings{Monitor: a.at(loopback, monitorPort)}},
		Node:   &member.Config{Replica: replica, Channel: hex.EncodeToString(channel[:]), Listen: a.listen(nodePort)},
	}
}

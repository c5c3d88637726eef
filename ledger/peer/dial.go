package peer

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"
)

// Dial connects to a member and verifies its key. It takes at most 10 s. In TLS 1.3 the client finishes its handshake
// first, so a rejection by the member appears only at the first Read.
func (n *Network) Dial(ctx context.Context, protocol, member string) (*Conn, error) {
	return n.reach(ctx, protocol, member, true)
}

// reach implements Dial. If proved is false, it accepts any server key, and the Conn has no peer name.
func (n *Network) reach(ctx context.Context, protocol, member string, proved bool) (*Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	defer context.AfterFunc(n.ctx, cancel)()
	c, err := n.dial(ctx, protocol, member, proved)
	if err != nil && n.ctx.Err() != nil {
		err = net.ErrClosed
	}
	if err != nil {
		return nil, fmt.Errorf("dialling member %q: %w", member, err)
	}
	return c, nil
}

// dial tries a member's addresses in turn.
func (n *Network) dial(ctx context.Context, protocol, member string, proved bool) (*Conn, error) {
	n.mu.Lock()
	key := n.keys[member]
	addresses := n.addressesOf(member)
	if protocol == Exchange {
		key = n.exchangeKey(member)
	}
	n.mu.Unlock()
	switch {
	case key == "" && proved:
		return nil, errors.New("no such member")
	case member == n.self:
		return nil, errors.New("a member cannot dial itself")
	case len(addresses) == 0:
		return nil, errors.New("no address is known")
	case !proved:
		key = ""
	}
	var errs []error
	for _, address := range addresses {
		c, err := n.connect(ctx, connInfo{key: key, protocol: protocol, to: member, address: address})
		if err == nil {
			return c, nil
		}
		errs = append(errs, err)
		n.mu.Lock()
		n.failed[member] = address
		n.mu.Unlock()
		if ctx.Err() != nil {
			break
		}
	}
	return nil, errors.Join(errs...)
}

// addressesOf returns the addresses at which to try a member: the announced one, and then the configured one. The
// second helps if both ends have moved. An address that has just failed comes last, because it may use up the time
// limit again. The caller must hold n.mu.
func (n *Network) addressesOf(member string) []string {
	announced := n.announced[member].Address
	configured := n.addresses[member]
	switch {
	case announced == "" && configured == "":
		return nil
	case announced == "" || announced == configured || n.fixed[member]:
		return []string{configured}
	case configured == "":
		return []string{announced}
	case n.failed[member] == announced:
		return []string{configured, announced}
	}
	return []string{announced, configured}
}

// keepAlive makes the kernel close an idle connection within five seconds if its path has died, as it does when a
// firewall loses its state. Otherwise a request would have to time out on each of a member's idle connections in turn.
func keepAlive(raw net.Conn) {
	if tcp, ok := raw.(*net.TCPConn); ok {
		probes := net.KeepAliveConfig{Enable: true, Idle: 2 * time.Second, Interval: time.Second, Count: 3}
		_ = tcp.SetKeepAliveConfig(probes) // A system that lacks these options keeps its slower default.
	}
}

// connect opens the connection that to describes. If to has no key, it accepts any server key.
func (n *Network) connect(ctx context.Context, to connInfo) (*Conn, error) {
	var dialer net.Dialer
	if to.address != n.addresses[to.to] {
		dialer.ControlContext = n.checkAnnounced
	}
	raw, err := dialer.DialContext(ctx, "tcp", to.address)
	if err != nil {
		return nil, err
	}
	keepAlive(raw)
	if !n.track(raw) {
		_ = raw.Close()
		return nil, net.ErrClosed
	}
	cfg := n.clientTLS(to.protocol, to.key)
	if cert, ok := ctx.Value(presentKey{}).(tls.Certificate); ok {
		cfg.Certificates = []tls.Certificate{cert}
	}
	member := to.to
	if to.key == "" {
		cfg.VerifyConnection = nil
		member = ""
	}
	c := &Conn{Conn: tls.Client(raw, cfg), peer: member, protocol: to.protocol, n: n, raw: raw}
	if err := c.negotiate(ctx); err != nil {
		_ = raw.Close()
		n.forget(raw)
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ctx.Err() == nil { // otherwise Close has already closed it
		n.open[raw] = to
	}
	return c, nil
}

// negotiate performs a client's TLS handshake, and checks that the server has agreed to the connection's protocol.
func (c *Conn) negotiate(ctx context.Context) error {
	if err := c.HandshakeContext(ctx); err != nil {
		return err
	}
	if got := c.ConnectionState().NegotiatedProtocol; got != c.protocol {
		return fmt.Errorf("it answers with protocol %q, not %q", got, c.protocol)
	}
	return nil
}

// checkAnnounced refuses to connect to this machine or to a link-local address that another member has announced. It
// sees the address after DNS. Loopback is allowed if this member's own address is there too, as when all share one
// machine.
func (n *Network) checkAnnounced(ctx context.Context, _, address string, _ syscall.RawConn) error {
	target, err := netip.ParseAddrPort(address)
	if err != nil {
		return err
	}
	if ip := target.Addr().Unmap(); ip.IsGlobalUnicast() || ip.IsLoopback() && n.onLoopback(ctx) {
		return nil
	}
	return errors.New("the member announced a loopback or link-local address")
}

// onLoopback reports whether this member's own address is a loopback address.
func (n *Network) onLoopback(ctx context.Context) bool {
	n.mu.Lock()
	host, _, err := net.SplitHostPort(n.ownAddress())
	n.mu.Unlock()
	if err != nil {
		return false
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	return err == nil && slices.ContainsFunc(ips, netip.Addr.IsLoopback)
}

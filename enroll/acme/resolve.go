package acme

import (
	"context"
	"net"
	"net/netip"
	"strings"
)

// The addresses at which systemd-resolved listens. The first also answers by multicast, and the second only forwards.
const (
	resolvedStub  = "127.0.0.53:53"
	resolvedProxy = "127.0.0.54:53"
)

// Resolver returns the resolver that a challenge uses for a host, and the name to look up with it.
//
// The search list applies only to a name of one label. Otherwise the owner of a name below a search domain, such as
// pay.corp.example.svc.cluster.local, could answer for pay.corp.example. Multicast DNS, in which any host on the link
// can answer, applies only to a name directly below "local" (RFC 6762 section 3).
func Resolver(host string) (_ *net.Resolver, name string) {
	if _, err := netip.ParseAddr(host); err == nil || !strings.Contains(host, ".") {
		return net.DefaultResolver, host
	}
	name = strings.ToLower(strings.TrimSuffix(host, ".")) + "."
	labels, local := strings.CutSuffix(name, ".local.")
	if local && !strings.Contains(labels, ".") {
		return net.DefaultResolver, name
	}
	// Unlike the C library, Go's resolver has no multicast, and finds a name with a final dot in /etc/hosts.
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, server string) (net.Conn, error) {
		if local && server == resolvedStub {
			server = resolvedProxy
		}
		return new(net.Dialer).DialContext(ctx, network, server)
	}}, name
}

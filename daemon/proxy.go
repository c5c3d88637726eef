package daemon

import (
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// The ways in which a trusted proxy passes on the client's address.
const (
	// ProxyProtocol is HAProxy's PROXY protocol, version 1 or 2. Every connection from the proxy must start with it.
	ProxyProtocol = "proxy-protocol"
	// XForwardedFor is the header X-Forwarded-For, which the proxy must set or append to.
	XForwardedFor = "x-forwarded-for"
	// Forwarded is the parameter "for" of the header Forwarded (RFC 7239), which the proxy must set or append to.
	Forwarded = "forwarded"
)

// maxHops limits how many proxies of a chain are followed.
const maxHops = 8

type proxy struct {
	network netip.Prefix
	method  string
}

// proxies are the trusted proxies, with the smallest network first.
type proxies []proxy

func parseProxies(settings map[string]string) (proxies, error) {
	var out proxies
	for text, method := range settings {
		network, err := parseNetwork(text)
		if err != nil {
			return nil, err
		}
		if method != ProxyProtocol && method != XForwardedFor && method != Forwarded {
			return nil, fmt.Errorf("%s: unknown method %q: use %s, %s or %s",
				text, method, ProxyProtocol, XForwardedFor, Forwarded)
		}
		if slices.ContainsFunc(out, func(p proxy) bool { return p.network == network }) {
			return nil, fmt.Errorf("%s appears twice", network)
		}
		out = append(out, proxy{network, method})
	}
	slices.SortFunc(out, func(a, b proxy) int { return b.network.Bits() - a.network.Bits() })
	return out, nil
}

// parseNetwork parses an IP address, or a network in CIDR notation.
func parseNetwork(text string) (netip.Prefix, error) {
	if ip, err := netip.ParseAddr(text); err == nil {
		return ip.Unmap().Prefix(ip.Unmap().BitLen())
	}
	network, err := netip.ParsePrefix(text)
	if err != nil {
		return network, fmt.Errorf("%q is neither an IP address nor a network such as 10.0.0.0/24", text)
	}
	return network.Masked(), nil
}

// method returns how the proxy at an address passes on the client's address, or "" if the address is not trusted.
func (ps proxies) method(ip netip.Addr) string {
	for _, p := range ps {
		if p.network.Contains(ip) {
			return p.method
		}
	}
	return ""
}

// client returns the address of the client on whose behalf peer sent a request. Each proxy appends the address that it
// saw, so client reads the headers from their end, and stops at the first address that is not a trusted proxy. Anything
// before that came from the client. If a proxy gave no usable address, that proxy counts as the client.
func (ps proxies) client(peer netip.Addr, header http.Header) netip.Addr {
	// A chain must use one header, because a proxy passes on the other one as its client wrote it.
	method := ps.method(peer)
	if method != XForwardedFor && method != Forwarded {
		return peer
	}
	rest := strings.Join(header.Values(method), ",")
	for range maxHops {
		comma := strings.LastIndexByte(rest, ',')
		element := rest[comma+1:]
		if method == Forwarded {
			element = forwardedFor(element)
		}
		next := addressOf(strings.TrimSpace(element))
		if !next.IsValid() {
			break
		}
		peer = next
		rest = rest[:max(comma, 0)]
		if ps.method(peer) != method {
			break
		}
	}
	return peer
}

// forwardedFor returns the parameter "for" of one element of a Forwarded header. It returns "" if a quoted value
// contains a separator, because a client could hide a parameter in a value that it chooses, such as the host.
func forwardedFor(element string) (address string) {
	for pair := range strings.SplitSeq(element, ";") {
		if strings.Count(pair, `"`)%2 != 0 {
			return ""
		}
		if name, value, _ := strings.Cut(strings.TrimSpace(pair), "="); strings.EqualFold(name, "for") {
			address = strings.Trim(value, `"`)
		}
	}
	return address
}

// addressOf returns the IP address in a text that may also have a port. It returns the zero Addr for anything else.
func addressOf(text string) netip.Addr {
	withPort, err := netip.ParseAddrPort(text)
	ip := withPort.Addr()
	if err != nil {
		ip, _ = netip.ParseAddr(strings.Trim(text, "[]"))
	}
	return ip.Unmap().WithZone("")
}

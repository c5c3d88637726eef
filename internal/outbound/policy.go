package outbound

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"syscall"
	"time"

	"github.com/quorate-pki/quorate/reason"
)

// Setting is the name of Policy.Allow in a service's configuration file.
const Setting = "outbound.allow"

// A Policy says where connections may go. The zero value allows public addresses only, and uses no proxy.
type Policy struct {
	// Allow has the networks that may be reached although they are not public.
	Allow []netip.Prefix `json:"allow,omitempty"`
	// Proxy is the URL of a proxy for HTTP clients. The proxy variables of the environment have no effect. A proxy
	// resolves names again, so it must refuse internal addresses itself.
	Proxy string `json:"proxy,omitempty"`
	// Flag is the command-line flag that sets Allow. Refusals name it, or Setting if it is empty.
	Flag string `json:"-"`
	// Resolver looks up the names that Dial gets. Nil means the default resolver.
	Resolver *net.Resolver `json:"-"`
}

// Loopback returns a policy that also allows this machine, for development consortia and tests.
func Loopback() Policy { return Policy{Allow: prefixes("127.0.0.0/8", "::1/128")} }

var (
	// special has the networks that are not globally reachable (the IANA special-purpose registries, RFC 6890), and
	// those that tunnel to an IPv4 address. Every IPv6 address outside globalIPv6 is special too.
	special = prefixes("0.0.0.0/8", "10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "169.254.0.0/16", "172.16.0.0/12",
		"192.0.0.0/24", "192.0.2.0/24", "192.88.99.0/24", "192.168.0.0/16", "198.18.0.0/15", "198.51.100.0/24",
		"203.0.113.0/24", "224.0.0.0/3", "2001::/23", "2001:db8::/32", "2002::/16", "3fff::/20")
	globalIPv6 = netip.MustParsePrefix("2000::/3")
	// nat64 is the well-known prefix of RFC 6052. Its last four bytes are the IPv4 address that a connection reaches.
	nat64 = netip.MustParsePrefix("64:ff9b::/96")
	// metadata has the addresses at which cloud providers hand out a machine's credentials. Some are inside networks
	// that operators allow as a whole, so only a prefix of a single address allows them.
	metadata = prefixes("169.254.0.0/16", "100.100.100.200/32", "168.63.129.16/32", "fd00:ec2::/64", "fd00:c1::/64")
)

func prefixes(texts ...string) (list []netip.Prefix) {
	for _, text := range texts {
		list = append(list, netip.MustParsePrefix(text))
	}
	return list
}

func contains(list []netip.Prefix, a netip.Addr) bool {
	return slices.ContainsFunc(list, func(p netip.Prefix) bool { return p.Contains(a) })
}

// check returns reason.AddressRefused unless connections may go to the address.
func (p Policy) check(a netip.Addr) error {
	a = a.WithZone("").Unmap()
	if nat64.Contains(a) {
		a = netip.AddrFrom4([4]byte(a.AsSlice()[12:]))
	}
	alone := netip.PrefixFrom(a, a.BitLen())
	public := !contains(special, a) && (a.Is4() || globalIPv6.Contains(a))
	if slices.Contains(p.Allow, alone) || !contains(metadata, a) && (public || contains(p.Allow, a)) {
		return nil
	}
	return reason.New(reason.AddressRefused, "%s is not a public address; to allow it, add %s to %s",
		a, alone, cmp.Or(p.Flag, Setting))
}

// Dial is like net.Dialer.DialContext, but fails with reason.AddressRefused for an address that the policy does not
// allow. It checks each address just before it connects, so a name cannot resolve to another one in between. It never
// uses the proxy.
func (p Policy) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	check := func(_, address string, _ syscall.RawConn) error {
		to, err := netip.ParseAddrPort(address)
		if err != nil {
			return err
		}
		return p.check(to.Addr())
	}
	dialer := net.Dialer{Timeout: 10 * time.Second, Resolver: p.Resolver, Control: check}
	return dialer.DialContext(ctx, network, address)
}

// Validate returns an error if the proxy's URL is malformed.
func (p Policy) Validate() error {
	_, err := p.proxyURL()
	return err
}

// proxyURL returns nil if there is no proxy. Its error does not quote the URL, which may have a password.
func (p Policy) proxyURL() (*url.URL, error) {
	if p.Proxy == "" {
		return nil, nil
	}
	u, err := url.Parse(p.Proxy)
	if err != nil || u.Host == "" || !slices.Contains([]string{"http", "https", "socks5"}, u.Scheme) {
		return nil, errors.New("the outbound proxy must be an http, https or socks5 URL, such as http://proxy.example:3128")
	}
	return u, nil
}

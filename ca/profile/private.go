package profile

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/reason"
)

// PrivateSuffixes returns the domains that anybody may use in a private network: "internal" (ICANN resolution
// 2024.07.29.06), "home.arpa" (RFC 8375), "local" (RFC 6762) and those in appendix G of RFC 6762. Nobody can own one of
// them as a whole.
func PrivateSuffixes() []string {
	return []string{"internal", "home.arpa", "local", "lan", "home", "corp", "intranet", "private"}
}

// PrivateName reports whether a lower-case host name or wildcard has one label, or lies in a private suffix. Such a
// name has no owner, unless a registered namespace contains it. PrivateName does not check the name's syntax.
func PrivateName(name string) bool {
	return !strings.Contains(name, ".") || slices.ContainsFunc(PrivateSuffixes(), func(suffix string) bool {
		rest, ok := strings.CutSuffix(name, suffix)
		return ok && (rest == "" || strings.HasSuffix(rest, "."))
	})
}

// ValidHostName is like ValidDNSName, but it also accepts a name of one label, such as "nas". It refuses a last label
// of digits, which would look like an IP address (RFC 1123 section 2.1).
func ValidHostName(name string) bool {
	return !only(lastLabel(name), digits) &&
		(ValidDNSName(name) || !strings.Contains(name, ".") && ValidDNSName(name+".x"))
}

// PrivateAddress reports whether an operator certificate may have an IP address. It may have those of RFC 1918, the
// shared address space of RFC 6598, the unique local addresses of RFC 4193, and loopback addresses.
func PrivateAddress(addr netip.Addr) bool {
	return addr.Zone() == "" && slices.ContainsFunc([]string{
		"10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7", "127.0.0.0/8", "::1/128",
	}, func(prefix string) bool { return netip.MustParsePrefix(prefix).Contains(addr) })
}

// onlyForOperators notes a name that only an operator certificate may have, with the refusal for any other certificate.
func (c *Certificate) onlyForOperators(refusal *reason.Error) {
	if c.notAnIdentity == nil {
		c.notAnIdentity = refusal
	}
}

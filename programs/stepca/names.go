package stepca

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/smallstep/certificates/authority/policy"
	"golang.org/x/net/idna"
	"golang.org/x/net/publicsuffix"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/ledger"
)

// namesOf returns a certificate's DNS names and IP addresses in canonical form.
func namesOf(cert *x509.Certificate) (names []string) {
	for _, name := range cert.DNSNames {
		names = append(names, strings.ToLower(name))
	}
	for _, ip := range cert.IPAddresses {
		names = append(names, ip.String())
	}
	return names
}

// namespaceOf returns the registrable domain of a DNS name, or "" if the name needs or can have no owner. A domain such
// as corp.local needs one, because only its owner can have challenges for a pattern there.
func namespaceOf(name string) string {
	if labels := strings.Split(name, "."); len(labels) > 2 && strings.HasSuffix(name, ".local") {
		return labels[len(labels)-2] + ".local"
	}
	name = strings.TrimPrefix(name, "*.")
	if profile.PrivateName(name) || !profile.ValidHostName(name) {
		return ""
	}
	domain, _ := publicsuffix.EffectiveTLDPlusOne(name) // A public suffix has none.
	if domain == "3gppnetwork.org" {                    // The ledger grants these names only with a PLMN.
		return ""
	}
	return domain
}

// unfit says why no credential could grant a certificate's names. It returns "" if one could.
func unfit(cert *x509.Certificate) string {
	switch {
	case cert.IsCA:
		return "it is a CA certificate"
	case len(cert.EmailAddresses) > 0:
		return "the ledger refuses the email address " + cert.EmailAddresses[0]
	case len(cert.URIs) > 0:
		if _, ok := profile.URIHost(cert.URIs[0].String()); !ok {
			return fmt.Sprintf("the ledger refuses the URI %s, whose host nobody can own", cert.URIs[0])
		}
		return fmt.Sprintf("no credential can grant the URI %s", cert.URIs[0])
	case len(namesOf(cert)) == 0:
		return "it has no DNS name and no IP address"
	}
	for _, name := range namesOf(cert) {
		if profile.ValidDNSName(strings.TrimPrefix(name, "*.")) && net.ParseIP(name) == nil &&
			!profile.PrivateName(name) && namespaceOf(name) == "" {
			return fmt.Sprintf("the ledger refuses the name %q, which nobody can own", name)
		}
	}
	return ""
}

// A namer turns the names in use into rules. No rule matches a name that step-ca's policy refuses.
type namer struct {
	engine      policy.X509Policy // nil if step-ca allows every name
	allow, deny policy.X509NameOptions
	hosts       []string // the service's own
}

func newNamer(rules *policy.X509PolicyOptions, hosts []string) (*namer, error) {
	n := &namer{
		allow: *cmp.Or(rules.GetAllowedNameOptions(), new(policy.X509NameOptions)),
		deny:  *cmp.Or(rules.GetDeniedNameOptions(), new(policy.X509NameOptions)),
		hosts: hosts,
	}
	var err error
	if n.engine, err = policy.NewX509PolicyEngine(rules); err != nil {
		return nil, fmt.Errorf("step-ca's name policy: %w", err)
	}
	return n, nil
}

// allows reports whether step-ca's policy allows a name, which may also become the common name.
func (n *namer) allows(name string) bool {
	return n.engine == nil || n.engine.AreSANsAllowed([]string{name}) == nil &&
		!slices.ContainsFunc(n.deny.CommonNames, func(denied string) bool { return strings.EqualFold(denied, name) })
}

// widen returns the pattern or network of a name's neighbours, so that a new host can enrol as it did before. It
// returns the name itself unless step-ca's policy allows all neighbours, apart from those that [namer.denials] lists.
func (n *namer) widen(name string) string {
	if slices.Contains(n.hosts, name) { // No rule grants it, so it must not open its neighbours.
		return name
	}
	if address, err := netip.ParseAddr(name); err == nil {
		if network := networkOf(address); !network.IsSingleIP() && n.allowsNetwork(network) {
			return network.String()
		}
		return name
	}
	_, parent, _ := strings.Cut(name, ".")
	owned := namespaceOf(name) != "" && ledger.WithinDNS(parent, namespaceOf(name))
	private := parent != "" && parent != "local" && profile.PrivateName("*."+parent)
	listed := slices.ContainsFunc(n.allow.DNSDomains, func(rule string) bool { return toASCII(rule) == "*."+parent })
	if (owned || private) && (listed || !n.allow.HasNames()) {
		return "*." + parent
	}
	return name
}

// networkOf returns the usual subnet of an address. A loopback or link-local address stands alone.
func networkOf(address netip.Addr) netip.Prefix {
	bits := 64
	if address.IsLoopback() || address.IsLinkLocalUnicast() {
		bits = address.BitLen()
	} else if address.Is4() {
		bits = 24
	}
	return netip.PrefixFrom(address, bits).Masked()
}

func (n *namer) allowsNetwork(network netip.Prefix) bool {
	covers := func(rule string) bool {
		p, err := netip.ParsePrefix(rule)
		return err == nil && p.Bits() <= network.Bits() && p.Contains(network.Addr())
	}
	return len(n.deny.IPRanges)+len(n.deny.CommonNames) == 0 &&
		(!n.allow.HasNames() || slices.ContainsFunc(n.allow.IPRanges, covers))
}

// denials returns the rules for those names that step-ca denies and one of the patterns matches.
func (n *namer) denials(patterns []string) (rules enroll.Policy) {
	for _, name := range slices.Concat(n.deny.DNSDomains, n.deny.CommonNames) {
		name = toASCII(name)
		_, parent, _ := strings.Cut(name, ".")
		if slices.Contains(patterns, "*."+parent) && profile.ValidHostName(name) {
			rules = append(rules, enroll.Rule{Action: enroll.Deny, Name: name})
		}
	}
	return rules
}

// toASCII returns a name or a pattern in the form in which step-ca's policy compares it.
func toASCII(name string) string {
	host, isPattern := strings.CutPrefix(strings.TrimSpace(name), "*.")
	if ascii, err := idna.Lookup.ToASCII(host); err == nil {
		host = ascii
	}
	if isPattern {
		host = "*." + host
	}
	return strings.ToLower(host)
}

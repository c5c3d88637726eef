package enroll

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/smallstep/certificates/policy"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/reason"
)

// MaxRules is the largest number of rules in a Policy.
const MaxRules = 256

// An Action is what a Rule does with the names that it matches.
type Action string

// The actions. Deny overrides Allow, and Allow overrides Challenge.
const (
	Allow     Action = "allow"     // grants the name
	Challenge Action = "challenge" // grants the name to an ACME account that passes a challenge for it
	Deny      Action = "deny"      // refuses the name
)

// A Rule is one line of a Policy.
type Rule struct {
	Action Action `json:"action"`
	// Name is a DNS name, a pattern, or a private IP address or network. As in step-ca, the pattern "*.example.com"
	// matches the names that have exactly one more label.
	Name string `json:"name"`
	// Source says where the rule was written, as in "names.txt:3". It appears in errors and is not stored.
	Source string `json:"source,omitempty"`
}

// A Policy says which names the holder of a credential can get. It refuses every name that no rule matches.
type Policy []Rule

// Rules returns a policy with one rule for each name.
func Rules(action Action, names ...string) (p Policy) {
	for _, name := range names {
		p = append(p, Rule{Action: action, Name: name})
	}
	return p
}

// ParsePolicy parses a policy file. Each line has an action and a name, and "#" starts a comment. An error has the code
// reason.CredentialSettingsInvalid, and starts with the file and the line.
func ParsePolicy(file string, text []byte) (Policy, error) {
	var p Policy
	for i, line := range strings.Split(strings.TrimPrefix(string(text), "\uFEFF"), "\n") {
		line, _, _ = strings.Cut(line, "#")
		words := strings.Fields(line)
		source := fmt.Sprintf("%s:%d", file, i+1)
		switch len(words) {
		case 0:
		case 2:
			p = append(p, Rule{Action(words[0]), words[1], source})
		default:
			return nil, invalidSettings("%s: want an action and one name, as in \"allow www.example.com\"", source)
		}
	}
	return p.normalize()
}

func invalidSettings(format string, args ...any) error {
	return reason.New(reason.CredentialSettingsInvalid, format, args...)
}

// normalize checks the form of the rules, and returns them with their names in canonical form.
func (p Policy) normalize() (Policy, error) {
	p = slices.Clone(p)
	for i := range p {
		err := p[i].normalize()
		if i == MaxRules {
			err = fmt.Errorf("a policy has at most %d rules", MaxRules)
		}
		if err != nil {
			return nil, reason.InField(p[i].field(), invalidSettings("%s%v", p[i].prefix(), err))
		}
	}
	return p, nil
}

func (r *Rule) normalize() error {
	if r.Action != Allow && r.Action != Challenge && r.Action != Deny {
		return fmt.Errorf("the action %q is not allow, challenge or deny", r.Action)
	}
	r.Name = canonicalName(r.Name)
	switch network, isIP := r.network(); {
	case !isIP && !isNameOrPattern(r.Name):
		return fmt.Errorf("%q is not a DNS name, a pattern such as *.example.com, an IP address or a network", r.Name)
	case r.Action == Challenge && r.Name == "*.local": // Multicast DNS resolves these names (RFC 6762).
		return fmt.Errorf("any host on the link can pass a challenge for %s; list each name exactly", r.Name)
	case isIP && network != network.Masked():
		return fmt.Errorf("%s has host bits; write %s or %s", r.Name, network.Masked(), network.Addr())
	case isIP && !profile.PrivateAddress(network.Addr()):
		return fmt.Errorf("%s is not private, and public addresses have no owner on the ledger", r.Name)
	}
	_, err := policy.New(r.option())
	return err
}

// field returns the flag that gives such a rule.
func (r Rule) field() string {
	return map[Action]string{Allow: "allow", Challenge: "challenge-name", Deny: "deny"}[r.Action]
}

// prefix returns the start of an error message about the rule.
func (r Rule) prefix() string {
	if r.Source == "" {
		return ""
	}
	return r.Source + ": "
}

// network returns the addresses that the rule matches, unless it is a rule for DNS names.
func (r Rule) network() (netip.Prefix, bool) {
	if addr, err := netip.ParseAddr(r.Name); err == nil {
		return netip.PrefixFrom(addr, addr.BitLen()), true
	}
	network, err := netip.ParsePrefix(r.Name)
	return network, err == nil
}

func (r Rule) isExact() bool { return !strings.ContainsAny(r.Name, "*/") }

func (r Rule) option() policy.NamePolicyOption {
	if _, isIP := r.network(); isIP {
		return policy.WithPermittedIPsOrCIDRs(r.Name)
	}
	return policy.WithPermittedDNSDomains(r.Name)
}

// matches reports whether the rule matches a canonical name. Each rule gets an engine of its own, because an engine
// with several kinds of constraint can allow a name that none of them matches.
func (r Rule) matches(name string) bool {
	if r.isExact() {
		return r.Name == name
	}
	engine, err := policy.New(r.option(), policy.WithAllowLiteralWildcardNames())
	if err != nil {
		return false
	}
	if ip := net.ParseIP(name); ip != nil {
		return engine.IsIPAllowed(ip) == nil
	}
	return engine.IsDNSAllowed(name) == nil
}

// decide returns the action for a canonical name. A wildcard name is denied if its certificate would be valid for a
// denied name.
func (p Policy) decide(name string) Action {
	action := Deny
	for _, r := range p {
		switch {
		case r.Action == Deny && (r.matches(name) || covers(name, r.Name)):
			return Deny
		case r.Action != Deny && action != Allow && r.matches(name):
			action = r.Action
		}
	}
	return action
}

// lists reports whether a rule grants exactly this name.
func (p Policy) lists(name string) bool {
	return slices.ContainsFunc(p, func(r Rule) bool { return r.Action != Deny && r.isExact() && r.Name == name })
}

// covers reports whether a certificate for name is valid for a host.
func covers(name, host string) bool {
	_, parent, _ := strings.Cut(host, ".")
	return name == host || name == "*."+parent
}

// canonicalName returns an IP address in its standard form, and any other name in lower case.
func canonicalName(name string) string {
	if addr, err := netip.ParseAddr(name); err == nil {
		return addr.Unmap().WithZone("").String()
	}
	return strings.ToLower(name)
}

// isNameOrPattern reports whether a text is a host name, or "*." followed by a domain. That domain may have one label
// only if it is a private suffix, as in "*.internal".
func isNameOrPattern(text string) bool {
	host, isPattern := strings.CutPrefix(text, "*.")
	return profile.ValidHostName(host) && (!isPattern || strings.Contains(host, ".") || profile.PrivateName(text))
}

package stepca

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/smallstep/certificates/authority/config"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/enroll"
)

// A Grant is the credential and the template that stand for one provisioner.
type Grant struct {
	Provisioner string                    `json:"provisioner"`
	Type        string                    `json:"type"`
	Settings    enroll.CredentialSettings `json:"credential"`
	Template    authority.Definition      `json:"template"`
	Usages      []string                  `json:"usages"`
	// Off has the reasons for which the credential is switched off.
	Off []string `json:"off,omitempty"`
	// Unresolved are the names whose network is unknown, so that only dns-01 may work for them.
	Unresolved []string `json:"unresolved,omitempty"`

	from         Provisioner
	certificates []Certificate
	granted      map[string]bool // the names of the certificates that a rule matches
}

// hasCredential reports whether a provisioner's clients can do anything after the takeover.
func (p Provisioner) hasCredential() bool {
	if p.isACME() {
		return enroll.ValidDirectory(p.Name)
	}
	return p.Renews
}

func (p Provisioner) supportedChallenges() []string {
	return slices.DeleteFunc(slices.Clone(p.Challenges), func(kind string) bool {
		return !slices.Contains(enroll.ChallengeTypes(), kind)
	})
}

// digest identifies what a provisioner grants, so that a later import can tell whether that has changed.
func (s *Source) digest(p Provisioner) string {
	// These values have only strings and numbers, so they always encode.
	data, _ := json.Marshal([]any{p, s.Policy, s.Config.AuthorityConfig.Template})
	return fmt.Sprintf("%.16x", sha256.Sum256(data))
}

// newGrant proposes the credential of a provisioner from its valid certificates.
func (p *Plan) newGrant(s *Source, from Provisioner, certs []Certificate, n *namer, o Options) *Grant {
	g := &Grant{Provisioner: from.Name, Type: from.Type, from: from, certificates: certs}
	g.setTemplate(s.Config.AuthorityConfig)
	g.Settings = enroll.CredentialSettings{
		RenewalOnly: !from.isACME(),
		Label:       fmt.Sprintf("step-ca's %s provisioner %.40s", from.Type, strconv.Quote(from.Name)),
		Template:    g.Template.Name,
		Expires:     enroll.Never(),
	}
	action := enroll.Allow
	if from.isACME() {
		action = enroll.Challenge
		g.setACME(o.Addresses)
	}
	g.setNames(action, n, "host."+p.Namespaces[0])
	for _, hook := range from.Webhooks {
		g.Off = append(g.Off, fmt.Sprintf("Quorate cannot call the webhook %q", hook))
	}
	g.Settings.Disabled = len(g.Off) > 0
	return g
}

// setTemplate keeps the provisioner's usages and lifetime. A certificate that renews itself keeps its own lifetime, so
// without ACME the template allows the longest one in use.
func (g *Grant) setTemplate(settings *config.AuthConfig) {
	lifetime := g.from.Lifetime
	for _, c := range g.certificates {
		if !g.from.isACME() {
			lifetime = max(lifetime, min(c.NotAfter.Sub(c.NotBefore)-settings.Backdate.Duration, g.from.MaxLifetime))
		}
	}
	if !g.from.understood {
		g.Off = append(g.Off, "its template does more than choose usages")
	}
	g.Usages = g.from.form.usages
	g.Template = authority.Definition{
		Name:     templateName(g.from.Name),
		Kind:     authority.Server,
		Text:     g.from.form.text(settings.Template),
		Validity: int64(max(lifetime, time.Second) / time.Second),
	}
}

// setACME keeps the directory, the binding and the challenges, and proposes the networks in which the names are now.
func (g *Grant) setACME(addresses map[string][]netip.Addr) {
	s := &g.Settings
	s.Directory = g.from.Name
	s.Open = !g.from.RequiresBinding
	s.Uses = enroll.Unlimited
	s.SelfRenewal = g.from.Renews
	s.Challenges = g.from.supportedChallenges()
	if len(s.Challenges) == 0 && len(g.from.Challenges) > 0 {
		g.Off = append(g.Off, "Quorate has none of its challenges")
	}
	if slices.Equal(s.Challenges, []string{"dns-01"}) {
		return
	}
	for _, name := range g.names() {
		if profile.ValidHostName(name) && len(addresses[name]) == 0 {
			g.Unresolved = append(g.Unresolved, name)
		}
		for _, address := range addresses[name] {
			if network := networkOf(address.Unmap()); profile.PrivateAddress(network.Addr()) &&
				!slices.Contains(s.Networks, network) && len(s.Networks) < enroll.MaxRules {
				s.Networks = append(s.Networks, network)
			}
		}
	}
	slices.SortFunc(s.Networks, netip.Prefix.Compare)
}

// names returns the names of the certificates, sorted and each once.
func (g *Grant) names() (names []string) {
	for _, c := range g.certificates {
		names = append(names, namesOf(c.Certificate)...)
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// setNames gives the credential a rule for each name in use. If there is none, it starts from a sample name.
func (g *Grant) setNames(action enroll.Action, n *namer, sample string) {
	names := g.names()
	if len(names) == 0 {
		names = []string{sample}
		if !n.allows(sample) {
			g.Off = append(g.Off, "it has no valid certificate from which to learn its names")
		}
	}
	g.granted = map[string]bool{}
	var rules []string
	for _, name := range names {
		rule := n.widen(name)
		if !slices.Contains(rules, rule) {
			if len(rules)+1+len(n.denials(append(rules, rule))) > enroll.MaxRules {
				continue
			}
			rules = append(rules, rule)
		}
		g.granted[name] = true
		g.Settings.Wildcards = g.Settings.Wildcards || strings.HasPrefix(name, "*.")
	}
	g.Settings.Policy = append(enroll.Rules(action, rules...), n.denials(rules)...)
}

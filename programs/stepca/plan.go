package stepca

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/ledger"
)

// defaultDomain is the organisation's domain if step-ca has only names that nobody owns.
const defaultDomain = "step-ca.internal"

// Options are the inputs of a plan, besides the source.
type Options struct {
	// DNS is the organisation's domain. The default is the namespace with the most certificates.
	DNS string
	// Host is the name that certificates get for OCSP and CRLs. The default is the best one in dnsNames.
	Host string
	// Addresses has the IP addresses of the names that [Source.ChallengedNames] lists. See [Resolve].
	Addresses map[string][]netip.Addr
	Now       time.Time
}

// A Plan says what Quorate will do in place of a step-ca.
type Plan struct {
	Issuer   string `json:"issuer"` // the subject of the issuing CA
	Database string `json:"database,omitempty"`
	// Listen and URL are those of step-ca. ListenHTTP is its insecureAddress, or empty.
	Listen     string `json:"listen"`
	URL        string `json:"url"`
	ListenHTTP string `json:"listen_http,omitempty"`
	// Listeners describes the further ports that Quorate opens, in one line each. See [Plan.ChoosePorts].
	Listeners []string `json:"listeners"`
	// Hosts are the names of the service. The first is the host of URL.
	Hosts []string `json:"hosts"`
	// Namespaces are the organisation's domains on the ledger. The first is its main one.
	Namespaces   []string      `json:"namespaces"`
	DeviceDomain string        `json:"device_domain"`
	Limits       enroll.Limits `json:"limits,omitzero"`
	Grants       []*Grant      `json:"grants"`
	// Dropped describes what cannot be carried over, in one sentence each.
	Dropped []string `json:"dropped,omitempty"`
	// Stranded are the valid certificates that their holders can no longer renew.
	Stranded []Stranded `json:"stranded,omitempty"`
	// Altered are the valid certificates whose renewal gets another subject or other extensions.
	Altered []Stranded `json:"altered,omitempty"`
	// Warnings has the results of imported.Warning.
	Warnings []string `json:"warnings,omitempty"`
}

// Stranded describes a valid certificate that its holder can no longer renew, or not as it is.
type Stranded struct {
	Serial  string    `json:"serial"` // in hex
	Name    string    `json:"name"`
	Expires time.Time `json:"expires"`
	Why     string    `json:"why"`
}

func strand(c Certificate, why string) Stranded {
	name := cmp.Or(append([]string{c.Subject.CommonName}, namesOf(c.Certificate)...)...)
	return Stranded{c.SerialNumber.Text(16), name, c.NotAfter, why}
}

// valid returns the certificates that have neither expired nor been revoked.
func (s *Source) valid(now time.Time) (certs []Certificate) {
	revoked := map[string]bool{}
	for _, r := range s.Revocations {
		revoked[r.Serial.String()] = true
	}
	for _, c := range s.Certificates {
		if now.Before(c.NotAfter) && !revoked[c.SerialNumber.String()] {
			certs = append(certs, c)
		}
	}
	return certs
}

// warnings describes the certificates that can pose as the service, also those of an earlier issuing CA.
func (s *Source) warnings(hosts []string, now time.Time) (all []string) {
	for _, c := range s.Certificates {
		if warning := imported.Warning(c.Certificate, hosts, now); warning != "" {
			all = append(all, warning)
		}
	}
	return all
}

// issued reports whether a certificate names the current issuing CA. The database outlives a change of that CA.
func (s *Source) issued(c Certificate) bool {
	return slices.Equal(c.RawIssuer, s.Chain[0].RawSubject) && slices.Equal(c.AuthorityKeyId, s.Chain[0].SubjectKeyId)
}

// obstacle says why a certificate gets no credential whatever its names are, or returns "".
func (s *Source) obstacle(c Certificate) string {
	switch i := s.provisionerOf(c.Origin); {
	case i < 0:
		return "it has no provisioner that still exists"
	case !s.issued(c) && !s.Provisioners[i].isACME():
		return "an earlier issuing CA signed it"
	case !s.Provisioners[i].hasCredential():
		return fmt.Sprintf("the provisioner %q does not renew certificates", s.Provisioners[i].Name)
	}
	why := unfit(c.Certificate)
	if why == "" {
		if _, err := s.renewal(c); err != nil {
			why = err.Error()
		}
	}
	return why
}

// NewPlan decides what the takeover will be. It reads and changes nothing outside its arguments.
func NewPlan(s *Source, o Options) (*Plan, error) {
	p := &Plan{Issuer: s.Chain[0].Subject.String(), Database: s.Database, Dropped: s.dropped()}
	if err := p.setAddresses(s, o.Host); err != nil {
		return nil, err
	}
	n, err := newNamer(s.Policy, p.Hosts)
	if err != nil {
		return nil, err
	}
	if err := s.chooseTemplates(o.Now); err != nil {
		return nil, err
	}
	var kept []Certificate
	byProvisioner := make([][]Certificate, len(s.Provisioners))
	for _, c := range s.valid(o.Now) {
		why := s.obstacle(c)
		if i := slices.IndexFunc(namesOf(c.Certificate), func(name string) bool { return !n.allows(name) }); i >= 0 {
			why = cmp.Or(why, "step-ca's policy does not allow "+namesOf(c.Certificate)[i])
		}
		if why != "" {
			p.Stranded = append(p.Stranded, strand(c, why))
			continue
		}
		i := s.provisionerOf(c.Origin)
		kept = append(kept, c)
		byProvisioner[i] = append(byProvisioner[i], c)
	}
	p.setNamespaces(kept, o.DNS)
	for i, from := range s.Provisioners {
		if from.hasCredential() {
			p.Grants = append(p.Grants, p.newGrant(s, from, byProvisioner[i], n, o))
		}
	}
	p.strandUngranted()
	p.Limits = limitsFor(byProvisioner)
	p.Altered = s.altered(o.Now)
	p.Warnings = s.warnings(p.Hosts, o.Now)
	return p, nil
}

// setAddresses keeps step-ca's addresses and names. By default, the main name is one that other machines can use.
func (p *Plan) setAddresses(s *Source, host string) error {
	p.Listen = s.Config.Address
	p.ListenHTTP = s.Config.InsecureAddress
	_, port, err := net.SplitHostPort(p.Listen)
	if err != nil {
		return fmt.Errorf("the address in ca.json: %w", err)
	}
	rank := func(name string) int {
		switch address, err := netip.ParseAddr(name); {
		case name == "localhost":
			return 2
		case address.IsLoopback():
			return 3
		case err == nil:
			return 1
		}
		return 0
	}
	names := slices.Clone(s.Config.DNSNames)
	slices.SortStableFunc(names, func(a, b string) int { return rank(a) - rank(b) })
	for _, name := range append([]string{host}, names...) {
		name = strings.ToLower(strings.Trim(name, "[]."))
		if name != "" && !slices.Contains(p.Hosts, name) {
			p.Hosts = append(p.Hosts, name)
		}
	}
	if len(p.Hosts) == 0 {
		return errors.New("ca.json has no name in dnsNames; give one with --host")
	}
	p.URL = "https://" + strings.TrimSuffix(net.JoinHostPort(p.Hosts[0], port), ":443") // Account URLs omit that port.
	return nil
}

// setNamespaces proposes the registrable domains of the certificates, and a domain for devices that none of them uses.
func (p *Plan) setNamespaces(certs []Certificate, chosen string) {
	count := map[string]int{}
	var all []string
	for _, c := range certs {
		all = append(all, namesOf(c.Certificate)...)
	}
	for _, name := range all {
		count[namespaceOf(name)]++
	}
	delete(count, "")
	found := slices.SortedFunc(maps.Keys(count), func(a, b string) int {
		return cmp.Or(count[b]-count[a], strings.Compare(a, b))
	})
	chosen = strings.ToLower(strings.TrimSuffix(chosen, "."))
	main := cmp.Or(slices.Concat([]string{chosen}, found, []string{namespaceOf(p.Hosts[0]), defaultDomain})...)
	p.Namespaces = []string{main}
	for _, domain := range found {
		if !ledger.WithinDNS(domain, main) {
			p.Namespaces = append(p.Namespaces, domain)
		}
	}
	inUse := func(name string) bool { return ledger.WithinDNS(name, p.DeviceDomain) }
	p.DeviceDomain = "devices." + main
	for slices.ContainsFunc(all, inUse) {
		p.DeviceDomain = "new-" + p.DeviceDomain
	}
}

// strandUngranted lists the certificates whose names are in a credential's policy, and which it still cannot renew.
func (p *Plan) strandUngranted() {
	reserved := map[string]*Grant{}
	for _, g := range p.Grants {
		for _, r := range g.Settings.Policy {
			if g.Settings.HasSecret() && r.Action != enroll.Deny && !strings.ContainsAny(r.Name, "*/") {
				reserved[r.Name] = g
			}
		}
	}
	for _, g := range p.Grants {
		for _, c := range g.certificates {
			why := ""
			for _, name := range namesOf(c.Certificate) {
				why = cmp.Or(why, p.conflict(g, name, reserved))
			}
			if why != "" {
				p.Stranded = append(p.Stranded, strand(c, why))
			}
		}
	}
}

// conflict says why the service will refuse a name that a credential's certificate has, or returns "".
func (p *Plan) conflict(g *Grant, name string, reserved map[string]*Grant) string {
	switch {
	case !g.granted[name]:
		return fmt.Sprintf("a credential has at most %d rules, and none is left for %s", enroll.MaxRules, name)
	case slices.Contains(p.Hosts, name):
		return fmt.Sprintf("a certificate for %s would be valid for the CA itself", name)
	case g.Settings.Open && reserved[name] != nil:
		return fmt.Sprintf("the provisioner %q has %s too, and its credential reserves it",
			reserved[name].Provisioner, name)
	}
	return ""
}

// limitsFor raises the service's limits where the certificates suggest that clients would reach them. It assumes that
// a client renews three times in a certificate's lifetime, and leaves as much room again.
func limitsFor(byProvisioner [][]Certificate) (limits enroll.Limits) {
	raise := func(limit *int, standard, need int) {
		if need > standard {
			*limit = max(*limit, need)
		}
	}
	standard := enroll.Limits{}.WithDefaults()
	for _, certs := range byProvisioner {
		byAccount := map[string]int{}
		total := 0
		for _, c := range certs {
			perDay := 1 + int(6*24*time.Hour/max(c.NotAfter.Sub(c.NotBefore), time.Minute))
			byAccount[c.Account] += perDay
			total += perDay
			raise(&limits.Renewals, standard.Renewals, perDay)
			raise(&limits.Account, standard.Account, byAccount[c.Account])
			if c.Account != "" {
				raise(&limits.Open, standard.Open, total)
			}
		}
	}
	return limits
}

// dropped describes the features in use that Quorate does not have.
func (s *Source) dropped() (sentences []string) {
	add := func(applies bool, format string, args ...any) {
		if applies {
			sentences = append(sentences, fmt.Sprintf(format, args...))
		}
	}
	cfg := s.Config
	add(cfg.DB == nil, "step-ca has no database, so its certificates are unknown and cannot renew.")
	add(cfg.SSH != nil, "SSH certificates: Quorate issues none.")
	add(cfg.AuthorityConfig.EnableAdmin, "The admin API and its admins: Quorate has its own.")
	add(len(cfg.Root) > 1 || len(cfg.FederatedRoots) > 0, "Further and federated roots: Quorate hands out only %q.",
		s.Chain[len(s.Chain)-1].Subject)
	if v := cfg.TLS; v != nil {
		add(cmp.Or(v.MinVersion, 1.2) != 1.2,
			"The lowest TLS version %v: Quorate accepts TLS 1.2 and 1.3.", v.MinVersion)
		add(cmp.Or(v.MaxVersion, 1.3) != 1.3, "The highest TLS version %v: Quorate also accepts 1.3.", v.MaxVersion)
	}
	add(true, "The choice of TLS cipher suites: Quorate has Go's defaults.")
	add(cfg.MetricsAddress != "", "The metrics at %s: Quorate has its own monitor.", cfg.MetricsAddress)
	add(cfg.CRL.IsEnabled(), "The CRL's settings: it gets Quorate's lifetime, and no issuing distribution point.")
	add(true, "The provisioner's extension and any URLs in certificates: new ones have Quorate's URLs instead.")
	add(true, "The paths /intermediates and /intermediates.pem: Quorate does not serve them.")
	add(true, "Empty subjects: a new certificate has its first name as the common name.")
	for _, p := range s.Provisioners {
		add(!p.isACME(), "The %s provisioner %q: no client can enrol with it.", p.Type, p.Name)
		add(p.isACME() && !enroll.ValidDirectory(p.Name),
			"The ACME provisioner %q: no directory can have that name.", p.Name)
		add(p.isACME() && len(p.supportedChallenges()) < len(p.Challenges),
			"The provisioner %q: challenges other than %s.", p.Name, strings.Join(enroll.ChallengeTypes(), ", "))
		add(p.isACME() && p.MaxLifetime > p.Lifetime,
			"The provisioner %q: orders for a life of more than %v.", p.Name, p.Lifetime)
		add(p.Renews && p.RenewsExpired, "The provisioner %q: the renewal of expired certificates.", p.Name)
	}
	orphans := 0
	for _, a := range s.Accounts {
		if s.provisionerOfAccount(a.Origin) < 0 {
			orphans++
		}
	}
	add(orphans > 0, "ACME accounts that have no provisioner: %d.", orphans)
	earlier := len(slices.DeleteFunc(slices.Clone(s.Certificates), s.issued))
	add(earlier > 0, "Certificates of an earlier issuing CA: %d.", earlier)
	return sentences
}

// ChallengedNames returns the DNS names in the valid certificates that came by ACME.
func (s *Source) ChallengedNames(now time.Time) (names []string) {
	for _, c := range s.valid(now) {
		if i := s.provisionerOf(c.Origin); i >= 0 && s.Provisioners[i].isACME() {
			names = append(names, slices.DeleteFunc(namesOf(c.Certificate), func(name string) bool {
				return !profile.ValidHostName(name)
			})...)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

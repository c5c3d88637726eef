package enroll

import (
	"context"
	"crypto/x509"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

const (
	// DeviceDirectory is the name of the ACME directory at which devices register with their identity keys.
	DeviceDirectory = "device-identity"
	// DefaultOpenDirectory is the name of the ACME directory of an open credential whose settings have none.
	DefaultOpenDirectory = "open"

	maxDirectory = 128 // bytes
)

// ChallengeTypes returns the ACME challenges that prove control of a DNS name or an IP address.
func ChallengeTypes() []string { return []string{"http-01", "dns-01", "tls-alpn-01"} }

// ValidDirectory reports whether a credential's ACME directory can have a name. The name must be one segment of a path,
// and the ACME server must not use that segment itself.
func ValidDirectory(name string) bool {
	switch name {
	case "", ".", "..", DeviceDirectory, "account", "order", "authz", "challenge", "certificate", "renewal-info":
		return false
	}
	return len(name) <= maxDirectory && utf8.ValidString(name) &&
		!strings.ContainsFunc(name, func(c rune) bool { return c == '/' || !unicode.IsPrint(c) })
}

// ByDirectory returns the unrevoked credential that has an ACME directory, without its secret.
func (c *Credentials) ByDirectory(ctx context.Context, name string) (*Credential, error) {
	if ValidDirectory(name) {
		var where store.Where
		where.And(`directory = ? AND directory <> '' AND revoked = 0`, name)
		found, err := c.query(ctx, &where, "id", 1)
		if err != nil {
			return nil, err
		}
		if len(found) > 0 {
			return found[0], nil
		}
	}
	return nil, reason.New(reason.CredentialNotFound, "no credential has the ACME directory %.128q", name)
}

// OpenDirectories returns the names of up to 100 directories whose open credentials are switched on, oldest first.
func (c *Credentials) OpenDirectories(ctx context.Context) ([]string, error) {
	names, err := store.Collect(ctx, c.journal.reads, store.Single[string], `SELECT directory FROM enroll_credentials
		WHERE directory <> '' AND revoked = 0 AND is_open = 1 AND disabled = 0 ORDER BY id || '' LIMIT 100`)
	return names, unavailable(err)
}

// ExampleName returns a DNS name or an IP address that the policy's first granting rule matches, or "".
func (p Policy) ExampleName() string {
	for _, r := range p {
		switch network, isIP := r.network(); {
		case r.Action == Deny:
		case isIP && !network.IsSingleIP():
			return network.Addr().Next().String()
		case isIP:
			return network.Addr().String()
		default:
			return strings.Replace(r.Name, "*", "host", 1)
		}
	}
	return ""
}

// Warning returns what an admin must know about a closed credential with wildcards, or about an open one whose
// certificates can authenticate a client. It is empty for other credentials.
func (s *Service) Warning(ctx context.Context, c *Credential) string {
	if c.Wildcards && !c.Open {
		return "The holder of a wildcard certificate can pose as every host that it matches. That includes the CA, the sign-in page and the hosts of other credentials, if their names match."
	}
	if !c.Open || c.Template == "" {
		return ""
	}
	var names Names
	names.add(c.Policy.ExampleName())
	req, err := s.systemRequest(ctx, c.Template, names)
	if err != nil {
		return ""
	}
	d, err := s.defaultCA().Draft(req)
	if err != nil || !slices.Contains(d.ExtKeyUsage, x509.ExtKeyUsageClientAuth) {
		return ""
	}
	return fmt.Sprintf("The template %q gives clientAuth to anybody who passes a challenge at the open directory %q. Everything that trusts the whole CA will admit them as clients, including a slice gate's inside_ca.",
		c.Template, c.Directory)
}

// TemplateWarning returns the [Service.Warning] of an open credential that uses a template, or "".
func (s *Service) TemplateWarning(ctx context.Context, template string) string {
	var where store.Where
	where.And(`template = ? AND is_open = 1 AND revoked = 0`, template)
	found, err := s.credentials.query(ctx, &where, "id", 1)
	if err != nil || len(found) == 0 {
		return ""
	}
	return s.Warning(ctx, found[0])
}

// checkACME checks the settings that concern only ACME.
func (s *CredentialSettings) checkACME() error {
	if s.Directory != "" && !ValidDirectory(s.Directory) {
		return invalidSettings("the directory name %.128q is reserved or is not one segment of a path; choose another",
			s.Directory)
	}
	for _, kind := range s.Challenges {
		if !slices.Contains(ChallengeTypes(), kind) {
			return invalidSettings("the challenge type %.64q is not one of %q", kind, ChallengeTypes())
		}
	}
	if len(s.Networks) > MaxRules {
		return invalidSettings("a credential has at most %d networks", MaxRules)
	}
	for _, network := range s.Networks {
		if !network.IsValid() || network != network.Masked() {
			return invalidSettings("%s is not a network without host bits, such as 10.20.0.0/16", network)
		}
	}
	if !s.Open {
		return nil
	}
	if s.NFInstanceID != "" {
		return invalidSettings("an open credential cannot have an NF instance id, because anybody can use it")
	}
	for _, r := range s.Policy {
		if r.Action == Allow {
			return invalidSettings("%san open credential would give %s to anybody; make the rule a challenge rule",
				r.prefix(), r.Name)
		}
	}
	return nil
}

// challengeNetworks returns the networks that the credential's challenges may reach although they are not public.
func (s *CredentialSettings) challengeNetworks() []netip.Prefix {
	networks := slices.Clone(s.Networks)
	for _, r := range s.Policy {
		if network, isIP := r.network(); isIP && r.Action == Challenge {
			networks = append(networks, network)
		}
	}
	return networks
}

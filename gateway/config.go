package gateway

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/internal/daemon"
	"github.com/quorate-pki/quorate/internal/trustpolicy"
)

// DefaultMaxAge is the default of Config.MaxAge.
const DefaultMaxAge = 24 * time.Hour

// minMaxAge leaves room for an idle ledger, whose members renew their cosignatures every 30 seconds.
const minMaxAge = time.Minute

// Config is the configuration file of a gateway. docs/reference/configuration.md describes each field. A relative path is
// relative to Dir, and commands run in Dir.
type Config struct {
	daemon.Settings

	Nodes    []string `json:"nodes"`
	Policy   string   `json:"policy"`             // the trust policy file
	State    string   `json:"state"`              // the directory for the view
	MaxAge   string   `json:"max_age,omitempty"`  // such as "1h"
	Operator string   `json:"operator,omitempty"` // short name of the organisation that runs the gateway
	Rules    Rules    `json:"rules,omitempty"`

	ForwardAuth *ForwardAuthConfig `json:"forward_auth,omitempty"`
	Files       *FilesConfig       `json:"files,omitempty"`
	StrongSwan  *StrongSwanConfig  `json:"strongswan,omitempty"`
	Hook        []string           `json:"hook,omitempty"` // a program and its arguments
}

// ForwardAuthConfig configures the endpoint that a proxy asks about each request.
type ForwardAuthConfig struct {
	Listen string `json:"listen"` // "unix:PATH", or a loopback IP address with a port
}

// FilesConfig configures the files for software that checks certificates by itself.
type FilesConfig struct {
	CAs    []CAConfig `json:"cas"`
	Bundle string     `json:"bundle"`           // the PEM file that receives the CA certificates
	CADir  string     `json:"ca_dir,omitempty"` // the directory that receives a PEM file for each CA certificate
	CRLs   string     `json:"crls,omitempty"`   // the PEM file that receives the CRLs
	Reload []string   `json:"reload,omitempty"` // a program and its arguments
}

// CAConfig names a CA to trust.
type CAConfig struct {
	Chain string `json:"chain"` // a PEM file with the issuing CA first and the root last
	// Service is the HTTP URL of the operator's service, whose issuers and CRLs the gateway then follows. For any other
	// CA, CRLURL is the directory of its CRL shards. FilesConfig.CRLs needs one of the two.
	Service string `json:"service,omitempty"`
	CRLURL  string `json:"crl_url,omitempty"`
}

// StrongSwanConfig configures the termination of IKE SAs.
type StrongSwanConfig struct {
	Socket      string   `json:"socket"`            // charon's VICI socket
	Connections []string `json:"connections"`       // names in swanctl.conf; other connections are left alone
	Issuers     []string `json:"issuers,omitempty"` // organisations whose CAs those trust; the default is the operator
}

// ReadConfig reads and checks a configuration file.
func ReadConfig(path string) (*Config, error) {
	c := new(Config)
	if err := daemon.ReadConfig(path, c); err != nil {
		return nil, err
	}
	return c, nil
}

func (c *Config) maxAge() (time.Duration, error) {
	if c.MaxAge == "" {
		return DefaultMaxAge, nil
	}
	d, err := time.ParseDuration(c.MaxAge)
	if err != nil || d < minMaxAge {
		return 0, fmt.Errorf(`max_age is %q; it must be a duration of at least a minute, such as "1h"`, c.MaxAge)
	}
	return d, nil
}

// Check implements daemon.File.
func (c *Config) Check() error {
	switch decides := c.ForwardAuth != nil || c.StrongSwan != nil || len(c.Hook) > 0; {
	case len(c.Nodes) == 0 || c.Policy == "" || c.State == "":
		return errors.New("nodes, policy and state are required")
	case !decides && c.Files == nil:
		return errors.New("there is nothing to do: add forward_auth, files, strongswan or hook")
	case decides && len(c.Rules) == 0:
		return errors.New(`without rules the gateway admits nobody: add one, such as {"holders": ["op-one"]}`)
	case c.ForwardAuth == nil && c.StrongSwan == nil && len(c.Hook) == 0 && len(c.Rules) > 0:
		return errors.New("rules have no effect on files: remove them, or add forward_auth, strongswan or hook")
	case c.Operator == "" && (c.Files != nil || c.StrongSwan != nil):
		return errors.New("operator is required with files and with strongswan")
	case c.StrongSwan != nil && (c.StrongSwan.Socket == "" || len(c.StrongSwan.Connections) == 0):
		return errors.New("strongswan.socket and strongswan.connections are required")
	}
	_, err := c.maxAge()
	return errors.Join(err, c.Rules.Check(), c.ForwardAuth.check(), c.Files.check())
}

// CheckFiles checks the nodes' URLs, the trust policy and the TLS certificate.
func (c *Config) CheckFiles() error {
	return errors.Join(c.Settings.CheckFiles(), trustpolicy.Check(c.Path(c.Policy), c.policyCopy(), c.Nodes))
}

func (c *Config) policyCopy() string { return filepath.Join(c.Path(c.State), trustpolicy.CopyName) }

func (c *ForwardAuthConfig) check() error {
	if c == nil {
		return nil
	}
	if path, ok := strings.CutPrefix(c.Listen, "unix:"); ok && path != "" {
		return nil
	}
	if address, err := netip.ParseAddrPort(c.Listen); err != nil || !address.Addr().IsLoopback() {
		return fmt.Errorf(`forward_auth.listen is %q; only the local proxy may reach it, so use "unix:PATH" or "127.0.0.1:PORT"`, c.Listen)
	}
	return nil
}

func (c *FilesConfig) check() error {
	if c == nil {
		return nil
	}
	if len(c.CAs) == 0 || c.Bundle == "" || c.Bundle == c.CRLs {
		return errors.New("files needs cas, and a bundle that is another file than crls")
	}
	for i, ca := range c.CAs {
		if ca.Chain == "" {
			return fmt.Errorf("files.cas[%d].chain is missing", i)
		}
		if ca.Service != "" && ca.CRLURL != "" {
			return fmt.Errorf("files.cas[%d] has both service and crl_url; remove crl_url", i)
		}
		raw := ca.Service + ca.CRLURL
		if u, err := url.Parse(raw); c.CRLs+raw != "" && (err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || ca.Service != "" && u.Path != "") {
			return fmt.Errorf(`files.cas[%d] has the URL %q; it needs a service such as "http://pki.op-one.example", or a crl_url`, i, raw)
		}
	}
	return nil
}

package gateway

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/internal/outbound"
)

// DefaultMaxAge is the default of Config.MaxAge.
const DefaultMaxAge = 24 * time.Hour

// The defaults of FilesConfig.ReloadInterval and TLSProxyConfig.DeviceConnections.
const (
	defaultReloadInterval    = "30s"
	defaultDeviceConnections = 16
)

// minMaxAge leaves room for an idle ledger, whose members renew their cosignatures every 30 seconds.
const minMaxAge = time.Minute

// Config is the configuration file of a gateway. docs/reference/configuration.md describes each field. A relative path
// is relative to Dir, and commands run in Dir.
type Config struct {
	daemon.Settings

	Nodes    []string `json:"nodes"`
	Policy   string   `json:"policy"`             // the trust policy file
	State    string   `json:"state"`              // the directory for the view
	MaxAge   string   `json:"max_age,omitempty"`  // such as "1h"
	Operator string   `json:"operator,omitempty"` // short name of the organisation that runs the gateway
	Rules    Rules    `json:"rules,omitempty"`
	Light    bool     `json:"light,omitempty"` // keep a status snapshot instead of reading the log
	// Outbound says where the URLs that members announce may lead.
	Outbound outbound.Policy `json:"outbound,omitzero"`

	TLSProxies  []TLSProxyConfig   `json:"tls_proxies,omitempty"`
	ForwardAuth *ForwardAuthConfig `json:"forward_auth,omitempty"`
	Files       *FilesConfig       `json:"files,omitempty"`
	StrongSwan  *StrongSwanConfig  `json:"strongswan,omitempty"`
	Hook        []string           `json:"hook,omitempty"` // a program and its arguments

	file string // the absolute path from which ReadConfig read it
}

// TLSProxyConfig configures a listener that terminates mutual TLS in front of a TCP service. It presents Settings.TLS.
type TLSProxyConfig struct {
	Listen  string `json:"listen"`  // host:port
	Backend string `json:"backend"` // host:port or "unix:PATH"
	// ProxyProtocol passes the peer's address and identity on in a header of the PROXY protocol, version 2.
	ProxyProtocol bool `json:"proxy_protocol,omitempty"`
	// BackendTLS passes the peer's DID on as the common name of a client certificate. The backend must be local.
	BackendTLS bool `json:"backend_tls,omitempty"`
	// ALPN lists the application protocols that the backend speaks, such as "h2". Without it, none is negotiated.
	ALPN []string `json:"alpn,omitempty"`
	// DeviceConnections limits the open connections of one device. The default is 16.
	DeviceConnections int `json:"device_connections,omitempty"`
}

// ForwardAuthConfig configures the endpoint that a proxy asks about each request.
type ForwardAuthConfig struct {
	Listen string `json:"listen"` // "unix:PATH" or host:port; only a loopback address without ProxyCertificates
	Format string `json:"format"` // how the proxy sends the certificate: nginx, caddy, traefik, envoy or rfc9440
	// ProxyCertificates is a PEM file. With it, the listener presents Settings.TLS, and answers only clients that have
	// the key of a certificate in the file.
	ProxyCertificates string `json:"proxy_certificates,omitempty"`
}

// FilesConfig configures the files for software that checks certificates by itself.
type FilesConfig struct {
	CAs    []CAConfig `json:"cas"`
	Bundle string     `json:"bundle"`           // the PEM file that receives the CA certificates
	CADir  string     `json:"ca_dir,omitempty"` // the directory that receives a PEM file for each CA certificate
	CRLs   string     `json:"crls,omitempty"`   // the PEM file that receives the CRLs
	Reload []string   `json:"reload,omitempty"` // a program and its arguments
	// ReloadInterval is the least time between two reloads. The default is "30s".
	ReloadInterval string `json:"reload_interval,omitempty"`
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
	// StatusProxy is the loopback address at which the gateway forwards charon's OCSP and CRL requests.
	StatusProxy string `json:"status_proxy,omitempty"`
}

// ReadConfig reads and checks a configuration file.
func ReadConfig(path string) (*Config, error) {
	c := new(Config)
	if err := daemon.ReadConfig(path, c); err != nil {
		return nil, err
	}
	c.file = c.Path(filepath.Base(path))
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
	decides := len(c.TLSProxies) > 0 || c.ForwardAuth != nil || c.StrongSwan != nil || len(c.Hook) > 0
	switch {
	case len(c.Nodes) == 0 || c.Policy == "" || c.State == "":
		return errors.New("nodes, policy and state are required")
	case !decides && c.Files == nil:
		return errors.New("there is nothing to do: add tls_proxies, forward_auth, files, strongswan or hook")
	case decides && len(c.Rules) == 0:
		return errors.New(`without rules the gateway admits nobody: add one, such as {"holders": ["op-one"]}`)
	case !decides && len(c.Rules) > 0:
		return errors.New("rules have no effect on files: remove them, or add tls_proxies, forward_auth, strongswan or hook")
	case c.Operator == "" && (c.Files != nil || c.StrongSwan != nil):
		return errors.New("operator is required with files and with strongswan")
	case c.StrongSwan != nil && (c.StrongSwan.Socket == "" || len(c.StrongSwan.Connections) == 0):
		return errors.New("strongswan.socket and strongswan.connections are required")
	case c.StrongSwan != nil && c.StrongSwan.StatusProxy != "" && !isLoopback(c.StrongSwan.StatusProxy):
		return fmt.Errorf(`strongswan.status_proxy is %q; use "127.0.0.1:PORT", because it forwards anybody's requests`,
			c.StrongSwan.StatusProxy)
	case c.Light && (c.StrongSwan != nil || len(c.Hook) > 0 || c.Files != nil ||
		c.ForwardAuth != nil && c.ForwardAuth.Format == "envoy"):
		return errors.New("a light gateway knows only certificates that it is shown, so it cannot use strongswan, hook, files or the format envoy")
	case (c.TLS != nil) != (len(c.TLSProxies) > 0 || c.ForwardAuth != nil && c.ForwardAuth.ProxyCertificates != ""):
		return errors.New("tls is required with tls_proxies and with forward_auth.proxy_certificates, and has no effect otherwise")
	}
	for i, p := range c.TLSProxies {
		if err := p.check(); err != nil {
			return fmt.Errorf("tls_proxies[%d].%w", i, err)
		}
	}
	_, err := c.maxAge()
	return errors.Join(err, c.Rules.Check(), c.ForwardAuth.check(), c.Files.check())
}

// checkOutputs checks every path at which the gateway will write. A gateway that found out only when a file changes
// would report that it is ready, and then fail to pass a revocation on.
func (c *Config) checkOutputs() error {
	paths := []string{c.State, filepath.Join(c.State, "view"), filepath.Join(c.State, "light")}
	if c.Files != nil {
		paths = append(paths, c.Files.Bundle, c.Files.CRLs, c.Files.CADir)
	}
	if c.ForwardAuth != nil {
		if socket, unix := strings.CutPrefix(c.ForwardAuth.Listen, "unix:"); unix {
			paths = append(paths, socket)
		}
	}
	return c.RefuseRoot(paths...)
}

// CheckFiles checks the outputs, the nodes' URLs, the trust policy and the certificates for TLS.
func (c *Config) CheckFiles() (err error) {
	if err := c.checkOutputs(); err != nil {
		return err
	}
	if c.ForwardAuth != nil && c.ForwardAuth.ProxyCertificates != "" {
		_, err = input.ReadChain(c.Path(c.ForwardAuth.ProxyCertificates))
	}
	return errors.Join(err, c.Settings.CheckFiles(),
		c.Outbound.Validate(), trustpolicy.Check(c.Path(c.Policy), c.policyCopy(), c.Nodes, false, time.Now))
}

func (c *Config) policyCopy() string { return filepath.Join(c.Path(c.State), trustpolicy.CopyName) }

// isLocal reports whether an address is a Unix socket, or a loopback IP address with a port.
func isLocal(address string) bool {
	path, unix := strings.CutPrefix(address, "unix:")
	return unix && path != "" || isLoopback(address)
}

func isLoopback(address string) bool {
	ip, err := netip.ParseAddrPort(address)
	return err == nil && ip.Addr().IsLoopback()
}

func (c TLSProxyConfig) deviceConnections() int {
	return cmp.Or(c.DeviceConnections, defaultDeviceConnections)
}

// check returns an error that starts with the name of the field.
func (c TLSProxyConfig) check() error {
	switch {
	case daemon.CheckAddress(c.Listen) != nil:
		return fmt.Errorf(`listen is %q; it must be host:port, such as ":8883"`, c.Listen)
	case !isLocal(c.Backend) && daemon.CheckAddress(c.Backend) != nil:
		return fmt.Errorf(`backend is %q; it must be host:port or "unix:PATH"`, c.Backend)
	case !isLocal(c.Backend) && c.BackendTLS:
		return fmt.Errorf(`backend is %q; backend_tls does not verify it, so use "unix:PATH" or "127.0.0.1:PORT"`,
			c.Backend)
	case c.DeviceConnections < 0:
		return fmt.Errorf("device_connections is %d; it must be positive", c.DeviceConnections)
	}
	return nil
}

func (c *ForwardAuthConfig) check() error {
	switch {
	case c == nil:
	case formats()[c.Format].hash == nil:
		return fmt.Errorf("forward_auth.format is %q; name the one that your proxy sends: %s", c.Format,
			strings.Join(slices.Sorted(maps.Keys(formats())), ", "))
	case !isLocal(c.Listen) && (c.ProxyCertificates == "" || daemon.CheckAddress(c.Listen) != nil):
		return fmt.Errorf(`forward_auth.listen is %q; use "unix:PATH" or "127.0.0.1:PORT", or host:port with proxy_certificates`, c.Listen)
	}
	return nil
}

func (c *FilesConfig) reloadInterval() (time.Duration, error) {
	return time.ParseDuration(cmp.Or(c.ReloadInterval, defaultReloadInterval))
}

func (c *FilesConfig) check() error {
	if c == nil {
		return nil
	}
	if len(c.CAs) == 0 || c.Bundle == "" || c.Bundle == c.CRLs {
		return errors.New("files needs cas, and a bundle that is another file than crls")
	}
	if d, err := c.reloadInterval(); err != nil || d < 0 {
		return fmt.Errorf(`files.reload_interval is %q; it must be a duration, such as "30s"`, c.ReloadInterval)
	}
	for i, ca := range c.CAs {
		if ca.Chain == "" {
			return fmt.Errorf("files.cas[%d].chain is missing", i)
		}
		if ca.Service != "" && ca.CRLURL != "" {
			return fmt.Errorf("files.cas[%d] has both service and crl_url; remove crl_url", i)
		}
		raw := ca.Service + ca.CRLURL
		u, err := url.Parse(raw)
		if c.CRLs+raw != "" && (err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" ||
			ca.Service != "" && u.Path != "") {
			return fmt.Errorf(`files.cas[%d] has the URL %q; it needs a service such as "http://pki.op-one.example", or a crl_url`, i, raw)
		}
	}
	return nil
}

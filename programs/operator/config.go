package operator

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/operator/component"
)

// Config has the settings of a service. docs/reference/configuration.md describes each field. A relative path is
// relative to Dir. A key is a path or a KMS URI.
type Config struct {
	daemon.Settings

	Organisation OrganisationConfig `json:"organisation,omitzero"`
	Ledger       LedgerConfig       `json:"ledger,omitzero"`
	Database     string             `json:"database,omitempty"` // an SQLite file or a postgres:// URL
	// State is the directory for the mirror and the other files that the service writes. The default is Dir.
	State string `json:"state,omitempty"`
	// the file with the keys that encrypt the secrets in the database
	SecretKey string             `json:"secret_key,omitempty"`
	HTTPS     component.Endpoint `json:"https,omitzero"`
	HTTP      component.Endpoint `json:"http,omitzero"`
	Admin     AdminConfig        `json:"admin,omitzero"`
	// ExtraHosts are more names or IP addresses for the TLS certificate, besides the hosts of the https URLs.
	ExtraHosts []string    `json:"extra_hosts,omitempty"`
	CA         CAConfig    `json:"ca,omitzero"`
	Audit      AuditConfig `json:"audit,omitzero"`
	// Outbound says where URLs from other parties may lead: ACME challenges, other operators' services and the
	// nodes that members announce.
	Outbound outbound.Policy `json:"outbound,omitzero"`
	// Disabled names the components that do not run.
	Disabled []string `json:"disabled,omitempty"`
	// Components has the settings of components, by name.
	Components map[string]json.RawMessage `json:"components,omitempty"`

	// Destination is not nil while the organisation unites with another ledger.
	Destination *Destination `json:"-"`
	// File is the absolute path of the configuration file, for messages. It may be empty.
	File string `json:"-"`
	// OwnNode is not nil if the first of the nodes runs in the same process.
	OwnNode *trustpolicy.OwnNode `json:"-"`
}

// OrganisationConfig identifies the operator on the ledger.
type OrganisationConfig struct {
	Name string `json:"name"`
	ID   string `json:"id,omitempty"` // hex; [Register] sets it
}

// LedgerConfig says how the service reaches the ledger.
type LedgerConfig struct {
	Nodes      []string `json:"nodes,omitempty"`
	Policy     string   `json:"policy"`
	ServiceKey string   `json:"service_key"`
}

// CAConfig configures the issuing CAs. Chain and Key are the first one, and the database has the others.
// See [authority.Config] for the fields that go into certificates.
type CAConfig struct {
	Chain        string                          `json:"chain"` // PEM, with the issuing CA first and the root last
	Key          string                          `json:"key"`
	Tokens       []string                        `json:"tokens,omitempty"` // PKCS#11 URIs of further tokens for issuers
	Organisation string                          `json:"organisation"`
	Country      string                          `json:"country,omitempty"`
	DeviceDomain string                          `json:"device_domain"`
	HomeDomain   string                          `json:"home_domain,omitempty"`
	OCSPURLs     []string                        `json:"ocsp_urls,omitempty"` // default: the service's own /ocsp
	CRLShards    int                             `json:"crl_shards"`
	CRLLifetime  Duration                        `json:"crl_lifetime,omitempty"`
	Validity     map[authority.Template]Duration `json:"validity,omitempty"`
	Limits       enroll.Limits                   `json:"limits,omitzero"`
	AllowRSA2048 bool                            `json:"allow_rsa_2048,omitempty"`

	// IndependentActivations makes the activations of devices at their first enrolment independent of their vendors.
	IndependentActivations bool `json:"independent_activations,omitempty"`
}

// A Duration is a positive time.Duration that JSON shows as a string such as "24h".
type Duration time.Duration

// MarshalText implements encoding.TextMarshaler.
func (d Duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Duration) UnmarshalText(text []byte) error {
	parsed, err := time.ParseDuration(string(text))
	if err != nil || parsed <= 0 {
		return fmt.Errorf(`%q is not a positive duration such as "24h"`, text)
	}
	*d = Duration(parsed)
	return nil
}

// StatePath returns the path of a file in the directory State.
func (c *Config) StatePath(name string) string { return c.Path(filepath.Join(c.State, name)) }

// Check implements daemon.File.
func (c *Config) Check() error {
	for _, field := range [][2]string{
		{"organisation.name", c.Organisation.Name},
		{"ledger.nodes", strings.Join(c.Ledger.Nodes, "")},
		{"ledger.policy", c.Ledger.Policy},
		{"ledger.service_key", c.Ledger.ServiceKey},
		{"database", c.Database},
		{"secret_key", c.SecretKey},
		{"admin.key", c.Admin.Key},
		{"ca.chain", c.CA.Chain},
		{"ca.key", c.CA.Key},
	} {
		if field[1] == "" {
			return fmt.Errorf("%s is missing", field[0])
		}
	}
	if _, err := c.organisation(); err != nil {
		return err
	}
	names := slices.Clone(c.Disabled)
	for name := range c.Components {
		names = append(names, name)
	}
	for _, name := range names {
		if !slices.Contains(componentNames(), name) {
			return fmt.Errorf("there is no component %q; the components are %s",
				name, strings.Join(componentNames(), ", "))
		}
	}
	if err := c.Outbound.Validate(); err != nil {
		return err
	}
	if err := checkEndpoint(c.HTTPS, "https"); err != nil {
		return err
	}
	if err := checkEndpoint(c.HTTP, "http"); err != nil {
		return err
	}
	if err := checkAdminEndpoint(c.Admin.Endpoint); err != nil {
		return err
	}
	return c.Audit.check()
}

// CheckFiles checks the nodes' URLs, the trust policy, the TLS certificate, the CA and all keys. The trust policy
// may have expired, because that does not prevent a start.
func (c *Config) CheckFiles(now func() time.Time) error {
	if err := checkCA(c, now); err != nil {
		return fmt.Errorf("ca: %w", err)
	}
	if _, err := keystore.Open(c.Path(c.Ledger.ServiceKey)); err != nil {
		return fmt.Errorf("ledger.service_key: %w", err)
	}
	if _, _, err := adminCertificate(c); err != nil {
		return err
	}
	if err := c.checkDatabase(); err != nil {
		return err
	}
	if _, err := openPolicy(c, nil, now, nil); err != nil {
		return err
	}
	return c.Settings.CheckFiles()
}

func checkAdminEndpoint(e component.Endpoint) error {
	if err := checkEndpoint(e, "https"); err != nil {
		return fmt.Errorf("admin: %w", err)
	}
	return nil
}

func checkEndpoint(e component.Endpoint, scheme string) error {
	if daemon.CheckAddress(e.Listen) != nil {
		return fmt.Errorf("the %s listen address %q is not HOST:PORT", scheme, e.Listen)
	}
	if u, err := url.Parse(e.URL); err != nil || u.Hostname() == "" || e.URL != scheme+"://"+u.Host {
		return fmt.Errorf("the %s URL %q must be %[1]s://HOST or %[1]s://HOST:PORT, without a path", scheme, e.URL)
	}
	return nil
}

func (c *Config) organisation() (component.Organisation, error) {
	id, err := hex.DecodeString(c.Organisation.ID)
	if err != nil || len(id) != len(ledger.OrgID{}) {
		return component.Organisation{}, errors.New("organisation.id must be 32 hex digits; see quorate org list --json")
	}
	return component.Organisation{ID: ledger.OrgID(id), Name: c.Organisation.Name}, nil
}

// Hosts returns the names and addresses at which clients reach the HTTPS listener.
func (c *Config) Hosts() []string {
	u, _ := url.Parse(c.HTTPS.URL) // Check has parsed it.
	return append([]string{u.Hostname()}, c.ExtraHosts...)
}

func (c *Config) databaseSource() string {
	if strings.Contains(c.Database, "://") {
		return c.Database
	}
	return c.Path(c.Database)
}

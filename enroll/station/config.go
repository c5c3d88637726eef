package station

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/internal/outbound"
)

// maxBatchSize bounds the memory that a batch needs, and the length of its transactions in the database.
const maxBatchSize = 10_000

// Config is the configuration file of a station. docs/reference/configuration.md describes each field.
type Config struct {
	daemon.Settings

	Listen       string   `json:"listen"`
	State        string   `json:"state"` // the directory for the database, the batch files and the receipts
	Nodes        []string `json:"nodes"`
	Policy       string   `json:"policy"` // the trust policy file
	Organisation string   `json:"organisation"`
	LineKey      string   `json:"line_key"`           // a file or a KMS URI
	CA           string   `json:"ca,omitempty"`       // the certificate of the registered CA that signs requests
	CAKey        string   `json:"ca_key,omitempty"`   // a file or a KMS URI
	OCSPURL      string   `json:"ocsp_url,omitempty"` // the responder that the CA's certificates name
	Profile      string   `json:"profile,omitempty"`
	SerialPrefix string   `json:"serial_prefix"`
	DNSSuffix    string   `json:"dns_suffix,omitempty"`
	BatchSize    int      `json:"batch_size,omitempty"`
	BatchAge     string   `json:"batch_age,omitempty"` // such as "5m"
	KeepDays     int      `json:"keep_days,omitempty"`

	// AllowUnreadable lets the station issue certificates that Go's TLS cannot read (see ca.CheckReadable). The command
	// sets it from a flag.
	AllowUnreadable bool `json:"-"`

	profile  *profile.Profile
	batchAge time.Duration

	// Outbound says where the URLs that members announce may lead.
	Outbound outbound.Policy `json:"outbound,omitzero"`
}

// ReadConfig reads and validates a configuration file.
func ReadConfig(path string) (*Config, error) {
	cfg := new(Config)
	return cfg, daemon.ReadConfig(path, cfg)
}

// Check validates the fields and fills in their defaults. It reads no file.
func (c *Config) Check() (err error) {
	c.BatchSize = cmp.Or(c.BatchSize, 1000)
	c.KeepDays = cmp.Or(c.KeepDays, 365)
	if c.profile, err = input.ProfileNamed(cmp.Or(c.Profile, "small-cell")); err != nil {
		return err
	}
	if c.batchAge, err = time.ParseDuration(cmp.Or(c.BatchAge, "5m")); err != nil {
		return fmt.Errorf("batch_age: %w", err)
	}
	address, _ := netip.ParseAddrPort(c.Listen) // A host name does not count as a loopback address.
	switch {
	case c.Listen == "" || c.State == "" || len(c.Nodes) == 0 || c.Policy == "" || c.Organisation == "" ||
		c.LineKey == "" || c.SerialPrefix == "":
		return errors.New("listen, state, nodes, policy, organisation, line_key and serial_prefix are required")
	case c.TLS == nil && !address.Addr().IsLoopback():
		return fmt.Errorf("listen: %s is not a loopback IP address, so tls is required", c.Listen)
	case (c.CA == "") != (c.CAKey == "") || (c.CA == "") != (c.OCSPURL == ""):
		return errors.New("ca, ca_key and ocsp_url are required together")
	case !c.profile.DeviceSerial:
		return fmt.Errorf("profile: the certificates of %s have no device serial", c.profile.Name)
	case c.BatchSize < 1 || c.BatchSize > maxBatchSize || c.KeepDays < 1:
		return fmt.Errorf("batch_size must be 1 to %d, and keep_days at least 1", maxBatchSize)
	}
	return nil
}

// CheckFiles reads the files that the configuration names. It changes nothing.
func (c *Config) CheckFiles() error {
	if _, _, err := c.openKeys(); err != nil {
		return err
	}
	if err := c.Settings.CheckFiles(); err != nil {
		return err
	}
	if err := c.Outbound.Validate(); err != nil {
		return err
	}
	return trustpolicy.Check(c.Path(c.Policy), c.statePath(trustpolicy.CopyName), c.Nodes, true, time.Now)
}

// openKeys returns the line key, and the CA if there is one.
func (c *Config) openKeys() (line batch.WriterConfig, issuer *batch.Issuer, err error) {
	line.Organisation = c.Organisation
	if line.LineKey, line.SPKI, err = input.ReadSigner(c.Path(c.LineKey)); err != nil {
		return line, nil, err
	}
	if c.CA == "" {
		return line, nil, nil
	}
	issuer, err = batch.OpenIssuer(c.Path(c.CA), c.Path(c.CAKey),
		batch.IssuerConfig{Profile: c.profile, DNSSuffix: c.DNSSuffix, OCSPURL: c.OCSPURL})
	return line, issuer, err
}

func (c *Config) statePath(names ...string) string {
	return filepath.Join(c.Path(c.State), filepath.Join(names...))
}

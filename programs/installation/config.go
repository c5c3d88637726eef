// Package installation creates and runs one organisation's folder: its node and its service, in one process.
//
// [Create] makes the folder of an organisation that starts alone, [Stage] lets other commands make one atomically, and
// [Start] runs it. Paths in the configuration are relative to the folder, so the folder can be moved.
//
//	quorate.json   the fields of operator.Config, and "node" with the fields of member.Config
//	root.pem       the service's root certificate
//	offline/       the keys that people hold; no daemon reads them
//	state/         the service's keys, and everything that the daemon writes
//	state/node/    the node's genesis block, keys, data and responder certificate
//
// The service reaches its own node through memory, so the node's TLS and limits do not apply to it. If that node stops,
// the service continues with the other members' nodes.
//
// The commands "init", "join" and "up" all create a service with [Staging.AddService], which needs no ledger, and then
// register it with operator.Register.
package installation

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"reflect"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/programs/operator"
)

// The paths in a folder.
const (
	ConfigName = bootstrap.ConfigName
	RootName   = "root.pem"

	OfflineDir    = "offline"
	GovernanceKey = OfflineDir + "/governance.key"
	AdminKey      = OfflineDir + "/admin.key"
	RootKey       = OfflineDir + "/root.key" // only with a root that was generated
	LineKey       = OfflineDir + "/line.key" // only for a vendor
	// RootCRL is the root's CRL, which its owner renews with RootKey. The service starts from a copy in StateDir.
	RootCRL = OfflineDir + "/" + operator.RootCRLName
	// AdminFile is the first admin file of a service. The commands move it into the user's context.
	AdminFile = OfflineDir + "/admin.json"

	StateDir       = "state"
	PolicyFile     = bootstrap.PolicyFile
	ChainFile      = StateDir + "/chain.pem"
	CAKeyFile      = StateDir + "/ca.key" // unless the key is elsewhere
	ServiceKeyFile = StateDir + "/service.key"
	SecretKeyFile  = StateDir + "/secret.key"

	NodeDir     = bootstrap.NodeDir
	GenesisFile = bootstrap.GenesisFile
	NodeKeysDir = bootstrap.NodeKeysDir
	NodeDataDir = bootstrap.NodeDataDir
)

// A File is a configuration file as it is written, without defaults and with unresolved paths. It has a service, a node
// or both. Use it to write or change a file, and [Config] to run one.
type File struct {
	operator.Config
	Node *member.Config `json:"node,omitempty"`
}

// ReadFile reads a configuration file. It checks only the syntax and the settings of every daemon.
func ReadFile(path string) (*File, error) {
	f := new(File)
	if err := daemon.ReadConfig(path, f); err != nil {
		return nil, err
	}
	return f, nil
}

// Check implements daemon.File. It leaves the checks of the service and the node to [ReadConfig].
func (f *File) Check() error {
	if f.Node != nil {
		f.Node.Locate(f.Dir)
	}
	return nil
}

// Write replaces a configuration file atomically. The mode is 0600, because a URI in it may have a password.
func (f *File) Write(path string) error {
	data, err := json.MarshalIndent(f, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(path, append(data, '\n'), 0o600)
}

// HasService reports whether the file has any setting of a service.
func (f *File) HasService() bool {
	return !reflect.DeepEqual(f.Config, operator.Config{Settings: f.Settings})
}

// Unregistered reports whether the file has a service that the ledger does not know yet. That is so from the first run
// of "quorate join" until the one after the vote.
func (f *File) Unregistered() bool { return f.Organisation.Name != "" && f.Organisation.ID == "" }

// NodeURL returns the URL at which another process on this machine reaches the file's node, or "" without a node. With
// TLS, the host is the one that the node announces to its peers, because a certificate rarely names a loopback address.
func (f *File) NodeURL() string {
	if f.Node == nil {
		return ""
	}
	host, port, _ := net.SplitHostPort(f.Node.Listen)
	if ip, _ := netip.ParseAddr(host); host == "" || ip.IsUnspecified() {
		host = loopback
	}
	if f.Node.TLS == nil && (f.HasService() || f.TLS == nil) {
		return "http://" + net.JoinHostPort(host, port)
	}
	announced, _, _ := net.SplitHostPort(f.Node.Peers[f.Node.Member])
	return "https://" + net.JoinHostPort(cmp.Or(announced, host), port)
}

// service returns the checked settings of the service. Its first node is the file's own.
func (f *File) service() (*operator.Config, error) {
	if f.Unregistered() {
		return nil, fmt.Errorf("the service is not registered yet; after the vote, run: quorate join %s", f.Dir)
	}
	s := f.Config
	if own := f.NodeURL(); own != "" {
		others := slices.DeleteFunc(slices.Clone(s.Ledger.Nodes), func(node string) bool { return node == own })
		s.Ledger.Nodes = append([]string{own}, others...)
	}
	uniting, err := ReadUniting(f.Dir)
	if err != nil {
		return nil, err
	}
	if uniting != nil {
		if s.Destination, err = uniting.Destination(f.Dir); err != nil {
			return nil, err
		}
	}
	return &s, s.Check()
}

// Config is a checked configuration file. At least one of Service and Node is set.
type Config struct {
	// Settings are those at the top of the file. Settings.Dir is the folder.
	daemon.Settings
	// Service is nil without a registered service. If there is a node, Service.Ledger.Nodes begins with NodeURL.
	Service *operator.Config
	// Node is nil without a node. Its paths are absolute.
	Node *member.Config
	// NodeURL is the result of [File.NodeURL].
	NodeURL string
	// Now is the clock of the node, the service and [Config.CheckFiles]. The default is [time.Now].
	Now func() time.Time

	nodeErr  error  // why ReadToRun has left Node nil
	nodeFile string // the file that gave nodeErr
}

// ReadConfig reads and checks a configuration file, and the node's genesis block and keys. It writes nothing. Every
// error is a usage error that names the file.
func ReadConfig(path string) (*Config, error) {
	if err := checkWhole(path); err != nil {
		return nil, err
	}
	return readConfig(path, member.ReadConfig)
}

// ReadToRun is like [ReadConfig], but a fault in the node's settings or files does not keep a service from starting.
// Node is then nil, and [Start] and [Config.CheckFiles] report the fault.
func ReadToRun(path string) (*Config, error) {
	if err := checkWhole(path); err != nil {
		return nil, err
	}
	var nodeErr error
	c, err := readConfig(path, func(path string) (node *member.Config, _ error) {
		node, nodeErr = member.ReadConfig(path)
		return node, nil
	})
	if err != nil {
		return nil, err
	}
	if nodeErr == nil {
		return c, nil
	}
	c.Node = nil
	c.nodeErr = nodeErr
	c.nodeFile = path
	if c.Service == nil {
		return nil, nodeErr
	}
	return c, nil
}

// ReadForBackup is like [ReadConfig], but also sets Service for an applicant's service, which has its keys and its
// database before it is registered.
func ReadForBackup(path string) (*Config, error) {
	if err := checkWhole(path); err != nil {
		return nil, err
	}
	return readWithUnregistered(path, member.ReadConfig)
}

// ReadForRestore is like [ReadForBackup], but reads the node's settings with [member.ReadForRestore].
func ReadForRestore(path string) (*Config, error) {
	if err := checkNotSwitching(filepath.Dir(path)); err != nil {
		return nil, err
	}
	return readWithUnregistered(path, member.ReadForRestore)
}

// readWithUnregistered is like readConfig, but includes the unregistered service next to a node. That cannot start.
func readWithUnregistered(path string, readNode func(string) (*member.Config, error)) (*Config, error) {
	c, err := readConfig(path, readNode)
	if err != nil {
		return nil, err
	}
	if c.Service != nil {
		return c, nil
	}
	f, err := ReadFile(path)
	if err != nil {
		return nil, err
	}
	if f.HasService() {
		c.Service = &f.Config
		c.Service.Ledger.Nodes = []string{c.NodeURL}
	}
	return c, nil
}

func readConfig(path string, readNode func(string) (*member.Config, error)) (*Config, error) {
	f, err := ReadFile(path)
	if err != nil {
		return nil, err
	}
	c := &Config{Settings: f.Settings, NodeURL: f.NodeURL(), Now: time.Now}
	if f.HasService() && !f.Unregistered() || f.Node == nil {
		if c.Service, err = f.service(); err != nil {
			return nil, input.Usage(fmt.Errorf("%s: %w", path, err))
		}
		c.Service.File = f.Path(filepath.Base(path))
	}
	if f.Node != nil {
		if c.Node, err = readNode(path); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// ReadService is like [ReadConfig] for a command that needs only the service. It reads none of the node's files.
func ReadService(path string) (*operator.Config, error) {
	if err := checkWhole(path); err != nil {
		return nil, err
	}
	f, err := ReadFile(path)
	if err != nil {
		return nil, err
	}
	if f.Node != nil && !f.HasService() {
		return nil, input.Usage(fmt.Errorf("%s has only a node, but this command is for a service", path))
	}
	s, err := f.service()
	if err != nil {
		return nil, input.Usage(fmt.Errorf("%s: %w", path, err))
	}
	return s, nil
}

// CheckFiles checks the files that a start would read. It changes nothing, so it can run beside the daemon.
func (c *Config) CheckFiles() (err error) {
	if c.Service != nil {
		err = c.Service.CheckFiles(c.Now)
	}
	if c.Node != nil {
		err = errors.Join(err, c.Node.CheckFiles())
	}
	return errors.Join(err, c.nodeErr)
}

// PolicyFiles returns the paths of the folder's trust policy, and of the copy that its daemon renews.
func (c *Config) PolicyFiles() (file, copy string) {
	if s := c.Service; s != nil {
		return s.Path(s.Ledger.Policy), s.StatePath(trustpolicy.CopyName)
	}
	return c.Node.PolicyFiles()
}

// in returns a path of the layout within a folder.
func in(dir, path string) string { return filepath.Join(dir, filepath.FromSlash(path)) }

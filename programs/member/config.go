package member

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/installation/disk"
)

// Config is the section "node" of a folder's quorate.json, which docs/reference/configuration.md documents. Paths are
// relative to the folder. Unknown fields are rejected. A field without a default is required.
type Config struct {
	// Settings are those of every daemon. The default log level of a node is warn.
	daemon.Settings

	// Member is this member's name. Only one node may run under a name at a time.
	Member string `json:"member,omitempty"`

	// Replica makes the node a replica. It then has no member or peers, and only responder.key in Keys.
	Replica *ReplicaConfig `json:"replica,omitempty"`

	// Channel is the channel id that the genesis block must have, as 64 hex digits. By default any block is accepted.
	Channel string `json:"channel,omitempty"`

	// OCSP holds the settings of the OCSP responder.
	OCSP OCSPConfig `json:"ocsp,omitzero"`

	// Listen is the host:port for clients. It serves HTTP, or HTTPS with the setting tls. Only a private channel
	// authenticates its clients. Port 0 picks a free port.
	Listen string `json:"listen"`

	// ListenPeers is the host:port for the other members, which connect by mutual TLS 1.3 with the keys of the current
	// member set. A sole member may omit it.
	ListenPeers string `json:"listen_peers,omitempty"`

	// Peers maps member names to peer addresses. The member's own entry is the address that its node announces. The
	// others are first guesses, which may lack members and may name former ones, so all members can share one table.
	Peers map[string]string `json:"peers,omitempty"`

	// FixedPeers lists the members whose entry in Peers overrides their announcements.
	FixedPeers []string `json:"fixed_peers,omitempty"`

	// AcceptedDecision is the log index up to which a candidate's owner has accepted the members' decisions. The node
	// does not become a member after a later one, and reads this setting again while it waits. By default it accepts
	// all.
	AcceptedDecision *uint64 `json:"accepted_decision,omitempty"`

	// MainNodes are the URLs of the main channel's nodes, from which a further channel's node relays proofs.
	// MainChannel is that channel's name, by default "main".
	MainNodes   []string `json:"main_nodes,omitempty"`
	MainChannel string   `json:"main_channel,omitempty"`

	// URLs are those at which clients reach the node, if that differs from its own host in Peers and the port of
	// Listen. The node announces the first. A private channel's node accepts only tokens that name one of them.
	URLs []string `json:"urls,omitempty"`

	// FollowersPerAddress limits the concurrent change feed followers from one address. The default is 64, and the node
	// allows 512 in total.
	FollowersPerAddress int `json:"followers_per_address,omitempty"`

	// NoConsole turns off the web console, its index and "quorate device list" on this node. The default is false.
	NoConsole bool `json:"no_console,omitempty"`

	// Genesis, Data, Keys and Responder are the paths of the folder's layout. [Config.Locate] sets them.
	//
	// Never copy an old Data back, because the member could then contradict what it has signed. Keys has log.key,
	// cosigning.key, block.key, tls.key, responder.key and mldsa.key, each with mode 0600, and during a rotation also
	// their successors. Responder is the OCSP responder certificate, which the node creates and renews.
	Genesis, Data, Keys, Responder string `json:"-"`

	// ReadConfig derives the remaining fields from those files.
	GenesisBlock []byte            `json:"-"`
	Set          *ledger.MemberSet `json:"-"`
	ChannelID    ledger.Hash       `json:"-"`
	path         string            // of the file itself
	restoring    bool              // see ReadForRestore
	keys         *nodeKeys
	genesis      ledger.Consortium
	mainNodes    []record.Reader
	hosts        []string
}

// ReadMemberConfig is like [ReadConfig], but refuses a replica's configuration.
func ReadMemberConfig(path string) (*Config, error) {
	c, err := ReadConfig(path)
	if err != nil {
		return nil, err
	}
	if c.Replica != nil {
		return nil, input.Usage(fmt.Errorf("%s configures a replica, but this command is for a member; see docs/guides/replica.md", path))
	}
	return c, nil
}

// ReadConfig reads and validates the section "node" of a configuration file, and the node's files. It writes nothing.
func ReadConfig(path string) (*Config, error) {
	if err := CheckRestored(path); err != nil {
		return nil, err
	}
	return new(configFile).read(path)
}

func (f *configFile) read(path string) (*Config, error) {
	if err := daemon.ReadConfig(path, f); err != nil {
		return nil, err
	}
	f.path = filepath.Join(f.Dir, filepath.Base(path))
	return &f.Config, nil
}

// Locate sets the paths of the node's files in the folder dir.
func (c *Config) Locate(dir string) {
	c.Dir = dir
	c.Genesis = c.Path(bootstrap.GenesisFile)
	c.Data = c.Path(bootstrap.NodeDataDir)
	c.Keys = c.Path(bootstrap.NodeKeysDir)
	c.Responder = c.Path(bootstrap.ResponderFile)
}

// Check implements daemon.File. It also sets the paths, and reads the genesis block and the keys.
func (c *Config) Check() error {
	c.Locate(c.Dir)
	c.Log = cmp.Or(c.Log, "warn")
	if err := c.checkGenesis(); err != nil {
		return fmt.Errorf("genesis: %w", err)
	}
	if err := c.checkChannel(); err != nil {
		return fmt.Errorf("channel: %w", err)
	}
	if err := c.checkData(); err != nil {
		return fmt.Errorf("data: %w", err)
	}
	if err := c.checkRole(); err != nil {
		return err
	}
	if err := daemon.CheckAddress(c.Listen); err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	if err := c.checkFollowers(); err != nil {
		return fmt.Errorf("followers_per_address: %w", err)
	}
	if err := c.OCSP.check(c.Dir); err != nil {
		return fmt.Errorf("ocsp: %w", err)
	}
	if err := c.checkPrivate(); err != nil {
		return err
	}
	return c.checkMainNodes()
}

// checkRole checks the settings that differ between a replica and a member, and reads the keys.
func (c *Config) checkRole() error {
	if c.Replica != nil {
		if err := c.checkReplica(); err != nil {
			return fmt.Errorf("replica: %w", err)
		}
		return nil
	}
	if err := c.checkMember(); err != nil {
		return fmt.Errorf("member: %w", err)
	}
	if err := c.checkKeys(); err != nil {
		return fmt.Errorf("keys: %w", err)
	}
	if err := c.checkListenPeers(); err != nil {
		return fmt.Errorf("listen_peers: %w", err)
	}
	if err := c.checkPeers(); err != nil {
		return fmt.Errorf("peers: %w", err)
	}
	if err := c.checkFixedPeers(); err != nil {
		return fmt.Errorf("fixed_peers: %w", err)
	}
	return nil
}

func (c *Config) checkFollowers() error {
	if c.FollowersPerAddress < 0 || c.FollowersPerAddress > api.MaxFollowers {
		return fmt.Errorf("%d is out of range: use 1 to %d", c.FollowersPerAddress, api.MaxFollowers)
	}
	return nil
}

func (c *Config) checkGenesis() (err error) {
	if c.GenesisBlock, err = os.ReadFile(c.Genesis); err != nil {
		return err
	}
	first, err := NewChannelOf(c.GenesisBlock)
	if err != nil {
		return err
	}
	c.Set = first.Set
	c.ChannelID = first.ID
	c.genesis = first.genesis
	return nil
}

func (c *Config) checkChannel() error {
	if c.Channel != "" && c.Channel != hex.EncodeToString(c.ChannelID[:]) {
		return fmt.Errorf("the genesis block has a different channel id, %x", c.ChannelID)
	}
	return nil
}

func (c *Config) checkMember() error {
	// The member need not be in the genesis block, because it may have joined later.
	if !ledger.ValidName(c.Member) {
		return fmt.Errorf("%q is not a valid member name", c.Member)
	}
	return nil
}

func (c *Config) checkData() error {
	// No command may take a directory that it cannot read for an empty one, or miss the record of a later member set.
	if _, err := os.ReadDir(c.Data); errors.Is(err, os.ErrPermission) {
		return err
	}
	if _, err := input.ReadSmall(c.Data+SetSuffix, 1<<10); errors.Is(err, os.ErrPermission) {
		return err
	}
	return nil
}

func (c *Config) checkKeys() (err error) {
	for _, purpose := range nodePurposes {
		now, next := bootstrap.KeyFiles(c.Keys, purpose)
		for _, path := range append(next, now) {
			if err := checkKeyMode(path); err != nil {
				return err
			}
		}
	}
	if c.mustNotOpenKeys() {
		return nil
	}
	c.keys, err = ReadKeys(c.Keys)
	return err
}

func checkKeyMode(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() || info.Mode().Perm() != 0o600 {
		return fmt.Errorf("%s has mode %v; it must be a regular file with mode 0600", filepath.Base(path), info.Mode())
	}
	return nil
}

// Name returns the member's name, or "replica".
func (c *Config) Name() string { return cmp.Or(c.Member, replicaName) }

func (c *Config) checkListenPeers() error {
	switch {
	case c.ListenPeers != "":
		return checkPeerAddress(c.ListenPeers)
	case len(c.Peers) > 0:
		return errors.New("it is missing, but peers is set; add the address on which to listen, such as :8441")
	}
	return nil
}

func (c *Config) checkPeers() error {
	for name, addr := range c.Peers {
		if !ledger.ValidName(name) {
			return fmt.Errorf("%q is not a valid member name", name)
		}
		if err := ledger.CheckPeerAddress(addr); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func (c *Config) checkFixedPeers() error {
	for _, name := range c.FixedPeers {
		if c.Peers[name] == "" {
			return fmt.Errorf("%q has no entry in peers; add its address there", name)
		}
	}
	return nil
}

// checkPeerAddress checks that addr has the form host:port, with a port that other members can know.
func checkPeerAddress(addr string) error {
	if _, port, err := net.SplitHostPort(addr); err == nil && strings.Trim(port, "0") == "" {
		return fmt.Errorf("address %s: invalid port %q", addr, port)
	}
	return daemon.CheckAddress(addr)
}

// certificate returns this member's responder certificate for key, and renews it if necessary. It never replaces a
// certificate for a foreign key, because the configured path may be someone else's file.
func (c *Config) certificate(now time.Time, key crypto.Signer) ([]byte, error) {
	cert, err := c.readResponder()
	if err != nil {
		return nil, err
	}
	spki, err := ca.SPKI(key.Public())
	if err != nil {
		return nil, fmt.Errorf("responder: %w", err)
	}
	if cert != nil && bytes.Equal(cert.RawSubjectPublicKeyInfo, spki) &&
		cert.NotAfter.After(now.Add(bootstrap.ResponderRenew)) && !cert.NotBefore.After(now) {
		return cert.Raw, nil
	}
	der, err := bootstrap.ResponderCertificate(key, c.Name(), now)
	if err != nil {
		return nil, fmt.Errorf("responder: %w", err)
	}
	if err := bootstrap.ReplaceFile(c.Responder, ca.EncodeCertificate(der)); err != nil {
		return nil, fmt.Errorf("responder: %w", err)
	}
	return der, nil
}

// readResponder reads the responder certificate and checks that it has one of this member's keys. It returns nil if the
// file does not exist.
func (c *Config) readResponder() (*x509.Certificate, error) {
	ders, err := bootstrap.ReadResponders(c.Responder)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("responder: %s: %w", c.Responder, err)
	case len(ders) != 1:
		return nil, fmt.Errorf("responder: %s holds %d certificates; it must hold only this member's",
			c.Responder, len(ders))
	}
	cert, err := x509.ParseCertificate(ders[0])
	if err != nil {
		return nil, fmt.Errorf("responder: %s: %w", c.Responder, err)
	}
	if c.keys.find(cert.RawSubjectPublicKeyInfo) != nil {
		return cert, nil
	}
	return nil, fmt.Errorf("responder: the certificate in %s does not match responder.key; if the key is correct, move the file away and the node will create a new one", c.Responder)
}

// ensureResponder checks the responder certificate, and creates it if it is missing.
func (c *Config) ensureResponder() error {
	cert, err := c.readResponder()
	if err != nil {
		return err
	}
	if cert != nil {
		return nil
	}
	_, err = c.certificate(time.Now(), c.keys.Responder)
	return err
}

// MemberConfig returns the settings for [Start]. It opens the peer listener, and creates the responder certificate if
// it is missing.
func (c *Config) MemberConfig() (cfg MemberConfig, err error) {
	// A new data directory would start the log again from its beginning. Check has found the directory readable.
	if entries, _ := os.ReadDir(c.Data); len(entries) == 0 && c.Replica == nil {
		return cfg, input.Usage(fmt.Errorf("data: %s was created with its folder, and never starts empty again; if it is lost, run quorate restore", c.Data))
	}
	seen, err := c.SeenInFiles()
	if err != nil {
		return cfg, input.Usage(err)
	}
	err = c.ensureResponder()
	if errors.Is(err, syscall.ENOSPC) {
		return cfg, err // A full disk is not a usage error, because a later start may succeed.
	}
	if err != nil {
		return cfg, input.Usage(err)
	}
	cfg = MemberConfig{
		Name:         c.Name(),
		Data:         c.Data,
		GenesisBlock: c.GenesisBlock,
		Keys:         c.keys,
		Certificate:  c.certificate,
		ocsp:         c.OCSP,
		Listen:       c.Listen,
		followers:    c.FollowersPerAddress,
		NoConsole:    c.NoConsole,
		logWaiting:   true,
		configFile:   c.path,
		seen:         seen,
		setFile:      c.Data + SetSuffix,
		MainNodes:    c.mainNodes,
		hosts:        c.hosts,
		Addresses:    c.Peers,
		Fixed:        c.FixedPeers,
		url:          c.clientURL(),
		Now:          time.Now,
		Settings:     c.Settings,
		Log:          c.Logger(os.Stderr),
	}
	if c.Replica != nil {
		cfg.replica, err = c.openReplica(cfg.Log)
		return cfg, err
	}
	cfg.policyFile, cfg.policyCopy = c.PolicyFiles()
	if cfg.uniting, err = disk.Exists(c.Path(UnitingFile)); err != nil {
		return cfg, err
	}
	cfg.accepted = c.followAcceptedDecision(cfg.Log)
	if c.ListenPeers != "" {
		if cfg.Peers, err = net.Listen("tcp", c.ListenPeers); err != nil {
			return cfg, fmt.Errorf("listen_peers: %w", err)
		}
	}
	return cfg, nil
}

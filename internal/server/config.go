package server

import (
	"bytes"
	"crypto"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/internal/bootstrap"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
)

// Config is the configuration file of one member's node; docs/guides/member/node.md is its manual. Paths are relative to the
// file's directory. Unknown fields are refused, and all is required that is not said to have a default.
type Config struct {
	// Member is this member's name, as genesis has it. Danger: only one node may ever run under it at a time.
	Member string `json:"member"`

	// Genesis is the file of the signed genesis block. Danger: who gives another one gives another consortium; see
	// Channel.
	Genesis string `json:"genesis"`

	// Channel is the id of the channel, 64 hex digits: what the genesis block must be. Default: whatever block is
	// there.
	Channel string `json:"channel,omitempty"`

	// Data is the node's directory, made by init or join and by nothing else; its parent must exist and be on the same
	// file system. Danger: restored from an older copy it makes the member contradict what it signed; join instead.
	Data string `json:"data"`

	// Keys is the directory of log.key, cosigning.key, block.key, tls.key and responder.key, each of mode 0600, and of
	// the keys that a coming member set gives this member: log.next.key and so on. Danger: who reads them is the
	// member.
	Keys string `json:"keys"`

	// Responder is the PEM file of this member's OCSP responder certificate: made when missing, renewed when half of
	// its 7 days are over, also while the node runs. Clients pin it, or its key.
	Responder string `json:"responder"`

	// OCSP is how OCSP is answered.
	OCSP OCSPConfig `json:"ocsp,omitzero"`

	// Listen is host:port for users: plain HTTP, open to whoever reaches it. Port 0 is any free one. Danger: none of
	// what is read there is secret, but whoever reaches it can load the node.
	Listen string `json:"listen"`

	// ListenPeers is host:port for the other members: mutual TLS 1.3 by the TLS keys of the member set in force. Not
	// for a member alone.
	ListenPeers string `json:"listen_peers,omitempty"`

	// Peers is where every other member listens for peers: name -> host:port. This member's own row is allowed, so that
	// all may share the table, and not used. Not for a member alone.
	Peers map[string]string `json:"peers,omitempty"`

	// Channels is the directory of the further channels that this member takes part in, a directory for each; quorate
	// channel join makes them. Default: none is run. Danger: as Data, for each of them.
	Channels string `json:"channels,omitempty"`

	// FollowersPerAddress is how many followers of the change feed one address may be at a time, at most 512, which a
	// node has in all. Default 64. Danger: behind a proxy all clients have one address.
	FollowersPerAddress int `json:"followers_per_address,omitempty"`

	// Proxied says that users come by a proxy alone, which bounds what each of them does: no address is held to a share
	// of the connections and of the requests at a time. Default false. Danger: without such a proxy one client can keep
	// all others away.
	Proxied bool `json:"proxied,omitempty"`

	// NoConsole turns off the web console, its index and "quorate device list" on this node. The default is false.
	NoConsole bool `json:"no_console,omitempty"`

	// Log is the least level that is logged, to standard error: debug, info, warn, error. Default warn.
	Log string `json:"log,omitempty"`

	// ReadConfig derives the remaining fields from the files named above.
	GenesisBlock []byte            `json:"-"`
	Set          *ledger.MemberSet `json:"-"`
	ChannelID    ledger.Hash       `json:"-"`
	keys         *nodeKeys
	level        slog.Level
}

const maxNodeConfig = 64 << 10 // bytes

// ReadConfig reads a configuration, and what it names, and judges it. It writes nothing.
func ReadConfig(path string) (*Config, error) {
	data, err := input.ReadSmall(path, maxNodeConfig)
	if err != nil {
		return nil, err
	}
	c, err := parseConfig(data, filepath.Dir(path))
	if err != nil {
		return nil, input.Usage(fmt.Errorf("%s: %w", path, err))
	}
	return c, nil
}

func parseConfig(data []byte, dir string) (*Config, error) {
	var c Config
	if err := input.StrictJSON(data, &c); err != nil {
		return nil, err
	}
	for _, f := range []struct {
		name  string
		value *string
	}{{"genesis", &c.Genesis}, {"data", &c.Data}, {"keys", &c.Keys}, {"responder", &c.Responder}} {
		if *f.value == "" {
			return nil, fmt.Errorf("%s is missing", f.name)
		}
		if !filepath.IsAbs(*f.value) {
			*f.value = filepath.Join(dir, *f.value)
		}
		*f.value = filepath.Clean(*f.value)
	}
	if c.Channels != "" && !filepath.IsAbs(c.Channels) {
		c.Channels = filepath.Join(dir, c.Channels)
	}
	for _, f := range []struct {
		name  string
		check func() error
	}{{"log", c.checkLog}, {"genesis", c.checkGenesis}, {"channel", c.checkChannel}, {"member", c.checkMember}, {"data", c.checkData},
		{"keys", c.checkKeys}, {"listen", func() error { return checkAddress(c.Listen, 0) }}, {"listen_peers", c.checkListenPeers},
		{"peers", c.checkPeers}, {"followers_per_address", c.checkFollowers}, {"ocsp", func() error { return c.OCSP.check(dir) }}} {
		if err := f.check(); err != nil {
			return nil, fmt.Errorf("%s: %w", f.name, err)
		}
	}
	return &c, nil
}

func (c *Config) checkFollowers() error {
	if c.FollowersPerAddress < 0 || c.FollowersPerAddress > api.MaxFollowers {
		return fmt.Errorf("%d: 1 to %d", c.FollowersPerAddress, api.MaxFollowers)
	}
	return nil
}

func (c *Config) checkLog() error {
	levels := map[string]slog.Level{"": slog.LevelWarn, "debug": slog.LevelDebug, "info": slog.LevelInfo, "warn": slog.LevelWarn, "error": slog.LevelError}
	level, ok := levels[c.Log]
	if !ok {
		return fmt.Errorf("%q is none of debug, info, warn, error", c.Log)
	}
	c.level = level
	return nil
}

func (c *Config) checkGenesis() (err error) {
	if c.GenesisBlock, err = os.ReadFile(c.Genesis); err != nil {
		return err
	}
	if c.Set, err = bootstrap.GenesisMembers(c.GenesisBlock); err != nil {
		return err
	}
	b, err := ledger.ParseBlock(c.GenesisBlock)
	if err != nil {
		return err
	}
	c.ChannelID = b.Txs[0].ID
	return nil
}

func (c *Config) checkChannel() error {
	if c.Channel != "" && c.Channel != hex.EncodeToString(c.ChannelID[:]) {
		return fmt.Errorf("the genesis block is that of %x", c.ChannelID)
	}
	return nil
}

func (c *Config) checkMember() error {
	// Who is none of the founders came later, or is still to come.
	if !ledger.ValidName(c.Member) {
		return fmt.Errorf("%q is no member's name", c.Member)
	}
	if c.Alone() && c.Set.Members[0].Name != c.Member {
		return fmt.Errorf("%q is none of %v", c.Member, bootstrap.MemberNames(c.Set))
	}
	return nil
}

func (c *Config) checkData() error {
	parent := filepath.Dir(c.Data)
	info, err := os.Stat(parent)
	if err == nil && !info.IsDir() {
		err = fmt.Errorf("%s is no directory", parent)
	}
	return err
}

func (c *Config) checkKeys() (err error) {
	for _, purpose := range nodePurposes {
		now, next := bootstrap.KeyFiles(c.Keys, purpose)
		for _, path := range []string{now, next} {
			info, err := os.Stat(path)
			if path == next && errors.Is(err, os.ErrNotExist) {
				continue
			}
			if err != nil {
				return err
			}
			if mode := info.Mode(); !mode.IsRegular() || mode.Perm() != 0o600 {
				return fmt.Errorf("%s is %v, want a file of mode 0600", filepath.Base(path), mode)
			}
		}
	}
	c.keys, err = ReadKeys(c.Keys)
	return err
}

// CheckFounder refuses another's keys for a founder that never ran: no start would help the directory that they are
// for.
func (c *Config) CheckFounder() error {
	row := c.Set.ByName(c.Member)
	if row == nil {
		return nil
	}
	keys := map[uint64]ed25519.PrivateKey{ledger.KeyLog: c.keys.Log, ledger.KeyCosigning: c.keys.Cosigning, ledger.KeyBlock: c.keys.Block}
	for _, purpose := range nodePurposes {
		if key := keys[purpose]; key != nil && !bytes.Equal(ledger.Ed25519SPKI(key.Public().(ed25519.PublicKey)), row.Keys[purpose]) {
			return fmt.Errorf("keys: %s in %s is not that of %s in the genesis block", bootstrap.MemberKeys[purpose], c.Keys, c.Member)
		}
	}
	return nil
}

func (c *Config) Alone() bool { return len(c.Set.Members) == 1 }

func (c *Config) checkListenPeers() error {
	if !c.Alone() {
		return checkAddress(c.ListenPeers, 1)
	}
	if c.ListenPeers != "" {
		return errors.New("the consortium has one member")
	}
	return nil
}

func (c *Config) checkPeers() error {
	names := bootstrap.MemberNames(c.Set)
	for name, addr := range c.Peers {
		if !ledger.ValidName(name) {
			return fmt.Errorf("%q is no member's name", name)
		}
		if addr == "" && slices.Contains(names, name) {
			continue // a founder that left
		}
		if err := checkAddress(addr, 1); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if host, _, _ := net.SplitHostPort(addr); host == "" {
			return fmt.Errorf("%s: %q has no host", name, addr)
		}
	}
	for _, name := range names {
		if _, ok := c.Peers[name]; !ok && name != c.Member {
			return fmt.Errorf("the address of %s is missing; \"\" for one that left", name)
		}
	}
	return nil
}

// checkAddress checks the form of host:port.
func checkAddress(addr string, least uint64) error {
	if addr == "" {
		return errors.New("host:port is missing")
	}
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return err
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n < least {
		return fmt.Errorf("address %s: port %q is none", addr, port)
	}
	return nil
}

// certificate is the responder certificate over a key of this member's, renewed when it must be. What is not this
// member's is never replaced: the path may be somebody else's file.
func (c *Config) certificate(now time.Time, key crypto.Signer) ([]byte, error) {
	cert, err := c.readResponder()
	if err != nil {
		return nil, err
	}
	spki, err := ca.SPKI(key.Public())
	if err != nil {
		return nil, fmt.Errorf("responder: %w", err)
	}
	if cert != nil && bytes.Equal(cert.RawSubjectPublicKeyInfo, spki) && cert.NotAfter.After(now.Add(bootstrap.ResponderRenew)) && !cert.NotBefore.After(now) {
		return cert.Raw, nil
	}
	der, err := bootstrap.ResponderCertificate(key, c.Member, now)
	if err != nil {
		return nil, fmt.Errorf("responder: %w", err)
	}
	if err := bootstrap.ReplaceFile(c.Responder, ca.EncodeCertificate(der)); err != nil {
		return nil, fmt.Errorf("responder: %w", err)
	}
	return der, nil
}

// readResponder reads the responder certificate, which is over a key of this member's; nil when there is none.
func (c *Config) readResponder() (*x509.Certificate, error) {
	ders, err := bootstrap.ReadResponders(c.Responder)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("responder: %s: %w", c.Responder, err)
	case len(ders) != 1:
		return nil, fmt.Errorf("responder: %s holds %d certificates, not this member's alone", c.Responder, len(ders))
	}
	cert, err := x509.ParseCertificate(ders[0])
	if err != nil {
		return nil, fmt.Errorf("responder: %s: %w", c.Responder, err)
	}
	for _, key := range []crypto.Signer{c.keys.Responder, c.keys.more.Responder} {
		if key == nil {
			continue
		}
		if spki, err := ca.SPKI(key.Public()); err == nil && bytes.Equal(cert.RawSubjectPublicKeyInfo, spki) {
			return cert, nil
		}
	}
	return nil, fmt.Errorf("responder: the certificate in %s is not over responder.key: if the key is the right one, move the file away, and another is made", c.Responder)
}

// MemberConfig takes the port for peers and makes what the node is started with.
func (c *Config) MemberConfig() (cfg MemberConfig, err error) {
	cert, err := c.readResponder()
	if err == nil && cert == nil {
		_, err = c.certificate(Clock(), c.keys.Responder)
	}
	if errors.Is(err, syscall.ENOSPC) {
		return cfg, err // no mistake of the configuration's: a later start may find room
	}
	if err != nil {
		return cfg, input.Usage(err)
	}
	cfg = MemberConfig{Name: c.Member, Data: c.Data, GenesisBlock: c.GenesisBlock, Keys: c.keys, Certificate: c.certificate, ocsp: c.OCSP,
		Listen: c.Listen, Channels: c.Channels, followers: c.FollowersPerAddress, proxied: c.Proxied, NoConsole: c.NoConsole, logWaiting: true,
		Addresses: c.Peers, Now: Clock, Log: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: c.level}))}
	if !c.Alone() {
		if cfg.Peers, err = net.Listen("tcp", c.ListenPeers); err != nil {
			return cfg, fmt.Errorf("listen_peers: %w", err)
		}
	}
	return cfg, nil
}

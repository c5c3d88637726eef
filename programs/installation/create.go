package installation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/installation/disk"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/reason"
)

// The ledger's limits for the name of a consortium and for a serial namespace, in bytes.
const (
	maxDomain       = 100
	maxSerialPrefix = 32
)

// CreateConfig describes the folder of an organisation that starts alone.
type CreateConfig struct {
	// Dir is the folder. It must be absent, or have only empty mount points.
	Dir string
	// DNS is the organisation's domain. It becomes its DNS namespace, and the name of the consortium.
	DNS string
	// Addresses.Host is required for an operator. The node of a vendor that is no operator serves its customers there.
	// Without a host, the node stays closed, and peers get the machine's name. Addresses.Port is passed to
	// [ChoosePort].
	Addresses

	// The fields below are optional.

	// Organisation is the short name. The default is the first label of DNS.
	Organisation string
	// Operator and Vendor are the organisation's roles. With neither, it is an operator. Only an operator has a
	// service, and only a vendor has a line key.
	Operator, Vendor bool
	// SerialPrefix is a vendor's namespace of serials. The default is Organisation in capitals, and a hyphen.
	SerialPrefix string
	// CA is for an operator.
	CA
	// Predecessor is the software that has served the clients of Chain until now.
	Predecessor *Predecessor
	// Channel is the channel's name, by default "main".
	Channel string
	// Further makes it a further channel, whose founder has no role by default.
	Further Further
	// Private makes a further channel serve only its readers. An operator then gets no service, which could not read.
	Private bool
	// Passphrase encrypts the keys in OfflineDir.
	Passphrase []byte
}

// Created describes a new folder.
type Created struct {
	// CreateConfig has the defaults filled in.
	CreateConfig
	File *File
	// Credential is an operator's first enrolment credential, with its secret. It grants FirstName to two clients.
	// It is nil with a predecessor.
	Credential *enroll.Credential
	FirstName  string
	// Open is set if the node serves other machines. Fingerprint is that of the trust policy.
	Open        bool
	Fingerprint ledger.Hash
}

// Create creates a folder with a ledger of one member, and an operator's service. It never overwrites a file. If it
// fails or ctx ends, it leaves the folder as it was.
func Create(ctx context.Context, cfg CreateConfig) (_ *Created, err error) {
	// A vendor's customers must reach its node. A CA's log lists its internal names, so it stays closed.
	open := cfg.Vendor && !cfg.Operator && cfg.Host != "" && !cfg.Further.Given()
	if err := cfg.complete(); err != nil {
		return nil, input.Usage(err)
	}
	if err := cfg.CA.Open(cfg.Operator); err != nil {
		return nil, input.Usage(err)
	}
	if cfg.Further.Given() {
		if err := cfg.Further.ReadMain(ctx); err != nil {
			return nil, err
		}
	}
	stage, err := Stage(cfg.Dir, cfg.Passphrase)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, stage.Discard()) }()
	if cfg.Port, err = cfg.Predecessor.ChoosePort(cfg.Port); err != nil {
		return nil, err
	}
	cfg.Addresses = cfg.Predecessor.confine(cfg.Addresses)
	c := &Created{CreateConfig: cfg, Open: open}
	if err := c.createNode(stage.Dir); err != nil {
		return nil, err
	}
	if cfg.Operator && !cfg.Private {
		if err := c.createService(ctx, stage); err != nil {
			return nil, err
		}
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if err := stage.Commit(c.File); err != nil {
		return nil, err
	}
	return c, nil
}

// complete fills in the defaults, and checks the names.
func (c *CreateConfig) complete() error {
	c.Channel = cmp.Or(c.Channel, "main")
	c.Operator = c.Operator || !c.Vendor && !c.Further.Given()
	if c.Host == "" && !c.Operator {
		if name, _ := os.Hostname(); validName(canonical(name)) {
			c.Host = name
		}
		c.Host = cmp.Or(c.Host, "localhost")
	}
	c.DNS = canonical(c.DNS)
	c.Host = canonical(c.Host)
	label, _, _ := strings.Cut(c.DNS, ".")
	c.Organisation = cmp.Or(c.Organisation, label)
	if c.Vendor {
		c.SerialPrefix = cmp.Or(c.SerialPrefix,
			fmt.Sprintf("%.*s-", maxSerialPrefix-1, strings.ToUpper(c.Organisation)))
	}
	return c.check()
}

func (c *CreateConfig) check() error {
	switch {
	case slices.Contains(profile.PrivateSuffixes(), c.DNS):
		return fmt.Errorf("nobody can own %s; give --dns a domain below it, such as corp.%[1]s. Your credentials can still grant every private name", c.DNS)
	case !profile.ValidDNSName(c.DNS) || !validName(c.DNS) || len(c.DNS) > maxDomain:
		return fmt.Errorf("--dns %q is not a domain of at most %d characters, such as corp.example", c.DNS, maxDomain)
	}
	if err := c.Addresses.Check(); err != nil {
		return err
	}
	switch {
	case !ledger.ValidName(c.Organisation):
		return fmt.Errorf("%q cannot be the organisation's short name; give --org 1 to 32 lower-case letters, digits and hyphens", c.Organisation)
	case !ledger.ValidName(c.Channel):
		return fmt.Errorf("--channel %q must have 1 to 32 lower-case letters, digits and hyphens", c.Channel)
	case c.Further.Given() && c.Channel == "main":
		return errors.New("--main-node and --main-policy are for a further channel; name it with --channel")
	case c.Private && !c.Further.Given():
		return errors.New("only a further channel can be private; add --main-node and --main-policy")
	case c.Private && (c.RootKey+c.CAKey != "" || c.Chain != nil):
		return errors.New("a service cannot read a private channel, so it gets no CA; leave out the CA's flags")
	case c.SerialPrefix != "" && !c.Vendor:
		return errors.New("--serial-prefix is for a vendor; add --vendor")
	case c.Vendor && (len(c.SerialPrefix) > maxSerialPrefix || strings.Contains(c.SerialPrefix, ".") ||
		!validName(strings.ToLower(c.SerialPrefix)+"x")): // A serial becomes a label of its device's DNS name.
		return fmt.Errorf("--serial-prefix %q must have at most %d letters, digits and hyphens, such as ACME-",
			c.SerialPrefix, maxSerialPrefix)
	}
	return nil
}

func canonical(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }

// validName reports whether name is a host name in lower case, which may have only one label. A last label of digits
// would look like an IP address (RFC 1123, section 2.1).
func validName(name string) bool {
	last := name[strings.LastIndex(name, ".")+1:]
	return profile.ValidDNSName(name+".x") && strings.Trim(last, "0123456789") != ""
}

// createNode writes the organisation's keys, the genesis block, the trust policy and the node's data. It sets c.File.
func (c *Created) createNode(dir string) error {
	// All keys start with the offline ones, so that those never touch the node's disk.
	keys := in(dir, OfflineDir+"/keys")
	now := time.Now()
	if err := os.Mkdir(keys, 0o700); err != nil {
		return err
	}
	block, err := bootstrap.SoleGenesis(bootstrap.Sole{
		Name:         c.Organisation,
		DNS:          c.DNS,
		Namespaces:   c.Predecessor.namespaces(),
		Operator:     c.Operator,
		SerialPrefix: c.SerialPrefix,
		LegacyRSA:    c.NeedsLegacyRSA(),
		Keys:         keys,
		Channel:      c.Channel,
		Main:         c.Further.MainID,
		MainSet:      c.Further.MainSet,
		Private:      c.Private,
	}, now)
	if err != nil {
		return c.explain(err)
	}
	channel, err := member.NewChannelOf(block)
	if err != nil {
		return c.explain(err)
	}
	c.File = NewFile(c.Organisation, channel.ID, c.Addresses)
	c.Fingerprint = channel.Set.Fingerprint()
	if c.Open {
		c.File.Node.Listen = c.OpenNode()
	}
	if err := c.Further.Configure(c.File, c.Addresses, c.Private); err != nil {
		return err
	}
	offline := map[string]string{"governance.key": GovernanceKey, "admin-1.key": AdminKey}
	if c.Vendor {
		offline["line.key"] = LineKey
	}
	for name, path := range offline {
		if err := moveKey(filepath.Join(keys, name), in(dir, path)); err != nil {
			return err
		}
	}
	if err := os.Remove(in(dir, NodeKeysDir)); err != nil {
		return err
	}
	if err := disk.Copy(keys, in(dir, NodeKeysDir)); err != nil {
		return err
	}
	if err := os.RemoveAll(keys); err != nil {
		return err
	}
	if err := bootstrap.ReplaceFile(in(dir, GenesisFile), block); err != nil {
		return err
	}
	if err := bootstrap.ReplaceFile(in(dir, PolicyFile), bootstrap.FirstPolicy(channel.Set, now)); err != nil {
		return err
	}
	return bootstrap.InitData(in(dir, NodeDataDir), in(dir, NodeDataDir)+".new", block, false)
}

// moveKey moves a key file, and writes its public key beside it, so that a program can tell which key it is.
func moveKey(from, to string) error {
	_, spki, err := input.ReadSigner(from)
	if err != nil {
		return err
	}
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return bootstrap.ReplaceFile(strings.TrimSuffix(to, ".key")+".pub", input.EncodePublic(spki))
}

// explain turns the ledger's refusal of a name into a usage error that names the flag.
func (c *CreateConfig) explain(err error) error {
	switch text := err.Error(); { // The ledger reports these causes only as the detail of its refusal.
	case strings.Contains(text, reason.NamespaceReserved.String()):
		return input.Usage(fmt.Errorf("--dns %s is reserved for mobile networks; give a domain of your own", c.DNS))
	case strings.Contains(text, reason.BadPolicy.String()):
		return input.Usage(fmt.Errorf("the short name %q is reserved; choose another with --org", c.Organisation))
	}
	return err
}

// createService adds the service to c.File, and registers it at a temporary node.
func (c *Created) createService(ctx context.Context, stage *Staging) (err error) {
	s := c.Addresses.Service()
	s.Organisation = c.Organisation
	s.LegalName = c.DNS
	s.DeviceDomain = "devices." + c.DNS
	s.CA = c.CA
	c.Predecessor.adapt(&s, c.Host)
	if err := stage.AddService(ctx, c.File, s); err != nil {
		return err
	}
	node, err := startTemporaryNode(ctx, stage.Dir, *c.File.Node)
	if err != nil {
		return fmt.Errorf("starting the node: %w", err)
	}
	defer func() { err = errors.Join(err, node.Stop()) }()
	admin, _, err := input.ReadSigner(in(stage.Dir, AdminKey))
	if err != nil {
		return err
	}
	service := &c.File.Config
	service.Ledger.Nodes = []string{node.URL}
	defer func() { service.Ledger.Nodes = nil }()
	if err := operator.Register(ctx, service, operator.Admins{Keys: []ledger.Signer{admin}}, time.Now); err != nil {
		return err
	}
	return c.addClients(ctx, service)
}

// startTemporaryNode starts a staged node on a free port, without its peer port and its console.
func startTemporaryNode(ctx context.Context, dir string, node member.Config) (*member.Member, error) {
	node.Dir = dir
	node.Listen = loopback + ":0"
	node.ListenPeers = ""
	node.Peers = nil
	node.NoConsole = true
	if err := node.Check(); err != nil {
		return nil, err
	}
	cfg, err := node.MemberConfig()
	if err != nil {
		return nil, err
	}
	cfg.Log = slog.New(slog.DiscardHandler)
	return member.Start(ctx, cfg)
}

// addClients imports the predecessor's clients. Without one, it adds the first credential. That grants only one
// name, because its secret is printed.
func (c *Created) addClients(ctx context.Context, service *operator.Config) (err error) {
	if p := c.Predecessor; p != nil {
		return p.Import(ctx, service)
	}
	c.FirstName = "www." + c.DNS
	if c.FirstName == c.Host {
		c.FirstName = "app." + c.DNS
	}
	c.Credential, err = operator.AddFirstCredential(ctx, service, enroll.CredentialSettings{
		Label:  "the first credential, from quorate init",
		Policy: enroll.Rules(enroll.Allow, c.FirstName),
		Uses:   2,
	}, time.Now)
	return err
}

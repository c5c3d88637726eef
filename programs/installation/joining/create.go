// Package joining is the applicant's side of "quorate join". [Create] makes the folder of an organisation that joins
// a running ledger, and [Resume] brings that folder's application up to date. [Unite], which is "quorate unite", does
// both for the folder of an organisation that has started alone, and then takes what it has to the new ledger.
//
// The folder has the layout of package installation, the file "application" for the members, and a record of what was
// applied for in state/join.json. An applicant that runs no node gets no copy of the log.
package joining

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/policies"
	"github.com/quorate-pki/quorate/programs/governance"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/reason"
)

// ApplicationFile is the path in a folder of the file that the applicant sends to a member.
const ApplicationFile = "application"

const recordFile = installation.StateDir + "/join.json"

// A folderRecord is what [Resume] needs to know of a folder. It has a copy of the application, because the owner may
// have moved that file.
type folderRecord struct {
	Nodes       []string `json:"nodes"`
	Channel     string   `json:"channel"` // its name
	Application string   `json:"application,omitempty"`
	// Registered takes the place of Application for an operator that has nothing to apply for. It is its name.
	Registered string `json:"registered,omitempty"`
}

// Config describes an applicant and the ledger that it joins.
type Config struct {
	// Dir is the folder. It must be empty or absent.
	Dir string
	// Ledger has the members' URLs, the channel's name and, for a private channel, a reader. It needs no policy.
	Ledger client.Config
	// Fingerprint is that of the trust policy, and ConfirmedBy names the members that stated it.
	Fingerprint ledger.Hash
	ConfirmedBy []string
	// Organisation is the registration to ask for. Create adds the role member if there is a Seat.
	Organisation bootstrap.OrgForm
	// NewKey generates a key as name.key and name.pub.
	NewKey func(name string, kind profile.KeyKind) error
	// Accept shows what the applicant would inherit, and returns an error unless the applicant accepts it. validated
	// is false if a node has only reported the terms.
	Accept func(terms []Term, validated bool) error

	// The fields below are optional.

	// Admins has the public keys of the admins. Without any, Create generates one. An organisation that is registered
	// already names one of its admin keys here, and applies only for a Seat.
	Admins     [][]byte
	Namespaces []governance.Claim
	// Seat is nil if the applicant runs no node.
	Seat *Seat
	// Further is required for a further channel.
	Further installation.Further
	// Service is nil if the applicant runs no service. An operator that is registered already may ask for only that.
	Service *Service
	// Passphrase encrypts the keys that people hold.
	Passphrase []byte
}

// A Seat describes the node of an applicant that becomes a member.
type Seat struct {
	// Addresses.Host is required. Addresses.Port is passed to [installation.ChoosePort].
	installation.Addresses
	// Replaces and Delay are as in [governance.Seat].
	Replaces string
	Delay    *ledger.Millis
}

// Created describes a new folder.
type Created struct {
	Application *governance.Application
	File        *installation.File // nil with neither a node nor a service
	Members     *ledger.MemberSet  // the current members
}

// A creation is one run of Create.
type creation struct {
	Config
	Created
	ctx    context.Context
	staged string // stands for Dir until it is complete
	client *client.Client
	basis  *governance.Basis

	origin     *origin // nil unless the applicant has started alone
	governance Key     // only with a Seat
}

// Create creates an applicant's folder with its keys and its application. For a future member, it also copies the log
// and validates every block. It never overwrites a file. If it fails or ctx ends, it leaves the folder as it was.
func Create(ctx context.Context, cfg Config) (*Created, error) {
	c := &creation{Config: cfg, ctx: ctx}
	if err := c.draft(); err != nil {
		return nil, input.Usage(err)
	}
	if err := c.draftService(); err != nil {
		return nil, input.Usage(err)
	}
	return c.create()
}

// create creates the folder for c.Application.
func (c *creation) create() (_ *Created, err error) {
	stage, err := installation.Stage(c.Dir, c.Passphrase)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, stage.Discard()) }()
	c.staged = stage.Dir

	if err := c.connect(); err != nil {
		return nil, err
	}
	if err := c.checkName(); err != nil {
		return nil, err
	}
	if err := c.review(); err != nil {
		return nil, err
	}
	if err := c.generateKeys(); err != nil {
		return nil, err
	}
	if err := c.write(); err != nil {
		return nil, err
	}
	if err := c.addService(stage); err != nil {
		return nil, err
	}
	if err := c.ctx.Err(); err != nil {
		return nil, err
	}
	if err := stage.Commit(c.File); err != nil {
		return nil, err
	}
	return &c.Created, nil
}

func in(dir, path string) string { return filepath.Join(dir, filepath.FromSlash(path)) }

// draft checks the configuration, and sets c.Application without its generated keys.
func (c *creation) draft() (err error) {
	form := c.Organisation
	c.Application = &governance.Application{Name: form.Name, Namespaces: c.Namespaces}
	if s := c.Seat; s != nil {
		form.Roles = append([]string{"member"}, form.Roles...)
		c.Application.Seat = &governance.Seat{Keys: map[uint64][]byte{}, Replaces: s.Replaces, Delay: s.Delay}
		s.Host = strings.ToLower(s.Host)
		if err := s.Check(); err != nil {
			return err
		}
		if s.Port, err = installation.ChoosePort(s.Port); err != nil {
			return err
		}
	}
	form.LegacyRSA = c.Service != nil && c.Service.NeedsLegacyRSA()
	if c.Application.Organisation, err = form.Record(); err != nil {
		return err
	}
	admins := max(len(c.Admins), 1)
	if n := form.AdminsNeeded; n < 1 || n > uint64(admins) {
		return fmt.Errorf("--admins-needed %d is out of range: use 1 to %d, or add an --admin", n, admins)
	}
	c.Application.Organisation.AdminKeys = c.Admins
	return c.Application.Check()
}

// fetchPolicy fetches and saves the trust policy, and sets c.client.
func (c *creation) fetchPolicy() error {
	now, _, err := trustpolicy.Fetch(c.ctx, c.Ledger, c.Fingerprint, c.ConfirmedBy, false)
	code, _ := reason.CodeOf(err)
	if errors.Is(err, client.ErrNoNode) && code != reason.Starting {
		return fmt.Errorf(`%w; the node of a CA from quorate init serves only its own machine, until its owner sets "listen": ":8440" in the section "node" of quorate.json and restarts it`, err)
	}
	if err != nil {
		return err
	}
	c.Ledger.Policy = now.Policy(time.Now(), ledger.PolicyLifetime)
	if c.client, err = client.New(c.Ledger); err != nil {
		return err
	}
	return bootstrap.ReplaceFile(in(c.staged, installation.PolicyFile), c.Ledger.Policy.Format())
}

// connect fetches the trust policy, and reads the state on which the application depends.
func (c *creation) connect() (err error) {
	if err := c.fetchPolicy(); err != nil {
		return err
	}
	if c.basis, err = governance.ReadBasis(c.ctx, c.client, c.Application.Name); err != nil {
		return err
	}
	c.Application.Channel = c.basis.Channel
	c.Members = c.basis.Members
	return nil
}

// checkName checks the names in the application against the ledger. If the applicant is registered already, it removes
// the registration from the application.
func (c *creation) checkName() error {
	a := c.Application
	registered := c.basis.Registered
	switch {
	case a.Seat != nil && a.Seat.Replaces != "" && c.Members.ByName(a.Seat.Replaces) == nil:
		return input.Usage(fmt.Errorf("--remove %s: that is not a member; the members are %s",
			a.Seat.Replaces, strings.Join(c.Members.Names(), ", ")))
	case a.Seat != nil && a.Seat.Delay != nil && !addsSecondMember(a.Seat, c.Members):
		return input.Usage(errors.New("--delay is only for a ledger's second member; the members change it by vote"))
	case c.origin != nil:
		return c.checkCollisions()
	case registered == nil:
		return nil
	case c.basis.WasMember && a.Seat != nil:
		return reason.New(reason.NameTaken, "%s is or has been a member; choose another --org", a.Name)
	case !shareAKey(registered.AdminKeys, c.Admins):
		return reason.New(reason.NameTaken, "%s is registered already; choose another --org or, if that is your organisation, name one of its admin keys with --admin", a.Name)
	case a.Seat == nil && c.Service == nil || len(a.Namespaces) > 0 ||
		a.Organisation.Roles&^(registered.Roles|ledger.RoleMember) != 0:
		return input.Usage(fmt.Errorf("%s is registered already, so it can only become a member or add a service; ask a member to propose further roles and namespaces", a.Name))
	}
	a.Organisation = nil
	return nil
}

func addsSecondMember(s *governance.Seat, now *ledger.MemberSet) bool {
	return len(now.Members) == 1 && s.Replaces == ""
}

func shareAKey(a, b [][]byte) bool {
	return slices.ContainsFunc(a, func(x []byte) bool {
		return slices.ContainsFunc(b, func(y []byte) bool { return bytes.Equal(x, y) })
	})
}

// review lets the applicant accept what it would inherit. A future member reads that from its own copy of the log.
func (c *creation) review() error {
	read := c.copyLog
	if c.Seat == nil {
		read = func() ([]Term, error) { return c.terms(c.client) }
	}
	terms, err := read()
	if err != nil {
		return err
	}
	return c.Accept(terms, c.Seat != nil)
}

// copyLog creates the node's data from a validated copy of the log, sets c.File, and returns the terms in the copy.
func (c *creation) copyLog() (_ []Term, err error) {
	channel, err := member.FetchGenesis(c.ctx, c.client)
	if err != nil {
		return nil, err
	}
	note, checkpoint, err := c.client.Checkpoint(c.ctx)
	if err != nil {
		return nil, err
	}
	if err := c.configure(channel, checkpoint.Size-1); err != nil {
		return nil, err
	}
	copied, err := node.Rebuild(c.ctx, node.Config{
		FS:      vfs.Default,
		Dir:     in(c.staged, installation.NodeDataDir),
		Engines: policies.NewEngines(),
		Genesis: channel.GenesisBlock,
		Log:     bootstrap.QuietLog(),
	}, note, tiles{c.ctx, c.client})
	if err != nil {
		return nil, fmt.Errorf("copying the log: %w", err)
	}
	defer func() { err = errors.Join(err, copied.Close()) }()
	terms, err := c.terms(copied)
	if err != nil {
		return nil, err
	}
	return terms, c.Further.Configure(c.File, c.Seat.Addresses, channel.Private())
}

// terms returns what the applicant inherits from a ledger's state.
func (c *creation) terms(state records) ([]Term, error) {
	further, err := c.furtherTerms(state)
	if err != nil {
		return nil, err
	}
	terms, err := termsOf(c.ctx, state)
	if err != nil {
		return nil, err
	}
	return append(terms, further...), nil
}

// tiles reads the log from a node.
type tiles struct {
	ctx    context.Context
	client *client.Client
}

// ReadTile implements tlog.TileReader.
func (t tiles) ReadTile(tile tlog.Tile) ([]byte, error) { return t.client.Tile(t.ctx, tile) }

// configure writes the genesis block and sets c.File. seen is the last log index that the applicant reviews.
func (c *creation) configure(channel *member.Channel, seen uint64) error {
	guesses, err := c.client.PeerAddresses(c.ctx)
	if err != nil {
		return fmt.Errorf("asking for the members' addresses: %w", err)
	}
	c.File = installation.NewFile(c.Application.Name, channel.ID, c.Seat.Addresses)
	c.File.Node.Listen = c.Seat.OpenNode()
	for _, name := range c.Members.Names() {
		if address := guesses[name]; address != "" {
			c.File.Node.Peers[name] = address
		}
	}
	if len(c.File.Node.Peers) == 1 {
		return errors.New(`no member announces a peer address; each needs "listen_peers", and its own entry in "peers", in its node's configuration`)
	}
	c.File.Node.AcceptedDecision = &seen
	return bootstrap.ReplaceFile(in(c.staged, installation.GenesisFile), channel.GenesisBlock)
}

// generateKeys generates the applicant's keys, and puts their public halves into the application.
func (c *creation) generateKeys() (err error) {
	org := c.Application.Organisation
	seat := c.Application.Seat
	if org != nil && len(org.AdminKeys) == 0 {
		admin, err := c.generate(installation.AdminKey, profile.P256)
		if err != nil {
			return err
		}
		org.AdminKeys = [][]byte{admin}
	}
	if org != nil && org.Roles&ledger.RoleVendor != 0 && c.origin == nil {
		if _, err := c.generate(installation.LineKey, profile.P256); err != nil {
			return err
		}
	}
	if seat == nil {
		return os.RemoveAll(in(c.staged, installation.NodeDir))
	}
	if c.origin == nil {
		if _, err := c.generate(installation.GovernanceKey, bootstrap.MemberKeyKind(ledger.KeyGovernance)); err != nil {
			return err
		}
		c.governance.Signer, c.governance.SPKI, err = input.ReadSigner(in(c.staged, installation.GovernanceKey))
		if err != nil {
			return err
		}
	}
	seat.Keys[ledger.KeyGovernance] = c.governance.SPKI
	for purpose, file := range bootstrap.MemberKeys {
		if purpose == ledger.KeyGovernance {
			continue
		}
		seat.Keys[purpose], err = c.generate(installation.NodeKeysDir+"/"+file, bootstrap.MemberKeyKind(purpose))
		if err != nil {
			return err
		}
	}
	return nil
}

// generate generates the key at a path of the layout, and returns its SubjectPublicKeyInfo.
func (c *creation) generate(path string, kind profile.KeyKind) ([]byte, error) {
	name := strings.TrimSuffix(in(c.staged, path), ".key")
	if err := c.NewKey(name, kind); err != nil {
		return nil, err
	}
	return input.ReadPublic(name + ".pub")
}

// write signs and writes the application, and checks that the node could start with c.File.
func (c *creation) write() error {
	if c.Seat != nil {
		if err := c.Application.Sign(c.basis, c.governance.Signer); err != nil {
			return err
		}
		resolved := *c.File.Node
		resolved.Dir = c.staged
		if err := resolved.Check(); err != nil {
			return input.Usage(fmt.Errorf("the node's configuration: %w", err))
		}
	}
	return writeApplication(c.staged, c.Ledger, c.Application)
}

// writeApplication writes a folder's record, and then its application file.
func writeApplication(dir string, to client.Config, a *governance.Application) error {
	saved := folderRecord{Nodes: to.Nodes, Channel: to.Channel, Application: string(a.Encode())}
	if a.Organisation == nil && a.Seat == nil {
		saved.Application = ""
		saved.Registered = a.Name
	}
	data, err := json.MarshalIndent(saved, "", "  ")
	if err != nil {
		return err
	}
	// A node's URL may have a password.
	err = durable.WriteFile(in(dir, recordFile), append(data, '\n'), 0o600)
	if err != nil {
		return err
	}
	if saved.Registered != "" {
		return nil
	}
	return input.WriteNamed(in(dir, ApplicationFile), a.Encode())
}

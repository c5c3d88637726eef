package joining

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/governance"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/installation/disk"
	"github.com/quorate-pki/quorate/programs/installation/uniting"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// This file reads the ledger that a uniting organisation leaves, and compares it with the new one.

// An origin is the ledger that an organisation leaves, with what that organisation has there.
type origin struct {
	cfg    *installation.Config
	client *client.Client
	org    client.Organisation
	others []client.Organisation

	// Only surveyOrigin sets the fields below.

	namespaces []governance.Claim
	governance ledger.Hash // the id of the member's governance key
	inventory  *uniting.Inventory
}

// daemonRuns reports whether another process runs a folder's node. Starting the node reports any other fault.
func daemonRuns(dir string) bool {
	_, err := fsck.Final(vfs.Default, in(dir, installation.NodeDataDir))
	return errors.Is(err, fsck.ErrInUse)
}

// readOwn reads the configuration of a folder that can unite.
func readOwn(dir string) (*installation.Config, error) {
	cfg, err := installation.ReadConfig(in(dir, installation.ConfigName))
	if err != nil {
		return nil, err
	}
	if cfg.Node == nil || cfg.Node.Replica != nil || cfg.Node.MainNodes != nil {
		return nil, reason.New(reason.CannotUnite, "%s does not have the member's node of a main channel; run the command where that node is, with the service in the same folder", dir)
	}
	return cfg, nil
}

// run runs a folder in this process, in place of its daemon, while it calls work. The service may be nil.
func run(ctx context.Context, cfg *installation.Config, log io.Writer,
	work func(context.Context, *operator.Service, *member.Member) error,
) (err error) {
	if err := checkDisks(cfg); err != nil {
		return err
	}
	cfg.Node.NoConsole = true // Its index would compete with the copy.
	running, err := installation.Start(ctx, cfg, log)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, running.Stop()) }()
	node, err := running.Node(ctx)
	if err != nil {
		return err
	}

	// A daemon waits for room on a full disk, but a command must end.
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		for daemon.Sleep(ctx, 100*time.Millisecond) {
			if err := checkDisks(cfg); err != nil {
				cancel(err)
			}
		}
	}()
	err = work(ctx, running.Service, node)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// checkDisks fails if the disk of a folder's node or that of its other state is full.
func checkDisks(cfg *installation.Config) error {
	for _, name := range []string{installation.StateDir, installation.NodeDir} {
		if err := daemon.CheckDisk(cfg.Path(name)); err != nil {
			return fmt.Errorf("%s: %w", cfg.Path(name), err)
		}
	}
	return nil
}

// readOrigin asks a folder's running node for its organisations.
func readOrigin(ctx context.Context, cfg *installation.Config) (*origin, error) {
	first := cfg.Node.Set
	c, err := client.New(client.Config{
		Nodes: []string{cfg.NodeURL}, Channel: first.Channel, Policy: first.PolicyUntil(0, 0), Now: time.Now,
	})
	if err != nil {
		return nil, err
	}
	orgs, err := c.Registry().Organisations(ctx)
	if err != nil {
		return nil, fmt.Errorf("reading the folder's own ledger: %w", err)
	}
	o := &origin{cfg: cfg, client: c}
	for _, org := range orgs {
		if org.Name == cfg.Node.Member {
			o.org = org
		} else {
			o.others = append(o.others, org)
		}
	}
	return o, nil
}

// surveyOrigin is like readOrigin, but also checks that the organisation may leave, and lists what it has.
func surveyOrigin(ctx context.Context, cfg *installation.Config) (*origin, error) {
	o, err := readOrigin(ctx, cfg)
	if err != nil {
		return nil, err
	}
	members, _, err := o.client.Members().Current(ctx)
	if err != nil {
		return nil, err
	}
	if err := o.checkAlone(ctx, members); err != nil {
		return nil, err
	}
	o.governance = ledger.Sum(members.Members[0].Keys[ledger.KeyGovernance])
	if o.org.Roles&ledger.RoleOperator != 0 && cfg.Service == nil {
		return nil, reason.New(reason.CannotUnite, "%s is an operator, but its service is not in %s; put the node back into the service's folder first", o.org.Name, cfg.Dir)
	}
	namespaces, err := o.client.Registry().Namespaces(ctx)
	if err != nil {
		return nil, err
	}
	o.namespaces = claimsOf(namespaces, o.org.ID)

	if o.inventory, err = uniting.Survey(ctx, o.client, o.org.ID, time.Now()); err != nil {
		return nil, err
	}
	i := o.inventory
	if cfg.Service != nil {
		i.Copies = append(i.Copies, "the service, with its accounts, credentials, audit trail, people and apps")
	}
	if o.org.Roles&ledger.RoleVendor != 0 {
		i.Changes = append(i.Changes, "unless you become a member, your node stops: if certificates name it for OCSP, make its host and port lead to a member's node")
	}
	i.Changes = append(i.Changes, "if you become a member, your node serves the joint log and its console to the network: put its port behind a firewall")
	for _, other := range o.others {
		i.Stays = append(i.Stays, "the ended organisation "+other.Name)
	}
	return o, nil
}

// checkAlone fails if another organisation would lose something with the ledger. One that has ended can still revoke
// what it has published, so it needs the ledger unless it has published nothing.
func (o *origin) checkAlone(ctx context.Context, members *ledger.MemberSet) error {
	if len(o.others) == 0 {
		return nil
	}
	published, err := uniting.Publishers(ctx, o.client)
	if err != nil {
		return err
	}
	for _, other := range o.others {
		if published[other.ID] || members.ByName(other.Name) != nil {
			return reason.New(reason.CannotUnite, "the ledger of %s also has %s, which would lose it; let the others join this ledger instead", o.org.Name, other.Name)
		}
	}
	for _, other := range o.others {
		if other.State != ledger.OrgEnded {
			return reason.New(reason.CannotUnite, "the ledger of %s also has %s, which has published nothing; if it has given up, end its registration as docs/guides/uniting.md shows", o.org.Name, other.Name)
		}
	}
	return nil
}

// claimsOf returns an organisation's active namespaces.
func claimsOf(all []client.Namespace, owner ledger.OrgID) (claims []governance.Claim) {
	for _, n := range all {
		if n.Owner == owner && n.Ended == 0 {
			claims = append(claims, governance.Claim{Type: n.Type, Value: n.Value})
		}
	}
	return claims
}

// A Key is a key that the folder's owner has given.
type Key struct {
	ledger.Signer
	SPKI []byte
}

func signersOf(keys []Key) (signers []ledger.Signer) {
	for _, k := range keys {
		signers = append(signers, k.Signer)
	}
	return signers
}

// withID returns the given keys that have one of the ids. If there are none, it tries a file, which may be absent.
func withID(given []Key, file string, ids ...ledger.Hash) ([]Key, error) {
	other := func(k Key) bool { return !slices.Contains(ids, k.KeyID()) }
	if found := slices.DeleteFunc(slices.Clone(given), other); len(found) > 0 {
		return found, nil
	}
	present, err := disk.Exists(file)
	if err != nil {
		return nil, err
	}
	if !present {
		return nil, nil
	}
	signer, spki, err := input.ReadSigner(file)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc([]Key{{signer, spki}}, other), nil
}

// draftFromOrigin sets c.Application to the organisation as it is, with the default quotas on top of what uniting uses.
func (c *creation) draftFromOrigin(keys []Key) error {
	org := c.origin.org.Organisation
	form := c.Organisation
	need := c.origin.inventory.Publications
	day, total := bootstrap.DefaultQuotas(&org)
	org.QuotaDay = *cmp.Or(form.QuotaDay, new(day+need))
	org.QuotaTotal = *cmp.Or(form.QuotaTotal, new(total+need))
	if min(org.QuotaDay, org.QuotaTotal) < need {
		return fmt.Errorf("uniting itself publishes up to %d certificates in one day; raise the quota", need)
	}
	c.Application = &governance.Application{Name: org.Name, Organisation: &org, Namespaces: c.origin.namespaces}
	s := c.Seat
	if s == nil {
		org.Roles &^= ledger.RoleMember
		return c.Application.Check()
	}
	found, err := withID(keys, in(c.Dir, installation.GovernanceKey), c.origin.governance)
	if err != nil {
		return err
	}
	if len(found) == 0 {
		return fmt.Errorf("%s keeps its governance key as a member; give it with --signer", org.Name)
	}
	c.governance = found[0]
	_, port, _ := net.SplitHostPort(c.origin.cfg.Node.Listen) // The new node takes the old one's place.
	first, _ := strconv.Atoi(port)
	s.Host = strings.ToLower(s.Host)
	s.Port = cmp.Or(s.Port, first)
	if err := s.Check(); err != nil {
		return err
	}
	c.Application.Seat = &governance.Seat{Keys: map[uint64][]byte{}, Replaces: s.Replaces, Delay: s.Delay}
	return c.Application.Check()
}

// checkCollisions fails if another organisation on the new ledger has the applicant's name or one of its namespaces. If
// the applicant itself is registered already, it removes the registration from the application.
func (c *creation) checkCollisions() error {
	a := c.Application
	registered := c.basis.Registered
	if c.basis.Channel == c.origin.cfg.Node.ChannelID {
		return reason.New(reason.CannotUnite, "--node names the own ledger of %s; name a node of the other one", a.Name)
	}
	if registered != nil && !sameAdmins(&registered.Organisation, a.Organisation) {
		return reason.New(reason.NameTaken, "the new ledger has another organisation with the name %s, and a name cannot change; that ledger's organisations can join yours instead", a.Name)
	}
	if c.basis.WasMember && a.Seat != nil { // Its machine was lost after it had united, and before the next backup.
		return reason.New(reason.MemberReused, "%s is or has been a member of the new ledger; apply without --host", a.Name)
	}
	if registered != nil {
		a.Organisation = nil
		a.Namespaces = nil
		return nil
	}
	granted, err := c.client.Registry().Namespaces(c.ctx)
	if err != nil {
		return err
	}
	for _, n := range granted {
		for _, own := range a.Namespaces {
			if n.Ended == 0 && n.Type == own.Type && ledger.Overlap(n.Type, n.Value, own.Value) {
				return reason.New(reason.NamespaceOverlap, "%q overlaps %q on the new ledger; one of the two owners must first give its namespace up, with quorate org update --remove", own.Value, n.Value)
			}
		}
	}
	return nil
}

// sameAdmins reports whether the same keys can sign for two organisations.
func sameAdmins(a, b *ledger.Organisation) bool {
	sorted := func(keys [][]byte) [][]byte { return slices.SortedFunc(slices.Values(keys), bytes.Compare) }
	return a.AdminM == b.AdminM && slices.EqualFunc(sorted(a.AdminKeys), sorted(b.AdminKeys), bytes.Equal)
}

// checkContracts fails if the new ledger lacks a contract without which a service's people and apps stay behind.
func (o *origin) checkContracts(ctx context.Context, there *client.Client) error {
	if o.cfg.Service == nil {
		return nil
	}
	for _, name := range []string{login.PersonsContract, apps.Contract} {
		deployed, err := record.ReadContract(record.GetterOf(ctx, there), name)
		if err != nil {
			return err
		}
		if deployed == nil {
			return reason.New(reason.CannotUnite, "the new ledger lacks the standard contract %s; ask a member to deploy it", name)
		}
	}
	return nil
}

// checkGranted fails unless the new ledger has the organisation with all that the old one gives it now. Otherwise
// uniting would stop all writes, and then leave certificates behind or trust an admin that has been removed.
func (o *origin) checkGranted(there *client.Organisation, namespaces []client.Namespace) error {
	var lacks []string
	note := func(missing bool, format string, args ...any) {
		if missing {
			lacks = append(lacks, fmt.Sprintf(format, args...))
		}
	}
	roles := o.org.Roles &^ (there.Roles | ledger.RoleMember)
	need := o.inventory.Publications
	note(there.State != ledger.OrgActive, "an active registration")
	note(!sameAdmins(&there.Organisation, &o.org.Organisation), "its present admins")
	note(roles != 0, "the roles %s", ledger.RoleNames(roles))
	note(min(there.QuotaDay, there.QuotaTotal) < need, "a daily and a total quota of %d", need)
	granted := claimsOf(namespaces, there.ID)
	for _, n := range o.namespaces {
		note(!slices.Contains(granted, n), "the namespace %s", n.Value)
	}
	if lacks != nil {
		return reason.New(reason.CannotUnite, "on the new ledger, %s lacks %s; ask a member to change that with quorate org update --org %[1]s, or undo the change on your own ledger",
			o.org.Name, strings.Join(lacks, ", "))
	}
	return nil
}

// checkEndorsers fails if the organisation has an active key or CA on the new ledger that uniting would not register
// itself. That could publish a revoked device before its status arrives, and an admin who has since been removed may
// have registered it. The other keys are from a run whose machine was lost, and that run has sent the statuses first.
func (o *origin) checkEndorsers(
	ctx context.Context, there *client.Client, org *client.Organisation, successors []ledger.Hash,
) error {
	expected := slices.AppendSeq(slices.Clone(successors), maps.Keys(o.inventory.CAs))
	oldKeys, err := o.client.Registry().LineKeys(ctx)
	if err != nil {
		return err
	}
	for _, k := range oldKeys {
		if k.Owner == o.org.ID && k.Line.IsService() && !k.Countersigned(&o.org.Org) {
			expected = append(expected, k.ID)
		}
	}

	keys, err := there.Registry().LineKeys(ctx)
	if err != nil {
		return err
	}
	cas, err := there.Registry().Authorities(ctx)
	if err != nil {
		return err
	}
	for _, ca := range cas {
		keys = append(keys, client.LineKey{ID: ca.Key, RegisteredKey: ca.Registered})
	}
	for _, k := range keys {
		if k.Owner == org.ID && !k.Countersigned(&org.Org) && !slices.Contains(expected, k.ID) {
			return reason.New(reason.CannotUnite, "%s has already registered the key %x on the new ledger; if quorate unite did that on a machine that is lost, keep its devices as \"If the machine is lost\" in docs/guides/uniting.md shows; otherwise revoke it there with all that it has endorsed, with quorate org key revoke or org ca revoke", org.Name, k.ID)
		}
	}
	return nil
}

// checkCAKeys fails unless the key of each CA that is copied is one of the given keys, or that of the service, which
// may be nil.
func (o *origin) checkCAKeys(given []Key, service *operator.Service) error {
	var have []ledger.Hash
	if service != nil {
		have = service.IssuerKeys()
	}
	for _, k := range given {
		have = append(have, k.KeyID())
	}
	for id, name := range o.inventory.CAs {
		if !slices.Contains(have, id) {
			return reason.New(reason.CannotUnite, "%s must sign again; give its key with --signer, or leave its certificates behind by retiring it with quorate org ca retire", name)
		}
	}
	return nil
}

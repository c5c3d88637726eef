package joining

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/governance"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/installation/moving"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// has reports whether a folder has a path of the layout.
func has(dir, path string) bool {
	_, err := os.Lstat(in(dir, path))
	return err == nil
}

// StartedAlone reports whether dir is a folder with a daemon that [Create] has not made.
func StartedAlone(dir string) bool { return has(dir, installation.ConfigName) && !has(dir, recordFile) }

// Moving reports whether [Apply] has succeeded in a folder, and [Move] has not.
func Moving(dir string) bool {
	return has(dir, installation.MovingDir+"/"+recordFile) || has(dir, installation.TargetFile)
}

// HasArchive reports whether a folder has moved from a ledger of its own.
func HasArchive(dir string) bool { return has(dir, ArchivePolicy) }

// An origin is the ledger that an organisation leaves, with what that organisation has there.
type origin struct {
	cfg        *installation.Config
	client     *client.Client
	org        client.Organisation
	namespaces []governance.Claim
	governance ledger.Hash // the id of the member's governance key
	inventory  *moving.Inventory
	service    *operator.Service // nil unless this process runs one
}

// daemonRuns reports whether another process runs a folder's node.
func daemonRuns(cfg *installation.Config) bool {
	_, err := fsck.Final(vfs.Default, cfg.Node.Data)
	return errors.Is(err, fsck.ErrInUse)
}

// readOwn reads the configuration of a folder that can move.
func readOwn(dir string) (*installation.Config, error) {
	cfg, err := installation.ReadConfig(in(dir, installation.ConfigName))
	if err == nil && (cfg.Node == nil || cfg.Node.Replica != nil || cfg.Node.MainNodes != nil) {
		err = reason.New(reason.CannotMove, "%s does not have the member's node of a main channel; run the command where that node is, with the service in the same folder", dir)
	}
	return cfg, err
}

// run runs a folder in this process, in place of its daemon, while it calls work.
func run(ctx context.Context, cfg *installation.Config, log io.Writer,
	work func(*installation.Installation, *member.Member) error,
) (err error) {
	cfg.Node.NoConsole = true // Its index would compete with the move.
	running, err := installation.Start(ctx, cfg, log)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, running.Stop()) }()
	node, err := running.Node(ctx)
	if err != nil {
		return err
	}
	return work(running, node)
}

// withOrigin reads a folder's own ledger, and calls work while that ledger is served. It asks the daemon if that runs.
func withOrigin(ctx context.Context, cfg *installation.Config, log io.Writer, work func(*origin) error) error {
	read := func(running *installation.Installation, _ *member.Member) error {
		o, err := readOrigin(ctx, cfg)
		if err != nil {
			return err
		}
		if o.inventory, err = moving.Survey(ctx, o.client, o.org.ID, time.Now()); err != nil {
			return err
		}
		i := o.inventory
		if o.service = running.Service; cfg.Service != nil {
			i.Moves = append(i.Moves, "the service, with its accounts, credentials, audit trail, people and apps")
		}
		if o.org.Roles&ledger.RoleVendor != 0 {
			i.Changes = append(i.Changes, "unless you become a member, your node stops: if certificates name it for OCSP, make its host and port lead to a member's node")
		}
		return work(o)
	}
	if daemonRuns(cfg) {
		return read(new(installation.Installation), nil)
	}
	return run(ctx, cfg, log, read)
}

// readOrigin asks a folder's running node for its only organisation. It leaves the inventory out.
func readOrigin(ctx context.Context, cfg *installation.Config) (o *origin, err error) {
	o = &origin{cfg: cfg}
	first := cfg.Node.Set
	o.client, err = client.New(client.Config{
		Nodes: []string{cfg.NodeURL}, Channel: first.Channel, Policy: first.PolicyUntil(0, 0), Now: time.Now,
	})
	if err != nil {
		return nil, err
	}
	members, _, membersErr := o.client.Members().Current(ctx)
	orgs, orgsErr := o.client.Registry().Organisations(ctx)
	namespaces, err := o.client.Registry().Namespaces(ctx)
	if err := cmp.Or(membersErr, orgsErr, err); err != nil {
		return nil, fmt.Errorf("reading the folder's own ledger: %w", err)
	}
	for _, org := range orgs {
		if org.Name != cfg.Node.Member {
			return nil, reason.New(reason.CannotMove, "the ledger of %s also has %s, which would lose it; let the others join this ledger instead", cfg.Node.Member, org.Name)
		}
		o.org = org
	}
	if o.org.Roles&ledger.RoleOperator != 0 && cfg.Service == nil {
		return nil, reason.New(reason.CannotMove, "%s is an operator, but its service is not in %s; put the node back into the service's folder first", o.org.Name, cfg.Dir)
	}
	o.namespaces = claimsOf(namespaces, o.org.ID)
	o.governance = ledger.Sum(members.Members[0].Keys[ledger.KeyGovernance])
	return o, nil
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

// withID returns the keys that have one of the ids. If there are none, it tries the file at a path of the layout.
func withID(given []Key, dir, path string, ids ...ledger.Hash) ([]Key, error) {
	other := func(k Key) bool { return !slices.Contains(ids, k.KeyID()) }
	if found := slices.DeleteFunc(slices.Clone(given), other); len(found) > 0 || !has(dir, path) {
		return found, nil
	}
	signer, spki, err := input.ReadSigner(in(dir, path))
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc([]Key{{signer, spki}}, other), nil
}

// ApplyConfig describes the application of an organisation that has started alone.
type ApplyConfig struct {
	// Config.Dir is its folder. The organisation applies as it is, so Organisation may only repeat its name and some of
	// its roles, and set quotas. Namespaces may only repeat some of its own. Admins and Service must be empty.
	Config
	// Keys may have the governance key, which a future member keeps. The default is the one in the folder.
	Keys []Key
	// Show shows what the move will do, before Config.Accept is called.
	Show func(*moving.Inventory)
	Log  io.Writer // for the folder's node and service, if no daemon runs them
}

// Apply writes the application of an organisation that has started alone, and changes nothing else in its folder. The
// daemon may be running. Apply fails with reason.CannotMove unless the organisation is alone on its ledger, and with
// reason.NameTaken or reason.NamespaceOverlap if another one has its name or its namespaces on the new ledger.
func Apply(ctx context.Context, cfg ApplyConfig) (created *Created, _ error) {
	own, err := readOwn(cfg.Dir)
	if err != nil {
		return nil, err
	}
	dir := cfg.Dir
	err = withOrigin(ctx, own, cfg.Log, func(o *origin) (err error) {
		c := &creation{Config: cfg.Config, ctx: ctx, origin: o}
		if err := c.draftMove(cfg.Keys); err != nil {
			return input.Usage(err)
		}
		c.Dir, c.Accept = in(dir, installation.MovingDir), func(terms []Term, validated bool) error {
			cfg.Show(o.inventory)
			return cfg.Accept(terms, validated)
		}
		created, err = c.create()
		return err
	})
	if err != nil {
		return nil, err
	}
	return created, liftApplication(dir)
}

// liftApplication moves a new application to where every applicant's folder has it.
func liftApplication(dir string) error {
	return rename(dir, installation.MovingDir+"/"+ApplicationFile, ApplicationFile)
}

// rename renames a path within a folder, unless that is done already.
func rename(dir, from, to string) error {
	if !has(dir, from) {
		return nil
	}
	if err := os.Rename(in(dir, from), in(dir, to)); err != nil {
		return err
	}
	return bootstrap.SyncDirs(filepath.Dir(in(dir, to)))
}

// draftMove sets c.Application to the organisation as it is, with the default quotas on top of what the move uses.
func (c *creation) draftMove(keys []Key) error {
	org, form, need := c.origin.org.Organisation, c.Organisation, c.origin.inventory.Publications
	if err := c.origin.checkRepeats(form, c.Namespaces); err != nil {
		return err
	}
	day, total := bootstrap.DefaultQuotas(&org)
	org.QuotaDay, org.QuotaTotal = *cmp.Or(form.QuotaDay, new(day+need)), *cmp.Or(form.QuotaTotal, new(total+need))
	if min(org.QuotaDay, org.QuotaTotal) < need {
		return fmt.Errorf("the move itself publishes up to %d certificates in one day; raise the quota", need)
	}
	c.Application = &governance.Application{Name: org.Name, Organisation: &org, Namespaces: c.origin.namespaces}
	s := c.Seat
	if s == nil {
		org.Roles &^= ledger.RoleMember
		return c.Application.Check()
	}
	found, err := withID(keys, c.Dir, installation.GovernanceKey, c.origin.governance)
	if len(found) == 0 {
		return cmp.Or(err, fmt.Errorf("%s keeps its governance key as a member; give it with --signer", org.Name))
	}
	_, port, _ := net.SplitHostPort(c.origin.cfg.Node.Listen) // The new node takes the old one's place.
	first, _ := strconv.Atoi(port)
	c.governance, s.Host, s.Port = found[0], strings.ToLower(s.Host), cmp.Or(s.Port, first)
	c.Application.Seat = &governance.Seat{Keys: map[uint64][]byte{}, Replaces: s.Replaces, Delay: s.Delay}
	return cmp.Or(s.Check(), c.Application.Check())
}

// checkRepeats checks that the owner has asked for nothing that the organisation does not have.
func (o *origin) checkRepeats(form bootstrap.OrgForm, namespaces []governance.Claim) error {
	roles := ledger.RoleNames(o.org.Roles)
	if form.Name != "" && form.Name != o.org.Name ||
		slices.ContainsFunc(form.Roles, func(r string) bool { return !slices.Contains(roles, r) }) ||
		slices.ContainsFunc(namespaces, func(n governance.Claim) bool { return !slices.Contains(o.namespaces, n) }) {
		return fmt.Errorf("%s moves with the name, the roles and the namespaces that it has; leave those flags out, or first change them with quorate org update", o.org.Name)
	}
	return nil
}

// checkCollisions fails if another organisation on the new ledger has the mover's name or one of its namespaces. If the
// mover itself is registered already, it removes the registration from the application.
func (c *creation) checkCollisions() error {
	a, registered := c.Application, c.basis.Registered
	if registered != nil && (c.basis.WasMember || !sameAdmins(&registered.Organisation, a.Organisation)) {
		return reason.New(reason.NameTaken, "the new ledger has another organisation with the name %s, and a name cannot change; that ledger's organisations can join yours instead", a.Name)
	}
	if registered != nil {
		a.Organisation, a.Namespaces = nil, nil
		return nil
	}
	granted, err := c.client.Registry().Namespaces(c.ctx)
	for _, n := range granted {
		for _, own := range a.Namespaces {
			if n.Ended == 0 && n.Type == own.Type && ledger.Overlap(n.Type, n.Value, own.Value) {
				return reason.New(reason.NamespaceOverlap, "%q overlaps %q on the new ledger; one of the two owners must first give its namespace up, with quorate org update --remove", own.Value, n.Value)
			}
		}
	}
	return err
}

// sameAdmins reports whether the same keys can sign for two organisations.
func sameAdmins(a, b *ledger.Organisation) bool {
	sorted := func(keys [][]byte) [][]byte { return slices.SortedFunc(slices.Values(keys), bytes.Compare) }
	return a.AdminM == b.AdminM && slices.EqualFunc(sorted(a.AdminKeys), sorted(b.AdminKeys), bytes.Equal)
}

// checkContracts fails if the new ledger lacks a contract without which a service's people and apps cannot move.
func (o *origin) checkContracts(ctx context.Context, there *client.Client) error {
	if o.cfg.Service == nil {
		return nil
	}
	for _, name := range []string{login.PersonsContract, apps.Contract} {
		if deployed, err := record.ReadContract(record.GetterOf(ctx, there), name); deployed == nil {
			return cmp.Or(err, error(reason.New(reason.CannotMove, "the new ledger lacks the standard contract %s; ask a member to deploy it", name)))
		}
	}
	return nil
}

// checkGranted fails unless the new ledger has the organisation with all that the old one gives it now. Otherwise the
// move would stop all writes, and then leave certificates behind or trust an admin that has been removed.
func (o *origin) checkGranted(there *client.Organisation, namespaces []client.Namespace) error {
	var lacks []string
	note := func(missing bool, format string, args ...any) {
		if missing {
			lacks = append(lacks, fmt.Sprintf(format, args...))
		}
	}
	roles, need := o.org.Roles&^(there.Roles|ledger.RoleMember), o.inventory.Publications
	note(there.State != ledger.OrgActive, "an active registration")
	note(!sameAdmins(&there.Organisation, &o.org.Organisation), "its present admins")
	note(roles != 0, "the roles %s", ledger.RoleNames(roles))
	note(min(there.QuotaDay, there.QuotaTotal) < need, "a daily and a total quota of %d", need)
	granted := claimsOf(namespaces, there.ID)
	for _, n := range o.namespaces {
		note(!slices.Contains(granted, n), "the namespace %s", n.Value)
	}
	if lacks != nil {
		return reason.New(reason.CannotMove, "on the new ledger, %s lacks %s; ask a member to change that with quorate org update --org %[1]s, or undo the change on your own ledger",
			o.org.Name, strings.Join(lacks, ", "))
	}
	return nil
}

// checkNoEndorsers fails if the organisation has a key or a CA on the new ledger that is not revoked. That could
// publish a revoked device before its status arrives, and an admin who has since been removed may have registered it.
func checkNoEndorsers(ctx context.Context, c *client.Client, org *client.Organisation) error {
	keys, keysErr := c.Registry().LineKeys(ctx)
	cas, err := c.Registry().Authorities(ctx)
	for _, ca := range cas {
		keys = append(keys, client.LineKey{ID: ca.Key, RegisteredKey: ca.Registered})
	}
	for _, k := range keys {
		if k.Owner == org.ID && !k.Countersigned(&org.Org) {
			return reason.New(reason.CannotMove, "%s has already registered the key %x on the new ledger; revoke it there with all that it has endorsed, with quorate org key revoke or org ca revoke", org.Name, k.ID)
		}
	}
	return cmp.Or(keysErr, err)
}

// checkCAKeys fails unless the key of each CA that moves is the service's or one of the given keys.
func (o *origin) checkCAKeys(given []Key) error {
	var have []ledger.Hash
	if o.service != nil {
		have = o.service.IssuerKeys()
	}
	for _, k := range given {
		have = append(have, k.KeyID())
	}
	for id, name := range o.inventory.CAs {
		if !slices.Contains(have, id) {
			return reason.New(reason.CannotMove, "%s must sign again; give its key with --signer, or leave its certificates behind by retiring it with quorate org ca retire", name)
		}
	}
	return nil
}

package joining

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/installation/moving"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/reason"
)

// The paths in the archive of a folder that has moved.
const (
	ArchivePolicy = installation.ArchiveDir + "/policy"          // the first trust policy, without an expiry
	LeftFile      = installation.ArchiveDir + "/left-behind.txt" // what has not moved, a line each
	archiveSets   = installation.ArchiveDir + "/member-sets"     // the later member sets, if the keys were rotated
)

// MoveConfig describes the folder of an organisation for which [Apply] has succeeded.
type MoveConfig struct {
	// ResumeConfig.Dir is the folder.
	ResumeConfig
	// Keys has the admins' keys, by default the one in the folder, and those of CAs that are not the service's.
	Keys []Key
	// NewKey generates the successor of a line key as name.key and name.pub. Passphrase returns what encrypts it,
	// and asks at most once.
	NewKey     func(name string, kind profile.KeyKind) error
	Passphrase func() ([]byte, error)
	// Confirm shows what the move will do, and returns an error unless the owner agrees.
	Confirm func(*moving.Inventory) error
	// Redirect is called once the old ledger takes no more transactions. It gets the origin of one of that ledger's
	// logs, the new ledger's nodes, and the path of the new trust policy.
	Redirect func(origin string, nodes []string, policy string)
	// ConfirmLeft returns an error unless the owner accepts that the n things in [LeftFile] stay behind.
	ConfirmLeft func(n int) error
	Progress    func(done, total int) // of the devices
	Log         io.Writer             // for the folder's node and service
}

// A MoveStatus describes the result of [Move].
type MoveStatus struct {
	// Status is nil once the owner has confirmed the move.
	*Status
	// DaemonRuns says that the move only waits for the owner to stop the daemon.
	DaemonRuns bool

	// The fields below are set once the folder has moved.

	Done     bool
	Stopped  time.Duration // how long writes have stopped
	Nodes    []string      // of the new ledger
	LineKeys []string      // the files of the line keys' successors
}

// A move is one run of Move.
type move struct {
	MoveConfig
	MoveStatus
	ctx    context.Context
	target *installation.Target
	admins []ledger.Signer
	left   int // the lines in LeftFile
}

// Move reports how far the application has come. Once the members have approved it and the daemon has stopped, Move
// takes the daemon's place, copies everything to the new ledger, and switches the folder to it. After a failure or a
// crash, another call continues. The owner can give up until Confirm has returned, by deleting installation.MovingDir.
//
// Move fails with reason.CannotMove if the new ledger has not granted the organisation all that it has, and with
// reason.NotAuthorised if there are too few admin keys.
func Move(ctx context.Context, cfg MoveConfig) (_ *MoveStatus, err error) {
	m := &move{MoveConfig: cfg, ctx: ctx}
	lock, err := vfs.Default.Lock(m.pending("lock"))
	if err != nil {
		return nil, input.Usage(fmt.Errorf("another quorate join may be using %s; wait until it ends: %w", m.Dir, err))
	}
	defer lock.Close()
	if m.target, err = installation.ReadTarget(m.Dir); err != nil {
		return nil, err
	}
	if m.target == nil {
		if err := m.decide(); err != nil || m.target == nil {
			return &m.MoveStatus, err
		}
	} else if len(cfg.Nodes) > 0 { // A node that lies can stop the move, so the owner must be able to leave it.
		m.target.Nodes = cfg.Nodes
		if err := m.saveTarget(); err != nil {
			return nil, err
		}
	}
	if !has(m.Dir, installation.NextConfig) && !has(m.Dir, recordFile) {
		if err := m.copy(); err != nil || m.DaemonRuns {
			return &m.MoveStatus, err
		}
	}
	return &m.MoveStatus, m.switchFolder()
}

// pending returns the path of a file in the applicant's folder for the new ledger.
func (m *move) pending(path string) string { return in(m.Dir, installation.MovingDir+"/"+path) }

// decide brings the application up to date. If the move can begin and the owner agrees, it records m.target.
func (m *move) decide() error {
	resume := m.ResumeConfig
	resume.Dir, resume.Signer = m.pending(""), cmp.Or(m.Signer, in(m.Dir, installation.GovernanceKey))
	status, err := Resume(m.ctx, resume)
	if err := cmp.Or(err, liftApplication(m.Dir)); err != nil {
		return err
	}
	if m.Status = status; status.Stage != Registered && status.Stage != Candidate {
		return nil
	}
	cfg, err := readOwn(m.Dir)
	if err != nil {
		return err
	}
	m.DaemonRuns = daemonRuns(cfg)
	return withOrigin(m.ctx, cfg, m.Log, func(o *origin) error {
		namespaces, err := status.client.Registry().Namespaces(m.ctx)
		if err != nil {
			return err
		}
		there := status.basis.Registered
		err = cmp.Or(o.checkGranted(there, namespaces), o.checkContracts(m.ctx, status.client))
		if err == nil && !has(m.Dir, member.MovedFile) { // An owner may have deleted the record of a move under way.
			err = checkNoEndorsers(m.ctx, status.client, there)
		}
		if err != nil || m.DaemonRuns {
			return err
		}
		if err := m.agree(o); err != nil {
			return err
		}
		m.Status, m.target = nil, &installation.Target{
			Nodes: status.nodes, Organisation: there.ID, Begun: ledger.MillisOf(time.Now()),
		}
		return m.saveTarget()
	})
}

// saveTarget writes m.target. Only the owner can read the file, because a node's URL may have a password.
func (m *move) saveTarget() error {
	return durable.WriteFile(in(m.Dir, installation.TargetFile), ledger.Encode(m.target), 0o600)
}

// agree checks that this process has all that the move needs, and asks the owner all its questions.
func (m *move) agree(o *origin) (err error) {
	if err := cmp.Or(m.findAdmins(&o.org), o.checkCAKeys(m.Keys)); err != nil {
		return err
	}
	if o.service != nil {
		if err := o.service.Drain(m.ctx); err != nil {
			return fmt.Errorf("the service cannot move yet: %w", err)
		}
	}
	if err = m.Confirm(o.inventory); err == nil && o.org.Roles&ledger.RoleVendor != 0 {
		_, err = m.Passphrase()
	}
	return err
}

// findAdmins sets m.admins, unless that is done.
func (m *move) findAdmins(org *client.Organisation) error {
	if m.admins != nil {
		return nil
	}
	var ids []ledger.Hash
	for _, spki := range org.AdminKeys {
		ids = append(ids, ledger.Sum(spki))
	}
	found, err := withID(m.Keys, m.Dir, installation.AdminKey, ids...)
	if err == nil && uint64(len(found)) < org.AdminM {
		err = reason.New(reason.NotAuthorised,
			"the move needs %d admin keys of %s, and has %d; give each with --signer", org.AdminM, org.Name, len(found))
	}
	m.admins = signersOf(found)
	return err
}

func signersOf(keys []Key) (signers []ledger.Signer) {
	for _, k := range keys {
		signers = append(signers, k.Signer)
	}
	return signers
}

// destination returns the target for a service, whose reports of what stays behind go to w.
func (m *move) destination(w io.Writer) (*operator.Destination, error) {
	d, err := m.target.Destination(m.Dir)
	d.Admins, d.Left = m.admins, func(what, why string) {
		m.left++
		fmt.Fprintf(w, "%s: %s\n", what, why)
	}
	return d, err
}

// copy stops the writes to the old ledger, and copies it while it serves statuses. It ends with the next configuration.
func (m *move) copy() (err error) {
	cfg, err := readOwn(m.Dir)
	if err != nil {
		return err
	}
	if m.DaemonRuns = daemonRuns(cfg); m.DaemonRuns {
		return nil
	}
	if err := os.MkdirAll(in(m.Dir, installation.ArchiveDir), 0o700); err != nil {
		return err
	}
	left, err := os.Create(in(m.Dir, LeftFile))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, left.Close()) }()
	to, err := m.destination(left)
	if err != nil {
		return err
	}
	// The admins may have changed on the new ledger since an earlier run.
	orgs, err := to.Ledger.Registry().Organisations(m.ctx)
	i := slices.IndexFunc(orgs, func(o client.Organisation) bool { return o.ID == to.Organisation })
	if i < 0 {
		return cmp.Or(err, fmt.Errorf("the new ledger's nodes do not list the organisation %s", to.Organisation))
	}
	if err := m.findAdmins(&orgs[i]); err != nil {
		return err
	}
	if to.Admins = m.admins; cfg.Service != nil {
		cfg.Service.Destination = to
	}
	// This takes effect at the node's start, which also forgets every transaction that it has not ordered.
	if err := durable.WriteFile(in(m.Dir, member.MovedFile), nil, 0o600); err != nil {
		return err
	}
	m.Redirect(cfg.Node.Set.Origin(0), m.target.Nodes, m.pending(installation.PolicyFile))
	return run(m.ctx, cfg, m.Log, func(running *installation.Installation, node *member.Member) error {
		if err := m.copyFrom(cfg, running.Service, node, to); err != nil {
			return err
		}
		if err := cmp.Or(left.Sync(), m.ConfirmLeft(m.left)); err != nil {
			return err
		}
		return m.writeNextConfig(cfg)
	})
}

// copyFrom submits what the old ledger and the service have to the new ledger. The service may be nil.
func (m *move) copyFrom(cfg *installation.Config, service *operator.Service, node *member.Member,
	to *operator.Destination,
) error {
	o, err := readOrigin(m.ctx, cfg)
	if err != nil {
		return err
	}
	devices := moving.Config{
		Old: node.Node, New: to.Ledger, From: o.org.ID, To: to.Organisation, Admins: m.admins, Keys: signersOf(m.Keys),
		Successor: m.successor, Dir: in(m.Dir, installation.ReceiptsDir), Left: to.Left, Progress: m.Progress,
		Now: time.Now,
	}
	step := func(f func(context.Context, moving.Config) error) func(context.Context) error {
		return func(ctx context.Context) error { return f(ctx, devices) }
	}
	steps := []func(context.Context) error{step(moving.Statuses), step(moving.Devices), step(moving.Compare)}
	if service != nil {
		devices.Keys = append(devices.Keys, service.Env.ServiceKey)
		steps = []func(context.Context) error{steps[0], service.RegisterThere, steps[1], service.CopyThere, steps[2]}
	}
	if err := cmp.Or(os.MkdirAll(devices.Dir, 0o700), m.archiveTrust(o)); err != nil {
		return err
	}
	for _, step := range steps {
		if err := step(m.ctx); err != nil {
			return fmt.Errorf("%w; the move has stopped, and continues with: quorate join %s", err, m.Dir)
		}
	}
	return nil
}

// archiveTrust saves what verifies the old ledger's receipts. The policy needs no expiry, because the switch deletes
// the node's keys, and without fresh cosignatures no status verifies.
func (m *move) archiveTrust(o *origin) error {
	members, err := o.client.Members().Membership(m.ctx, time.Hour, trustpolicy.CommandWait)
	if err != nil {
		return err
	}
	return errors.Join(
		bootstrap.ReplaceFile(in(m.Dir, ArchivePolicy), o.cfg.Node.Set.PolicyUntil(0, 0).Format()),
		bootstrap.ReplaceFile(in(m.Dir, archiveSets), members.Chain.Encode()))
}

// successorOf returns the path of a line key's successor in a folder, without the extension.
// The move's own key has the id zero, and is deleted with its directory.
func successorOf(old ledger.Hash) string {
	if old == (ledger.Hash{}) {
		return installation.MovingDir + "/own-line"
	}
	return fmt.Sprintf("%s/line-after-%x", installation.OfflineDir, old[:8])
}

// successor implements moving.Config.Successor. A key gets its name only when it is complete and encrypted.
func (m *move) successor(old ledger.Hash) (ledger.Signer, []byte, error) {
	name, fresh := successorOf(old), installation.MovingDir+"/line"
	if has(m.Dir, name+".key") {
		return input.ReadSigner(in(m.Dir, name+".key"))
	}
	passphrase, err := m.Passphrase()
	if err != nil {
		return nil, nil, err
	}
	path := in(m.Dir, fresh+".key")
	err = errors.Join(os.RemoveAll(path), os.RemoveAll(in(m.Dir, fresh+".pub")),
		os.MkdirAll(in(m.Dir, installation.OfflineDir), 0o700), m.NewKey(in(m.Dir, fresh), profile.P256))
	if err != nil {
		return nil, nil, err
	}
	signer, spki, err := input.ReadSigner(path)
	if err == nil && len(passphrase) > 0 && keystore.Reference(path) == "" {
		err = keystore.Encrypt(path, passphrase)
	}
	if err == nil {
		err = rename(m.Dir, fresh+".pub", name+".pub")
	}
	if err != nil {
		return nil, nil, err
	}
	return signer, spki, rename(m.Dir, fresh+".key", name+".key")
}

// writeNextConfig writes the configuration for the new ledger. From then on, nothing starts from the old one.
func (m *move) writeNextConfig(cfg *installation.Config) error {
	f, err := installation.ReadFile(in(m.Dir, installation.ConfigName))
	if err != nil {
		return err
	}
	if f.HasService() {
		f.Organisation.ID = m.target.Organisation.String()
		f.Ledger.Nodes, f.Ledger.Policy = m.target.Nodes, installation.PolicyFile
	}
	seat, err := installation.ReadFile(m.pending(installation.ConfigName))
	switch n := f.Node; {
	case errors.Is(err, os.ErrNotExist):
		f.Node = nil
	case err != nil:
		return err
	default:
		n.Channel, n.Listen, n.ListenPeers = seat.Node.Channel, seat.Node.Listen, seat.Node.ListenPeers
		n.Peers, n.FixedPeers, n.AcceptedDecision = seat.Node.Peers, nil, seat.Node.AcceptedDecision
	}
	return f.Write(in(m.Dir, installation.NextConfig))
}

// switchFolder makes the folder that of an organisation on the new ledger. Every step can be repeated.
func (m *move) switchFolder() error {
	if has(m.Dir, installation.NextConfig) {
		for _, step := range []func() error{m.switchService, m.switchNode, m.switchLineKey, m.switchConfig} {
			if err := step(); err != nil {
				return fmt.Errorf("%w; the switch has stopped, and continues with: quorate join %s", err, m.Dir)
			}
		}
	}
	m.Done, m.Stopped, m.Nodes = true, time.Since(m.target.Begun.Time()), m.target.Nodes
	m.LineKeys, _ = filepath.Glob(in(m.Dir, installation.OfflineDir+"/line*.key"))
	// The target goes last, because it shows that the move has come this far.
	if err := os.RemoveAll(m.pending(installation.StateDir)); err != nil {
		return err
	}
	return os.RemoveAll(m.pending(""))
}

func (m *move) switchService() (err error) {
	next, err := installation.ReadFile(in(m.Dir, installation.NextConfig))
	if err != nil || !next.HasService() {
		return err
	}
	f, err := installation.ReadFile(in(m.Dir, installation.ConfigName))
	if err != nil {
		return err
	}
	left, err := os.OpenFile(in(m.Dir, LeftFile), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, left.Close()) }()
	if f.Destination, err = m.destination(left); err != nil {
		return err
	}
	return operator.Switch(m.ctx, &f.Config)
}

// switchNode moves the old log into the archive, deletes the old node with its keys, and puts the new one in its place.
func (m *move) switchNode() error {
	const old = installation.MovingDir + "/old-node"
	if has(m.Dir, member.MovedFile) {
		err := errors.Join(rename(m.Dir, installation.GenesisFile, installation.ArchiveGenesis),
			rename(m.Dir, installation.NodeDataDir+"/log", installation.ArchiveDir+"/log"))
		if err != nil {
			return err
		}
		// A rename is atomic, and a deletion is not.
		if err := rename(m.Dir, installation.NodeDir, old); err != nil {
			return err
		}
	}
	return errors.Join(os.RemoveAll(in(m.Dir, old)),
		rename(m.Dir, installation.MovingDir+"/"+installation.NodeDir, installation.NodeDir))
}

// switchLineKey gives the name of the folder's own line key to its successor, so that the owner's commands still work.
func (m *move) switchLineKey() error {
	const line = installation.OfflineDir + "/line"
	spki, err := input.ReadPublic(in(m.Dir, line+".pub"))
	if err != nil {
		return nil // The owner keeps that key elsewhere, or has none.
	}
	next := successorOf(ledger.Sum(spki))
	if err := rename(m.Dir, next+".key", line+".key"); err != nil {
		return err
	}
	return rename(m.Dir, next+".pub", line+".pub")
}

// switchConfig puts the trust policy, the application's record and the configuration in place, in that order.
func (m *move) switchConfig() error {
	for _, path := range []string{installation.PolicyFile, recordFile} {
		data, err := os.ReadFile(m.pending(path))
		if err == nil {
			err = durable.WriteFile(in(m.Dir, path), data, 0o600)
		}
		if err != nil {
			return err
		}
	}
	next, err := installation.ReadFile(in(m.Dir, installation.NextConfig))
	if err != nil {
		return err
	}
	if next.Node != nil || next.HasService() {
		return rename(m.Dir, installation.NextConfig, installation.ConfigName)
	}
	if err := os.RemoveAll(in(m.Dir, installation.ConfigName)); err != nil { // A vendor without a node runs nothing.
		return err
	}
	return os.Remove(in(m.Dir, installation.NextConfig))
}

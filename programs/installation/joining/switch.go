package joining

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/installation/disk"
	"github.com/quorate-pki/quorate/programs/installation/uniting"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/programs/operator"
)

// This file has the stages of uniting after the point of no return: copy, archive, switch, install and done. Each can
// be repeated after a crash at any moment. None reads the working directory, renames or deletes state, state/node or
// offline, or renames a file from one of them to another.

// copy submits everything to the new ledger, while it serves the old ledger's statuses in the daemon's place.
func (u *uniter) copy() error {
	if err := u.Record.Write(u.Dir); err != nil { // The owner may have named other nodes.
		return err
	}
	cfg, err := readOwn(u.Dir)
	if err != nil {
		return err
	}
	u.Redirect(cfg.Node.Set.Origin(0), u.Record.Nodes, u.path(installation.NextPolicyFile))

	to, err := u.Record.Destination(u.Dir)
	if err != nil {
		return err
	}
	if err := u.findAdminsThere(to); err != nil {
		return err
	}
	left, err := openLeftList(u.path(LeftFile), os.O_TRUNC)
	if err != nil {
		return err
	}
	defer left.file.Close()
	to.Admins = u.admins
	to.Left = left.add
	if cfg.Service != nil {
		cfg.Service.Destination = to
	}

	err = run(u.ctx, cfg, u.Log, func(ctx context.Context, service *operator.Service, node *member.Member) error {
		o, err := readOrigin(ctx, cfg)
		if err != nil {
			return err
		}
		if err := u.archiveTrust(ctx, o); err != nil {
			return err
		}
		if err := u.submit(ctx, o, node, service, to); err != nil {
			return err
		}
		if err := left.sync(); err != nil {
			return err
		}
		if err := u.ConfirmLeft(left.count); err != nil {
			return err
		}
		if service == nil {
			return nil
		}
		return service.CheckSwitch(ctx)
	})
	if err != nil {
		return err
	}
	u.copied = true
	return nil
}

// findAdminsThere sets u.admins from the new ledger, where the admins may have changed since an earlier run.
func (u *uniter) findAdminsThere(to *operator.Destination) error {
	orgs, err := to.Ledger.Registry().Organisations(u.ctx)
	if err != nil {
		return err
	}
	for _, org := range orgs {
		if org.ID == to.Organisation {
			return u.findAdmins(&org)
		}
	}
	return fmt.Errorf("the new ledger's nodes do not list the organisation %s", to.Organisation)
}

// archiveTrust saves what verifies the old ledger's receipts. The policy needs no expiry, because the switch deletes
// the node's keys, and without fresh cosignatures no status verifies.
func (u *uniter) archiveTrust(ctx context.Context, o *origin) error {
	members, err := o.client.Members().Membership(ctx, time.Hour, trustpolicy.CommandWait)
	if err != nil {
		return err
	}
	if err := bootstrap.ReplaceFile(u.path(ArchivePolicy), o.cfg.Node.Set.PolicyUntil(0, 0).Format()); err != nil {
		return err
	}
	return bootstrap.ReplaceFile(u.path(archiveSets), members.Chain.Encode())
}

// submit sends what the old ledger and the service have to the new ledger. The service may be nil.
func (u *uniter) submit(
	ctx context.Context, o *origin, node *member.Member, service *operator.Service, to *operator.Destination,
) error {
	cfg := uniting.Config{
		Old:       node.Node,
		New:       to.Ledger,
		From:      o.org.ID,
		To:        to.Organisation,
		Admins:    u.admins,
		Keys:      signersOf(u.Keys),
		Successor: u.successor,
		Dir:       u.path(installation.ReceiptsDir),
		Left:      to.Left,
		Progress:  u.Progress,
		Now:       time.Now,
	}
	if service != nil {
		cfg.Keys = append(cfg.Keys, service.Env.ServiceKey)
	}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return err
	}
	// The statuses go before any key or CA, so that nobody can publish a revoked device as good in between.
	if err := uniting.Statuses(ctx, cfg); err != nil {
		return err
	}
	if service != nil {
		if err := service.RegisterThere(ctx); err != nil {
			return err
		}
	}
	if err := uniting.Devices(ctx, cfg); err != nil {
		return err
	}
	if service != nil {
		if err := service.CopyThere(ctx); err != nil {
			return err
		}
	}
	return uniting.Compare(ctx, cfg)
}

// archive saves the old log. It leaves the old node whole, so the daemon can still serve statuses if the disk is full.
func (u *uniter) archive() error {
	if err := os.RemoveAll(u.path(archiveLog)); err != nil {
		return err
	}
	if err := disk.Link(u.path(oldLogDir), u.path(archiveLog)); err != nil {
		return err
	}
	if err := disk.Copy(u.path(installation.GenesisFile), u.path(installation.ArchiveGenesis)); err != nil {
		return err
	}
	if err := durable.SyncDir(u.Dir); err != nil {
		return err
	}
	if u.Record.Node != nil {
		if _, err := os.Stat(u.path(nextNodeDir)); err != nil {
			return fmt.Errorf("the new node's files are lost, so restore your backup into an empty folder: %w", err)
		}
	}
	u.Record.Stage = installation.StageSwitch
	return u.Record.Write(u.Dir)
}

// switchOver deletes the old node with its keys, and converts the service's database. The deletion comes first, because
// it makes room.
func (u *uniter) switchOver() error {
	// After this rename, no program opens data of which only a part is left.
	data := u.path(installation.NodeDataDir)
	if err := renameIfPresent(data, data+".deleted"); err != nil {
		return err
	}
	old, err := u.oldNodeFiles()
	if err != nil {
		return err
	}
	for _, file := range old {
		if err := os.RemoveAll(file); err != nil {
			return err
		}
	}
	if err := durable.SyncDir(u.path(installation.NodeDir)); err != nil {
		return err
	}
	if err := u.switchService(); err != nil {
		return err
	}
	u.Record.Stage = installation.StageInstall
	return u.Record.Write(u.Dir)
}

// oldNodeFiles returns the paths of all that the old node has in its directory. That includes what a restore has kept
// aside under a longer name. The directory may be a whole disk, so its other files belong to the owner.
func (u *uniter) oldNodeFiles() ([]string, error) {
	dir := u.path(installation.NodeDir)
	names, err := disk.Children(dir)
	if err != nil {
		return nil, err
	}
	own := []string{
		path.Base(installation.NodeDataDir), path.Base(installation.NodeKeysDir),
		bootstrap.GenesisName, bootstrap.ResponderName, trustpolicy.CopyName,
	}
	var files []string
	for _, name := range names {
		if slices.ContainsFunc(own, func(o string) bool { return name == o || strings.HasPrefix(name, o+".") }) {
			files = append(files, filepath.Join(dir, name))
		}
	}
	return files, nil
}

// switchService makes the database and the files of the folder's service, if it has one, fit the new ledger.
func (u *uniter) switchService() error {
	f, err := installation.ReadFile(u.path(installation.ConfigName))
	if err != nil {
		return err
	}
	if !f.HasService() {
		return nil
	}
	if f.Destination, err = u.Record.Destination(u.Dir); err != nil {
		return err
	}
	left, err := openLeftList(u.path(LeftFile), os.O_APPEND)
	if err != nil {
		return err
	}
	defer left.file.Close()
	f.Destination.Left = left.add
	if err := operator.Switch(u.ctx, &f.Config); err != nil {
		return err
	}
	return left.sync()
}

// install makes the folder that of an organisation on the new ledger. The record goes last, because no daemon may start
// before then.
func (u *uniter) install() error {
	if err := u.installNode(); err != nil {
		return err
	}
	if err := u.installLineKey(); err != nil {
		return err
	}
	if err := u.deleteTemporaryKey(); err != nil {
		return err
	}
	if err := renameIfPresent(u.path(installation.NextPolicyFile), u.path(installation.PolicyFile)); err != nil {
		return err
	}
	if err := durable.WriteFile(u.path(recordFile), u.Record.Application, 0o600); err != nil {
		return err
	}
	if err := u.installConfig(); err != nil {
		return err
	}
	if err := remove(u.path(applicantDir)); err != nil {
		return err
	}
	return remove(u.path(installation.UnitingFile))
}

// installNode gives the new node's files, if there are any, their final names.
func (u *uniter) installNode() error {
	next := u.path(nextNodeDir)
	final := u.path(installation.NodeDir)
	names, err := disk.Children(next)
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := disk.Rename(filepath.Join(next, name), filepath.Join(final, name)); err != nil {
			return err
		}
	}
	return remove(next)
}

// installConfig changes the settings that depend on the ledger, and keeps all others.
func (u *uniter) installConfig() error {
	config := u.path(installation.ConfigName)
	f, err := installation.ReadFile(config)
	if errors.Is(err, fs.ErrNotExist) && u.Record.Node == nil {
		return nil // An earlier run has deleted it.
	}
	if err != nil {
		return err
	}
	if f.HasService() {
		f.Organisation.ID = ledger.OrgID(u.Record.Organisation).String()
		f.Ledger.Nodes = u.Record.Nodes
		f.Ledger.Policy = installation.PolicyFile
	}
	if seat := u.Record.Node; seat != nil {
		f.Node.Channel = seat.Channel
		f.Node.Listen = seat.Listen
		f.Node.ListenPeers = seat.ListenPeers
		f.Node.Peers = seat.Peers
		f.Node.FixedPeers = nil
		f.Node.AcceptedDecision = seat.AcceptedDecision
		return f.Write(config)
	}
	if !f.HasService() {
		return remove(config) // A vendor without a node runs nothing.
	}
	f.Node = nil
	return f.Write(config)
}

// done lists the line keys that the owner hands to the factories.
func (u *uniter) done() error {
	successors, err := u.findSuccessors()
	if err != nil {
		return err
	}
	u.LineKeys = successors
	return nil
}

// A leftList is the open LeftFile.
type leftList struct {
	file  *os.File
	lines *bufio.Writer // keeps the first error of a write for sync
	count int
}

// openLeftList opens a list with the flag os.O_TRUNC or os.O_APPEND.
func openLeftList(name string, flag int) (*leftList, error) {
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		return nil, err
	}
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|flag, 0o644)
	if err != nil {
		return nil, err
	}
	return &leftList{file: file, lines: bufio.NewWriter(file)}, nil
}

func (l *leftList) add(what, why string) {
	l.count++
	fmt.Fprintf(l.lines, "%s: %s\n", what, why)
}

func (l *leftList) sync() error {
	if err := l.lines.Flush(); err != nil {
		return err
	}
	return l.file.Sync()
}

// renameIfPresent renames a file within one mount, unless an earlier run has done so.
func renameIfPresent(from, to string) error {
	present, err := disk.Exists(from)
	if err != nil {
		return err
	}
	if !present {
		return nil
	}
	return disk.Rename(from, to)
}

// remove durably deletes a file or a directory, unless an earlier run has done so.
func remove(name string) error {
	present, err := disk.Exists(name)
	if err != nil {
		return err
	}
	if !present {
		return nil
	}
	if err := os.RemoveAll(name); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(name))
}

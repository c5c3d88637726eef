package joining

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/disk"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/reason"
)

// This file has the stages of uniting in which the owner can still give up: apply, vote, stop and prepare.

// apply writes the application, and changes nothing else in the folder. The daemon may be running.
func (u *uniter) apply() error {
	application, err := u.Application()
	if err != nil {
		return err
	}
	cfg, err := readOwn(u.Dir)
	if err != nil {
		return err
	}
	if err := u.checkFolder(cfg); err != nil {
		return err
	}
	if err := os.RemoveAll(u.path(draftDir)); err != nil {
		return err
	}
	write := func(ctx context.Context, _ *operator.Service, _ *member.Member) error {
		return u.writeDraft(ctx, cfg, application)
	}
	if daemonRuns(u.Dir) {
		err = write(u.ctx, nil, nil)
	} else {
		// The application needs no service, and one whose database has outlived a lost machine would not start.
		nodeOnly := *cfg
		nodeOnly.Service = nil
		err = run(u.ctx, &nodeOnly, u.Log, write)
	}
	if err != nil {
		return err
	}
	if err := durable.WriteFile(in(u.path(draftDir), requestName), []byte(u.Request), 0o600); err != nil {
		return err
	}
	if err := disk.Rename(u.path(draftDir), u.path(applicantDir)); err != nil {
		return err
	}
	return u.liftApplication()
}

// writeDraft creates the applicant's folder for the new ledger, while the folder's own node runs.
func (u *uniter) writeDraft(ctx context.Context, cfg *installation.Config, application Config) error {
	o, err := surveyOrigin(ctx, cfg)
	if err != nil {
		return err
	}
	c := &creation{Config: application, ctx: ctx, origin: o}
	if err := c.draftFromOrigin(u.Keys); err != nil {
		return input.Usage(err)
	}
	c.Dir = u.path(draftDir)
	c.Accept = func(terms []Term, validated bool) error {
		u.Show(o.inventory)
		return application.Accept(terms, validated)
	}
	u.Created, err = c.create()
	return err
}

// liftApplication puts a new application where every applicant's folder has it.
func (u *uniter) liftApplication() error {
	return renameIfPresent(u.applicantPath(ApplicationFile), u.path(ApplicationFile))
}

// vote finds out what the members have decided, and brings the application up to date.
func (u *uniter) vote() (err error) {
	resume := u.ResumeConfig
	resume.Dir = u.path(applicantDir)
	resume.Signer = cmp.Or(u.Signer, u.path(installation.GovernanceKey))
	if u.Vote, err = Resume(u.ctx, resume); err != nil {
		return err
	}
	u.approved = u.Vote.Stage == Registered || u.Vote.Stage == Candidate
	return u.liftApplication()
}

// stop checks what it can while the daemon runs, so that the owner does not stop it in vain.
func (u *uniter) stop() error {
	if u.Record != nil {
		return nil
	}
	cfg, err := readOwn(u.Dir)
	if err != nil {
		return err
	}
	if err := u.checkFolder(cfg); err != nil {
		return err
	}
	_, err = u.checkLedgers(u.ctx, cfg)
	return err
}

// prepare checks all that the later stages need, asks the owner, and takes what those stages need out of the working
// directory. Its last write is the point of no return.
func (u *uniter) prepare() error {
	cfg, err := readOwn(u.Dir)
	if err != nil {
		return err
	}
	if err := u.checkFolder(cfg); err != nil {
		return err
	}
	record, err := u.newRecord()
	if err != nil {
		return err
	}
	work := func(ctx context.Context, service *operator.Service, _ *member.Member) error {
		o, err := u.checkLedgers(ctx, cfg)
		if err != nil {
			return err
		}
		if err := u.agree(ctx, o, service); err != nil {
			return err
		}
		if err := u.generateSuccessors(o); err != nil {
			return err
		}
		return u.saveNextFiles(cfg)
	}
	err = run(u.ctx, cfg, u.Log, work)
	if errors.Is(err, operator.ErrUniting) { // The database has outlived a machine that was lost while uniting.
		cfg.Service.Destination = &operator.Destination{Ledger: u.Vote.client, Organisation: u.Vote.basis.Registered.ID}
		err = run(u.ctx, cfg, u.Log, work)
	}
	if err != nil {
		_ = u.deleteNextFiles() // This only frees their room, and the next run deletes them too.
		return err
	}
	record.Begun = time.Now()
	return record.Write(u.Dir)
}

// checkFolder fails if a later stage would have to replace a link or a mount, or if a disk is full.
func (u *uniter) checkFolder(cfg *installation.Config) error {
	replaced, err := u.oldNodeFiles()
	if err != nil {
		return err
	}
	for _, name := range []string{
		installation.ConfigName, installation.PolicyFile, installation.NextPolicyFile, ApplicationFile, nextNodeDir,
		installation.LineKey, publicFile(installation.LineKey),
		installation.ArchiveGenesis, ArchivePolicy, archiveSets,
	} {
		replaced = append(replaced, u.path(name))
	}
	if cfg.Service != nil {
		replaced = append(replaced, operator.SwitchedPaths(cfg.Service)...)
	}
	if err := disk.CheckReplaceable(replaced...); err != nil {
		return err
	}
	if _, err := disk.Children(u.path(installation.ReceiptsDir)); err != nil {
		return err
	}
	archived, err := disk.Children(u.path(installation.ArchiveDir))
	if err != nil {
		return err
	}
	if slices.Contains(archived, path.Base(archiveLog)) {
		return reason.New(reason.CannotUnite, "%s exists already, and uniting would replace it; rename it", u.path(archiveLog))
	}
	return checkDisks(cfg)
}

// newRecord returns the record for the point of no return.
func (u *uniter) newRecord() (*installation.Uniting, error) {
	application, err := os.ReadFile(u.applicantPath(recordFile))
	if err != nil {
		return nil, err
	}
	record := &installation.Uniting{
		Stage:        installation.StageCopy,
		Nodes:        u.Vote.nodes,
		Organisation: u.Vote.basis.Registered.ID[:],
		Application:  application,
	}
	if u.Vote.Application.Seat == nil {
		return record, nil
	}
	seat, err := installation.ReadFile(u.applicantPath(installation.ConfigName))
	if err != nil {
		return nil, err
	}
	record.Node = seat.Node
	return record, nil
}

// checkLedgers reads the folder's own ledger, which may have changed during the vote. It fails unless the new ledger
// can take what that has.
func (u *uniter) checkLedgers(ctx context.Context, cfg *installation.Config) (*origin, error) {
	o, err := surveyOrigin(ctx, cfg)
	if err != nil {
		return nil, err
	}
	there := u.Vote.client
	registered := u.Vote.basis.Registered
	namespaces, err := there.Registry().Namespaces(ctx)
	if err != nil {
		return nil, err
	}
	if err := o.checkGranted(registered, namespaces); err != nil {
		return nil, err
	}
	if err := o.checkContracts(ctx, there); err != nil {
		return nil, err
	}
	successors, err := u.successorIDs()
	if err != nil {
		return nil, err
	}
	if err := o.checkEndorsers(ctx, there, registered, successors); err != nil {
		return nil, err
	}
	return o, nil
}

// agree checks that this process has all the keys that uniting needs, and asks the owner. The service may be nil.
func (u *uniter) agree(ctx context.Context, o *origin, service *operator.Service) error {
	if err := u.findAdmins(&o.org); err != nil {
		return err
	}
	if err := o.checkCAKeys(u.Keys, service); err != nil {
		return err
	}
	if service != nil {
		if err := service.Drain(ctx); err != nil {
			return fmt.Errorf("the service cannot unite yet: %w", err)
		}
	}
	u.Show(o.inventory)
	return u.Confirm()
}

// findAdmins sets u.admins, unless that is done.
func (u *uniter) findAdmins(org *client.Organisation) error {
	if u.admins != nil {
		return nil
	}
	var ids []ledger.Hash
	for _, spki := range org.AdminKeys {
		ids = append(ids, ledger.Sum(spki))
	}
	found, err := withID(u.Keys, u.path(installation.AdminKey), ids...)
	if err != nil {
		return err
	}
	if uint64(len(found)) < org.AdminM {
		return reason.New(reason.NotAuthorised,
			"uniting needs %d admin keys of %s, and has %d; give each with --signer", org.AdminM, org.Name, len(found))
	}
	u.admins = signersOf(found)
	return nil
}

// saveNextFiles copies the new trust policy and the new node to the disks on which they will stay, and checks that
// there is room for the rest.
func (u *uniter) saveNextFiles(cfg *installation.Config) error {
	if err := u.deleteNextFiles(); err != nil { // They may be from an application that the owner has given up.
		return err
	}
	if err := disk.Copy(u.applicantPath(installation.PolicyFile), u.path(installation.NextPolicyFile)); err != nil {
		return err
	}
	if u.Vote.Application.Seat != nil {
		if err := disk.Link(u.applicantPath(installation.NodeDir), u.path(nextNodeDir)); err != nil {
			return err
		}
	}
	size, err := sizeOf(u.path(oldLogDir))
	if err != nil {
		return err
	}
	archive := u.path(installation.ArchiveDir)
	if err := os.MkdirAll(archive, 0o700); err != nil {
		return err
	}
	if err := daemon.CheckRoom(archive, size); err != nil {
		return fmt.Errorf("%s needs room for the old log, but %w", archive, err)
	}
	return checkDisks(cfg)
}

func (u *uniter) deleteNextFiles() error {
	if err := os.RemoveAll(u.path(nextNodeDir)); err != nil {
		return err
	}
	return os.RemoveAll(u.path(installation.NextPolicyFile))
}

// sizeOf returns the number of bytes in the files below a directory, which may be in use.
func sizeOf(dir string) (int64, error) {
	var size int64
	err := filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		size += info.Size()
		return nil
	})
	return size, err
}

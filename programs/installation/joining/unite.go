package joining

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/disk"
	"github.com/quorate-pki/quorate/programs/installation/uniting"
	"github.com/quorate-pki/quorate/reason"
)

// This file chooses the stages of uniting, and runs them. prepare.go has the stages before the point of no return, and
// switch.go has those after it.

// The paths in the archive of a folder that has united.
const (
	ArchivePolicy = installation.ArchiveDir + "/policy"          // the first trust policy, without an expiry
	LeftFile      = installation.ArchiveDir + "/left-behind.txt" // what has stayed behind, a line each
	archiveSets   = installation.ArchiveDir + "/member-sets"     // the later member sets, if the keys were rotated
	archiveLog    = installation.ArchiveDir + "/log"
)

// The other paths that uniting uses.
const (
	lockFile = installation.UnitingDir + "/lock"
	// applicantDir is the folder that [Create] would make for the new ledger. It is draftDir until it is complete.
	applicantDir = installation.UnitingDir + "/applicant"
	draftDir     = installation.UnitingDir + "/draft"
	requestName  = "request" // the file in that folder with UniteConfig.Request
	// nextNodeDir has the new node's files, which wait on the node's own disk until the old ones are deleted.
	nextNodeDir = installation.NodeDir + "/next"
	oldLogDir   = installation.NodeDataDir + "/log"
)

// UniteConfig describes the folder of an organisation that has started alone.
type UniteConfig struct {
	// ResumeConfig.Dir is the folder.
	ResumeConfig
	// Application is called if the folder has none. The organisation applies as it is, so Config.Organisation may only
	// set quotas, and Config.Namespaces, Config.Admins and Config.Service must be empty.
	Application func() (Config, error)
	// Request is a text that identifies the application which the owner asks for. It is empty if the owner only wants
	// to continue. A run with a Request never goes further than the vote.
	Request string
	// Keys has the admins' keys, those of CAs that are not the service's, and a future member's governance key. The
	// defaults are in the folder.
	Keys []Key
	// Token is the PKCS#11 URI of the token that generates the line keys' successors. Without one, Passphrase returns
	// what encrypts their files, and asks at most once.
	Token      string
	Passphrase func() ([]byte, error)

	// Begin is called when a stage begins.
	Begin func(installation.UnitingStage)
	// Show shows what uniting will do, before the owner applies and before they confirm.
	Show func(*uniting.Inventory)
	// Confirm returns an error unless the owner agrees to pass the point of no return.
	Confirm func() error
	// Redirect is called once the old ledger takes no more transactions. It gets the origin of one of that ledger's
	// logs, the new ledger's nodes, and the path of the new trust policy.
	Redirect func(origin string, nodes []string, policy string)
	// ConfirmLeft returns an error unless the owner accepts that the n things in [LeftFile] stay behind.
	ConfirmLeft func(n int) error
	Progress    func(done, total int) // of the devices
	Log         io.Writer             // for the folder's node and service
}

// A UniteResult says where [Unite] has ended.
type UniteResult struct {
	// Stage is StageApply, StageVote, StageStop or StageDone of package installation.
	Stage   installation.UnitingStage
	Created *Created // set if this run has written the application
	Vote    *Status  // set if this run has looked at the vote
	// Record is set if this run has worked after the point of no return.
	Record *installation.Uniting
	// LineKeys has the files of the line keys' successors, once the folder has united.
	LineKeys []string
}

// A uniter is one run of Unite.
type uniter struct {
	UniteConfig
	UniteResult
	ctx        context.Context
	lock       io.Closer
	admins     []ledger.Signer
	successors map[ledger.Hash]Key // those that this run has opened, by the id of the old line key
	approved   bool                // see facts
	copied     bool                // see facts
}

// Unite takes an organisation that has started alone to another ledger. It runs one stage after another, until it is
// done or has to wait for the members or the owner. After a failure or a crash, another call continues.
//
// Before the point of no return, it fails with reason.CannotUnite unless the organisation is alone on its ledger and
// the new one has granted it all that it has. It fails with reason.NameTaken or reason.NamespaceOverlap if another
// organisation has its name or its namespaces there, and with reason.NotAuthorised if there are too few admin keys.
func Unite(ctx context.Context, cfg UniteConfig) (*UniteResult, error) {
	u := &uniter{UniteConfig: cfg, ctx: ctx, successors: map[ledger.Hash]Key{}}
	if err := u.chooseStage(); err != nil { // A folder that cannot unite gets no lock file.
		return nil, err
	}
	if err := u.takeLock(); err != nil {
		return nil, err
	}
	defer u.releaseLock()
	if err := u.checkRequest(); err != nil {
		return nil, err
	}
	for {
		if err := u.chooseStage(); err != nil {
			return nil, err
		}
		u.Begin(u.Stage)
		more, err := u.runStage()
		if err != nil && u.Record != nil {
			return nil, fmt.Errorf("%w; uniting has stopped in the stage %s, and continues with: quorate unite %s", err, u.Stage, u.Dir)
		}
		if err != nil {
			return nil, err
		}
		if !more {
			return &u.UniteResult, nil
		}
	}
}

// facts has all that the choice of a stage depends on.
type facts struct {
	dir        string                    // only for messages
	recorded   installation.UnitingStage // in installation.UnitingFile, or "" without that file
	configured bool                      // the folder has a configuration
	joined     bool                      // it belongs to a ledger that others have founded
	archived   bool                      // it has the archive of an earlier ledger
	applied    bool                      // the working directory has a complete application
	daemonRuns bool

	approved bool // this run has seen that the members have approved the application
	// copied says that this run has finished the stage copy. A later run repeats it, because the daemon may have taken
	// revocations in between.
	copied bool
}

// decide returns the stage that a folder is in.
func decide(f facts) (installation.UnitingStage, error) {
	// After the point of no return, the record decides, whatever other files there are.
	switch f.recorded {
	case "":
	case installation.StageCopy, installation.StageSwitch:
		if f.daemonRuns {
			return installation.StageStop, nil
		}
		if f.recorded == installation.StageCopy && f.copied {
			return installation.StageArchive, nil
		}
		return f.recorded, nil
	case installation.StageInstall:
		return installation.StageInstall, nil
	default:
		return "", reason.New(reason.CannotUnite, "%s names the unknown stage %q; finish with the build that has begun", in(f.dir, installation.UnitingFile), f.recorded)
	}

	switch {
	case f.joined && f.archived:
		return installation.StageDone, nil
	case f.joined:
		return "", reason.New(reason.CannotUnite, "%s has no ledger of its own; continue with: quorate join %[1]s", f.dir)
	case !f.configured:
		return "", input.Usage(fmt.Errorf("%s has no %s; name a folder from quorate init, or create a new organisation with quorate join", f.dir, installation.ConfigName))
	case !f.applied:
		return installation.StageApply, nil
	case !f.approved:
		return installation.StageVote, nil
	case f.daemonRuns:
		return installation.StageStop, nil
	}
	return installation.StagePrepare, nil
}

// chooseStage reads the folder's facts, and sets u.Stage and u.Record.
func (u *uniter) chooseStage() error {
	f := facts{dir: u.Dir, approved: u.approved, copied: u.copied}
	for _, dir := range []string{installation.StateDir, installation.NodeDir} {
		if err := disk.CheckTarget(u.path(dir)); err != nil {
			return err
		}
	}
	record, err := installation.ReadUniting(u.Dir)
	if err != nil {
		return err
	}
	if record != nil {
		if len(u.Nodes) > 0 { // A node that lies can stop uniting, so the owner must be able to leave it.
			record.Nodes = u.Nodes
		}
		u.Record = record
		f.recorded = record.Stage
	}
	if f.configured, err = disk.Exists(u.path(installation.ConfigName)); err != nil {
		return err
	}
	if f.joined, err = disk.Exists(u.path(recordFile)); err != nil {
		return err
	}
	if f.archived, err = disk.Exists(u.path(ArchivePolicy)); err != nil {
		return err
	}
	if f.applied, err = disk.Exists(u.path(applicantDir)); err != nil {
		return err
	}
	f.daemonRuns = daemonRuns(u.Dir)
	u.Stage, err = decide(f)
	return err
}

// runStage runs u.Stage, and reports whether this run goes on to another.
func (u *uniter) runStage() (more bool, _ error) {
	switch u.Stage {
	case installation.StageApply:
		return false, u.apply()
	case installation.StageVote:
		err := u.vote()
		return u.approved && u.Request == "", err
	case installation.StageStop:
		return false, u.stop()
	case installation.StagePrepare:
		return true, u.prepare()
	case installation.StageCopy:
		return true, u.copy()
	case installation.StageArchive:
		return true, u.archive()
	case installation.StageSwitch:
		return true, u.switchOver()
	case installation.StageInstall:
		return true, u.install()
	}
	return false, u.done()
}

// path returns a path of the layout in the folder.
func (u *uniter) path(name string) string { return in(u.Dir, name) }

// applicantPath returns a path of the layout in the applicant's folder for the new ledger.
func (u *uniter) applicantPath(name string) string { return in(u.path(applicantDir), name) }

// takeLock keeps other runs out of the folder. It creates the working directory, which the owner may have deleted.
func (u *uniter) takeLock() (err error) {
	if err := disk.CheckReplaceable(u.path(installation.UnitingDir)); err != nil {
		return err
	}
	if err := os.MkdirAll(u.path(installation.UnitingDir), 0o700); err != nil {
		return err
	}
	u.lock, err = vfs.Default.Lock(u.path(lockFile))
	if errors.Is(err, syscall.EAGAIN) {
		return input.Usage(fmt.Errorf("another quorate unite is using %s; wait until it ends", u.Dir))
	}
	return err
}

// releaseLock undoes takeLock, and deletes a working directory without an application. One that stays does no harm.
func (u *uniter) releaseLock() {
	_ = u.lock.Close()
	if names, _ := disk.Children(u.path(installation.UnitingDir)); slices.Equal(names, []string{path.Base(lockFile)}) {
		_ = os.RemoveAll(u.path(installation.UnitingDir))
	}
}

// checkRequest refuses an application that differs from the folder's, because the run would ignore it.
func (u *uniter) checkRequest() error {
	if u.Request == "" || u.Stage == installation.StageApply {
		return nil
	}
	if u.Stage != installation.StageVote {
		return input.Usage(fmt.Errorf("%s has left its own ledger, so it cannot apply again; continue with: quorate unite %[1]s", u.Dir))
	}
	earlier, err := os.ReadFile(u.applicantPath(requestName))
	if err != nil {
		return err
	}
	if string(earlier) != u.Request {
		return input.Usage(fmt.Errorf("%s has another application already; name only the folder to continue, or delete %s to apply again", u.Dir, u.path(installation.UnitingDir)))
	}
	return nil
}

// StartedAlone reports whether dir is a folder for [Unite] that has not finished uniting.
func StartedAlone(dir string) (bool, error) {
	begun, err := disk.Exists(in(dir, installation.UnitingFile))
	if err != nil {
		return false, err
	}
	if begun {
		return true, nil
	}
	joined, err := Exists(dir)
	if err != nil {
		return false, err
	}
	if joined {
		return false, nil
	}
	return disk.Exists(in(dir, installation.ConfigName))
}

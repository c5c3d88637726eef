package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/disk"
	"github.com/quorate-pki/quorate/programs/installation/recovery"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/programs/offer"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/reason"
)

// RestoreConfig describes a restore.
type RestoreConfig struct {
	Backup string // the path of a file from Write, or ""
	Config string // the path of the configuration file, which need not exist; its directory is the folder
	// Sources are further copies of the log, as for [recovery.NewSurvey].
	Sources []string
	// Replace takes the backup's database even if the folder's is newer, and a database in PostgreSQL then counts as
	// restored.
	Replace bool
	// Peers maps other members' names to their peer addresses, which the restore adds to the configuration. With one,
	// the restore never starts a new log.
	Peers map[string]string
	// Database is the URL that replaces the one of PostgreSQL in the backup's configuration, if the folder has none.
	Database string
	// Governance returns the member's governance key. Restore calls it only for the only member of a ledger.
	Governance func() (ledger.Signer, error)
	// Policies are trust policy files outside the folder that may show a later member set. They need not exist.
	Policies []string
	// Nodes are the URLs of nodes that may show a later member set, or that the installation is still running.
	Nodes []string
	// Confirm shows the plan to the folder's owner, and returns an error unless they agree.
	Confirm func(*Plan) error
	// Finish, if it is set, is called with the result while the folder still counts as half restored.
	Finish func(*Restored)
	Now    func() time.Time
}

// Restored describes the result of a restore.
type Restored struct {
	Plan
	// Aside has the new names of what the restore has replaced.
	Aside []string `json:"kept_aside,omitempty"`
	// Modules has the key URIs that the restored folder names, without PINs. If there is one, no key has been checked.
	Modules []string `json:"modules,omitempty"`

	Config *installation.Config `json:"-"`
	// SoleMember is the restored node's data if its owner has confirmed that it is still the only member, or else nil.
	SoleMember *trustpolicy.NodeData `json:"-"`
}

// A restore is a call of Restore in progress.
type restore struct {
	RestoreConfig
	changes
	facts   facts
	result  Restored
	archive *archive // empty without a backup
	dir     string
	cfg     *installation.Config
	marked  bool   // the marker exists
	earlier string // the marker's content, if an interrupted restore has left it
	staged  string // the backup's database, next to the service's

	channel recovery.Channel
	survey  *recovery.Survey // nil without a valid copy of the log
	signed  *offer.File      // a sole member's plan for its new log
}

// Restore restores a stopped installation. It takes from the backup the files that the folder lacks, and a log or a
// database that is damaged or older there. It keeps what it replaces under another name. If it fails or its owner does
// not agree, the folder is as it was. If it is killed, nothing starts from the folder until it has been repeated.
//
// Restore fails with reason.BackupUnusable, reason.BadCopy, reason.DatabaseInUse, reason.DatabaseTooNew,
// reason.NotAuthorised for a missing or wrong governance key, or reason.StaleCopy if it would fork the ledger or lose
// entries that the folder proves.
func Restore(ctx context.Context, cfg RestoreConfig) (_ *Restored, err error) {
	r := &restore{RestoreConfig: cfg, archive: new(archive)}
	if cfg.Backup != "" {
		file, err := os.Open(cfg.Backup)
		if err != nil {
			return nil, reason.New(reason.BackupUnusable, "%v", err)
		}
		defer file.Close()
		size, _ := file.Seek(0, io.SeekEnd) // The size 0 is no archive.
		if r.archive, err = readArchive(file, size); err != nil {
			return nil, reason.New(reason.BackupUnusable, "%s is damaged or not from quorate backup: %v",
				cfg.Backup, err)
		}
	}
	if r.dir, err = filepath.Abs(filepath.Dir(cfg.Config)); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.close()) }()

	// These steps find out what is needed, and ask the owner.
	if err := r.addFiles(); err != nil {
		return nil, err
	}
	if err := r.readConfig(ctx); err != nil {
		return nil, err
	}
	if err := r.stageDatabase(ctx); err != nil {
		return nil, err
	}
	if err := r.surveyLog(ctx); err != nil {
		return nil, err
	}
	if err := r.agree(); err != nil {
		return nil, err
	}

	// These steps carry out the plan.
	if err := r.begin(); err != nil {
		return nil, err
	}
	if err := r.restoreDatabase(ctx); err != nil {
		return nil, err
	}
	if err := r.checkFiles(ctx); err != nil {
		return nil, err
	}
	if err := r.addPeers(); err != nil {
		return nil, err
	}
	if err := r.restoreLog(ctx); err != nil {
		return nil, err
	}

	r.keep()
	if err := r.removeTemporaryFiles(); err != nil {
		return nil, err
	}
	r.result.Aside = r.aside
	r.result.Config = r.cfg
	if r.Finish != nil {
		r.Finish(&r.result)
	}
	if r.marked {
		if err := os.Remove(r.marker()); err != nil {
			return &r.result, err
		}
		if err := durable.SyncDir(r.dir); err != nil {
			return &r.result, err
		}
	}
	return &r.result, nil
}

// agree makes the plan, and asks the owner. A missing governance key shows before the question.
func (r *restore) agree() (err error) {
	r.facts.backupTime = r.archive.Time
	r.facts.replace = r.Replace || r.earlier == replacingDatabase
	if r.result.Plan, err = decide(r.facts); err != nil {
		return err
	}
	if err := disk.CheckReplaceable(r.replacedPaths()...); err != nil {
		return err
	}
	if r.result.Step == NewLog {
		if err := r.signPlan(); err != nil {
			return err
		}
	}
	return r.Confirm(&r.result.Plan)
}

// replacedPaths returns the files and directories that the plan replaces.
func (r *restore) replacedPaths() (paths []string) {
	step := r.result.Step
	s := r.cfg.Service
	if step == NewLog || step == Fetch {
		paths = append(paths, r.cfg.Node.Data)
	}
	if step == NewLog && s != nil {
		paths = append(paths, s.StatePath(operator.MirrorName))
	}
	if step == Fetch && len(r.Peers) > 0 {
		paths = append(paths, r.Config)
	}
	if r.result.Database == FromBackup {
		paths = append(paths, servicedb.Files(s.SQLite())...)
		for _, f := range r.otherSecretKeys() {
			paths = append(paths, pathOf(r.dir, f))
		}
	}
	return paths
}

// begin tells the service that it has been restored, so that its first CRL lacks no revocation.
func (r *restore) begin() error {
	if r.cfg.Service == nil {
		return nil
	}
	return r.touch(r.cfg.Service.StatePath(operator.BehindName))
}

// removeTemporaryFiles deletes what this restore, or one that was killed, no longer needs.
func (r *restore) removeTemporaryFiles() error {
	paths := []string{r.Config, r.marker()}
	if s := r.cfg.Service; s != nil {
		paths = append(paths, s.StatePath(operator.MirrorName), s.Path("admin.json"))
	}
	for _, path := range paths {
		if err := removeLeftovers(path); err != nil {
			return err
		}
	}
	return nil
}

// close releases the survey, and undoes the changes that are not final.
func (r *restore) close() error {
	var errs []error // Each step runs, even if an earlier one has failed.
	if r.survey != nil {
		errs = append(errs, r.survey.Close())
	}
	if r.staged != "" {
		errs = append(errs, removeLeftovers(r.cfg.Service.SQLite()))
	}
	errs = append(errs, r.undo())
	return errors.Join(errs...)
}

// The contents of the marker. After replacingDatabase, the folder's database may already be the backup's, so a repeated
// restore must not take it for a newer one.
const (
	addingFiles       = "files"
	replacingDatabase = "database"
)

// marker returns the path of the file that keeps the daemon from starting on a half restored folder.
func (r *restore) marker() string { return r.Config + member.RestoringSuffix }

// mark writes the marker, unless that would only lose what an interrupted restore has written.
func (r *restore) mark(content string) error {
	switch {
	case !r.marked:
		r.marked = true
		return r.create(r.marker(), 0o600, strings.NewReader(content))
	case content == replacingDatabase:
		return durable.WriteFile(r.marker(), []byte(content), 0o600)
	}
	return nil
}

// addFiles adds the files that the folder lacks, because the later steps need the configuration and the keys.
func (r *restore) addFiles() error {
	// Uniting has frozen the old ledger, so the owner could not repeat the revocations that a backup lacks.
	uniting, err := disk.Exists(filepath.Join(r.dir, installation.UnitingFile))
	if err != nil {
		return err
	}
	if uniting {
		return reason.New(reason.Uniting, "%s has begun to unite; if it has lost data, restore into an empty folder, as \"If the machine is lost\" in docs/guides/uniting.md describes", r.dir)
	}
	content, err := os.ReadFile(r.marker())
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	r.earlier = string(content)
	r.marked = err == nil
	r.facts.newFolder = r.marked || !exists(r.Config)
	switch {
	case r.Backup == "" && r.marked:
		return member.CheckRestored(r.Config)
	case r.Backup == "":
		return nil
	case r.hasUnitedSince():
		return reason.New(reason.BackupUnusable, "the organisation in %s has united with another ledger since %s, which would revive the old one; use a later backup", r.dir, r.Backup)
	case !exists(r.Config):
		if err := r.addConfig(); err != nil {
			return err
		}
	}
	ours, err := readFolder(r.Config)
	if err != nil {
		return explainFiles(err)
	}
	for _, f := range r.archive.files {
		switch path := pathOf(r.dir, f); {
		case ours.excludes(path):
			return reason.New(reason.BackupUnusable, "%s has the file %q, which does not belong in a backup of %s; use another backup", r.Backup, strings.TrimPrefix(f.Name, filesPrefix), r.Config)
		case !exists(path):
			r.facts.files++
			if err := r.mark(addingFiles); err != nil {
				return err
			}
			if err := r.extract(f, path); err != nil {
				return err
			}
		}
	}
	return nil
}

// hasUnitedSince reports whether the backup is of the ledger that the folder has in its archive.
func (r *restore) hasUnitedSince() bool {
	genesis, _ := os.ReadFile(filepath.Join(r.dir, installation.ArchiveGenesis)) // Most folders have none.
	old, err := member.NewChannelOf(genesis)
	return err == nil && fmt.Sprintf("%x", old.ID) == r.archive.Channel
}

// addConfig writes the backup's configuration. That may be forged, so it must not direct the restore to data outside
// the folder. The URL of a database also has options that read local files, so only the owner's is used.
func (r *restore) addConfig() error {
	var theirs *folder
	err := read(r.archive.config, func(content io.Reader) error {
		data, err := io.ReadAll(io.LimitReader(content, maxConfig))
		if err != nil {
			return err
		}
		theirs, err = newFolder(r.Config, data)
		return err
	})
	if err != nil {
		return reason.New(reason.BackupUnusable, "%s: %v", r.Backup, err)
	}
	if cfg := theirs.cfg; cfg.HasService() && !filepath.IsAbs(cfg.SQLite()) {
		if !servicedb.IsPostgres(r.Database) {
			return reason.New(reason.BackupUnusable,
				"the backup's configuration names a database server; pass its postgres:// URL with --database")
		}
		cfg.Database = r.Database
	}
	for _, path := range theirs.data {
		if name, ok := within(r.dir, path); !ok || !restorable(name) {
			return reason.New(reason.BackupUnusable, "the backup's configuration keeps data in %s, outside the folder; read it, and if it is right, put it in place first: unzip -p %s %s > %s",
				path, r.Backup, configEntry, r.Config)
		}
	}
	if err := r.mkdir(r.dir, 0o755); err != nil {
		return err
	}
	if err := r.mark(addingFiles); err != nil {
		return err
	}
	r.undos = append(r.undos, func() error { return os.RemoveAll(r.Config) })
	return theirs.cfg.Write(r.Config)
}

// readConfig reads the folder's configuration, and checks that it fits the backup and that its daemon is stopped.
func (r *restore) readConfig(ctx context.Context) (err error) {
	if r.cfg, err = installation.ReadForRestore(r.Config); err != nil {
		if r.Backup == "" || errors.Is(err, os.ErrPermission) {
			return err
		}
		return explainFiles(err)
	}
	r.cfg.Now = r.Now
	if want := identify(r.cfg); r.Backup != "" && (want.Channel != r.archive.Channel || want.Trail != r.archive.Trail ||
		want.Member != r.archive.Member) {
		return reason.New(reason.BackupUnusable, "%s is from another service or node than %s; restore it into another directory", r.Backup, r.Config)
	}
	return checkStopped(ctx, r.cfg)
}

// explainFiles adds the next step to an error about the configuration or a key.
func explainFiles(err error) error {
	return reason.New(reason.BackupUnusable, "the restored folder would not start: %v; move a damaged file away, or provide a file, module or database that is not in the backup, and try again", err)
}

// checkStopped returns an error if the node or the SQLite database is in use.
func checkStopped(ctx context.Context, cfg *installation.Config) error {
	if s := cfg.Service; s != nil && s.SQLite() != "" {
		if err := servicedb.CheckUnused(ctx, s.SQLite()); err != nil {
			return err
		}
	}
	if cfg.Node == nil {
		return nil
	}
	if _, err := os.ReadDir(cfg.Node.Data); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("the node's data cannot be read; run the command as the daemon's user: %w", err)
	}
	if _, err := fsck.Final(vfs.Default, cfg.Node.Data); errors.Is(err, fsck.ErrInUse) {
		return reason.New(reason.DatabaseInUse, "%s", cfg.Node.Data)
	}
	return nil
}

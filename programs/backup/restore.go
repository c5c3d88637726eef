package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/recovery"
	"github.com/quorate-pki/quorate/reason"
)

// RestoreConfig describes a restore.
type RestoreConfig struct {
	Backup string // the path of a file from Write
	Config string // the path of the configuration file, which need not exist; its directory is the folder
	// Replace takes the configuration, the keys and the database from the backup even if the folder has newer ones. It
	// also gives up newer log entries that cannot be read. A database in PostgreSQL then counts as restored.
	Replace bool
	// Governance returns the member's governance key. Restore calls it only for the only member of a ledger.
	Governance func() (ledger.Signer, error)
	// Policies are trust policy files outside the folder that may show a later member set. They need not exist.
	Policies []string
	Now      func() time.Time
}

// An Origin says where a part of a restored installation has come from. It is empty if there is no such part.
type Origin string

// The origins.
const (
	FromBackup Origin = "backup"
	FromFolder Origin = "folder"
	InPostgres Origin = "postgres"
)

// Restored describes the result of a restore.
type Restored struct {
	BackupTime time.Time `json:"backup_time"`
	Settings   Origin    `json:"configuration"`
	Log        Origin    `json:"log,omitempty"`
	Database   Origin    `json:"database,omitempty"`

	// Alone says that the node is the only member. Its ledger continues from the log entries up to LogTime.
	Alone   bool      `json:"alone"`
	LogTime time.Time `json:"log_time,omitzero"`
	// Advice says what one of several members must do besides starting its node. It may be empty.
	Advice string `json:"advice,omitempty"`
	// AccessEnded says that the database has no admins and no logins any more, and that its restore is accepted.
	AccessEnded bool `json:"access_ended"`
	// Undone has the revocations and removals of a replaced database that the backup lacks.
	Undone []audittrail.Record `json:"undone,omitempty"`
	// Aside has the new names of what the restore has replaced.
	Aside []string `json:"kept_aside,omitempty"`

	Config *installation.Config `json:"-"`
}

// A restore is a call of Restore in progress.
type restore struct {
	RestoreConfig
	changes
	result  Restored
	archive *archive
	dir     string
	cfg     *installation.Config
	staged  string           // the backup's database, next to the service's
	survey  *recovery.Survey // nil without a member's node
}

// Restore restores a stopped installation. It takes from the backup what the folder lacks, and a log or a database that
// is damaged or older there. It keeps what it replaces under another name. If it fails, the folder is as it was.
//
// The only member of a ledger continues it by a recovery plan, and its service needs no acceptance of the restore. Any
// other member recovers from its peers, and its service waits for an admin as after every restore.
//
// Restore fails with reason.BackupUnusable, reason.DatabaseInUse, reason.NotAuthorised for a missing or wrong
// governance key, or reason.StaleCopy if it would fork the ledger or lose entries that the folder proves.
func Restore(ctx context.Context, cfg RestoreConfig) (_ *Restored, err error) {
	file, err := os.Open(cfg.Backup)
	if err != nil {
		return nil, reason.New(reason.BackupUnusable, "%v", err)
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	r := &restore{RestoreConfig: cfg}
	if r.archive, err = readArchive(file, info.Size()); err != nil {
		return nil, reason.New(reason.BackupUnusable, "%s is damaged or not from quorate serve backup: %v",
			cfg.Backup, err)
	}
	if r.dir, err = filepath.Abs(filepath.Dir(cfg.Config)); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.close()) }()
	for _, step := range []func(context.Context) error{
		r.restoreFiles, r.stageDatabase, r.surveyLog, r.restoreDatabase, r.checkFiles, r.restoreLog,
	} {
		if err := step(ctx); err != nil {
			return nil, err
		}
	}
	r.keep()
	r.result.BackupTime, r.result.Aside, r.result.Config = r.archive.Time, r.aside, r.cfg
	return &r.result, nil
}

// close releases the survey, and undoes the changes that are not final.
func (r *restore) close() (err error) {
	if r.survey != nil {
		err = r.survey.Close()
	}
	err = errors.Join(err, r.undo())
	if r.staged != "" {
		err = errors.Join(err, os.RemoveAll(r.staged))
	}
	return err
}

// restoreFiles puts the configuration and the keys in place, and reads them.
func (r *restore) restoreFiles(ctx context.Context) error {
	if old, err := installation.ReadConfig(r.Config); err == nil {
		if err := checkStopped(ctx, old); err != nil {
			return err
		}
	}
	if err := r.mkdir(r.dir, 0o755); err != nil {
		return err
	}
	// The configuration comes first, so that no entry can pass for one that the folder's owner has put there.
	written, err := r.extract(r.archive.config, r.Config, r.Replace)
	if err != nil {
		return err
	}
	if r.result.Settings = FromFolder; written {
		r.result.Settings = FromBackup
	}
	for _, f := range r.archive.files {
		path := pathOf(r.dir, f)
		if path == filepath.Join(r.dir, filepath.Base(r.Config)) {
			return reason.New(reason.BackupUnusable,
				"the backup has another file for %s; pass another name to --config", r.Config)
		}
		if _, err := r.extract(f, path, r.Replace); err != nil {
			return err
		}
	}
	if r.cfg, err = installation.ReadConfig(r.Config); err != nil {
		return r.explainFiles(err)
	}
	if want := identify(r.cfg); want.Channel != r.archive.Channel || want.Trail != r.archive.Trail {
		return reason.New(reason.BackupUnusable, "%s is from another service or node than %s; "+
			"restore it into another directory, or pass --replace", r.Backup, r.Config)
	}
	if written {
		if err := r.checkPaths(); err != nil {
			return err
		}
	}
	return checkStopped(ctx, r.cfg)
}

// explainFiles adds the next step to an error about the configuration or a key.
func (r *restore) explainFiles(err error) error {
	return reason.New(reason.BackupUnusable, "the restored folder would not start: %v; "+
		"move a damaged file away, or provide a file, module or database that is not in the backup, and try again", err)
}

// checkPaths keeps a configuration from the backup from directing the restore to paths outside the folder.
func (r *restore) checkPaths() error {
	var paths []string
	if s := r.cfg.Service; s != nil {
		paths = s.NotBackedUp()
	}
	if n := r.cfg.Node; n != nil {
		paths = append(paths, n.Data)
	}
	for _, path := range paths {
		if name, ok := within(r.dir, path); !ok || !restorable(name) {
			return reason.New(reason.BackupUnusable,
				"the backup's configuration keeps data in %s, outside the folder; "+
					"if that is right, put the configuration in place first: unzip -p %s %s > %s",
				path, r.Backup, configEntry, r.Config)
		}
	}
	return nil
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

// checkFiles checks that the daemon can start with the restored files.
func (r *restore) checkFiles(context.Context) error {
	if err := r.cfg.CheckFiles(); err != nil {
		return r.explainFiles(err)
	}
	return nil
}

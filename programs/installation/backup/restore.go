package backup

import (
	"archive/zip"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/recovery"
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
	// Nodes are the URLs of nodes that may show a later member set, or that the installation is still running.
	Nodes []string
	// Force declares that nobody has joined since the backup. It never overrides evidence of a later member set.
	Force bool
	// Finish, if it is set, is called with the result while the folder still counts as half restored.
	Finish func(*Restored)
	Now    func() time.Time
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
	// Modules has the key URIs that the restored folder names, without PINs. If there is one, no key has been checked.
	Modules []string `json:"modules,omitempty"`

	Config *installation.Config `json:"-"`
}

// A restore is a call of Restore in progress.
type restore struct {
	RestoreConfig
	changes
	result  Restored
	earlier Restored // what an interrupted restore has done
	archive *archive
	theirs  *folder     // as the backup's configuration describes it
	unnamed []*zip.File // the files that this configuration does not account for
	dir     string
	cfg     *installation.Config
	staged  string           // the backup's database, next to the service's
	survey  *recovery.Survey // nil without a member's node
}

// Restore restores a stopped installation. It takes from the backup what the folder lacks, and a log or a database that
// is damaged or older there. It keeps what it replaces under another name. If it fails, the folder is as it was.
// If it is killed, nothing starts from the folder until it has been repeated.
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
		r.begin, r.restoreFiles, r.stageDatabase, r.restoreUnnamed, r.surveyLog,
		r.restoreDatabase, r.checkFiles, r.restoreLog,
	} {
		if err := step(ctx); err != nil {
			return nil, err
		}
	}
	r.keep()
	r.result.Aside, r.result.Config = r.aside, r.cfg
	if r.Finish != nil {
		r.Finish(&r.result)
	}
	return &r.result, r.end()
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

// restoreFiles puts the configuration and the files that it names in place, and reads them.
func (r *restore) restoreFiles(ctx context.Context) error {
	if err := r.extractConfig(); err != nil {
		return err
	}
	ours, err := readFolder(r.Config)
	if err != nil {
		return r.explainFiles(err)
	}
	for _, f := range r.archive.files {
		switch path := pathOf(r.dir, f); {
		case r.theirs.excludes(path) || ours.excludes(path):
			return r.refuseFile(f)
		case !r.theirs.holds(path):
			r.unnamed = append(r.unnamed, f)
		default:
			if _, err := r.extract(f, path, r.Replace); err != nil {
				return err
			}
		}
	}
	if r.cfg, err = installation.ReadForRestore(r.Config); err != nil {
		return r.explainFiles(err)
	}
	if want := identify(r.cfg); want.Channel != r.archive.Channel || want.Trail != r.archive.Trail {
		return reason.New(reason.BackupUnusable, "%s is from another service or node than %s; "+
			"restore it into another directory, or pass --replace", r.Backup, r.Config)
	}
	return checkStopped(ctx, r.cfg)
}

// extractConfig checks the backup's configuration, and then writes it unless the folder keeps its own.
func (r *restore) extractConfig() error {
	err := read(r.archive.config, func(content io.Reader) error {
		data, err := io.ReadAll(io.LimitReader(content, maxConfig))
		if err == nil {
			r.theirs, err = newFolder(r.Config, data)
		}
		return err
	})
	if err != nil {
		return reason.New(reason.BackupUnusable, "%s: %v", r.Backup, err)
	}
	if exists(r.Config) && (!r.Replace || sameContent(r.archive.config, r.Config)) {
		r.result.Settings = cmp.Or(r.earlier.Settings, FromFolder)
		return nil
	}
	if err := r.checkPaths(); err != nil {
		return err
	}
	r.result.Settings = FromBackup
	if err := r.record(); err != nil {
		return err
	}
	_, err = r.extract(r.archive.config, r.Config, true)
	return err
}

// restoreUnnamed puts in place the files that the backup's service needs although its configuration does not name
// them. It refuses any other.
func (r *restore) restoreUnnamed(ctx context.Context) (err error) {
	var needed []string
	if s := r.cfg.Service; s != nil && len(r.unnamed) > 0 {
		if r.staged != "" {
			s = r.stagedService()
		}
		if needed, err = r.theirs.unnamed(ctx, s); err != nil {
			return r.explainFiles(err)
		}
	}
	for _, f := range r.unnamed {
		path := pathOf(r.dir, f)
		if !r.theirs.among(needed, path) {
			return r.refuseFile(f)
		}
		if _, err := r.extract(f, path, r.Replace); err != nil {
			return err
		}
	}
	return nil
}

func (r *restore) refuseFile(f *zip.File) error {
	return reason.New(reason.BackupUnusable, "%s has the file %q, which does not belong in a backup of %s; "+
		"use another backup", r.Backup, strings.TrimPrefix(f.Name, filesPrefix), r.Config)
}

// explainFiles adds the next step to an error about the configuration or a key.
func (r *restore) explainFiles(err error) error {
	return reason.New(reason.BackupUnusable, "the restored folder would not start: %v; "+
		"move a damaged file away, or provide a file, module or database that is not in the backup, and try again", err)
}

// checkPaths keeps a configuration from the backup from directing the restore to data outside the folder. The URL of a
// database also has options that read local files, so only one that the folder's owner has configured is used.
func (r *restore) checkPaths() error {
	refuse := func(where string) error {
		return reason.New(reason.BackupUnusable, "the backup's configuration keeps data in %s, outside the folder; "+
			"read it, and if it is right, put it in place first: unzip -p %s %s > %s",
			where, r.Backup, configEntry, r.Config)
	}
	if cfg := r.theirs.cfg; cfg.HasService() && !filepath.IsAbs(cfg.SQLite()) {
		if ours, err := installation.ReadFile(r.Config); err != nil || ours.Database != cfg.Database {
			return refuse("a database server")
		}
	}
	for _, path := range r.theirs.data {
		if name, ok := within(r.dir, path); !ok || !restorable(name) {
			return refuse(path)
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

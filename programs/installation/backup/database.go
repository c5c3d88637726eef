package backup

import (
	"archive/zip"
	"bytes"
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/reason"
)

// stageDatabase extracts the backup's database, and compares it with the folder's.
func (r *restore) stageDatabase(ctx context.Context) error {
	s := r.cfg.Service
	switch {
	case s == nil || r.Backup == "":
		return nil
	case s.SQLite() == "":
		r.facts.database = InPostgres
		return nil
	case r.archive.database == nil:
		return reason.New(reason.BackupUnusable, "%s has no database, because that was in PostgreSQL, but %s names %s",
			r.Backup, r.Config, s.Database)
	}
	if err := removeLeftovers(s.SQLite()); err != nil {
		return err
	}
	r.staged = s.SQLite() + "." + rand.Text() + temporarySuffix
	if err := r.extract(r.archive.database, r.staged); err != nil {
		return err
	}
	theirs, err := extentOf(ctx, r.staged)
	if err != nil {
		return reason.New(reason.BackupUnusable, "the database in %s: %v", r.Backup, err)
	}
	if err := checkVersion(ctx, r.staged); err != nil {
		return fmt.Errorf("the database in %s: %w", r.Backup, err)
	}
	r.facts.database = FromBackup
	ours, err := extentOf(ctx, s.SQLite())
	switch {
	case errors.Is(err, os.ErrNotExist), errors.Is(err, servicedb.ErrDamaged):
		return nil
	case err != nil:
		return reason.New(reason.BackupUnusable, "%s may be newer than the backup, but cannot be read: %v",
			s.SQLite(), err)
	case ours.Contains(theirs) && r.earlier != replacingDatabase:
		r.facts.database = FromFolder
	case !theirs.Contains(ours) && !r.Replace && r.earlier != replacingDatabase:
		return reason.New(reason.BackupUnusable, "%s has changes that %s lacks, and the other way round; pass --replace to give up those of the folder", s.SQLite(), r.Backup)
	}
	return servicedb.Read(s.SQLite(), func(db *sql.DB) (err error) {
		r.facts.revocations, err = theirs.RevocationsBeyond(ctx, db)
		return err
	})
}

// checkVersion refuses an SQLite database that a newer release has migrated.
func checkVersion(ctx context.Context, path string) error {
	db, err := servicedb.Connect(path)
	if err != nil {
		return err
	}
	err = servicedb.CheckVersion(ctx, db)
	return errors.Join(err, db.Close())
}

// extentOf checks an SQLite database, and returns the extent of its audit trail.
func extentOf(ctx context.Context, path string) (e audittrail.Extent, err error) {
	if err := servicedb.Check(ctx, path); err != nil {
		return e, err
	}
	err = servicedb.Read(path, func(db *sql.DB) error {
		e, err = audittrail.ExtentOf(ctx, db)
		return err
	})
	return e, err
}

// restoreDatabase puts the staged database in place, if the plan says so.
func (r *restore) restoreDatabase(ctx context.Context) error {
	s := r.cfg.Service
	if db := r.result.Database; (db == FromBackup || db == InPostgres) && !r.result.EndAccess {
		if err := r.touch(s.StatePath(operator.UncheckedName)); err != nil {
			return err
		}
	}
	if r.result.Database != FromBackup {
		return nil
	}
	if err := r.mark(replacingDatabase); err != nil {
		return err
	}
	for _, f := range r.otherSecretKeys() {
		path := pathOf(r.dir, f)
		if err := r.setAside(path); err != nil {
			return err
		}
		if err := r.extract(f, path); err != nil {
			return err
		}
	}
	if err := r.endAccess(ctx, r.stagedService()); err != nil {
		return err
	}
	if err := r.setDatabaseAside(s.SQLite()); err != nil {
		return err
	}
	return r.rename(r.staged, s.SQLite())
}

// otherSecretKeys returns the backup's files with the keys of its database, where the folder's differ. Those may have
// lost the keys of that time.
func (r *restore) otherSecretKeys() (files []*zip.File) {
	s := r.cfg.Service
	for _, f := range r.archive.files {
		path := pathOf(r.dir, f)
		if strings.TrimSuffix(path, secrets.RetiredSuffix) == s.Path(s.SecretKey) && !hasContent(path, f) {
			files = append(files, f)
		}
	}
	return files
}

// hasContent reports whether a small file is readable, and equal to an entry.
func hasContent(path string, f *zip.File) bool {
	ours, err := os.ReadFile(path)
	if err != nil || uint64(len(ours)) != f.UncompressedSize64 {
		return false
	}
	var theirs []byte
	err = read(f, func(r io.Reader) (err error) {
		theirs, err = io.ReadAll(r)
		return err
	})
	return err == nil && bytes.Equal(ours, theirs)
}

// stagedService returns the service's settings with the backup's database.
func (r *restore) stagedService() *operator.Config {
	staged := *r.cfg.Service
	staged.Database = r.staged
	return &staged
}

// endAccess ends what a restored database may have revived, and accepts the restore, if the plan says so.
func (r *restore) endAccess(ctx context.Context, s *operator.Config) error {
	if !r.result.EndAccess {
		return nil
	}
	if err := operator.EndRestoredAccess(ctx, s, r.archive.Time, r.Now); err != nil {
		return err
	}
	return r.touch(s.StatePath(operator.AcceptedName))
}

// touch creates an empty file, unless it exists.
func (r *restore) touch(path string) error {
	if exists(path) {
		return nil
	}
	return r.create(path, 0o600, strings.NewReader(""))
}

// setDatabaseAside renames the files of an SQLite database, so that it can still be opened under its new name.
func (r *restore) setDatabaseAside(path string) error {
	if !exists(path) {
		files := servicedb.Files(path)
		if err := r.setAside(files[1]); err != nil {
			return err
		}
		return r.setAside(files[2])
	}
	if err := r.setAside(path); err != nil {
		return err
	}
	kept := servicedb.Files(r.aside[len(r.aside)-1])
	for i, file := range servicedb.Files(path) {
		if !exists(file) {
			continue
		}
		if err := r.rename(file, kept[i]); err != nil {
			return err
		}
	}
	return nil
}

// SeenByService returns the newest member set that the database of a configuration file's service has recorded. The
// result is zero if the file has no service.
func SeenByService(ctx context.Context, config string) (node.Sighting, error) {
	f, err := installation.ReadFile(config)
	if err != nil {
		return node.Sighting{}, err
	}
	if !f.HasService() {
		return node.Sighting{}, nil
	}
	return seenBy(ctx, &f.Config)
}

// seenBy returns zero for an SQLite database that is missing or damaged. Any other database must answer.
func seenBy(ctx context.Context, s *operator.Config) (node.Sighting, error) {
	set, err := s.MemberSetSeen(ctx)
	if err == nil {
		return node.Sighting{Set: set, Source: "the service's database"}, nil
	}
	if db := s.SQLite(); db != "" && (!exists(db) || errors.Is(servicedb.Check(ctx, db), servicedb.ErrDamaged)) {
		return node.Sighting{}, nil
	}
	return node.Sighting{}, reason.New(reason.BackupUnusable,
		"%v; it may know of further members, so start or restore it first", err)
}

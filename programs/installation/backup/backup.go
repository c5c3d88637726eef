// Package backup backs up a whole installation into one file, and restores it.
//
// A backup has the configuration, the keys that the daemon uses, the node's log and the service's SQLite database. It
// never has the folder's offline keys. The parts are copied while the daemon runs, each before those that may be ahead
// of it: the log, the database, and then the keys. A service publishes again what only its database has, and a key file
// may have keys that the database does not use yet.
//
// A restore keeps what the folder has if that is at least as new as the backup, so it loses only what is gone or
// damaged. It gathers facts, decides in one pure function (plan.go), and acts once its owner has agreed. It can undo
// every step but the last, which replaces the node's data. Package recovery validates the log.
package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"time"

	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/disk"
	"github.com/quorate-pki/quorate/programs/installation/recovery"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/reason"
)

// Written describes a new backup.
type Written struct {
	File     string `json:"file"`
	Entries  uint64 `json:"entries"`  // of the log; 0 without a node
	Database bool   `json:"database"` // whether the backup has an SQLite database
	// Postgres says that the service's database is in PostgreSQL, and needs a backup of its own.
	Postgres bool `json:"postgres"`
	// Outside has the files that the daemon needs, but that are outside the folder, hidden or libraries. It also
	// has the links to directories that the backup does not follow.
	Outside []string `json:"outside"`
	// InModule says that a key is behind a KMS URI, as in a hardware module. The backup has only that URI.
	InModule bool `json:"keys_in_module"`
}

// Write backs up the installation with the given configuration file into a new file with the mode 0600. The daemon may
// be running. Write reads the file back, and fails if a file that a restore needs is missing or damaged. If Write
// fails, it leaves no file.
func Write(ctx context.Context, config, to string, now time.Time) (*Written, error) {
	if err := durable.RefuseRoot(to); err != nil {
		return nil, err
	}
	cfg, err := installation.ReadForBackup(config)
	if err != nil {
		return nil, err
	}
	folder, err := readFolder(config)
	if err != nil {
		return nil, err
	}
	if _, err := os.Lstat(filepath.Join(cfg.Dir, installation.UnitingFile)); err == nil {
		return nil, reason.New(reason.Uniting, "finish uniting first, with: quorate unite %s", cfg.Dir)
	}
	if _, err := os.Lstat(to); err == nil {
		return nil, reason.New(reason.BackupUnusable, "%s exists already; choose a new name", to)
	}
	if folder.copiesAllOf(to) {
		return nil, reason.New(reason.BackupUnusable,
			"%s would become part of the next backup; choose another directory", to)
	}
	b := &backup{cfg: cfg, folder: folder, now: now, Written: Written{File: to, Outside: []string{}}}
	err = b.create(ctx)
	if errors.Is(err, os.ErrPermission) {
		return nil, err // The command then names the path's owner.
	}
	if err != nil {
		return nil, reason.New(reason.BackupUnusable, "%v", err)
	}
	if cfg.Node != nil {
		_ = removeLeftovers(cfg.Node.Data + member.BackupSuffix) // They are empty.
		// The node's metrics show this file's time. If it cannot be written, the alert for a missing backup says so.
		_ = durable.WriteFile(cfg.Node.Data+member.BackupSuffix, nil, 0o600)
	}
	return &b.Written, nil
}

// A backup is a call of Write in progress.
type backup struct {
	Written
	cfg    *installation.Config
	folder *folder
	now    time.Time
	out    *writer
}

// create writes the file, which gets its name only after it has been verified.
func (b *backup) create(ctx context.Context) error {
	const unusable = "no backup was written, because it could not be restored: %w; put that right, and keep your earlier backups"
	if _, err := b.checkFolder(ctx); err != nil {
		return fmt.Errorf(unusable, err)
	}
	if err := removeLeftovers(b.File); err != nil {
		return err
	}
	unverified := b.File + "." + rand.Text() + temporarySuffix
	file, err := os.OpenFile(unverified, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer os.Remove(unverified)
	defer file.Close()
	if err := b.write(ctx, file); err != nil {
		return err
	}
	if err := file.Sync(); err != nil {
		return err
	}
	if err := file.Close(); err != nil {
		return err
	}
	if err := b.verify(ctx, unverified); err != nil {
		return fmt.Errorf(unusable, err)
	}
	return disk.Rename(unverified, b.File)
}

func (b *backup) write(ctx context.Context, w io.Writer) error {
	b.out = newWriter(w)
	if err := b.addLog(ctx); err != nil {
		return err
	}
	if err := b.addDatabase(ctx); err != nil {
		return err
	}
	if err := b.addFiles(ctx); err != nil {
		return err
	}
	m := identify(b.cfg)
	m.Time = b.now.UTC()
	return b.out.finish(m)
}

// identify returns a manifest with the fields that tell one installation from another.
func identify(cfg *installation.Config) (m manifest) {
	if cfg.Node != nil {
		m.Channel = fmt.Sprintf("%x", cfg.Node.ChannelID)
		m.Member = cfg.Node.Member
	}
	if cfg.Service != nil {
		m.Trail = cfg.Service.TrailName()
	}
	return m
}

func (b *backup) addLog(ctx context.Context) error {
	if b.cfg.Node == nil {
		return nil
	}
	c := recovery.ChannelOf(b.cfg.Node)
	copied, err := recovery.Copy(ctx, c, func(name string, data []byte) error {
		return b.out.add(path.Join(c.Name, name), 0o600, bytes.NewReader(data))
	})
	if err != nil {
		return err
	}
	b.Entries = copied.Entries
	return nil
}

func (b *backup) addDatabase(ctx context.Context) error {
	if b.cfg.Service == nil {
		return nil
	}
	db := b.cfg.Service.SQLite()
	b.Database = db != ""
	b.Postgres = db == ""
	if b.Postgres {
		return nil
	}
	tmp, err := os.OpenFile(b.File+"."+rand.Text()+temporarySuffix, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer os.Remove(tmp.Name())
	defer tmp.Close()
	if err := servicedb.Snapshot(ctx, db, tmp.Name()); err != nil {
		return err
	}
	return b.out.add(databaseEntry, 0o600, tmp)
}

func (b *backup) addFiles(ctx context.Context) error {
	found, err := b.folder.list(ctx)
	if err != nil {
		return err
	}
	b.Outside = append(b.Outside, found.outside...)
	b.InModule = found.inModule
	for _, name := range found.inside {
		if err := b.addFile(filesPrefix+name, filepath.Join(b.cfg.Dir, name)); err != nil {
			return err
		}
	}
	return b.addFile(configEntry, b.folder.config)
}

func (b *backup) addFile(entry, file string) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	return b.out.add(entry, info.Mode().Perm(), f)
}

package servicedb

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"

	"modernc.org/sqlite"
	sqlite3 "modernc.org/sqlite/lib"

	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/reason"
)

// Backup writes a consistent copy of an SQLite database to a new file with mode 0600. Other processes may be using the
// database. A failure is reason.BackupUnusable.
func Backup(ctx context.Context, source, to string) error {
	if IsPostgres(source) {
		return reason.New(reason.BackupUnusable,
			"the database is in PostgreSQL; use pg_dump, as docs/guides/operator/backups.md shows")
	}
	if _, err := os.Lstat(to); err == nil {
		return reason.New(reason.BackupUnusable, "%s exists already", to)
	}
	tmp, _, err := checkedCopy(ctx, source, to)
	if err != nil {
		return err
	}
	defer os.Remove(tmp)
	return rename(tmp, to)
}

// Restore replaces an SQLite database with a backup, which must be that of the service with this audit trail. It
// returns the name under which it has kept the old database, or "" if there was none. It fails with
// reason.BackupUnusable or reason.DatabaseInUse before it changes anything.
func Restore(ctx context.Context, path, from, trail string) (kept string, _ error) {
	if IsPostgres(path) {
		return "", reason.New(reason.BackupUnusable,
			"the database is in PostgreSQL; use pg_restore, as docs/guides/operator/backups.md shows")
	}
	tmp, found, err := checkedCopy(ctx, from, path)
	if err != nil {
		return "", err
	}
	defer os.Remove(tmp)
	if found != trail && found != "" {
		return "", reason.New(reason.BackupUnusable, "%s is from another service: its audit trail is %q, not %q",
			from, found, trail)
	}
	if inUse(ctx, path) {
		return "", reason.New(reason.DatabaseInUse, "%s", path)
	}
	// SQLite would apply an old write-ahead log to the new file.
	aside := path + ".replaced-" + rand.Text()[:8]
	for _, suffix := range []string{"", "-wal", "-shm"} {
		if err := os.Rename(path+suffix, aside+suffix); err == nil {
			kept = aside
		} else if !errors.Is(err, fs.ErrNotExist) {
			return kept, err
		}
	}
	return kept, rename(tmp, path)
}

// checkedCopy copies a database to a temporary file next to another, and checks the copy. It returns that file and the
// name of the database's audit trail.
func checkedCopy(ctx context.Context, source, nextTo string) (tmp, trail string, err error) {
	if _, err := os.Stat(source); err != nil {
		return "", "", reason.New(reason.BackupUnusable, "%v", err)
	}
	f, err := os.CreateTemp(filepath.Dir(nextTo), filepath.Base(nextTo)+".*.tmp")
	if err != nil {
		return "", "", err
	}
	defer f.Close()
	err = withSQLite(source, "mode=ro&_pragma=busy_timeout(10000)", func(db *sql.DB) error {
		_, err := db.ExecContext(ctx, `VACUUM INTO $1`, f.Name())
		return err
	})
	if err == nil {
		err = withSQLite(f.Name(), "mode=ro", func(db *sql.DB) error {
			var result string
			err := db.QueryRowContext(ctx,
				`SELECT trail, integrity_check FROM audit_state, pragma_integrity_check`).Scan(&trail, &result)
			if err == nil && result != "ok" {
				err = errors.New(result)
			}
			return err
		})
	}
	if err = errors.Join(err, f.Sync()); err != nil {
		return "", "", errors.Join(reason.New(reason.BackupUnusable, "copying %s: %v", source, err),
			os.Remove(f.Name()))
	}
	return f.Name(), trail, nil
}

// inUse reports whether another connection has a database open. In WAL mode, even an idle one holds a shared lock.
func inUse(ctx context.Context, path string) bool {
	err := withSQLite(path, "mode=rw&_pragma=locking_mode(EXCLUSIVE)", func(db *sql.DB) error {
		_, err := db.ExecContext(context.WithoutCancel(ctx), `BEGIN EXCLUSIVE; COMMIT`)
		return err
	})
	failure, ok := errors.AsType[*sqlite.Error](err)
	return ok && failure.Code()&0xff == sqlite3.SQLITE_BUSY
}

func withSQLite(path, options string, use func(*sql.DB) error) error {
	db, err := sql.Open("sqlite", "file:"+(&url.URL{Path: path}).EscapedPath()+"?"+options)
	if err != nil {
		return err
	}
	return errors.Join(use(db), db.Close())
}

func rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return fmt.Errorf("writing %s: %w", to, err)
	}
	return durable.SyncDir(filepath.Dir(to))
}

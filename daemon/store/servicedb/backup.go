package servicedb

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"

	"modernc.org/sqlite"
	sqlite3 "modernc.org/sqlite/lib"

	"github.com/quorate-pki/quorate/reason"
)

// ErrDamaged means that a file is not the intact SQLite database of a service.
var ErrDamaged = errors.New("the database is damaged")

// Files returns the files that make up the SQLite database at path. They must be moved together, because SQLite would
// apply an old write-ahead log to a new file.
func Files(path string) []string { return []string{path, path + "-wal", path + "-shm"} }

// Snapshot writes a consistent copy of an SQLite database into an empty file, and checks the copy. Other processes may
// be using the database.
func Snapshot(ctx context.Context, path, to string) error {
	err := Read(path, func(db *sql.DB) error {
		_, err := db.ExecContext(ctx, `VACUUM INTO $1`, to)
		return err
	})
	if err != nil {
		return fmt.Errorf("copying %s: %w", path, err)
	}
	if err := Check(ctx, to); err != nil {
		return fmt.Errorf("copying %s: %w", path, err)
	}
	return nil
}

// Check reads a whole SQLite database. Its error wraps ErrDamaged only if the content is at fault, and not, for
// example, the file's permissions.
func Check(ctx context.Context, path string) error {
	var result string
	err := Read(path, func(db *sql.DB) error {
		return db.QueryRowContext(ctx, `SELECT integrity_check FROM audit_state, pragma_integrity_check`).Scan(&result)
	})
	switch code := sqliteCode(err); {
	case code == sqlite3.SQLITE_CORRUPT, code == sqlite3.SQLITE_NOTADB, code == sqlite3.SQLITE_ERROR,
		errors.Is(err, sql.ErrNoRows):
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	case err != nil:
		return err
	case result != "ok":
		return fmt.Errorf("%w: %s", ErrDamaged, result)
	}
	return nil
}

// Read calls use with an existing database, which use must not change. Unlike [Connect], it creates no database.
func Read(source string, use func(*sql.DB) error) error {
	if IsPostgres(source) {
		db := openPostgres(source, lockTimeout)
		err := use(db.DB)
		return errors.Join(err, db.Close())
	}
	if _, err := os.Stat(source); err != nil {
		return err
	}
	// A read-only connection would leave a write-ahead log behind.
	return withSQLite(source, "mode=rw&_pragma=busy_timeout(10000)", use)
}

// CheckUnused fails with reason.DatabaseInUse if another connection has an SQLite database open.
func CheckUnused(ctx context.Context, path string) error {
	err := exclusively(ctx, path, func(*sql.DB) error { return nil })
	if code, _ := reason.CodeOf(err); code == reason.DatabaseInUse {
		return err
	}
	return nil // A missing or damaged database is not in use.
}

// exclusively calls use while it keeps all other connections away from an SQLite database. It fails with
// reason.DatabaseInUse if there is one. In WAL mode, even an idle connection holds a shared lock.
func exclusively(ctx context.Context, path string, use func(*sql.DB) error) error {
	return withSQLite(path, "mode=rw&_pragma=locking_mode(EXCLUSIVE)", func(db *sql.DB) error {
		_, err := db.ExecContext(context.WithoutCancel(ctx), `BEGIN EXCLUSIVE; COMMIT`)
		if sqliteCode(err) == sqlite3.SQLITE_BUSY {
			return reason.New(reason.DatabaseInUse, "%s", path)
		}
		if err != nil {
			return err
		}
		return use(db)
	})
}

// sqliteCode returns the primary result code of an error from SQLite, or 0.
func sqliteCode(err error) int {
	if failure, ok := errors.AsType[*sqlite.Error](err); ok {
		return failure.Code() & 0xff
	}
	return 0
}

func withSQLite(path, options string, use func(*sql.DB) error) error {
	db, err := sqlitePool(path, 1, options)
	if err != nil {
		return err
	}
	err = use(db)
	return errors.Join(err, db.Close())
}

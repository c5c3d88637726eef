// Package servicedb opens the SQL database of an operator's service and keeps its schema current. It also takes
// snapshots of the database, and moves it from SQLite to PostgreSQL.
//
// One set of queries and migrations serves SQLite and PostgreSQL. Queries use the placeholders $1, $2 and so on, and
// tables use only the types TEXT, BIGINT and BYTEA. Times are Unix milliseconds. A state change that must happen once
// is a single conditional statement, because several instances may share a PostgreSQL database. Both databases compare
// texts byte by byte, so the texts with a prefix are one range of an index.
package servicedb

import (
	"bytes"
	"context"
	"database/sql"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"strings"
	"testing/fstest"

	"github.com/pressly/goose/v3"
	"modernc.org/sqlite"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/internal/durable"
)

// sqliteReaders is the number of reads that can run at once in an SQLite database, beside one transaction.
const sqliteReaders = 4

//go:embed migrations
var migrations embed.FS

// Open opens a database and applies the migrations that it lacks. The source is a postgres:// URL or the path of an
// SQLite file, which is created with mode 0600. Open fails with reason.DatabaseTooNew if a newer release has migrated
// the database.
func Open(ctx context.Context, source string) (*store.DB, error) {
	db, err := Connect(source)
	if err != nil {
		return nil, err
	}
	if IsPostgres(source) {
		err = migratePostgres(ctx, source)
	} else {
		err = migrate(ctx, db, goose.DialectSQLite3, migrations)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("preparing the database: %w", err), db.Close())
	}
	return db, nil
}

// Connect is like Open, but leaves the schema as it is.
func Connect(source string) (*store.DB, error) {
	if IsPostgres(source) {
		return openPostgres(source, lockTimeout), nil
	}
	db, err := openSQLite(source)
	if err != nil {
		return nil, fmt.Errorf("opening the database: %w", err)
	}
	return db, nil
}

// IsPostgres reports whether a source names a PostgreSQL database.
func IsPostgres(source string) bool {
	return strings.HasPrefix(source, "postgres://") || strings.HasPrefix(source, "postgresql://")
}

func openSQLite(path string) (*store.DB, error) {
	if err := durable.RefuseRoot(path); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := f.Close(); err != nil {
		return nil, err
	}
	_, _ = sqlite.Fdatasync(true) // It is as durable as fsync, which remains in use where there is no fdatasync.
	writer, err := sqlitePool(path, 1, url.Values{
		"_txlock": {"immediate"},
		"_pragma": {"busy_timeout(10000)", "journal_mode(WAL)", "synchronous(FULL)", "foreign_keys(ON)",
			"secure_delete(ON)"},
	}.Encode())
	if err != nil {
		return nil, err
	}
	readers, err := sqlitePool(path, sqliteReaders, "mode=rw&_pragma=busy_timeout(10000)&_pragma=query_only(ON)")
	return &store.DB{DB: writer, Readers: readers}, err
}

// sqlitePool returns a pool that opens its connections when they are needed, and keeps them.
func sqlitePool(path string, connections int, options string) (*sql.DB, error) {
	db, err := sql.Open("sqlite", "file:"+(&url.URL{Path: path}).EscapedPath()+"?"+options)
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(connections)
	db.SetMaxIdleConns(connections)
	return db, nil
}

// migratePostgres migrates under a lock, because several instances may start at once. It has connections of its own,
// because a migration may have to wait long for a table, for example until pg_dump has finished.
func migratePostgres(ctx context.Context, source string) error {
	db := openPostgres(source, noLockTimeout)
	defer db.Close()
	return Exclusive(db)(ctx, "migrations", func(ctx context.Context) error {
		return migrate(ctx, db, goose.DialectPostgres, forPostgres(migrations))
	})
}

func migrate(ctx context.Context, db *store.DB, dialect goose.Dialect, schema fs.FS) error {
	if err := CheckVersion(ctx, db); err != nil {
		return err
	}
	files, err := fs.Sub(schema, "migrations")
	if err != nil {
		return err
	}
	provider, err := goose.NewProvider(dialect, db.DB, files, goose.WithDisableGlobalRegistry(true))
	if err != nil {
		return err
	}
	_, err = provider.Up(ctx)
	return err
}

// forPostgres returns migrations whose texts sort by their bytes, as in SQLite. By default PostgreSQL sorts by the
// rules of a language, which may ignore punctuation.
func forPostgres(schema fs.FS) fs.FS {
	files := fstest.MapFS{}
	names, _ := fs.Glob(schema, "migrations/*.sql") // The pattern is valid.
	for _, name := range names {
		statements, _ := fs.ReadFile(schema, name) // The files are in memory.
		files[name] = &fstest.MapFile{Data: bytes.ReplaceAll(statements, []byte(" TEXT"), []byte(` TEXT COLLATE "C"`))}
	}
	return files
}

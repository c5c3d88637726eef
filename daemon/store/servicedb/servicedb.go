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

	_ "github.com/jackc/pgx/v5/stdlib" // the driver "pgx"
	"github.com/pressly/goose/v3"
	"github.com/pressly/goose/v3/lock"
	"modernc.org/sqlite"

	"github.com/quorate-pki/quorate/daemon/store"
)

// sqliteReaders is the number of reads that can run at once in an SQLite database, beside one transaction.
const sqliteReaders = 4

//go:embed migrations
var migrations embed.FS

// Open opens a database and applies the migrations that it lacks. The source is a postgres:// URL or the path of an
// SQLite file, which is created with mode 0600.
func Open(ctx context.Context, source string) (*store.DB, error) {
	db, err := Connect(source)
	if err != nil {
		return nil, err
	}
	dialect := goose.DialectSQLite3
	if IsPostgres(source) {
		dialect = goose.DialectPostgres
	}
	if err := migrate(ctx, db.DB, dialect); err != nil {
		return nil, errors.Join(fmt.Errorf("preparing the database: %w", err), db.Close())
	}
	return db, nil
}

// Connect is like Open, but leaves the schema as it is.
func Connect(source string) (*store.DB, error) {
	open := openSQLite
	if IsPostgres(source) {
		open = openPostgres
	}
	db, err := open(source)
	if err != nil {
		return nil, fmt.Errorf("opening the database: %w", err)
	}
	return db, nil
}

// IsPostgres reports whether a source names a PostgreSQL database.
func IsPostgres(source string) bool {
	return strings.HasPrefix(source, "postgres://") || strings.HasPrefix(source, "postgresql://")
}

// Exclusive returns a function that runs f while no other instance runs one under the same name. f uses the database as
// usual. The function does not exclude callers in the same process, and each caller occupies a connection, so they
// should share a mutex.
func Exclusive(db *store.DB) func(ctx context.Context, name string, f func() error) error {
	return func(ctx context.Context, name string, f func() error) error {
		if db.IsSQLite() {
			return f()
		}
		tx, err := db.BeginTx(ctx, nil)
		if err == nil {
			defer tx.Rollback() // That releases the lock, and so does the end of the process.
			_, err = tx.ExecContext(ctx, `SELECT pg_advisory_xact_lock(hashtext($1))`, name)
		}
		if err != nil {
			return fmt.Errorf("waiting for the lock %s: %w", name, err)
		}
		return f()
	}
}

func openSQLite(path string) (*store.DB, error) {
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

func openPostgres(source string) (*store.DB, error) {
	db, err := sql.Open("pgx", source)
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(16)
	db.SetMaxIdleConns(16)
	return &store.DB{DB: db, Readers: db}, nil
}

func migrate(ctx context.Context, db *sql.DB, dialect goose.Dialect) error {
	var schema fs.FS = migrations
	options := []goose.ProviderOption{goose.WithDisableGlobalRegistry(true)}
	if dialect == goose.DialectPostgres { // Several instances may start at once.
		locker, err := lock.NewPostgresSessionLocker(lock.WithLockTimeout(1, 300))
		if err != nil {
			return err
		}
		schema, options = forPostgres(schema), append(options, goose.WithSessionLocker(locker))
	}
	files, err := fs.Sub(schema, "migrations")
	if err != nil {
		return err
	}
	provider, err := goose.NewProvider(dialect, db, files, options...)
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

package store

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"modernc.org/sqlite"
)

// A DB is a database whose reads do not wait for commits. A read sees every commit that returned before the read began,
// and none that is not durable yet.
//
// SQLite has one connection for writes and transactions, and a few for reads. A caller must close its rows or end its
// transaction before it starts another statement, or it may wait for a connection that it holds itself.
//
// If a context names a client (see share.WithClient), only a few of that client's statements compete for connections.
type DB struct {
	*sql.DB
	// Readers runs the queries that change nothing. For PostgreSQL, it is the same pool as DB.
	Readers *sql.DB
	// Disconnect closes the sockets to a database server at once. It is nil for SQLite.
	Disconnect func()

	scrubbed atomic.Bool // the last call of Scrub has succeeded

	// Each pool has its own entrance, so that a client's reads do not wait for its writes.
	reads, writes entrance
}

// IsSQLite reports whether the database is an SQLite file. Only one instance of a service can then use it.
func (db *DB) IsSQLite() bool {
	_, ok := db.Driver().(*sqlite.Driver)
	return ok
}

// poolOf returns the connections that run a query. A statement that writes can return rows only with RETURNING.
func (db *DB) poolOf(query string) *sql.DB {
	if strings.Contains(query, "RETURNING") {
		return db.DB
	}
	return db.Readers
}

// inPool calls f, which takes a connection from one of the database's pools, when the client in ctx has its turn.
func inPool[T any](ctx context.Context, db *DB, pool *sql.DB, f func() (T, error)) (T, error) {
	if pool == db.Readers {
		return enter(ctx, &db.reads, clientStatements, f)
	}
	return enter(ctx, &db.writes, clientStatements, f)
}

// BeginTx is like sql.DB.BeginTx.
func (db *DB) BeginTx(ctx context.Context, options *sql.TxOptions) (*sql.Tx, error) {
	return inPool(ctx, db, db.DB, func() (*sql.Tx, error) { return db.DB.BeginTx(ctx, options) })
}

// ExecContext is like sql.DB.ExecContext.
func (db *DB) ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error) {
	return inPool(ctx, db, db.DB, func() (sql.Result, error) { return db.DB.ExecContext(ctx, query, args...) })
}

// QueryContext is like sql.DB.QueryContext.
func (db *DB) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	pool := db.poolOf(query)
	return inPool(ctx, db, pool, func() (*sql.Rows, error) { return pool.QueryContext(ctx, query, args...) })
}

// QueryRowContext is like sql.DB.QueryRowContext.
func (db *DB) QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row {
	pool := db.poolOf(query)
	row, err := inPool(ctx, db, pool, func() (*sql.Row, error) {
		return pool.QueryRowContext(ctx, query, args...), nil
	})
	if err != nil {
		return pool.QueryRowContext(ctx, query, args...) // The context has ended, so this Row holds its error.
	}
	return row
}

// Close closes all connections. The writer is last, because the last one moves the write-ahead log into the file.
func (db *DB) Close() error {
	if db.Disconnect == nil {
		return errors.Join(db.Readers.Close(), db.DB.Close())
	}
	// The driver takes leave on one connection after the other, and would wait for a silent server on each.
	timer := time.AfterFunc(time.Second, db.Disconnect)
	defer timer.Stop()
	defer db.Disconnect()
	_ = db.DB.Close() // The server has every commit, so a broken connection loses nothing.
	return nil
}

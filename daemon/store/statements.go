package store

import (
	"context"
	"database/sql"
	"sync"
)

// Statements runs frequent, short queries and prepares each of them only once. SQLite takes longer to prepare such a
// query than to run it. The queries must come from a fixed set, and their statements last until the database is closed.
type Statements struct {
	db       *DB
	prepared sync.Map // from preparation to *sql.Stmt
}

// A preparation is a query for the readers, or for the connections that write.
type preparation struct {
	pool  *sql.DB
	query string
}

// NewStatements returns a Statements for a database.
func NewStatements(db *DB) *Statements { return &Statements{db: db} }

// lookup returns the statement of a query, or nil if it has not been prepared.
func (s *Statements) lookup(pool *sql.DB, query string) *sql.Stmt {
	found, _ := s.prepared.Load(preparation{pool, query})
	stmt, _ := found.(*sql.Stmt)
	return stmt
}

func (s *Statements) prepare(ctx context.Context, pool *sql.DB, query string) (*sql.Stmt, error) {
	if stmt := s.lookup(pool, query); stmt != nil {
		return stmt, nil
	}
	stmt, err := pool.PrepareContext(ctx, query)
	if err != nil {
		return nil, err
	}
	if first, raced := s.prepared.LoadOrStore(preparation{pool, query}, stmt); raced {
		return first.(*sql.Stmt), stmt.Close()
	}
	return stmt, nil
}

// detach drops the cancellation of a short SQLite statement. Watching the context would start goroutines while a
// connection is held.
func (s *Statements) detach(ctx context.Context) context.Context {
	if s.db.IsSQLite() {
		return context.WithoutCancel(ctx)
	}
	return ctx
}

// Transact is like the function Transact, but keeps the transaction's statements for later transactions.
func (s *Statements) Transact(ctx context.Context, f func(*Tx) error) error {
	var used map[string]*sql.Stmt
	err := Transact(ctx, s.db, func(tx *Tx) error {
		tx.shared = s
		used = tx.prepared
		return f(tx)
	})
	if err != nil {
		return err
	}
	for query := range used { // Until now, the transaction held SQLite's only writer.
		_, _ = s.prepare(ctx, s.db.DB, query) // After a failure, the next transaction prepares the query for itself.
	}
	return nil
}

// QueryContext is like sql.DB.QueryContext.
func (s *Statements) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	pool := s.db.poolOf(query)
	stmt, err := s.prepare(ctx, pool, query)
	if err != nil {
		return nil, err
	}
	return inPool(ctx, s.db, pool, func() (*sql.Rows, error) { return stmt.QueryContext(s.detach(ctx), args...) })
}

// QueryRowContext is like sql.DB.QueryRowContext.
func (s *Statements) QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row {
	pool := s.db.poolOf(query)
	stmt, err := s.prepare(ctx, pool, query)
	if err != nil {
		return s.db.QueryRowContext(ctx, query, args...) // Only package sql can make a Row with an error.
	}
	row, err := inPool(ctx, s.db, pool, func() (*sql.Row, error) {
		return stmt.QueryRowContext(s.detach(ctx), args...), nil
	})
	if err != nil {
		return stmt.QueryRowContext(ctx, args...) // The context has ended, so this Row holds its error.
	}
	return row
}

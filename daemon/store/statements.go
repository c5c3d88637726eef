package store

import (
	"context"
	"database/sql"
	"sync"

	"modernc.org/sqlite"
)

// Statements runs frequent, short queries and prepares each of them only once. SQLite takes longer to prepare such a
// query than to run it. The queries must come from a fixed set, and their statements last until the database is closed.
type Statements struct {
	db       *sql.DB
	embedded bool
	prepared sync.Map // from query to *sql.Stmt
}

// NewStatements returns a Statements for a database.
func NewStatements(db *sql.DB) *Statements {
	_, embedded := db.Driver().(*sqlite.Driver)
	return &Statements{db: db, embedded: embedded}
}

// lookup returns the statement of a query, or nil if it has not been prepared.
func (s *Statements) lookup(query string) *sql.Stmt {
	found, _ := s.prepared.Load(query)
	stmt, _ := found.(*sql.Stmt)
	return stmt
}

func (s *Statements) prepare(ctx context.Context, query string) (*sql.Stmt, error) {
	if stmt := s.lookup(query); stmt != nil {
		return stmt, nil
	}
	stmt, err := s.db.PrepareContext(ctx, query)
	if err != nil {
		return nil, err
	}
	if first, raced := s.prepared.LoadOrStore(query, stmt); raced {
		return first.(*sql.Stmt), stmt.Close()
	}
	return stmt, nil
}

// detach drops the cancellation of a short SQLite statement. Watching the context would start goroutines while the only
// connection is held.
func (s *Statements) detach(ctx context.Context) context.Context {
	if s.embedded {
		return context.WithoutCancel(ctx)
	}
	return ctx
}

// Transact is like the function Transact, but keeps the transaction's statements for later transactions.
func (s *Statements) Transact(ctx context.Context, f func(*Tx) error) error {
	var used map[string]*sql.Stmt
	err := Transact(ctx, s.db, func(tx *Tx) error {
		tx.shared, used = s, tx.prepared
		return f(tx)
	})
	if err != nil {
		return err
	}
	for query := range used { // Until now, the transaction held SQLite's only connection.
		_, _ = s.prepare(ctx, query) // After a failure, the next transaction prepares the query for itself.
	}
	return nil
}

// QueryContext is like sql.DB.QueryContext.
func (s *Statements) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	stmt, err := s.prepare(ctx, query)
	if err != nil {
		return nil, err
	}
	return stmt.QueryContext(s.detach(ctx), args...)
}

// QueryRowContext is like sql.DB.QueryRowContext.
func (s *Statements) QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row {
	stmt, err := s.prepare(ctx, query)
	if err != nil {
		return s.db.QueryRowContext(ctx, query, args...) // Only package sql can make a Row with an error.
	}
	return stmt.QueryRowContext(s.detach(ctx), args...)
}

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

func (s *Statements) prepare(ctx context.Context, query string) (*sql.Stmt, error) {
	if stmt, ok := s.prepared.Load(query); ok {
		return stmt.(*sql.Stmt), nil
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

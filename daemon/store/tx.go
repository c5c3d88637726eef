package store

import (
	"context"
	"database/sql"
	"database/sql/driver"

	"modernc.org/sqlite"
)

// A Tx is a transaction whose methods Exec, Row and QueryContext prepare each statement only once.
type Tx struct {
	*sql.Tx
	// Committer, if it is set, ends the transaction once everything else in it has succeeded.
	Committer Committer

	ctx          context.Context
	statementCtx context.Context
	prepared     map[string]*sql.Stmt // closed with the transaction
	shared       *Statements          // may be nil
	err          error                // the first failure of Exec
}

// A Committer adds the last statements to a transaction, commits it, and so learns the outcome.
type Committer interface {
	Commit(*Tx) error
}

// A Beginner is a DB or an sql.DB.
type Beginner interface {
	BeginTx(context.Context, *sql.TxOptions) (*sql.Tx, error)
	Driver() driver.Driver
}

// Transact runs f in a transaction. It commits unless f or one of its calls of Tx.Exec has failed.
func Transact(ctx context.Context, db Beginner, f func(*Tx) error) error {
	begun, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer begun.Rollback()
	tx := &Tx{Tx: begun, ctx: ctx, statementCtx: ctx, prepared: map[string]*sql.Stmt{}}
	if _, local := db.Driver().(*sqlite.Driver); local {
		tx.statementCtx = context.WithoutCancel(ctx)
	}
	if err := f(tx); err != nil {
		return err
	}
	if tx.err != nil {
		return tx.err
	}
	if tx.Committer != nil {
		return tx.Committer.Commit(tx)
	}
	return begun.Commit()
}

// Context returns the context that was given to Transact.
func (t *Tx) Context() context.Context { return t.ctx }

// StatementContext returns the context for a short statement. With PostgreSQL, that is the transaction's context,
// because any statement may wait for a lock or for the network. With SQLite it never ends, because watching it would
// cost a goroutine for each statement. The transaction still ends with its own context.
func (t *Tx) StatementContext() context.Context { return t.statementCtx }

// Err returns the first failure of a statement, or nil.
func (t *Tx) Err() error { return t.err }

// Fail treats err like the failure of a statement, unless it is nil.
func (t *Tx) Fail(err error) {
	if t.err == nil {
		t.err = err
	}
}

func (t *Tx) prepare(query string) (stmt *sql.Stmt, err error) {
	stmt = t.prepared[query]
	if stmt != nil {
		return stmt, nil
	}
	if t.shared != nil {
		stmt = t.shared.lookup(t.shared.db.DB, query)
	}
	if stmt != nil {
		stmt = t.StmtContext(t.ctx, stmt)
	} else {
		stmt, err = t.PrepareContext(t.ctx, query)
		if err != nil {
			return nil, err
		}
	}
	t.prepared[query] = stmt
	return stmt, nil
}

// Exec runs a statement and returns the number of rows that it changed. After a failure, every further call returns
// the same error and so does Transact. A caller may therefore leave the error to Transact.
func (t *Tx) Exec(query string, args ...any) (n int64, err error) {
	if t.err != nil {
		return 0, t.err
	}
	stmt, err := t.prepare(query)
	if err != nil {
		t.err = err
		return 0, err
	}
	n, t.err = Affected(stmt.ExecContext(t.statementCtx, args...))
	return n, t.err
}

// Change is like Exec, but reports only whether the statement changed a row.
func (t *Tx) Change(query string, args ...any) bool {
	n, _ := t.Exec(query, args...)
	return n > 0
}

// Row scans the first row of a query, and reports whether there is one. A failure has the same effect as one of Exec.
func (t *Tx) Row(query string, args []any, into ...any) (found bool, err error) {
	if t.err != nil {
		return false, t.err
	}
	stmt, err := t.prepare(query)
	if err != nil {
		t.err = err
		return false, err
	}
	found, t.err = Found(stmt.QueryRowContext(t.statementCtx, args...), into...)
	return found, t.err
}

// QueryContext is like sql.Tx.QueryContext.
func (t *Tx) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	stmt, err := t.prepare(query)
	if err != nil {
		return nil, err
	}
	return stmt.QueryContext(ctx, args...)
}

// ExecEach runs a statement for each item in one transaction, and returns the number of changed rows.
func ExecEach[T any](
	ctx context.Context, db *DB, query string, items []T, args func(T) []any,
) (total int64, err error) {
	if len(items) == 0 {
		return 0, nil
	}
	err = Transact(ctx, db, func(tx *Tx) error {
		for _, item := range items {
			n, err := tx.Exec(query, args(item)...)
			if err != nil {
				return err
			}
			total += n
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	return total, nil
}

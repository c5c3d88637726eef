package store

import (
	"context"
	"database/sql"
	"time"
)

// writeTimeout bounds one transaction in PostgreSQL. SQLite has its busy timeout.
const writeTimeout = 15 * time.Second

// A Writer lets concurrent statements share a transaction, and therefore one sync of the disk. The number of syncs
// would otherwise limit the rate of requests that write. It may run a statement again after a failure, so use it only
// for statements that cannot take effect twice.
type Writer struct {
	statements *Statements
	batcher    *Batcher[statement, outcome]
}

type statement struct {
	prepared *sql.Stmt
	args     []any
	then     func(*Tx) // may be nil
}

type outcome struct {
	changed bool
	err     error
}

// NewWriter returns a Writer for a database.
func NewWriter(db *DB) *Writer {
	w := &Writer{statements: NewStatements(db)}
	w.batcher = NewBatcher(w.flush)
	return w
}

// Exec runs a statement and reports whether it changed a row. It returns once the change is durable. Cancelling the
// context does not stop it once it is queued, so that a client that disconnects leaves no doubt about the outcome.
func (w *Writer) Exec(ctx context.Context, query string, args ...any) (bool, error) {
	return w.ExecThen(ctx, nil, query, args...)
}

// ExecThen is like Exec. If the statement changes a row, it also calls then in the same transaction.
func (w *Writer) ExecThen(ctx context.Context, then func(*Tx), query string, args ...any) (bool, error) {
	prepared, err := w.statements.prepare(ctx, w.statements.db.DB, query)
	if err != nil {
		return false, err
	}
	out, err := w.batcher.Do(context.WithoutCancel(ctx), statement{prepared, args, then})
	if err != nil {
		return false, err
	}
	return out.changed, out.err
}

// Drain repeats a statement until it changes no row. A deletion with a LIMIT thus lets requests use the database
// between its steps.
func (w *Writer) Drain(ctx context.Context, query string, args ...any) error {
	for {
		more, err := w.Exec(ctx, query, args...)
		if err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		if !more {
			return nil
		}
	}
}

// flush runs a batch of statements. If the shared transaction fails, it runs each statement alone, so that one bad
// statement or a deadlock with another instance does not fail the others.
func (w *Writer) flush(ctx context.Context, batch []statement) ([]outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	ctx = w.statements.detach(ctx)
	out := make([]outcome, len(batch))
	transact := func(from, to int) error {
		return w.statements.Transact(ctx, func(tx *Tx) (err error) {
			for i := from; i < to; i++ {
				st := batch[i]
				out[i].changed, err = Changed(tx.StmtContext(ctx, st.prepared).ExecContext(ctx, st.args...))
				if err != nil {
					return err
				}
				if out[i].changed && st.then != nil {
					st.then(tx)
				}
			}
			return nil
		})
	}
	if len(batch) > 1 && transact(0, len(batch)) == nil {
		return out, nil
	}
	for i, st := range batch {
		if st.then == nil {
			out[i].changed, out[i].err = Changed(st.prepared.ExecContext(ctx, st.args...))
			continue
		}
		if err := transact(i, i+1); err != nil {
			out[i] = outcome{err: err}
		}
	}
	return out, nil
}

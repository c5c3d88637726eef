package store

import (
	"context"
	"database/sql"
	"sync"
	"time"
)

// writeTimeout bounds one transaction in PostgreSQL. SQLite has its busy timeout.
const writeTimeout = 15 * time.Second

// A Writer lets concurrent statements share a transaction, and therefore one sync of the disk. The number of syncs would
// otherwise limit the rate of requests that write. It may run a statement again after a failure, so use it only for
// statements that cannot take effect twice.
//
// A Writer has no goroutine of its own. Whichever caller gets the turn commits all statements that are waiting.
type Writer struct {
	statements *Statements
	turn       chan struct{} // holds a value while a caller commits

	mu      sync.Mutex
	waiting []*statement
}

type statement struct {
	args     []any
	prepared *sql.Stmt
	changed  bool
	err      error
	done     chan struct{}
}

// NewWriter returns a Writer for a database from Open.
func NewWriter(db *sql.DB) *Writer {
	return &Writer{statements: NewStatements(db), turn: make(chan struct{}, 1)}
}

// Exec runs a statement and reports whether it changed a row. It returns once the change is durable. Cancelling the
// context does not stop it once it is queued, so that a client that disconnects leaves no doubt about the outcome.
func (w *Writer) Exec(ctx context.Context, query string, args ...any) (bool, error) {
	prepared, err := w.statements.prepare(ctx, query)
	if err != nil {
		return false, err
	}
	st := &statement{prepared: prepared, args: args, done: make(chan struct{})}
	w.mu.Lock()
	w.waiting = append(w.waiting, st)
	w.mu.Unlock()
	select {
	case <-st.done:
	case w.turn <- struct{}{}:
		w.flush(context.WithoutCancel(ctx))
		<-w.turn
	}
	return st.changed, st.err
}

// flush runs the waiting statements. If the shared transaction fails, it runs each statement alone, so that one bad
// statement or a deadlock with another instance does not fail the others.
func (w *Writer) flush(ctx context.Context) {
	w.mu.Lock()
	batch := w.waiting
	w.waiting = nil
	w.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	ctx = w.statements.detach(ctx)
	committed := len(batch) > 1 && w.commit(ctx, batch) == nil
	for _, st := range batch {
		if !committed {
			st.changed, st.err = changedRows(st.prepared.ExecContext(ctx, st.args...))
		}
		close(st.done)
	}
}

func (w *Writer) commit(ctx context.Context, batch []*statement) error {
	tx, err := w.statements.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	for _, st := range batch {
		if st.changed, err = changedRows(tx.StmtContext(ctx, st.prepared).ExecContext(ctx, st.args...)); err != nil {
			return err
		}
	}
	return tx.Commit()
}

func changedRows(result sql.Result, err error) (bool, error) {
	if err != nil {
		return false, err
	}
	n, err := result.RowsAffected()
	return n > 0, err
}

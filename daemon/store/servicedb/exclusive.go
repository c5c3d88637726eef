package servicedb

import (
	"context"
	"database/sql"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
)

const (
	lockRetry = 50 * time.Millisecond
	// The holder of a lock confirms it after each heartbeat, and stops if that takes more than heartbeatTimeout. Their
	// sum is well below idleTimeout, so a holder that is cut off stops before the server gives the lock to another.
	heartbeat        = 500 * time.Millisecond
	heartbeatTimeout = 10 * time.Second
)

// Exclusive returns a function that runs f while no other instance runs one under the same name. f uses the database as
// usual, and may take any time. The lock of a lost instance ends by itself. If this instance loses the lock, the
// context of f ends.
//
// With SQLite, the function does not exclude callers in the same process. With PostgreSQL, each caller occupies a
// connection. So the callers in one process should share a mutex.
func Exclusive(db *store.DB) func(ctx context.Context, name string, f func(context.Context) error) error {
	return func(ctx context.Context, name string, f func(context.Context) error) error {
		if db.IsSQLite() {
			return f(ctx)
		}
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return fmt.Errorf("waiting for the lock %s: %w", name, err)
		}
		defer tx.Rollback() // That releases the lock, and so does the end of the session.
		if err := takeLock(ctx, tx, name); err != nil {
			return fmt.Errorf("waiting for the lock %s: %w", name, err)
		}

		held, end := context.WithCancelCause(ctx)
		defer end(nil)
		go func() {
			if err := keepLock(ctx, tx, held.Done()); err != nil {
				end(fmt.Errorf("lost the lock %s: %w", name, err))
			}
		}()
		err = f(held)
		if err != nil && held.Err() != nil && ctx.Err() == nil {
			return context.Cause(held)
		}
		return err
	}
}

// takeLock waits until tx has an advisory lock. It polls, because the holder may rightly take longer than lockTimeout.
func takeLock(ctx context.Context, tx *sql.Tx, name string) error {
	for {
		var taken bool
		err := tx.QueryRowContext(ctx, `SELECT pg_try_advisory_xact_lock(hashtext($1))`, name).Scan(&taken)
		if err != nil {
			return err
		}
		if taken {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(lockRetry):
		}
	}
}

// keepLock keeps tx from being idle until done is closed. It returns an error once tx may have ended.
func keepLock(ctx context.Context, tx *sql.Tx, done <-chan struct{}) error {
	for {
		select {
		case <-done:
			return nil
		case <-time.After(heartbeat):
		}
		limited, cancel := context.WithTimeout(ctx, heartbeatTimeout)
		_, err := tx.ExecContext(limited, `SELECT 1`)
		cancel()
		if err != nil {
			return err
		}
	}
}

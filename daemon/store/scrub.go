package store

import (
	"context"
	"database/sql"
	"errors"

	"modernc.org/sqlite"
)

// Scrub removes deleted rows from an SQLite database's files. SQLite has already overwritten them in the current pages,
// so it remains to write those pages back and to truncate the write-ahead log. For PostgreSQL, Scrub does nothing.
func Scrub(ctx context.Context, db *sql.DB) error {
	if _, ok := db.Driver().(*sqlite.Driver); !ok {
		return nil
	}
	var busy, frames, moved int
	if err := db.QueryRowContext(ctx, `PRAGMA wal_checkpoint(TRUNCATE)`).Scan(&busy, &frames, &moved); err != nil {
		return err
	}
	if busy != 0 {
		return errors.New("another process is reading the database")
	}
	return nil
}

package store

import (
	"context"
	"errors"
)

// Scrub removes deleted rows from an SQLite database's files. SQLite has already overwritten them in the current pages,
// so it remains to write those pages back and to truncate the write-ahead log. For PostgreSQL, Scrub does nothing.
//
// A reader's snapshot keeps the log alive, and reads that overlap could do so for ever. So Scrub waits for the running
// reads, and holds new ones back until it is done.
func Scrub(ctx context.Context, db *DB) error {
	if !db.IsSQLite() {
		return nil
	}
	writer, err := db.Conn(ctx) // It comes first, so that two calls cannot each hold some of the readers.
	if err != nil {
		return err
	}
	defer writer.Close()
	for range db.Readers.Stats().MaxOpenConnections {
		reader, err := db.Readers.Conn(ctx)
		if err != nil {
			return err
		}
		defer reader.Close()
	}
	var busy, frames, moved int
	if err := writer.QueryRowContext(ctx, `PRAGMA wal_checkpoint(TRUNCATE)`).Scan(&busy, &frames, &moved); err != nil {
		return err
	}
	if busy != 0 {
		return errors.New("another process is reading the database")
	}
	return nil
}

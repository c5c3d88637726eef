package store

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
)

// Scrub removes deleted rows from an SQLite database's files. SQLite has already overwritten them in the current pages,
// so it remains to write those pages back and to truncate the write-ahead log. For PostgreSQL, Scrub does nothing.
//
// Fragments can remain. When SQLite rearranges a page, it may leave an old copy of a row in the page's unused space,
// and deleting the row does not reach that copy. Only VACUUM does, which would block all writers while it rewrites the
// whole file. So that is a step for the operator; see "Erase" in docs/guides/operator/persons.md.
//
// A reader's snapshot keeps the log alive, and reads that overlap could do so for ever. So Scrub waits for the running
// reads, and holds new ones back until it is done. It fails instead of waiting long for another process, such as a
// backup. [FinishScrub] then repeats it.
func Scrub(ctx context.Context, db *DB) (err error) {
	if !db.IsSQLite() {
		return nil
	}
	defer func() { db.scrubbed.Store(err == nil) }()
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
	return checkpoint(context.WithoutCancel(ctx), writer)
}

// FinishScrub calls [Scrub], unless the last call in this process has succeeded. An earlier process may have crashed
// before its own call.
func FinishScrub(ctx context.Context, db *DB) error {
	if db.scrubbed.Load() {
		return nil
	}
	return Scrub(ctx, db)
}

// checkpoint empties the write-ahead log. Every request waits meanwhile, so it gives another process only 250 ms.
func checkpoint(ctx context.Context, writer *sql.Conn) error {
	var usual, busy, frames, moved int
	if err := writer.QueryRowContext(ctx, `PRAGMA busy_timeout`).Scan(&usual); err != nil {
		return err
	}
	if _, err := writer.ExecContext(ctx, `PRAGMA busy_timeout = 250`); err != nil {
		return err
	}
	err := writer.QueryRowContext(ctx, `PRAGMA wal_checkpoint(TRUNCATE)`).Scan(&busy, &frames, &moved)
	// The connection returns to the pool, so it needs its usual timeout after a failure too.
	_, resetErr := writer.ExecContext(ctx, fmt.Sprint(`PRAGMA busy_timeout = `, usual))
	if busy != 0 {
		err = errors.New("another process is reading the database")
	}
	return errors.Join(err, resetErr)
}

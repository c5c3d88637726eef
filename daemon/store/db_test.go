package store_test

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/internal/testkit"
)

// openNotes returns an SQLite database with one table, and the path of its file.
func openNotes(t *testing.T) (*store.DB, string) {
	path := filepath.Join(t.TempDir(), "notes.db")
	db := testkit.Must(servicedb.Connect(path))
	t.Cleanup(func() { db.Close() })
	testkit.Must(db.Exec(`CREATE TABLE notes (note TEXT PRIMARY KEY); INSERT INTO notes VALUES ('a'), ('b')`))
	return db, path
}

func countNotes(ctx context.Context, q store.Querier) int {
	return testkit.Must(store.Collect(ctx, q, store.Single[int], `SELECT count(*) FROM notes`))[0]
}

// The test would hang if a read waited for the transaction.
func TestReadsDoNotWaitForCommits(t *testing.T) {
	db, _ := openNotes(t)
	statements := store.NewStatements(db)
	for i, q := range []store.Querier{db, statements} {
		before := countNotes(t.Context(), q)
		testkit.Check(t, statements.Transact(t.Context(), func(tx *store.Tx) error {
			tx.Change(`INSERT INTO notes VALUES ($1)`, fmt.Sprint(i))
			if inside, outside := countNotes(t.Context(), tx), countNotes(t.Context(), q); inside != before+1 ||
				outside != before {
				t.Errorf("%T: after %d notes, a transaction sees %d and a read %d", q, before, inside, outside)
			}
			return nil
		}))
		if after := countNotes(t.Context(), q); after != before+1 {
			t.Errorf("%T: a read after the commit sees %d notes, want %d", q, after, before+1)
		}
	}
}

func TestQueriesThatWrite(t *testing.T) {
	db, _ := openNotes(t)
	for i, q := range []store.Querier{db, store.NewStatements(db)} {
		const insert = `INSERT INTO notes VALUES ($1)`
		if _, err := store.Collect(t.Context(), q, store.Single[string], insert, fmt.Sprint(i)); err == nil {
			t.Errorf("%T: a reader has written", q)
		}
		testkit.Must(store.Collect(t.Context(), q, store.Single[string], insert+` RETURNING note`, fmt.Sprint(i)))
	}
	if n := countNotes(t.Context(), db); n != 4 {
		t.Errorf("the table has %d notes, want 4", n)
	}
}

// filesWith returns the files of a database that contain a text.
func filesWith(path, text string) (found []string) {
	for _, name := range servicedb.Files(path) {
		if content, _ := os.ReadFile(name); bytes.Contains(content, []byte(text)) {
			found = append(found, filepath.Base(name))
		}
	}
	return found
}

// The readers overlap, so there is always a snapshot, and some of their clients disconnect in the middle of a read.
func TestScrubWithReaders(t *testing.T) {
	db, path := openNotes(t)
	ctx, stop := context.WithCancel(t.Context())
	var readers sync.WaitGroup
	defer readers.Wait()
	defer stop()
	for range 12 {
		readers.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				read, cancel := context.WithCancel(ctx)
				if i%4 == 0 {
					go cancel()
				}
				if rows, err := db.QueryContext(read, `SELECT note FROM notes`); err == nil {
					for rows.Next() {
						runtime.Gosched()
					}
				}
				cancel()
			}
		})
	}
	for i := range 20 {
		secret := fmt.Sprintf("secret-%d-", i)
		testkit.Must(db.Exec(`INSERT INTO notes VALUES ($1)`, strings.Repeat(secret, 1+50*i)))
		if n := countNotes(ctx, db); n != 3 || filesWith(path, secret) == nil {
			t.Fatalf("a read sees %d notes, and the files %q have the new one", n, filesWith(path, secret))
		}
		testkit.Must(db.Exec(`DELETE FROM notes WHERE note LIKE 'secret%'`))
		var scrubs sync.WaitGroup
		for range 2 {
			scrubs.Go(func() {
				if err := store.Scrub(ctx, db); err != nil {
					t.Error(err)
				}
			})
		}
		scrubs.Wait()
		if left := filesWith(path, secret); left != nil {
			t.Fatalf("a deleted note is still in %q", left)
		}
	}
}

// SQLite would give up on a reader after its busy timeout, and leave the data in the files.
func TestScrubWaitsForAReader(t *testing.T) {
	db, path := openNotes(t)
	testkit.Must(db.Exec(`PRAGMA busy_timeout = 0; INSERT INTO notes VALUES ('secret')`))
	rows := testkit.Must(db.QueryContext(t.Context(), `SELECT note FROM notes`))
	defer rows.Close()
	rows.Next()
	testkit.Must(db.Exec(`DELETE FROM notes`))
	done := make(chan error, 1)
	go func() { done <- store.Scrub(t.Context(), db) }()
	for db.Readers.Stats().WaitCount == 0 && len(done) == 0 {
		runtime.Gosched()
	}
	rows.Close()
	if err := <-done; err != nil || filesWith(path, "secret") != nil {
		t.Errorf("a deleted note is still in %q: %v", filesWith(path, "secret"), err)
	}
}

func TestScrubIsFinishedAfterABackup(t *testing.T) {
	db, path := openNotes(t)
	testkit.Check(t, store.FinishScrub(t.Context(), db))
	testkit.Must(db.Exec(`INSERT INTO notes VALUES ('secret')`))
	backup := testkit.Must(sql.Open("sqlite", path))
	defer backup.Close()
	rows := testkit.Must(backup.Query(`SELECT note FROM notes`))
	rows.Next()
	testkit.Must(db.Exec(`DELETE FROM notes`))
	if store.Scrub(t.Context(), db) == nil {
		t.Error("Scrub has succeeded beside another reader")
	}
	rows.Close()
	if err := store.FinishScrub(t.Context(), db); err != nil || filesWith(path, "secret") != nil {
		t.Errorf("a deleted note is still in %q: %v", filesWith(path, "secret"), err)
	}
}

func TestCloseLeavesOneFile(t *testing.T) {
	db, path := openNotes(t)
	countNotes(t.Context(), db)
	testkit.Check(t, db.Close())
	if files := testkit.Must(filepath.Glob(path + "*")); len(files) != 1 {
		t.Errorf("a closed database has the files %q", files)
	}
}

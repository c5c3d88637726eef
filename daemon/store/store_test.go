package store

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
)

func TestBatcher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sizes []int
		release := make(chan struct{})
		b := NewBatcher(func(_ context.Context, in []int) ([]int, error) {
			sizes = append(sizes, len(in))
			<-release
			return in, nil
		})
		impatient, cancel := context.WithCancel(t.Context())
		call := func(ctx context.Context, in int, want error) {
			go func() {
				if out, err := b.Do(ctx, in); !errors.Is(err, want) || err == nil && out != in {
					t.Errorf("Do(%d) = %d, %v; want error %v", in, out, err, want)
				}
			}()
			synctest.Wait()
		}
		call(impatient, 1, ErrInProgress)
		call(impatient, 2, context.Canceled)
		for i := range 10 {
			call(t.Context(), 3+i, nil)
		}
		cancel()
		synctest.Wait()
		close(release)
		synctest.Wait()
		if !slices.Equal(sizes, []int{1, 10}) {
			t.Errorf("the batches had the sizes %v", sizes)
		}
		b.Stop()
		call(t.Context(), 0, context.Canceled)
	})
}

// A transaction must not commit after a failed statement, even if its function ignores the failure.
func TestTransactRemembersFailure(t *testing.T) {
	db, err := sql.Open("sqlite", t.TempDir()+"/db")
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if _, err := db.Exec(`CREATE TABLE numbers (n BIGINT PRIMARY KEY)`); err != nil {
		t.Fatal(err)
	}
	err = Transact(t.Context(), db, func(tx *Tx) error {
		for _, n := range []int{1, 1, 2} {
			tx.Change(`INSERT INTO numbers VALUES ($1)`, n)
		}
		return nil
	})
	if err == nil {
		t.Error("Transact succeeded despite a duplicate key")
	}
	if left, err := Collect(t.Context(), db, Single[int], `SELECT n FROM numbers`); err != nil || left != nil {
		t.Errorf("the table has %v, %v; want no rows", left, err)
	}
}

// Later transactions reuse the statements of earlier ones, and must still roll back.
func TestStatementsTransact(t *testing.T) {
	db, err := sql.Open("sqlite", t.TempDir()+"/db")
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	db.SetMaxOpenConns(1)
	if _, err := db.Exec(`CREATE TABLE numbers (n BIGINT PRIMARY KEY)`); err != nil {
		t.Fatal(err)
	}
	const insert = `INSERT INTO numbers VALUES ($1)`
	s := NewStatements(&DB{DB: db, Readers: db})
	add := func(a, b int) error {
		return s.Transact(t.Context(), func(tx *Tx) error {
			tx.Change(insert, a)
			tx.Change(insert, b)
			return nil
		})
	}
	if err := add(1, 2); err != nil || s.lookup(db, insert) == nil {
		t.Fatalf("the first transaction did not keep its statement; its error is %v", err)
	}
	if add(3, 1) == nil {
		t.Error("Transact succeeded despite a duplicate key")
	}
	if err := add(4, 5); err != nil {
		t.Error(err)
	}
	if left, err := Collect(t.Context(), s, Single[int], `SELECT n FROM numbers ORDER BY n`); !slices.Equal(left,
		[]int{1, 2, 4, 5}) {
		t.Errorf("the table has %v, %v; want 1, 2, 4 and 5", left, err)
	}
}

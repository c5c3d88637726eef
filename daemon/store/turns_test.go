package store

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/internal/testkit"
)

// TestOneClientCannotFillThePoolsQueue tries each way to run a statement while the only connection is busy.
func TestOneClientCannotFillThePoolsQueue(t *testing.T) {
	const query = `SELECT 1`
	collect := func(ctx context.Context, q Querier) error {
		_, err := Collect(ctx, q, Single[int], query)
		return err
	}
	for name, run := range map[string]func(context.Context, *Statements) error{
		"query":          func(ctx context.Context, s *Statements) error { return collect(ctx, s.db) },
		"prepared query": func(ctx context.Context, s *Statements) error { return collect(ctx, s) },
		"row": func(ctx context.Context, s *Statements) error {
			return s.db.QueryRowContext(ctx, query).Scan(new(int))
		},
		"prepared row": func(ctx context.Context, s *Statements) error {
			return s.QueryRowContext(ctx, query).Scan(new(int))
		},
		"exec": func(ctx context.Context, s *Statements) error {
			_, err := s.db.ExecContext(ctx, query)
			return err
		},
		"transaction": func(ctx context.Context, s *Statements) error {
			return s.Transact(ctx, func(*Tx) error { return nil })
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			pool := testkit.Must(sql.Open("sqlite", ":memory:"))
			defer pool.Close()
			pool.SetMaxOpenConns(1)
			s := NewStatements(&DB{DB: pool, Readers: pool})
			testkit.Check(t, run(t.Context(), s))
			busy := testkit.Must(pool.Conn(t.Context()))

			var calls sync.WaitGroup
			call := func(ctx context.Context, want error) {
				calls.Go(func() {
					if err := run(ctx, s); !errors.Is(err, want) {
						t.Errorf("%s: got %v, want %v", name, err, want)
					}
				})
				synctest.Wait()
			}
			flooder := share.WithClient(t.Context(), "192.0.2.1")
			for range 100 {
				call(flooder, nil)
			}
			call(share.WithClient(t.Context(), "192.0.2.2"), nil)
			if got := pool.Stats().WaitCount; got != clientStatements+1 {
				t.Errorf("%s: %d statements wait for the connection, want %d", name, got, clientStatements+1)
			}

			abandoned, cancel := context.WithCancel(flooder)
			call(abandoned, context.Canceled)
			cancel()
			synctest.Wait()
			testkit.Check(t, busy.Close())
			calls.Wait()
		})
	}
}

func TestOneClientCannotFillABatchersQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const flood = 4 * clientItems
		resume := make(chan struct{})
		var order []string
		b := NewBatcher(func(_ context.Context, clients []string) ([]string, error) {
			<-resume
			order = append(order, clients...)
			return clients, nil
		})
		defer b.Stop()
		var calls sync.WaitGroup
		call := func(client string) {
			calls.Go(func() { testkit.Must(b.Do(share.WithClient(t.Context(), client), client)) })
			synctest.Wait()
		}
		for range flood {
			call("192.0.2.1")
		}
		call("192.0.2.2")
		close(resume)
		calls.Wait()
		if ahead := slices.Index(order, "192.0.2.2"); ahead != clientItems || len(order) != flood+1 {
			t.Errorf("%d of %d items came before the other client's, want %d", ahead, len(order), clientItems)
		}
	})
}

package store

import (
	"context"
	"math"
	"sync"

	"github.com/quorate-pki/quorate/internal/share"
)

const (
	// clientStatements is the number of one client's statements that may run in a pool or wait for its connections.
	// It is the size of the largest pool, so a client that is alone can still use every connection.
	clientStatements = 16
	// clientItems is the number of one client's items that a Batcher holds. A client that is alone can fill the next
	// batch while the current one runs.
	clientItems = 2 * MaxBatch
)

// An entrance keeps one client from filling a queue that all clients share. A client's further calls wait at the
// entrance, where they delay nobody else. The zero value is ready to use.
type entrance struct {
	once  sync.Once
	turns *share.Turns
}

// enter calls f once fewer than limit calls of the client in ctx are running. It returns the context's error if that
// ends first. Work that a daemon does for itself has no client, and does not wait. All calls for one entrance must
// have the same limit.
func enter[T any](ctx context.Context, e *entrance, limit int, f func() (T, error)) (result T, err error) {
	client := share.ClientOf(ctx)
	if client == "" {
		return f()
	}
	e.once.Do(func() { e.turns = share.NewTurns(math.MaxInt, limit) })
	err = e.turns.Do(ctx, client, func() error {
		result, err = f()
		return err
	})
	return result, err
}

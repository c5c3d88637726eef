package batch

import (
	"context"
	"iter"

	"golang.org/x/sync/errgroup"
)

// pipeline runs work on several inputs at once, and passes the outputs to use in the order of the inputs. It holds
// about twice as many outputs as there are workers. It stops at the first error.
func pipeline[In, Out any](
	ctx context.Context,
	workers int,
	inputs iter.Seq[In],
	work func(context.Context, In) (Out, error),
	use func(Out) error,
) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(workers + 2) // the two loops below, and the workers
	queue := make(chan chan Out, 2*workers)
	g.Go(func() error {
		for next := range queue {
			select {
			case out := <-next:
				if err := use(out); err != nil {
					return err
				}
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return nil
	})
	g.Go(func() error {
		defer close(queue)
		for in := range inputs {
			next := make(chan Out, 1)
			select {
			case queue <- next:
			case <-ctx.Done():
			}
			if err := ctx.Err(); err != nil {
				return err
			}
			g.Go(func() error {
				out, err := work(ctx, in)
				if err != nil {
					return err
				}
				next <- out
				return nil
			})
		}
		return nil
	})
	return g.Wait()
}

// chunks groups a sequence into slices of n elements.
func chunks[T any](seq iter.Seq[T], n int) iter.Seq[[]T] {
	return func(yield func([]T) bool) {
		var chunk []T
		for v := range seq {
			chunk = append(chunk, v)
			if len(chunk) == n {
				if !yield(chunk) {
					return
				}
				chunk = nil
			}
		}
		if len(chunk) > 0 {
			yield(chunk)
		}
	}
}

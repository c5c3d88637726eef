package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
)

func TestEvery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		var pauses []time.Duration
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		last := time.Now()
		Every(ctx, slog.New(slog.NewTextHandler(&log, nil)), "publish", time.Hour, func(context.Context) error {
			pauses, last = append(pauses, time.Since(last)), time.Now()
			switch len(pauses) {
			case 1, 12:
				return nil
			case 13:
				cancel()
			}
			return errors.New("no node answers")
		})
		wantIn(t, fmt.Sprint(pauses), "[0s 1h0m0s 100ms 200ms 400ms 800ms 1.6s 3.2s 6.4s 12.8s 15s 15s 1h0m0s]")
		wantIn(t, log.String(), `"cannot publish; retrying" error="no node answers"`, "can publish again")
		if strings.Count(log.String(), "\n") != 2 {
			t.Errorf("want two lines, got:\n%s", &log)
		}
	})
}

func TestWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var version uint64
		var pauses []time.Duration
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		last, log := time.Now(), slog.New(slog.DiscardHandler)
		Watch(ctx, log, "read", time.Hour, func() uint64 { return version }, func(context.Context) error {
			pauses, last = append(pauses, time.Since(last)), time.Now()
			switch len(pauses) {
			case 1: // The step may have missed a change that came while it ran.
				version++
			case 3:
				cancel()
			}
			return nil
		})
		wantIn(t, fmt.Sprint(pauses), "[0s 250ms 1h0m0s]")
	})
}

func TestEveryFollowsTheDaemon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ahead, runs atomic.Int64
		d := testkit.Must(New(Settings{}, Options{
			Now: func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) },
		}))
		defer d.Stop()
		d.Go(func(ctx context.Context) {
			Every(ctx, d.Log, "renew", time.Hour, func(context.Context) error {
				if runs.Add(1) > 1 {
					return errors.New("no node answers")
				}
				return nil
			})
		})
		d.Start()
		time.Sleep(time.Minute)
		wantIn(t, gather(d), `quorate_task_failing{task="renew"} 0`)
		ahead.Store(int64(time.Hour)) // as after the machine was suspended
		time.Sleep(time.Second)
		wantIn(t, gather(d), `quorate_task_failing{task="renew"} 1`)
	})
}

func TestStuckTaskShowsAsFailing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testkit.Must(New(Settings{}, Options{}))
		defer d.Stop()
		batches := make(chan struct{})
		defer close(batches)
		d.Go(func(ctx context.Context) {
			Every(ctx, d.Log, "revoke", time.Hour, func(ctx context.Context) error {
				for range batches {
					Progress(ctx)
				}
				return nil
			})
		})
		d.Start()
		for range 2 {
			time.Sleep(2 * time.Minute)
			wantIn(t, gather(d), `quorate_task_failing{task="revoke"} 1`)
			for range 3 {
				batches <- struct{}{}
				time.Sleep(50 * time.Second)
				wantIn(t, gather(d), `quorate_task_failing{task="revoke"} 0`)
			}
		}
	})
}

func TestStuckCheckShowsAsFailing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testkit.Must(New(Settings{}, Options{}))
		defer d.Stop()
		answer := make(chan struct{})
		d.Check("module", func(context.Context) error {
			<-answer
			return nil
		})
		wantIn(t, gather(d), `quorate_ready{check="module"} 0`)
		close(answer)
		time.Sleep(time.Minute)
		wantIn(t, gather(d), `quorate_ready{check="module"} 1`)
	})
}

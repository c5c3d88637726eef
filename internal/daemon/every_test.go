package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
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

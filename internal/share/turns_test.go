package share_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate-pki/quorate/internal/share"
)

// TestTurns checks the order in which jobs start. Each letter is a job of that client, in order of arrival. The jobs of
// client s are short, and all others take ten times as long.
func TestTurns(t *testing.T) {
	for _, c := range []struct {
		name, arrive, start string
		total, each         int
	}{
		{"a backlog delays only its own client", "aaaab", "abaaa", 1, 1},
		{"clients with backlogs alternate", "aaabbb", "ababab", 1, 1},
		{"short jobs get as much time as long ones", "aaassss", "assssaa", 1, 1},
		{"one client does not take every processor", "aab", "aba", 2, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			turns := share.NewTurns(c.total, c.each)
			started := make(chan string, len(c.arrive))
			var jobs sync.WaitGroup
			for client := range strings.SplitSeq(c.arrive, "") {
				jobs.Go(func() {
					_ = turns.Do(t.Context(), client, func() error {
						started <- client
						took := 10 * time.Second
						if client == "s" {
							took = time.Second
						}
						time.Sleep(took) // the synctest clock
						return nil
					})
				})
				synctest.Wait()
			}
			jobs.Wait()
			got := ""
			for range c.arrive {
				got += <-started
			}
			if got != c.start {
				t.Errorf("%s: the jobs start as %s, want %s", c.name, got, c.start)
			}
		})
	}
}

// TestTurnsCancelled checks that a job whose client has gone neither runs nor keeps a turn.
func TestTurnsCancelled(t *testing.T) {
	turns, ran := share.NewTurns(1, 1), errors.New("the job ran")
	job := func() error { return ran }
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	err := turns.Do(t.Context(), "a", func() error { return turns.Do(gone, "b", job) })
	if !errors.Is(err, context.Canceled) {
		t.Errorf("the waiting job: %v", err)
	}
	if err := turns.Do(t.Context(), "b", job); err != ran {
		t.Errorf("the next job: %v", err)
	}
}

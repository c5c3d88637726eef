//go:build e2e && unix

// Package silence searches for a breach of the promise that no daemon waits for ever, and that a daemon that says
// "ready" works.
//
// The search is a table. Each row is a kind of connection, and has its own file. Each column is a way in which the peer
// fails. Every cell runs a real daemon as a process, with a relay between it and a real peer. checkCell is the promise.
package silence

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testtier"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m, "quorate")) }

// A fault is a column of the table.
type fault string

const (
	healthy        fault = ""
	refuses        fault = "refuses"          // The peer closes its connections, and refuses new ones.
	saysNothing    fault = "says-nothing"     // The peer accepts connections, and answers on none.
	stopsMidAnswer fault = "stops-mid-answer" // Each connection goes silent before the end of its next answer.
	restarts       fault = "restarts"         // The old connections go silent, and new ones are refused meanwhile.
)

// A row is a kind of connection.
type row struct {
	// start sets up a daemon and its peer for one cell. It may return before they work.
	start func(t *testing.T) *cell
	// gate has the columns that the gate runs. The soak runs all four.
	gate []fault
}

// A cell is a running daemon whose peer can fail. The functions with a context are called repeatedly and from any
// goroutine, so they return an error and do not end the test.
type cell struct {
	daemon *process
	relays []*relay // all connections from the daemon to the peer

	// work has the daemon do something for which it needs the peer.
	work func(context.Context) error
	// unrelated has the daemon do something for which it does not need the peer.
	unrelated func(context.Context) error
	// reported says whether a probe or a metric names the peer as failing now. It fails if it cannot read that.
	reported func(context.Context) (bool, error)
	// restartPeer, unless it is nil, stops the real peer and starts it again, in the column restarts.
	restartPeer func()
	// uncancellable says that the daemon cannot end a call that hangs, so it need not recover from one.
	uncancellable bool
}

// run checks the cells of a row. They mostly wait, so all run at once, whatever the number of processors.
func (r row) run(t *testing.T) {
	harness.Uses(t)
	t.Parallel()
	var cells sync.WaitGroup
	for _, f := range []fault{refuses, saysNothing, stopsMidAnswer, restarts} {
		cells.Go(func() {
			t.Run(string(f), func(t *testing.T) {
				if !slices.Contains(r.gate, f) {
					testtier.Soak(t)
				}
				checkCell(t, r.start(t), f)
			})
		})
	}
	cells.Wait()
}

// checkCell checks the promise for one connection and one fault.
func checkCell(t *testing.T, c *cell, f fault) {
	eventually(t, "the daemon works before the fault", c.work)
	eventually(t, "the daemon reports no fault", c.reports(false))

	c.set(f)
	stop := c.keepWorking(t)
	eventually(t, "a probe or a metric names the cause", c.reports(true))
	eventually(t, "unrelated work goes on", c.unrelated)
	if c.uncancellable && (f == saysNothing || f == stopsMidAnswer) {
		c.daemon.terminate(t)
		return
	}
	stop()

	if f == restarts && c.restartPeer != nil {
		c.restartPeer()
	}
	c.set(healthy)
	eventually(t, "the daemon recovers without a restart", c.work)
	eventually(t, "the report ends", c.reports(false))

	c.set(f)
	stop = c.keepWorking(t)
	eventually(t, "the second fault is reported too", c.reports(true))
	c.daemon.terminate(t)
	stop()
}

func (c *cell) set(f fault) {
	for _, r := range c.relays {
		r.set(f)
	}
}

// reports returns a condition that holds if the result of c.reported is want.
func (c *cell) reports(want bool) func(context.Context) error {
	return func(ctx context.Context) error {
		got, err := c.reported(ctx)
		switch {
		case err != nil:
			return err
		case got == want:
			return nil
		case got:
			return errors.New("the daemon reports the fault")
		}
		return errors.New("the daemon does not report the fault")
	}
}

// keepWorking keeps a request waiting for the peer until stop is called. This client never gives up, so only the
// daemon's own limits end a request.
func (c *cell) keepWorking(t *testing.T) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var working sync.WaitGroup
	working.Go(func() {
		for tick := time.Tick(pollInterval); ctx.Err() == nil; <-tick {
			_ = c.work(ctx) // It may fail during the fault.
		}
	})
	stop = func() {
		cancel()
		working.Wait()
	}
	t.Cleanup(stop)
	return stop
}

const (
	// forEver is longer than all limits of a daemon, also on a busy machine, and much shorter than those of TCP.
	forEver = 3 * time.Minute
	// attemptTimeout is how long eventually waits for one attempt.
	attemptTimeout = 30 * time.Second
	pollInterval   = 250 * time.Millisecond
)

// eventually repeats an attempt until it succeeds, and ends the test if that takes for ever.
func eventually(t *testing.T, what string, attempt func(context.Context) error) {
	t.Helper()
	began := time.Now()
	for tick := time.Tick(pollInterval); ; <-tick {
		ctx, cancel := context.WithTimeout(t.Context(), attemptTimeout)
		err := attempt(ctx)
		cancel()
		if err == nil {
			t.Logf("%s: after %.1f s", what, time.Since(began).Seconds())
			return
		}
		if time.Since(began) > forEver {
			t.Fatalf("not true after %v: %s: %v", forEver, what, err)
		}
	}
}

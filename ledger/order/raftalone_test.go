package order_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/order/ordertest"
)

// alone returns the engine of a channel's only member. Its heartbeat is an hour, because it must need no timer.
func alone(fs vfs.FS, dir string) *order.Raft {
	return order.NewRaft(order.RaftConfig{Dir: dir, Storage: ordertest.StorageOn(fs), Self: "ca-a",
		Members: []string{"ca-a"}, Log: slog.New(slog.DiscardHandler), Heartbeat: time.Hour})
}

// TestRaftAlone runs the conformance suite on the real disk. Each of the suite's file systems maps to a directory.
func TestRaftAlone(t *testing.T) {
	dirs := map[vfs.FS]string{}
	ordertest.Suite(t, func(fs vfs.FS) *order.Raft {
		if dirs[fs] == "" {
			dirs[fs] = t.TempDir()
		}
		return alone(vfs.Default, dirs[fs])
	})
}

func TestRaftAloneSurvivesCrashes(t *testing.T) {
	ordertest.Crashes(t, func(fs vfs.FS) *order.Raft { return alone(fs, "orderer") })
}

// TestBlockWithoutEffect checks that the only member replaces a block that had no effect, in a new view. After a
// restart it delivers both blocks again.
func TestBlockWithoutEffect(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	fs, app := vfs.NewMem(), ordertest.NewApp(ledgertest.Bootstrap(5, 1))
	app.Lag = 100
	for round := range uint64(2) {
		var refused atomic.Bool
		app = app.Clone()
		app.Before = func(_ context.Context, call string) error {
			if call == "deliver" && !refused.Swap(true) {
				return order.ErrNoEffect
			}
			return nil
		}
		e := alone(fs, "orderer")
		testkit.Check(t, e.Start(ctx, app))
		if round == 0 {
			first := e.Status().View
			raw, _ := ordertest.Tx(app.C, 50)
			testkit.Check(t, e.Submit(ctx, raw))
			testkit.Check(t, poll(ctx, func() bool { return e.Status().View > first }))
		}
		raw, _ := ordertest.Tx(app.C, round)
		testkit.Check(t, poll(ctx, func() bool { return e.Submit(ctx, raw) == nil && app.Delivered()[round+1] != nil }))
		testkit.Check(t, errors.Join(e.Close(), app.Check()))
	}
}

// TestRecoveringFounderDoesNotLead checks that a member that began a log alone cannot elect itself with an old part of
// that log.
func TestRecoveringFounderDoesNotLead(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	dir, app := t.TempDir(), ordertest.NewApp(ledgertest.Bootstrap(5, 1))
	e := alone(vfs.Default, dir)
	testkit.Check(t, e.Start(ctx, app))
	term, last := e.Status().View, order.LastIndex(e)
	testkit.Check(t, errors.Join(e.Close(), os.WriteFile(filepath.Join(dir, "rejoin"), nil, 0o600)))

	e = order.NewRaft(order.RaftConfig{Dir: dir, Rejoin: "rejoin", Self: "ca-a", Members: []string{"ca-a"},
		Log: slog.New(slog.DiscardHandler), Heartbeat: heartbeat / 5})
	defer e.Close()
	testkit.Check(t, e.Start(ctx, app))
	testkit.Check(t, poll(ctx, func() bool { return e.Status().View > term+1 || order.LastIndex(e) > last }))
	if order.LastIndex(e) > last {
		t.Error("the member won an election")
	}
}

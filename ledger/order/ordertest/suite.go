// Package ordertest provides the conformance tests for the engines of package order, and a fake App that detects
// violations of the engine contract. Only tests may import it.
package ordertest

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/order"
)

// New returns an engine that keeps its files in the directory "orderer" of fs.
type New func(fs vfs.FS) *order.Raft

// Suite runs the single-node tests of the engine.
func Suite(t *testing.T, newOrderer New) {
	c := ledgertest.Bootstrap(5, 1)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	begin := func(t *testing.T, fs vfs.FS, app *App) *order.Raft {
		t.Helper()
		e := newOrderer(fs)
		if err := e.Start(ctx, app); err != nil {
			t.Fatal(err)
		}
		return e
	}
	end := func(t *testing.T, e *order.Raft, app *App) {
		t.Helper()
		if err := e.Close(); err != nil {
			t.Error(err)
		}
		if n := app.Running(); n != 0 {
			t.Errorf("%d calls still run after Close", n)
		}
		if err := app.Check(); err != nil {
			t.Error(err)
		}
	}
	submit := func(t *testing.T, e *order.Raft, nonces ...uint64) (ids []ledger.Hash) {
		t.Helper()
		for _, n := range nonces {
			raw, id := Tx(c, n)
			if err := e.Submit(ctx, raw); err != nil {
				t.Fatal(err)
			}
			ids = append(ids, id)
		}
		return ids
	}

	t.Run("restarts continue the sequence", func(t *testing.T) {
		fs := vfs.NewMem()
		app := NewApp(c)
		app.Lag = 3
		for start := range uint64(4) {
			e := begin(t, fs, app)
			height := app.Last().Height
			for k := range uint64(10) {
				// Wait after every other pair, to get several blocks of different sizes.
				ids := submit(t, e, 100*start+2*k, 100*start+2*k+1)
				if k%2 == 0 {
					if err := app.Wait(ctx, Seen(ids...)); err != nil {
						t.Fatal(err)
					}
				}
			}
			raw, last := Tx(c, 100*start+99)
			if err := e.Submit(ctx, raw); err != nil {
				t.Fatal(err)
			}
			if err := app.Wait(ctx, Seen(last)); err != nil {
				t.Fatal(err)
			}
			if s := e.Status(); !s.Healthy || s.Height <= height {
				t.Errorf("%+v", s)
			}
			end(t, e, app)
			app = app.Clone()
		}
	})

	t.Run("final blocks are not delivered again", func(t *testing.T) {
		fs := vfs.NewMem()
		app := NewApp(c)
		e := begin(t, fs, app)
		if err := app.Wait(ctx, Seen(submit(t, e, 1, 2, 3)...)); err != nil {
			t.Fatal(err)
		}
		end(t, e, app)
		app = app.Clone()
		e = begin(t, fs, app)
		if len(app.order) > 0 {
			t.Errorf("%d blocks delivered", len(app.order))
		}
		end(t, e, app)
	})

	t.Run("applied transactions are not proposed again", func(t *testing.T) {
		app := NewApp(c)
		e := begin(t, vfs.NewMem(), app)
		if err := app.Wait(ctx, Seen(submit(t, e, 1)...)); err != nil {
			t.Fatal(err)
		}
		if err := app.Wait(ctx, Seen(submit(t, e, 1, 1, 2)...)); err != nil {
			t.Fatal(err)
		}
		end(t, e, app)
	})

	t.Run("revocations first, then in order of arrival", func(t *testing.T) {
		app := NewApp(c)
		blocked, release := make(chan struct{}), make(chan struct{})
		var once sync.Once
		app.Before = func(ctx context.Context, call string) error {
			once.Do(func() { close(blocked); <-release })
			return nil
		}
		e := begin(t, vfs.NewMem(), app)
		first := submit(t, e, 1)
		<-blocked
		var want [][]byte
		normal := [][]byte{}
		for n := range uint64(6) {
			raw, id := Tx(c, 10+n)
			raw.Revokes = n%2 == 1
			if err := e.Submit(ctx, raw); err != nil {
				t.Fatal(err)
			}
			first = append(first, id)
			if n%2 == 1 {
				want = append(want, raw.Raw)
			} else {
				normal = append(normal, raw.Raw)
			}
		}
		close(release)
		if err := app.Wait(ctx, Seen(first...)); err != nil {
			t.Fatal(err)
		}
		end(t, e, app)
		var got [][]byte
		for _, txs := range app.taken[1:] {
			got = append(got, txs...)
		}
		if !slices.EqualFunc(got, append(want, normal...), bytes.Equal) {
			t.Error("the transactions were ordered differently")
		}
	})

	t.Run("Submit returns distinct errors", func(t *testing.T) {
		app := NewApp(c)
		blocked, release := make(chan struct{}), make(chan struct{})
		var once sync.Once
		app.Before = func(context.Context, string) error {
			once.Do(func() { close(blocked); <-release })
			return nil
		}
		raw, _ := Tx(c, 1)
		e := begin(t, vfs.NewMem(), app)
		ids := submit(t, e, 1)
		<-blocked
		var err error
		for n := uint64(4); err == nil && n < 200; n++ {
			heavy, _ := Tx(c, n)
			heavy.Weight = ledger.MaxBlockWeight
			err = e.Submit(ctx, heavy)
		}
		if !errors.Is(err, order.ErrBusy) {
			t.Errorf("%v", err)
		}
		other, id := Tx(c, 200)
		other.Org = "other"
		if err := e.Submit(ctx, other); err != nil {
			t.Errorf("one organisation crowds out another: %v", err)
		}
		close(release)
		if err := app.Wait(ctx, Seen(append(ids, id)...)); err != nil {
			t.Fatal(err)
		}
		end(t, e, app)
		if err := e.Submit(ctx, raw); !errors.Is(err, order.ErrStopped) {
			t.Errorf("%v", err)
		}
		if e.Status().Healthy {
			t.Error("healthy after Close")
		}
		if err := e.Close(); err != nil {
			t.Error("the second Close:", err)
		}
		if err := e.Start(ctx, app); err == nil {
			t.Error("Start succeeded after Close")
		}
	})

	t.Run("close without start", func(t *testing.T) {
		if err := newOrderer(vfs.NewMem()).Close(); err != nil {
			t.Error(err)
		}
	})

	t.Run("Close cancels waiting calls", func(t *testing.T) {
		for _, call := range []string{"assemble", "deliver"} {
			app := NewApp(c)
			blocked := make(chan struct{})
			app.Before = func(ctx context.Context, what string) error {
				if what != call {
					return nil
				}
				close(blocked)
				<-ctx.Done()
				return ctx.Err()
			}
			fs := vfs.NewMem()
			e := begin(t, fs, app)
			ids := submit(t, e, 1, 2, 3)
			<-blocked
			end(t, e, app)
			// A restart must continue, whether or not the block was ordered.
			app = app.Clone()
			e = begin(t, fs, app)
			submit(t, e, 1, 2, 3)
			if err := app.Wait(ctx, Seen(ids...)); err != nil {
				t.Fatal(err)
			}
			end(t, e, app)
		}
	})

	t.Run("a failed delivery is fatal", func(t *testing.T) {
		app := NewApp(c)
		failed := make(chan struct{})
		app.Before = func(_ context.Context, what string) error {
			if what == "deliver" {
				close(failed)
				return errors.New("the disk is gone")
			}
			return nil
		}
		fs := vfs.NewMem()
		e := begin(t, fs, app)
		ids := submit(t, e, 1)
		<-failed
		end(t, e, app)
		app = app.Clone()
		e = begin(t, fs, app)
		if err := app.Wait(ctx, Seen(ids...)); err != nil {
			t.Errorf("an ordered transaction was lost: %v", err)
		}
		end(t, e, app)
	})
}

// Crashes simulates a crash at every file system operation while the engine orders blocks, and further crashes while it
// recovers. It works only for engines that write through the given file system.
func Crashes(t *testing.T, newOrderer New) {
	c := ledgertest.Bootstrap(5, 1)
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	// run starts an engine on fs and orders n more transactions.
	run := func(fs vfs.FS, app *App, nonce uint64, n int) error {
		must := app.Clone() // the blocks that must be redelivered
		e := newOrderer(fs)
		err := e.Start(ctx, app)
		for i := range n {
			if err != nil {
				break
			}
			raw, id := Tx(c, nonce+uint64(i))
			if err = e.Submit(ctx, raw); err == nil {
				err = app.Wait(ctx, Seen(id))
			}
		}
		if err == nil {
			app.mu.Lock()
			for h := range must.delivered {
				if h > must.last.Height && !slices.Contains(app.order, h) {
					app.fault("height %d was delivered before the crash and is lost", h)
				}
			}
			app.mu.Unlock()
		}
		return errors.Join(err, e.Close(), app.Check())
	}
	count := 0
	var crashy func(mem *vfs.MemFS, app *App, nonce uint64, n, depth int)
	crashy = func(mem *vfs.MemFS, app *App, nonce uint64, n, depth int) {
		hook := &ledgertest.HookFS{FS: mem, Before: func(op ledgertest.Op) error {
			for _, kept := range []int{0, 100, 50} {
				if depth > 0 && rng.IntN(20) > 0 {
					continue // sample the second crashes, because trying all would take minutes
				}
				clone := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: kept, RNG: rng})
				count++
				if depth == 0 {
					crashy(clone, app.Clone(), 1000*uint64(count), 2, 1)
				} else if err := run(clone, app.Clone(), 1_000_000*uint64(count), 2); err != nil {
					t.Errorf("second crash before %s %s, %d%% kept: %v", op.Kind, op.Path, kept, err)
				}
			}
			return nil
		}}
		if err := run(hook, app, nonce, n); err != nil {
			t.Errorf("depth %d: %v", depth, err)
		}
	}
	app := NewApp(c)
	app.Lag = 2
	n := 8
	if testtier.Long() {
		n = 30
	}
	crashy(vfs.NewCrashableMem(), app, 1, n, 0)
	t.Logf("%d crashes", count)
}

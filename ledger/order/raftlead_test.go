package order_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/order/ordertest"
)

// TestRaftHandsOn: a leader that is stopped hands leadership on. Nobody here stands for election by himself for an
// hour, so there is another leader only when the one that goes asked him to be.
func TestRaftHandsOn(t *testing.T) {
	testtier.Soak(t)
	c := newTrio(t, 0)
	c.start("ca-a") // the only one that does, to begin with
	c.patience = time.Hour
	c.start("ca-b", "ca-c")
	c.order("ca-a")
	if err := poll(c.ctx, func() bool { c.engine("ca-a").HandOver(); return c.leader() != "ca-a" }); err != nil {
		t.Fatal(err)
	}
	c.stop("ca-a")
	c.start("ca-a")
	c.order("ca-a")
	c.stop(c.leader())
	soon, cancel := context.WithTimeout(c.ctx, 40*time.Second)
	defer cancel()
	if err := poll(soon, func() bool { return slices.Contains(c.running(), c.engine(c.other()).Status().Leader) }); err != nil {
		t.Fatal("nobody leads, and nobody will for an hour")
	}
	c.order(c.other())
	c.same()
}

// TestRaftIdle: followers are told that a block is committed also when nothing follows it, or the next one waits for
// them. The library would tell them by itself, here after an hour.
func TestRaftIdle(t *testing.T) {
	c := newTrio(t, 0)
	c.nopFSM = time.Hour
	soon, cancel := context.WithTimeout(c.ctx, 40*time.Second)
	defer cancel()
	var txs [][]byte
	var ids []ledger.Hash
	for nonce := range uint64(3) {
		raw, id := ordertest.Tx(c.apps["ca-a"].C, nonce)
		txs, ids = append(txs, raw), append(ids, id)
	}
	everywhere := func(block int) error {
		for _, n := range c.names {
			if err := c.apps[n].Wait(soon, ordertest.Seen(ids[block])); err != nil {
				return fmt.Errorf("%s does not hear of block %d: %w", n, block+1, err)
			}
		}
		return nil
	}
	var made atomic.Int64
	for n, a := range c.apps {
		a.Hold = func(_ context.Context, call string) error {
			if call != "assemble" {
				return nil
			}
			block := int(made.Add(1)) - 1
			if block+1 < len(txs) { // it waits in the pool while this block is made
				if err := c.engine(n).Submit(soon, txs[block+1]); err != nil {
					return err
				}
			}
			if block == 0 {
				return nil
			}
			return everywhere(block - 1)
		}
	}
	c.start(c.names...)
	if err := c.engine(c.leader()).Submit(soon, txs[0]); err != nil {
		t.Fatal(err)
	}
	if err := everywhere(len(txs) - 1); err != nil {
		t.Fatal(err)
	}
}

// TestRaftLeadsWhatItFetched gives a member the newest block from a peer before Raft delivers it. When the member leads,
// it must build on that block.
func TestRaftLeadsWhatItFetched(t *testing.T) {
	c := newTrio(t, 0)
	c.start(c.names...)
	c.order("ca-a")
	reach := func(apart bool) {
		c.net.mu.Lock()
		defer c.net.mu.Unlock()
		c.net.apart = map[[2]string]bool{{"ca-a", "ca-c"}: apart, {"ca-b", "ca-c"}: apart, {"ca-c", "ca-a"}: apart, {"ca-c", "ca-b"}: apart}
	}
	reach(true)
	c.stop("ca-c") // and with it the connections that there were
	c.start("ca-c")
	c.order("ca-a", "ca-a", "ca-b")
	app := c.apps["ca-c"]
	app.Peer = c.apps["ca-a"].App
	if _, err := app.Fetch(c.ctx, app.Peer.Last().Height); err != nil {
		t.Fatal(err)
	}
	reach(false)
	// From here on only ca-c stands for election, so nobody else can order a block in its place. It needs the whole log to win.
	c.stop("ca-b")
	err := poll(c.ctx, func() bool {
		return order.LastIndex(c.engine("ca-c")) >= order.LastIndex(c.engine("ca-a"))
	})
	if err != nil {
		t.Fatal("the log of ca-c does not catch up")
	}
	c.stop("ca-a")
	c.patience = time.Hour
	c.start("ca-a", "ca-b")
	c.order("ca-c")
	c.same()
}

// TestRaftWaitsForWhoIsAway: a leader's message to a member that is away ends when the member is back, or when the
// leader leads no more: the library never sees it fail, and pauses before the next one for no longer than before the
// first.
func TestRaftWaitsForWhoIsAway(t *testing.T) {
	c := newTrio(t, 0)
	c.start(c.names...)
	c.order("ca-a")
	leader := c.leader()
	away, other := c.other(leader), ""
	for _, n := range c.names {
		if n != leader && n != away {
			other = n
		}
	}
	c.stop(away)
	sent := make(chan error, 1)
	send := func(to string) {
		go func() {
			err := order.Send(c.engine(leader), to)
			for errors.Is(err, io.EOF) || errors.Is(err, io.ErrClosedPipe) { // by a connection from before
				err = order.Send(c.engine(leader), to)
			}
			sent <- err
		}()
	}
	send(away)
	c.order(leader) // which it does without
	select {
	case err := <-sent:
		t.Fatalf("nobody is there, and it ends: %v", err)
	default:
	}
	c.start(away)
	if err := <-sent; err != nil {
		t.Errorf("the member is back: %v", err)
	}
	c.order(leader)
	c.stop(away)
	c.stop(other)
	send(away)
	if err := <-sent; err == nil {
		t.Error("sent to nobody")
	}
}
